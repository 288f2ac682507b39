/* keys.c - walks the lists of both sides together, and writes only what differs. So a repeated copy
 * adds nothing to the target's log. Each write has the condition that the target's key is still as
 * it was listed. */
#include "insic/copy/keys.h"

#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/error.h"
#include "insic/copy/blobs.h"
#include "insic/copy/jobs.h"
#include "insic/copy/report.h"
#include "insic/net/pipeline.h"
#include "insic/net/url.h"
#include "insic/text/value.h"

struct copy_keys {
    struct copy *copy;
    enum copy_kind kind;
    const char *path;    /* the call that lists this kind */
    const char *details; /* "true", or NULL for a list without that parameter */
    json_t *calls;       /* not sent yet */
    json_t *rows;        /* for each call: [row] or [row, present] */
    size_t bytes;        /* the size of these rows */
};

/* The cursor of a queue belongs to the copies into its own side. */
static int copy_keys_compare(const struct copy_keys *keys, const json_t *row, const json_t *present,
                             bool *out_is_same)
{
    static const char *const members[] = {"value", "encoding", NULL};
    if (present && keys->kind == COPY_BLOBS)
        return copy_blob_compare(keys->copy, row, present, out_is_same);
    *out_is_same = present && (copy_members_equal(row, present, members) ||
                               (copy_jobs_is_cursor(row) && copy_jobs_is_cursor(present)));
    return 0;
}

static void copy_keys_count_kept(const struct copy_keys *keys, const json_t *row,
                                 const json_t *present, bool is_same)
{
    keys->copy->counts[keys->kind].kept++;
    if (!is_same)
        copy_report_key(keys->copy, keys->kind, COPY_KEPT, row, present);
}

static void copy_keys_count_written(const struct copy_keys *keys, const json_t *row,
                                    const json_t *present)
{
    struct copy_count *count = &keys->copy->counts[keys->kind];
    ++*(present ? &count->overwritten : &count->copied);
    if (present)
        copy_report_key(keys->copy, keys->kind, COPY_OVERWRITTEN, row, present);
}

/* A client has written the key since it was listed, or this copy's request has arrived twice. */
static int copy_keys_count_conflict(const struct copy_keys *keys, const json_t *row,
                                    const json_t *listed)
{
    const char *key = copy_text(row, "key");
    char *query =
        URL_QUERY("prefix", key, "details", keys->details, "values", keys->details, "limit", "1");
    json_t *answer = NULL;
    bool is_same = false;
    int error = client_call(keys->copy->target.client,
                            &(struct call){.path = keys->path, .query = query}, &answer);
    const json_t *present = json_array_get(json_object_get(answer, "data"), 0);
    if (strcmp(copy_text(present, "key"), key) != 0)
        present = NULL;
    error = error != 0 ? error : copy_keys_compare(keys, row, present, &is_same);
    if (error == E_CONFLICT) {
        present = NULL;
        error = 0;
    }
    if (error == 0 && is_same && listed)
        copy_keys_count_written(keys, row, listed);
    else if (error == 0)
        copy_keys_count_kept(keys, row, present, is_same);
    json_decref(answer);
    free(query);
    return error;
}

static int copy_keys_flush(struct copy_keys *keys)
{
    json_t *results;
    int error = pipeline_send(keys->copy->target.client, keys->calls, &results);
    for (size_t i = 0; i < json_array_size(results); i++) {
        const json_t *rows = json_array_get(keys->rows, i);
        const json_t *row = json_array_get(rows, 0), *present = json_array_get(rows, 1);
        if (copy_number(json_array_get(results, i), "status") == 200)
            copy_keys_count_written(keys, row, present);
        else if (error == 0)
            error = copy_keys_count_conflict(keys, row, present);
    }
    json_decref(results);
    CHECK(json_array_clear(keys->calls) == 0 && json_array_clear(keys->rows) == 0);
    keys->bytes = 0;
    copy_show_progress(keys->copy, keys->kind);
    return error;
}

/* No call sets a counter on condition of its index, but one adds to it. */
static json_t *copy_keys_call(enum copy_kind kind, const json_t *row, const json_t *present)
{
    static const char *const members[] = {"key", "value", "encoding", NULL};
    if (kind == COPY_COUNTERS && present)
        return json_pack("{s:s, s:{s:s, s:I, s:I}}", "call", "/atomic/add", "body", "key",
                         copy_text(row, "key"), "delta",
                         copy_number(row, "value") - copy_number(present, "value"), "index",
                         copy_number(present, "index"));
    json_t *body = copy_members(row, members);
    if (present)
        CHECK(json_object_set_new(body, "index", json_integer(copy_number(present, "index"))) == 0);
    const char *path = kind == COPY_COUNTERS ? "/atomic/new" : present ? "/set" : "/setnx";
    return json_pack("{s:s, s:o}", "call", path, "body", body);
}

static int copy_keys_add(struct copy_keys *keys, const json_t *row, const json_t *present)
{
    json_t *call = copy_keys_call(keys->kind, row, present);
    const size_t bytes = copy_row_bytes(row) + copy_row_bytes(present);
    value_shorten(json_object_get(call, "body"));
    int error = keys->bytes + bytes > CLIENT_BATCH_BYTES ? copy_keys_flush(keys) : 0;
    CHECK(json_array_append_new(keys->calls, call) == 0);
    CHECK(json_array_append_new(keys->rows, json_pack("[O, O*]", row, present)) == 0);
    keys->bytes += bytes;
    return error;
}

/* A key with the index that it has in the source was not written since. */
static bool copy_keys_keeps(const struct copy *copy, const json_t *row, const json_t *present)
{
    const json_int_t index = copy_number(present, "index");
    return present && (index >= copy->overwrite_before || index == copy_number(row, "index"));
}

static int copy_keys_take(struct copy_keys *keys, const json_t *row, const json_t *present)
{
    struct copy *copy = keys->copy;
    bool is_same;
    int error = copy_keys_compare(keys, row, present, &is_same);
    if (error != 0)
        return error == E_CONFLICT ? copy_keys_count_conflict(keys, row, NULL) : error;
    if (is_same || copy_keys_keeps(copy, row, present)) {
        copy_keys_count_kept(keys, row, present, is_same);
        return 0;
    }
    if (copy->is_dry) {
        copy_keys_count_written(keys, row, present);
        return 0;
    }
    if (keys->kind != COPY_BLOBS)
        return copy_keys_add(keys, row, present);
    error = copy_blob(copy, row, present);
    if (error == 0)
        copy_keys_count_written(keys, row, present);
    else if (error == E_CONFLICT)
        error = copy_keys_count_conflict(keys, row, present);
    copy_show_progress(copy, COPY_BLOBS);
    return error;
}

static int copy_keys_of(struct copy *copy, enum copy_kind kind, const char *path,
                        const char *prefix)
{
    const char *details = kind != COPY_BLOBS ? "true" : NULL;
    struct copy_keys keys = {.copy = copy,
                             .kind = kind,
                             .path = path,
                             .details = details,
                             .calls = json_array(),
                             .rows = json_array()};
    struct copy_list source, target;
    json_t *row, *present;
    int error;
    copy_list_open(&source, &copy->source, path,
                   URL_QUERY("prefix", prefix, "details", details, "values", details));
    copy_list_open(&target, &copy->target, path,
                   URL_QUERY("prefix", prefix, "details", details, "values", details));
    for (uint64_t seen = 1; (error = copy_list_next(&source, &row)) == 0 && row; seen++) {
        error = copy_list_find(&target, copy_text(row, "key"), &present);
        error = error != 0 ? error : copy_keys_take(&keys, row, present);
        if (error == 0 && seen % LIMIT_BATCH_ITEMS == 0)
            error = copy_keys_flush(&keys);
        if (error != 0)
            break;
    }
    error = error != 0 ? error : copy_keys_flush(&keys);
    copy_list_close(&source);
    copy_list_close(&target);
    json_decref(keys.calls);
    json_decref(keys.rows);
    return error;
}

int copy_keys(struct copy *copy, const char *prefix)
{
    int error = copy_keys_of(copy, COPY_VALUES, "/iterate/prefix", prefix);
    error =
        error != 0 ? error : copy_keys_of(copy, COPY_COUNTERS, "/atomic/iterate/prefix", prefix);
    return error != 0 ? error : copy_keys_of(copy, COPY_BLOBS, "/blobs", prefix);
}
