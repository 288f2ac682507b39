/* checks.c - the calls of a transaction that refuse it unless a key or a lock is as expected.
 *
 * Other calls ignore fields that they do not know. A check refuses them, because it would pass
 * without a condition that the client relies on. */
#include <inttypes.h>
#include <stdio.h>

#include "ipc/transaction.h"
#include "procs/gateway/calls/handlers.h"
#include "procs/gateway/requests/params.h"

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

/* Returns why these conditions make no check, or NULL. */
static const char *checks_find_fault(const struct command *command)
{
    if (command->conditions == 0)
        return "a check needs a condition: 'exists', 'value' or 'index'";
    if ((command->conditions & TRANSACTION_IF_ABSENT) != 0 &&
        command->conditions != TRANSACTION_IF_ABSENT)
        return "'exists' is false, but only a key that exists has a 'value' or an 'index'";
    if ((command->conditions & TRANSACTION_IF_INDEX) != 0 &&
        command->operation == COMMAND_CACHE_CHECK)
        return "cache entries have no 'index'; check their 'value'";
    return NULL;
}

static bool checks_take_conditions(struct request *request, struct command *command)
{
    if (body_find(request->call, "exists") != NULL) {
        bool exists;
        if (!params_bool(request, request->call, "exists", &exists))
            return false;
        command->conditions |= exists ? TRANSACTION_IF_PRESENT : TRANSACTION_IF_ABSENT;
    }
    if (body_find(request->call, "value") != NULL)
        command->conditions |= TRANSACTION_IF_VALUE;
    if (body_find(request->call, "index") != NULL)
        command->conditions |= TRANSACTION_IF_INDEX;
    const char *fault = checks_find_fault(command);
    if (fault != NULL)
        request_refuse(request, REPLY_BAD_REQUEST, fault);
    return fault == NULL;
}

void call_check_key(struct request *request)
{
    static const char *const known[] = {"call",  "key",      "of",    "exists",
                                        "value", "encoding", "index", NULL};
    char number[CHECKS_NUMBER_BYTES];
    struct command command;
    if (!checks_has_only(request, known,
                         "': the check of a 'key' takes 'of', 'exists', 'value' and 'index'") ||
        !write_take(request, &command) || !checks_take_conditions(request, &command))
        return;
    if (command.operation == COMMAND_ATOMIC_CHECK) {
        snprintf(number, sizeof(number), "%" PRId64, command.delta);
        command.expected = slice_text(number);
    }
    write_propose(request, &command);
}

void call_check_failed(struct request *request, const struct inflight_outcome *outcome)
{
    (void)outcome;
    request_refuse_about(request, REPLY_CONFLICT, "key '", request->kept,
                         "' does not meet the conditions of the check");
}

void call_check_lock(struct request *request)
{
    static const char *const known[] = {"call", "lock", "fence", NULL};
    if (checks_has_only(request, known, "': the check of a 'lock' takes only 'fence'"))
        write_call(request);
}
