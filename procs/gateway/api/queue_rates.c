/* queue_rates.c - earlier releases ignored these fields, so only a strict request is refused
 * because of them. */
#include "procs/gateway/api/queue_rates.h"

#include "base/version.h"
#include "procs/gateway/request/ignored.h"
#include "procs/gateway/request/params.h"
#include "procs/gateway/request/unknown_fields.h"

static const struct params_seconds queue_rates_per = {"rate_per", "the limit", 1,
                                                      LIMIT_QUEUE_RATE_MS, REPLY_BAD_REQUEST};
static const struct params_seconds queue_rates_pause = {"pause_for", "the limit", 0,
                                                        LIMIT_QUEUE_RATE_MS, REPLY_BAD_REQUEST};

static bool queue_rates_is_within(const struct json_value *value,
                                  const struct params_seconds *wanted)
{
    double seconds;
    return json_number(value, &seconds) && seconds * 1000 >= (double)wanted->least_ms &&
           seconds * 1000 <= (double)wanted->max_ms;
}

/* Returns NULL if the two fields are valid together. */
static const char *queue_rates_find_mistake(const struct json_value *limit,
                                            const struct json_value *per)
{
    if (limit == NULL)
        return "'rate_per' needs 'rate_limit', the number of jobs in that time";
    if (!json_is(limit, JSON_KIND_INTEGER) || (uint64_t)limit->integer > LIMIT_QUEUE_RATE)
        return "'rate_limit' must be an integer from 0 to 1000000000";
    if (limit->integer == 0)
        return NULL;
    if (per == NULL)
        return "'rate_limit' needs 'rate_per', the seconds in which that many jobs may start";
    if (!queue_rates_is_within(per, &queue_rates_per))
        return "'rate_per' must be a number of seconds, from 0.001 to 31 days";
    return NULL;
}

static bool queue_rates_take_limit(struct request *request, struct command *command)
{
    const struct json_value *body = request_object(request);
    const struct json_value *limit = json_find_nonnull(body, "rate_limit");
    const struct json_value *per = params_find_added(request, body, queue_rates_per.name);
    if (!json_is(limit, JSON_KIND_INTEGER)) /* 0 is not unset here */
        limit = params_find_added(request, body, "rate_limit");
    if (limit == NULL && per == NULL)
        return true;
    const char *mistake = queue_rates_find_mistake(limit, per);
    if (mistake != NULL || !unknown_fields_need_level(request, RATE_LIMIT_LEVEL)) {
        const char *reason = mistake != NULL ? mistake : "'rate_limit' needs 1.0.0 on all nodes";
        const char *field = limit != NULL ? "rate_limit" : queue_rates_per.name;
        if (per != NULL) /* neither field counts without the other */
            ignored_add(request, queue_rates_per.name, reason);
        return mistake != NULL ? unknown_fields_tolerate(request, field, reason)
                               : unknown_fields_tolerate_upgrade(request, field, reason);
    }
    command->rate_limit = limit->integer > 0 ? (uint64_t)limit->integer : QUEUE_RATE_ANY;
    return limit->integer == 0 ||
           params_seconds(request, body, &queue_rates_per, &command->rate_ms);
}

static bool queue_rates_take_pause(struct request *request, struct command *command)
{
    const struct json_value *body = request_object(request);
    const struct json_value *pause = params_find_added(request, body, queue_rates_pause.name);
    if (pause == NULL)
        return true;
    if (!queue_rates_is_within(pause, &queue_rates_pause))
        return unknown_fields_tolerate(
            request, "pause_for", "'pause_for' must be a number of seconds, from 0 to 31 days");
    if (!unknown_fields_need_level(request, RATE_LIMIT_LEVEL))
        return unknown_fields_tolerate_upgrade(request, "pause_for",
                                               "'pause_for' needs 1.0.0 on all nodes");
    return params_seconds(request, body, &queue_rates_pause, &command->pause_ms);
}

bool queue_rates_take(struct request *request, struct command *command)
{
    return queue_rates_take_limit(request, command) && queue_rates_take_pause(request, command);
}
