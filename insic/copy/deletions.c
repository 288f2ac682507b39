/* deletions.c - reads the source's last changes from GET /watch. */
#include "insic/copy/deletions.h"

#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/error.h"
#include "base/model/position.h"
#include "insic/net/sse.h"
#include "insic/net/url.h"
#include "insic/text/json_tree.h"
#include "insic/text/print.h"

#define DELETIONS_WRITES 1000 /* the most writes before the point that are checked */
#define DELETIONS_KEYS 100000 /* bounds the memory; further keys are not counted */

struct deletions {
    const struct copy *copy;
    struct sse sse;
    json_t *keys; /* an object: the index that has deleted each key, unless it was set again */
};

static void deletions_take_change(json_t *keys, const json_t *change, json_t *index)
{
    const char *key = copy_text(change, "key");
    if (!json_object_get(change, "deleted"))
        (void)json_object_del(keys, key);
    else if (json_object_size(keys) < DELETIONS_KEYS)
        CHECK(json_object_set(keys, key, index) == 0);
}

/* Ends the stream with E_EXISTS at the point, or E_NOT_FOUND if the changes are not retained. */
static int deletions_on_event(void *arg, const struct sse_event *event)
{
    const struct deletions *deletions = arg;
    json_t *frame = event->has_data ? json_tree_read(event->data, nullptr) : NULL;
    json_t *index = json_object_get(frame, "index");
    const json_t *changes = json_object_get(frame, "changes");
    const bool is_reset = json_object_get(frame, "reset") != NULL;
    struct position position;
    for (size_t i = 0; index && !is_reset && i < json_array_size(changes); i++)
        deletions_take_change(deletions->keys, json_array_get(changes, i), index);
    json_decref(frame);
    if (is_reset)
        return E_NOT_FOUND;
    return position_parse(event->id, &position) &&
                   position.index + 1 >= (uint64_t)deletions->copy->before
               ? E_EXISTS
               : 0;
}

static int deletions_on_bytes(void *arg, struct slice bytes)
{
    struct deletions *deletions = arg;
    return sse_feed(&deletions->sse, bytes);
}

/* Returns 0 when it has read the changes of that many writes, or else the stream's error. */
static int deletions_read(struct deletions *deletions, const char *of, const char *prefix,
                          json_int_t writes)
{
    const struct client *client = deletions->copy->source.client;
    const uint64_t timeout_ms = client->options->timeout_ms;
    char after[32];
    snprintf(after, sizeof(after), "%" JSON_INTEGER_FORMAT, deletions->copy->before - 1 - writes);
    char *query =
        URL_QUERY("of", of, "prefix", prefix, "after", after, "values", "false", "ping", "1");
    const struct http_request request = {.target = &client->targets.list[0],
                                         .path = CLIENT_API "/watch",
                                         .query = query,
                                         .token = client->token,
                                         .timeout_ms = timeout_ms,
                                         .connect_ms = timeout_ms};
    const struct http_stream stream = {.type = "text/event-stream",
                                       .on_bytes = deletions_on_bytes,
                                       .arg = deletions,
                                       .silence_ms = timeout_ms};
    struct http_answer answer;
    sse_init(&deletions->sse, CLIENT_BODY_BYTES_MAX, deletions_on_event, deletions);
    const uint64_t deadline_ms = clock_boot_ms() + timeout_ms;
    int error;
    while ((error = http_stream(client->http, &request, &stream, &answer)) == 0 &&
           http_await_retry(&answer, deadline_ms)) /* the scope's limits apply */
        http_answer_fini(&answer);
    sse_fini(&deletions->sse);
    http_answer_fini(&answer);
    free(query);
    return error == E_EXISTS ? 0 : error != 0 ? error : E_DENIED;
}

static void deletions_report(json_t *keys, const char *kind)
{
    json_int_t first = INT64_MAX, last = 0;
    const char *key;
    json_t *index;
    char writes[96];
    json_object_foreach(keys, key, index)
    {
        first = MIN(first, json_integer_value(index));
        last = MAX(last, json_integer_value(index));
    }
    if (first == last)
        snprintf(writes, sizeof(writes), "at index %" JSON_INTEGER_FORMAT, first);
    else
        snprintf(writes, sizeof(writes),
                 "from index %" JSON_INTEGER_FORMAT " to %" JSON_INTEGER_FORMAT, first, last);
    print_error("Warning",
                "%s with this prefix were deleted just before the point, %s, and do not come back. "
                "If the mistake began there, give --before %" JSON_INTEGER_FORMAT,
                kind, writes, first);
}

/* A node retains no change from before its snapshot, so it may have fewer writes to show. */
static void deletions_check(const struct copy *copy, enum copy_kind kind, const char *of,
                            const char *prefix)
{
    struct deletions deletions = {.copy = copy, .keys = json_object()};
    int error = E_NOT_FOUND;
    for (json_int_t writes = MIN(DELETIONS_WRITES, copy->before - 1);
         writes > 0 && error == E_NOT_FOUND; writes /= 2)
        error = deletions_read(&deletions, of, prefix, writes);
    if (json_object_size(deletions.keys) > 0)
        deletions_report(deletions.keys, copy_kind_names[kind]);
    else if (error != 0 && error != E_NOT_FOUND)
        print_error("Warning", "cannot check whether %s were deleted just before the point: %s",
                    copy_kind_names[kind], error_text(error));
    json_decref(deletions.keys);
}

void copy_deletions_warn(const struct copy *copy, const char *prefix)
{
    deletions_check(copy, COPY_VALUES, "values", prefix);
    deletions_check(copy, COPY_COUNTERS, "atomics", prefix);
}
