/* conditions.c - the calls of a transaction that refuse it unless a key or a lock is as expected,
 * and the conditions of writes (conditions.h).
 *
 * Other calls ignore fields that they do not know. A check refuses them, because it would pass
 * without a condition that the client relies on. */
#include "procs/gateway/api/conditions.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/error.h"
#include "ipc/transaction.h"
#include "procs/gateway/api/handlers.h"
#include "procs/gateway/http/http_request.h"
#include "procs/gateway/request/params.h"
#include "procs/gateway/request/unknown_fields.h"

#define CONDITIONS_NUMBER_BYTES sizeof("-9223372036854775808")

/* ---- keys ---- */

/* "value" in a /check, and "old_value" in a write. It follows the key in the row of a check. */
static const char *conditions_value_name(const struct route *check)
{
    return check->fields[1].name;
}

/* Returns the conditions that the object names, as enum command_condition. */
static uint64_t conditions_find(const struct route *check, const struct json_value *object)
{
    const struct json_value *exists = json_find(object, "exists");
    uint64_t conditions = 0;
    if (exists != NULL)
        conditions |= json_is(exists, JSON_KIND_FALSE) ? COMMAND_IF_ABSENT : COMMAND_IF_PRESENT;
    if (json_find(object, conditions_value_name(check)) != NULL)
        conditions |= COMMAND_IF_VALUE;
    if (json_find(object, "index") != NULL)
        conditions |= COMMAND_IF_INDEX;
    return conditions;
}

static bool conditions_make_sense(struct request *call, const struct route *check,
                                  uint64_t conditions)
{
    const struct slice value = slice_text(conditions_value_name(check));
    if (conditions == 0)
        request_refuse(call, REPLY_BAD_REQUEST,
                       "a check needs a condition: 'exists', 'value' or 'index'");
    else if ((conditions & COMMAND_IF_ABSENT) != 0 && conditions != COMMAND_IF_ABSENT)
        request_refuse_about(call, REPLY_BAD_REQUEST, "'exists' is false, but '", value,
                             "' and 'index' need a key that exists");
    else if ((conditions & COMMAND_IF_INDEX) != 0 && check->command == COMMAND_CACHE_CHECK)
        request_refuse_about(call, REPLY_BAD_REQUEST, "cache entries have no 'index'; use '", value,
                             "'");
    else
        return true;
    return false;
}

static bool conditions_take_key(struct request *call, const struct route *check,
                                struct command *command)
{
    bool exists;
    if (!write_take_fields(call, check, command) ||
        (json_find(call->call, "exists") != NULL &&
         !params_bool(call, call->call, "exists", &exists)))
        return false;
    command->conditions = conditions_find(check, call->call);
    if (command->operation == COMMAND_ATOMIC_CHECK) {
        char *number = http_alloc(call->http, CONDITIONS_NUMBER_BYTES);
        snprintf(number, CONDITIONS_NUMBER_BYTES, "%" PRId64, command->delta);
        command->expected = slice_text(number);
    }
    return conditions_make_sense(call, check, command->conditions);
}

void call_check_key(struct request *request)
{
    static const char *const known[] = {"call",  "key",      "of",    "exists",
                                        "value", "encoding", "index", NULL};
    struct command command;
    if (unknown_fields_check_only(
            request, request->call, known,
            "': the check of a 'key' takes 'of', 'exists', 'value' and 'index'") &&
        conditions_take_key(request, request->route, &command))
        write_propose(request, &command);
}

void call_check_failed(struct request *request, const struct inflight_outcome *outcome)
{
    const uint64_t conditions = conditions_find(request->route, request->call);
    if (conditions == COMMAND_IF_ABSENT)
        request_refuse_about(request, REPLY_CONFLICT_EXISTS, "key '", request->write.key,
                             "' already exists");
    else if (conditions == COMMAND_IF_PRESENT || outcome->error == E_KEY_MISSING)
        request_refuse_about(request, REPLY_CONFLICT_MISSING, "key '", request->write.key,
                             "' does not exist");
    else
        request_refuse_about(request, REPLY_CONFLICT_DIFFERS, "key '", request->write.key,
                             "' does not have the expected value or index");
}

/* ---- locks ---- */

void call_check_lock(struct request *request)
{
    /* Generated clients send the default of "of" unasked. */
    static const char *const known[] = {"of", "call", "lock", "fence", NULL};
    struct slice of;
    const bool has_default =
        json_text(json_find(request->call, "of"), &of) && slice_equal(of, slice_text("values"));
    if (unknown_fields_check_only(request, request->call, has_default ? known : known + 1,
                                  "': the check of a 'lock' takes only 'fence'"))
        write_call(request);
}

/* ---- the conditions of a write ---- */

static bool conditions_name_lock(const struct request *request)
{
    const struct json_value *object = request_object(request);
    return route_conditions(request->route)->handle != NULL &&
           (json_find(object, "lock") != NULL || json_find(object, "fence") != NULL);
}

static bool conditions_name_tags(const struct request *request)
{
    return route_conditions(request->route)->takes_tags && http_has_tags(request->http);
}

static bool conditions_name_key(const struct request *request)
{
    const struct route *check = route_conditions(request->route)->key_check;
    return check != NULL && conditions_find(check, request_object(request)) != 0;
}

bool conditions_are_named(const struct request *request)
{
    return conditions_name_lock(request) || conditions_name_tags(request) ||
           conditions_name_key(request);
}

/* Returns the place for the command of one more check. */
static struct command *conditions_add_check(struct conditions *conditions,
                                            const struct route *route)
{
    conditions->list[conditions->count].route = route;
    return &conditions->list[conditions->count++].command;
}

bool conditions_take_all(struct request *call, struct conditions *out)
{
    const struct route *key_check = route_conditions(call->route)->key_check;
    const struct routes *routes = call->shared->routes;
    out->count = 0;
    if (conditions_name_lock(call) &&
        !write_take_fields(call, routes->lock_check, conditions_add_check(out, routes->lock_check)))
        return false;
    if (conditions_name_tags(call)) {
        struct command *command = conditions_add_check(out, routes->tags_check);
        if (!write_take_fields(call, routes->tags_check, command) || !params_tags(call, command))
            return false;
    }
    return !conditions_name_key(call) ||
           conditions_take_key(call, key_check, conditions_add_check(out, key_check));
}
