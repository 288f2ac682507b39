/* popping.c - the fake wire of the tests of waiting pops. */
#include "tests/unit/gateway/popping.h"

#include "base/version.h"
#include "ipc/entry.h"

struct popping rig;

/* ---- the wire ---- */

static int on_propose(void *, struct slice bytes)
{
    struct entry entry;
    struct command command;
    cr_assert_eq(entry_decode(&entry, bytes), 0);
    cr_assert_eq(command_decode(&command, entry.parts[0].command), 0);
    cr_assert_lt(rig.sent_count, SENT_MAX);
    rig.sent[rig.sent_count++] =
        (struct sent){entry.session,     entry.sequence,  entry.floor,
                      command.operation, command.wait_ms, command.sequence};
    return 0;
}

static int on_recall(void *, enum proc worker, uint64_t, uint64_t)
{
    cr_assert_eq(worker, PROC_CACHEQ);
    rig.recalls++;
    return 0;
}

static uint32_t on_level(void *)
{
    return rig.level;
}

/* Notes the sessions that are new. */
static void on_session_begun(void *)
{
    uint64_t ids[BLOCKING_SESSIONS];
    for (unsigned i = blocking_sessions(rig.blocking, ids); i-- > 0;) {
        unsigned known = 0;
        while (known < rig.session_count && rig.sessions[known] != ids[i])
            known++;
        cr_assert_lt(known, SESSIONS_MAX);
        if (known == rig.session_count)
            rig.sessions[rig.session_count++] = ids[i];
    }
}

static void on_unclaimed(void *, const struct command *command,
                         const struct inflight_outcome *outcome)
{
    cr_assert(slice_equal(command->key, slice_text("jobs")));
    cr_assert_eq(outcome->error, 0);
    rig.unclaimed++;
}

static void on_done(void *arg, const struct inflight_outcome *outcome)
{
    struct client *client = arg;
    client->reports++;
    client->error = outcome->error;
    client->index = outcome->index;
    if (outcome->detail.len > 0 && outcome->detail.len < sizeof(client->item))
        memcpy(client->item, outcome->detail.data, outcome->detail.len);
    client->wait = NULL;
}

void popping_start(void)
{
    const struct inflight_wire wire = {.propose = on_propose,
                                       .recall = on_recall,
                                       .level = on_level,
                                       .session_begun = on_session_begun,
                                       .unclaimed = on_unclaimed,
                                       .timers = &fake_timers};
    fake_time_start();
    rig.level = INSI_LEVEL;
    rig.blocking = blocking_new(PROC_CACHEQ, &wire);
    blocking_on_leader(rig.blocking, true);
}

void popping_stop(void)
{
    blocking_free(&rig.blocking);
}

void result(const struct sent *sent, int error, const char *item)
{
    const struct inflight_outcome outcome = {error, ++rig.index, slice_text(item), NULL};
    blocking_on_result(rig.blocking, PROC_CACHEQ, sent->session, sent->sequence, &outcome);
}

void serve(void)
{
    for (; rig.served < rig.sent_count; rig.served++) {
        const struct sent sent = rig.sent[rig.served];
        const struct inflight_outcome opened = {0, 1, slice_of(NULL, 0), NULL};
        if (sent.operation != COMMAND_SESSION_OPEN)
            continue;
        for (int worker = PROC_FIRST_WORKER; worker <= PROC_LAST_WORKER; worker++)
            blocking_on_result(rig.blocking, (enum proc)worker, sent.session, sent.sequence,
                               &opened);
    }
}

struct sent *find_last(enum command_operation operation)
{
    for (unsigned i = rig.sent_count; i > 0; i--) {
        if (rig.sent[i - 1].operation == operation)
            return &rig.sent[i - 1];
    }
    return NULL;
}

unsigned count_of(enum command_operation operation)
{
    unsigned count = 0;
    for (unsigned i = 0; i < rig.sent_count; i++)
        count += rig.sent[i].operation == operation;
    return count;
}

int begin_from(struct client *client, uint64_t wait_ms, uint64_t origin)
{
    static const uint8_t hash[IDEMPOTENCY_HASH_BYTES];
    struct command command = {.operation = COMMAND_QUEUE_POP,
                              .scope = rig.scope,
                              .key = slice_text("jobs"),
                              .wait_ms = wait_ms};
    if (rig.acquires) {
        command.operation = COMMAND_LOCK_ACQUIRE_IDEMPOTENT;
        command.ttl_ms = command.count = 1;
        command.idempotency_hash = slice_of(hash, sizeof(hash));
    }
    const struct blocking_params params = {.command = &command,
                                           .timeout_ms = TIMEOUT_MS,
                                           .origin = origin,
                                           .done = on_done,
                                           .arg = client};
    *client = (struct client){0};
    int error = blocking_begin(rig.blocking, &params, &client->wait);
    serve();
    return error;
}

int begin(struct client *client, uint64_t wait_ms)
{
    return begin_from(client, wait_ms, rig.sent_count);
}

struct sent begin_waiting(struct client *client, uint64_t wait_ms)
{
    cr_assert_eq(begin(client, wait_ms), 0);
    struct sent sent = *find_last(COMMAND_QUEUE_POP);
    result(&sent, E_WAITING, "");
    cr_assert_eq(client->reports, 0);
    return sent;
}

void pass_ms(uint64_t ms)
{
    fake_time_pass(ms * NS_PER_MS);
    serve();
}

void expect(const struct client *client, int error)
{
    cr_assert_eq(client->reports, 1);
    cr_assert_eq(client->error, error, "%s", error_name(client->error));
}
