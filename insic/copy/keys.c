/* keys.c - walks the lists of both sides together, and writes only what differs. So a repeated copy
 * adds nothing to the target's log. Each write has the condition that the target's key is still as
 * it was listed. */
#include "insic/copy/keys.h"

#include "base/check.h"
#include "insic/copy/blobs.h"
#include "insic/pipeline.h"
#include "insic/url.h"
#include "insic/value.h"

struct copy_keys {
    struct copy *copy;
    enum copy_kind kind;
    json_t *new_calls, *overwriting_calls; /* not sent yet */
    size_t bytes;                          /* of their bodies */
};

static int copy_keys_flush(struct copy_keys *keys)
{
    struct client *client = keys->copy->target.client;
    struct copy_count *count = &keys->copy->counts[keys->kind];
    int error = pipeline_write(client, keys->new_calls, &count->copied, &count->kept);
    if (error == 0)
        error = pipeline_write(client, keys->overwriting_calls, &count->overwritten, &count->kept);
    CHECK(json_array_clear(keys->new_calls) == 0 && json_array_clear(keys->overwriting_calls) == 0);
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
    const size_t bytes = copy_row_bytes(row);
    value_shorten(json_object_get(call, "body"));
    int error = keys->bytes + bytes > CLIENT_BATCH_BYTES ? copy_keys_flush(keys) : 0;
    CHECK(json_array_append_new(present ? keys->overwriting_calls : keys->new_calls, call) == 0);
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
    struct copy_count *count = &copy->counts[keys->kind];
    if (copy_keys_keeps(copy, row, present)) {
        count->kept++;
        return 0;
    }
    if (copy->is_dry) {
        ++*(present ? &count->overwritten : &count->copied);
        return 0;
    }
    if (keys->kind != COPY_BLOBS)
        return copy_keys_add(keys, row, present);
    int error = copy_blob(copy, row, present);
    copy_show_progress(copy, COPY_BLOBS);
    return error;
}

static int copy_keys_of(struct copy *copy, enum copy_kind kind, const char *path,
                        const char *prefix)
{
    struct copy_keys keys = {
        .copy = copy, .kind = kind, .new_calls = json_array(), .overwriting_calls = json_array()};
    const char *details = kind != COPY_BLOBS ? "true" : NULL;
    struct copy_list source, target;
    json_t *row, *present;
    int error;
    copy_list_open(
        &source, &copy->source, path,
        URL_QUERY("prefix", prefix, "details", details, "values", copy->is_dry ? NULL : details));
    copy_list_open(&target, &copy->target, path,
                   URL_QUERY("prefix", prefix, "details", details, "values",
                             kind == COPY_COUNTERS ? "true" : NULL));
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
    json_decref(keys.new_calls);
    json_decref(keys.overwriting_calls);
    return error;
}

int copy_keys(struct copy *copy, const char *prefix)
{
    int error = copy_keys_of(copy, COPY_VALUES, "/iterate/prefix", prefix);
    error =
        error != 0 ? error : copy_keys_of(copy, COPY_COUNTERS, "/atomic/iterate/prefix", prefix);
    return error != 0 ? error : copy_keys_of(copy, COPY_BLOBS, "/blobs", prefix);
}
