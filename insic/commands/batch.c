/* batch.c - commands that write many keys: batchset, batchdelete and import, which send the
 * items of a file, and delete --prefix. insic checks the items, so that a message can name the
 * place. The server checks how many items a batch has. */
#include <inttypes.h>
#include <limits.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/error.h"
#include "base/limits.h"
#include "insic/command.h"
#include "insic/condition.h"
#include "insic/items.h"
#include "insic/print.h"

#define IMPORT_BATCH_BYTES (256u << 10) /* far below limits.maxBody, unless one item is longer */
#define IMPORT_PAUSE_MS 200             /* after a refusal that names no time */

/* Reads items into a new array, until it has this many, or more than this many bytes of the file.
 * *is_over: the file has ended. The caller decrefs the array in every case. */
static int batch_read(struct items *items, size_t count_max, uint64_t bytes_max, json_t **out,
                      bool *is_over)
{
    uint64_t end = items->bytes + bytes_max;
    *out = json_array();
    while (json_array_size(*out) < count_max && items->bytes <= end) {
        json_t *item;
        int error = items_next(items, &item);
        *is_over = !item;
        if (*is_over)
            return error;
        CHECK(json_array_append_new(*out, item) == 0);
    }
    return 0;
}

/* Returns 0 with all items of a file, or an error after reporting it. */
static int batch_read_all(enum items_kind kind, const char *path, json_t **out)
{
    struct items items;
    bool is_over = false;
    int error = items_open(&items, kind, path, path);
    error = error != 0 ? error : batch_read(&items, SIZE_MAX, LIMIT_BODY_MAX, out, &is_over);
    if (error == 0 && items.bytes > LIMIT_BODY_MAX) { /* no server takes more */
        print_error("Error", "%s is larger than %u MiB", path, (unsigned)(LIMIT_BODY_MAX >> 20));
        error = E_TOO_LARGE;
    }
    error = error != 0 ? error : items_check_not_empty(&items);
    items_close(&items);
    if (error != 0)
        json_decref(*out);
    return error;
}

int command_batchset(struct client *client, struct arguments *arguments)
{
    json_t *items = NULL;
    int error = batch_read_all(ITEMS_VALUES, arguments->list[0], &items);
    if (error != 0)
        return error;
    const struct call call = {.path = "/batchset", .body = json_pack("{s:o}", "items", items)};
    return client_call_ok(client, &call);
}

int command_batchdelete(struct client *client, struct arguments *arguments)
{
    json_t *keys = NULL, *answer = NULL;
    int error = batch_read_all(ITEMS_KEYS, arguments->list[0], &keys);
    if (error != 0)
        return error;
    size_t asked = json_array_size(keys);
    const struct call call = {.path = "/batchdelete", .body = json_pack("{s:o}", "keys", keys)};
    error = client_call(client, &call, &answer);
    if (error != 0)
        return error;
    if (!client->options->json)
        printf("OK (%zu keys processed)\n", asked);
    json_decref(answer);
    return 0;
}

struct import {
    uint64_t set, kept; /* keys */
};

static int import_batch(struct client *client, json_t *batch, struct import *import)
{
    json_t *body = json_pack("{s:O}", "items", batch), *answer = NULL;
    int error = client_call(client, &(struct call){.path = "/batchset", .body = body}, &answer);
    if (error == 0)
        import->set += json_array_size(batch);
    json_decref(answer);
    return error;
}

static json_int_t import_number(const json_t *result, const char *member)
{
    return json_integer_value(json_object_get(result, member));
}

static bool import_may_pass(const json_t *result)
{
    return import_number(result, "status") == 429 || import_number(result, "status") == 503;
}

/* Sends calls of /setnx, and leaves those in the array that were refused. *refused gets the result
 * of the first one that cannot pass later, or else of the first one, with its "key". */
static int import_pipeline(struct client *client, json_t *calls, struct import *import,
                           json_t **refused)
{
    json_t *body = json_pack("{s:O}", "do", calls), *answer = NULL;
    const struct call call = {.path = "/pipeline", .body = body, .is_read = true};
    int error = client_call(client, &call, &answer);
    const json_t *results = json_object_get(answer, "results");
    if (error == 0 && json_array_size(results) != json_array_size(calls))
        error = client_refuse_answer();
    for (size_t i = json_array_size(calls); error == 0 && i-- > 0;) {
        json_t *result = json_array_get(results, i);
        bool is_set = import_number(result, "status") == 200;
        bool is_kept = client_refusal_is(json_object_get(result, "body"), "CONFLICT");
        import->set += is_set;
        import->kept += is_kept;
        if (is_set || is_kept) {
            CHECK(json_array_remove(calls, i) == 0);
        } else if (!json_is_object(result)) {
            error = client_refuse_answer();
        } else if (!*refused || import_may_pass(*refused) || !import_may_pass(result)) {
            const json_t *item = json_object_get(json_array_get(calls, i), "body");
            CHECK(json_object_set(result, "key", json_object_get(item, "key")) == 0);
            json_decref(*refused);
            *refused = json_incref(result);
        }
    }
    json_decref(answer);
    return error;
}

/* Waits until refused calls may be sent again. Otherwise reports the refusal, and returns E_IO. */
static int import_await_retry(const json_t *refused, uint64_t deadline_ms)
{
    json_int_t retry_s = import_number(refused, "retry_after");
    int pause_ms = retry_s > 0 && retry_s < INT_MAX / 1000 ? (int)retry_s * 1000 : IMPORT_PAUSE_MS;
    if (import_may_pass(refused) && clock_boot_ms() + (uint64_t)pause_ms < deadline_ms) {
        (void)poll(NULL, 0, pause_ms);
        return 0;
    }
    const char *key = json_string_value(json_object_get(refused, "key"));
    const char *why =
        json_string_value(json_object_get(json_object_get(refused, "body"), "message"));
    print_progress_end();
    print_error("Error", "key '%s': %s", key, why ? why : "refused");
    return E_IO;
}

/* The server decides for each key whether it exists, so no concurrent write is lost. A transaction
 * would fail as a whole at the first key that does. --timeout limits the time without progress. */
static int import_batch_if_absent(struct client *client, json_t *batch, struct import *import)
{
    json_t *calls = json_array();
    uint64_t progress_ms = clock_boot_ms();
    int error = 0;
    for (size_t i = 0; i < json_array_size(batch); i++) {
        json_t *call = json_pack("{s:s, s:O}", "call", "/setnx", "body", json_array_get(batch, i));
        CHECK(json_array_append_new(calls, call) == 0);
    }
    for (size_t left; error == 0 && (left = json_array_size(calls)) > 0;) {
        json_t *refused = NULL;
        error = import_pipeline(client, calls, import, &refused);
        if (json_array_size(calls) < left)
            progress_ms = clock_boot_ms();
        if (error == 0 && refused)
            error = import_await_retry(refused, progress_ms + client->options->timeout_ms);
        json_decref(refused);
    }
    json_decref(calls);
    return error;
}

static int import_run(struct client *client, struct items *items, bool if_absent,
                      struct import *import)
{
    int error = 0;
    for (bool is_over = false; error == 0 && !is_over;) {
        json_t *batch;
        error = batch_read(items, LIMIT_BATCH_ITEMS, IMPORT_BATCH_BYTES, &batch, &is_over);
        if (error == 0 && json_array_size(batch) > 0) {
            error = (if_absent ? import_batch_if_absent : import_batch)(client, batch, import);
            if (error == 0)
                print_progress(import->set + import->kept);
        }
        json_decref(batch);
    }
    return error;
}

int command_import(struct client *client, struct arguments *arguments)
{
    const char *path = arguments->list[0];
    bool if_absent = arguments_flag(arguments, "--if-absent");
    struct items items;
    struct import import = {0};
    int error = items_open(&items, ITEMS_VALUES, path, strcmp(path, "-") == 0 ? "stdin" : path);
    if (error == 0) {
        error = import_run(client, &items, if_absent, &import);
        print_progress_end();
        if (error != 0)
            print_note("Imported %" PRIu64 " keys before the error.", import.set);
    }
    if (error == 0 && !client->options->json && if_absent)
        printf("OK (%" PRIu64 " keys imported, %" PRIu64 " kept)\n", import.set, import.kept);
    else if (error == 0 && !client->options->json)
        printf("OK (%" PRIu64 " keys imported)\n", import.set);
    items_close(&items);
    return error;
}

static int prefix_check_flags(const char *path, struct arguments *arguments)
{
    const char *wrong = NULL;
    json_t *conditions;
    int error = condition_take(arguments, path, &conditions);
    if (error != 0)
        return error;
    if (!arguments_flag(arguments, "--prefix"))
        wrong = "--all needs --prefix";
    else if (conditions)
        wrong = "--prefix takes no conditions";
    else if (!arguments->list[0][0] && !arguments_flag(arguments, "--all"))
        wrong = "the prefix '' deletes all keys; add --all to confirm that";
    json_decref(conditions);
    if (wrong)
        print_error("Error", "%s", wrong);
    return wrong ? E_USAGE : 0;
}

int command_delete_prefix(struct client *client, const char *path, struct arguments *arguments)
{
    uint64_t done = 0;
    int error = prefix_check_flags(path, arguments);
    for (bool has_more = true; error == 0 && has_more;) {
        const char *prefix = arguments->list[0];
        json_t *answer = NULL;
        json_t *body = json_pack("{s:s, s:s, s:o*}", "prefix", prefix, "of",
                                 condition_space_of(path), "all", prefix[0] ? NULL : json_true());
        error =
            client_call(client, &(struct call){.path = "/delete/prefix", .body = body}, &answer);
        if (error != 0)
            break;
        const json_t *deleted = json_object_get(answer, "deleted");
        const json_t *more = json_object_get(answer, "more");
        if (!json_is_integer(deleted) || !json_is_boolean(more))
            error = client_refuse_answer();
        done += (uint64_t)json_integer_value(deleted);
        has_more = json_is_true(more);
        json_decref(answer);
        print_progress(done);
    }
    print_progress_end();
    if (error != 0 && done > 0)
        print_note("Deleted %" PRIu64 " keys before the error.", done);
    if (error == 0 && !client->options->json)
        printf("OK (%" PRIu64 " keys deleted)\n", done);
    return error;
}
