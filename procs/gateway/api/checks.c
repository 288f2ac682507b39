/* checks.c - the calls of a transaction that refuse it unless a key or a lock is as expected, and
 * the conditions of writes (checks.h).
 *
 * Other calls ignore fields that they do not know. A check refuses them, because it would pass
 * without a condition that the client relies on. */
#include "procs/gateway/api/checks.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/error.h"
#include "ipc/transaction.h"
#include "procs/gateway/api/handlers.h"
#include "procs/gateway/api/routes.h"
#include "procs/gateway/http/http_request.h"
#include "procs/gateway/request/params.h"

#define CHECKS_NUMBER_BYTES sizeof("-9223372036854775808")

/* known ends with NULL. hint follows the name of any other field in the refusal. */
static bool checks_has_only(struct request *request, const char *const *known, const char *hint)
{
    const struct body_value *end = body_next(request->call);
    for (const struct body_value *name = body_first(request->call); name < end;
         name = body_next(body_next(name))) {
        const char *const *match = known;
        while (*match != NULL && !slice_equal(name->text, slice_text(*match)))
            match++;
        if (*match != NULL)
            continue;
        request_refuse_about(request, REPLY_BAD_REQUEST, "unknown field '",
                             name->text.len <= LIMIT_KEY_BYTES ? name->text : slice_text("..."),
                             hint);
        return false;
    }
    return true;
}

/* ---- keys ---- */

/* "value" in a /check, and "old_value" in a write. It follows the key in the row of a check. */
static const char *checks_value_name(const struct route *check)
{
    return check->fields[1].name;
}

/* Returns the conditions that the object names, as enum command_condition. */
static uint64_t checks_find_conditions(const struct route *check, const struct body_value *object)
{
    const struct body_value *exists = body_find(object, "exists");
    uint64_t conditions = 0;
    if (exists != NULL)
        conditions |= body_is(exists, BODY_FALSE) ? COMMAND_IF_ABSENT : COMMAND_IF_PRESENT;
    if (body_find(object, checks_value_name(check)) != NULL)
        conditions |= COMMAND_IF_VALUE;
    if (body_find(object, "index") != NULL)
        conditions |= COMMAND_IF_INDEX;
    return conditions;
}

static bool checks_make_sense(struct request *call, const struct route *check, uint64_t conditions)
{
    const struct slice value = slice_text(checks_value_name(check));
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

static bool checks_take_key(struct request *call, const struct route *check,
                            struct command *command)
{
    bool exists;
    if (!write_take_fields(call, check, command) ||
        (body_find(call->call, "exists") != NULL &&
         !params_bool(call, call->call, "exists", &exists)))
        return false;
    command->conditions = checks_find_conditions(check, call->call);
    if (command->operation == COMMAND_ATOMIC_CHECK) {
        char *number = h2o_mem_alloc_pool(&call->http->pool, CHECKS_NUMBER_BYTES);
        snprintf(number, CHECKS_NUMBER_BYTES, "%" PRId64, command->delta);
        command->expected = slice_text(number);
    }
    return checks_make_sense(call, check, command->conditions);
}

void call_check_key(struct request *request)
{
    static const char *const known[] = {"call",  "key",      "of",    "exists",
                                        "value", "encoding", "index", NULL};
    struct command command;
    if (checks_has_only(request, known,
                        "': the check of a 'key' takes 'of', 'exists', 'value' and 'index'") &&
        checks_take_key(request, request->route, &command))
        write_propose(request, &command);
}

/* Below level 3, workers do not tell a missing key from another value. */
void call_check_failed(struct request *request, const struct inflight_outcome *outcome)
{
    const uint64_t conditions = checks_find_conditions(request->route, request->call);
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
    static const char *const known[] = {"call", "lock", "fence", NULL};
    if (checks_has_only(request, known, "': the check of a 'lock' takes only 'fence'"))
        write_call(request);
}

/* ---- the conditions of a write ---- */

static bool checks_names_lock(const struct request *request)
{
    const struct body_value *object = params_object(request);
    return route_conditions(request->route)->handle != NULL &&
           (body_find(object, "lock") != NULL || body_find(object, "fence") != NULL);
}

static bool checks_names_tags(const struct request *request)
{
    return route_conditions(request->route)->takes_tags && http_has_tags(request->http);
}

static bool checks_names_key(const struct request *request)
{
    const struct route *check = route_conditions(request->route)->key_check;
    return check != NULL && checks_find_conditions(check, params_object(request)) != 0;
}

bool checks_are_named(const struct request *request)
{
    return checks_names_lock(request) || checks_names_tags(request) || checks_names_key(request);
}

/* Returns the place for the command of one more check. */
static struct command *checks_add(struct checks *checks, const struct route *route)
{
    checks->list[checks->count].route = route;
    return &checks->list[checks->count++].command;
}

bool checks_take_all(struct request *call, struct checks *out)
{
    const struct route *key_check = route_conditions(call->route)->key_check;
    out->count = 0;
    if (checks_names_lock(call) &&
        !write_take_fields(call, &routes_lock_check, checks_add(out, &routes_lock_check)))
        return false;
    if (checks_names_tags(call)) {
        struct command *command = checks_add(out, &routes_tags_check);
        if (!write_take_fields(call, &routes_tags_check, command) || !params_tags(call, command))
            return false;
    }
    return !checks_names_key(call) || checks_take_key(call, key_check, checks_add(out, key_check));
}
