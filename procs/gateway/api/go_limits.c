/* go_limits.c - see go_limits.h. */
#include "procs/gateway/api/go_limits.h"

#include "base/bytes.h"
#include "procs/gateway/json/write.h"
#include "procs/gateway/request/answer.h"

/* The Go INSI always has a limit, and its clients would crash on null. */
#define GO_LIMITS_NONE INT64_MAX
#define GO_LIMITS_COUNT (sizeof(go_limits) / sizeof(go_limits[0]))

static const struct go_limit {
    const char *name;
    int64_t least;
    unsigned count;
    enum quota_kind kinds[2]; /* it sets each of these, and shows the first one */
} go_limits[] = {
    {"bytes_on_disk", 0, 2, {QUOTA_VALUES, QUOTA_BLOBS}},
    {"bytes_in_memory", 0, 2, {QUOTA_CACHE, QUOTA_QUEUES}},
    {.name = "events_emitted"},
    {"subscribers", 0, 1, {QUOTA_SUBSCRIBERS}},
    {"rate_per_second_data_limit", 1, 1, {QUOTA_REQUESTS}},
    {.name = "rate_per_second_event_limit"},
};

static const struct go_limit *go_limits_find(struct slice name)
{
    for (size_t i = 0; i < GO_LIMITS_COUNT; i++) {
        if (slice_equal(name, slice_text(go_limits[i].name)))
            return &go_limits[i];
    }
    return NULL;
}

static bool go_limits_take_one(struct request *request, const struct body_value *name,
                               uint8_t wanted[COMMAND_LIMITS_BYTES])
{
    const struct go_limit *limit = go_limits_find(name->text);
    const struct body_value *value = body_next(name);
    if (limit == NULL) {
        request_refuse(request, REPLY_BAD_REQUEST,
                       "'limits' has an unknown name; GET /limits shows them in 'max_limits'");
        return false;
    }
    if (body_is(value, BODY_NULL))
        return true;
    if (!body_is(value, BODY_INTEGER) || value->integer < limit->least) {
        request_refuse_about(request, REPLY_BAD_REQUEST, "'", name->text,
                             limit->least > 0 ? "' must be a whole number from 1"
                                              : "' must be a whole number from 0");
        return false;
    }
    for (unsigned i = 0; i < limit->count; i++)
        bytes_put_u64(wanted + limit->kinds[i] * sizeof(uint64_t),
                      value->integer == GO_LIMITS_NONE ? QUOTA_NONE : (uint64_t)value->integer);
    return true;
}

bool go_limits_take(struct request *request, const struct body_value *body,
                    uint8_t wanted[COMMAND_LIMITS_BYTES])
{
    const struct body_value *limits = body_find(body, "limits");
    if (!body_is(limits, BODY_OBJECT)) {
        request_refuse(request, REPLY_BAD_REQUEST, "'limits' must be an object");
        return false;
    }
    for (enum quota_kind kind = 0; kind < QUOTA_KINDS; kind++)
        bytes_put_u64(wanted + kind * sizeof(uint64_t), QUOTA_KEPT);
    for (const struct body_value *name = body_first(limits); name < body_next(limits);
         name = body_next(body_next(name))) {
        if (!go_limits_take_one(request, name, wanted))
            return false;
    }
    return true;
}

static uint64_t go_limits_used(const struct go_limit *limit, const struct quota *quota)
{
    uint64_t sum = 0;
    for (unsigned i = 0; i < limit->count; i++)
        sum += quota->used[limit->kinds[i]];
    return sum;
}

static uint64_t go_limits_allowed(const struct go_limit *limit, const struct quota *quota)
{
    uint64_t allowed = limit->count > 0 ? quota->limit[limit->kinds[0]] : QUOTA_NONE;
    return allowed == QUOTA_NONE ? GO_LIMITS_NONE : allowed;
}

void go_limits_put(struct buf *out, const struct quota *quota)
{
    json_open_object(out, "usage");
    for (size_t i = 0; i < GO_LIMITS_COUNT; i++)
        json_put_uint(out, go_limits[i].name, go_limits_used(&go_limits[i], quota));
    json_close_object(out);
    json_open_object(out, "max_limits");
    for (size_t i = 0; i < GO_LIMITS_COUNT; i++)
        json_put_uint(out, go_limits[i].name, go_limits_allowed(&go_limits[i], quota));
    json_close_object(out);
}
