/* watch.c - GET /watch: parses a watcher's request. watch/feed.h serves it. */
#include "procs/gateway/watch/feed.h"

#include "procs/gateway/api/handlers.h"
#include "procs/gateway/api/subscribing.h"
#include "procs/gateway/request/params.h"
#include "procs/gateway/streams/websocket.h"

static bool watch_take_of(struct request *request, enum change_of *out)
{
    struct slice text;
    *out = CHANGE_OF_VALUES;
    return !query_find(&request->query, "of", &text) || params_of(request, text, out);
}

static bool watch_take_key(struct request *request, struct feed_pattern *pattern)
{
    struct slice prefix;
    bool is_one = query_find(&request->query, "key", &pattern->key);
    pattern->is_prefix = query_find(&request->query, "prefix", &prefix);
    if (is_one == pattern->is_prefix) {
        request_refuse(request, REPLY_BAD_REQUEST,
                       is_one
                           ? "use either 'key' or 'prefix', not both"
                           : "parameter 'prefix' or 'key' is missing; 'prefix=' watches all keys");
        return false;
    }
    if (is_one)
        return params_check_key(request, "key", pattern->key);
    pattern->key = prefix;
    return (prefix.len == 0 || params_check_form(request, "prefix", prefix)) &&
           params_narrow(request, "prefix", &pattern->key);
}

static bool watch_take_pattern(struct request *request, struct feed_pattern *pattern)
{
    struct slice values;
    pattern->with_values = true;
    return watch_take_key(request, pattern) && watch_take_of(request, &pattern->of) &&
           (!query_find(&request->query, "values", &values) ||
            params_flag(request, "values", &pattern->with_values));
}

static bool watch_take_after(struct request *request, struct subscriber_params *params)
{
    struct slice text;
    params->from_now = !query_find(&request->query, "after", &text);
    return params_number(request, "after", 0, 0, INT64_MAX, &params->after) &&
           (!request_is_for_stream(request) || subscribing_take_last(request, false, params));
}

enum proc call_watch_worker(const struct request *request)
{
    struct slice of;
    bool is_of_cache =
        query_find(&request->query, "of", &of) && slice_equal(of, slice_text("cache"));
    return is_of_cache ? PROC_CACHEQ : PROC_STORAGE;
}

void call_watch(struct request *request)
{
    uint8_t topic[FEED_PATTERN_BYTES];
    struct feed_pattern pattern;
    struct subscriber_params params = {.wants_positions = true};
    if ((!request_is_for_stream(request) &&
         !subscribing_check_socket(request, "without 'Upgrade' the answer is a stream")) ||
        !watch_take_pattern(request, &pattern) || !watch_take_after(request, &params) ||
        !subscribing_take_ping(request, &params))
        return;
    params.topic = slice_of(topic, feed_pattern_encode(topic, &pattern));
    subscribing_enter(request, request->read.worker, &params);
}
