/* writes.c - the fake wire and clients of the tests of open proposals. */
#include "tests/unit/gateway/writes.h"

#include <criterion/criterion.h>
#include <string.h>

#include "base/clock.h"
#include "base/error.h"

struct writes writes;

static int wire_propose(void *, struct slice bytes)
{
    struct entry entry;
    struct command command;
    if (writes.wire_error != 0)
        return writes.wire_error;
    cr_assert_eq(entry_decode(&entry, bytes), 0);
    cr_assert_eq(command_decode(&command, entry.parts[0].command), 0);
    cr_assert_lt(writes.sent_count, SENT_MAX);
    writes.sent[writes.sent_count++] = (struct sent){entry.session, entry.sequence, entry.floor,
                                                     entry.part_count, command.operation};
    return 0;
}

static int wire_recall(void *, enum proc worker, uint64_t session, uint64_t sequence)
{
    cr_assert_eq(session, inflight_session(writes.inflight));
    cr_assert(worker == PROC_STORAGE || writes_last()->operation == COMMAND_TRANSACTION);
    writes.recalled[writes.recall_count++] = sequence;
    return 0;
}

static uint32_t wire_level(void *)
{
    return writes.level;
}

static void wire_session_begun(void *)
{
    writes.renewals++;
}

static void wire_unclaimed(void *, const struct command *command,
                           const struct inflight_outcome *outcome)
{
    cr_assert(slice_equal(command->key, slice_text("key")));
    cr_assert_eq(outcome->error, 0);
    writes.unclaimed++;
}

void writes_on_done(void *arg, const struct inflight_outcome *outcome)
{
    struct report *report = arg;
    report->count++;
    report->error = outcome->error;
    report->index = outcome->index;
    cr_assert_lt(outcome->detail.len, sizeof(report->detail));
    if (outcome->detail.len > 0)
        memcpy(report->detail, outcome->detail.data, outcome->detail.len);
}

void writes_start(void)
{
    const struct inflight_wire wire = {.propose = wire_propose,
                                       .recall = wire_recall,
                                       .session_begun = wire_session_begun,
                                       .unclaimed = wire_unclaimed,
                                       .timers = &fake_timers,
                                       .level = wire_level};
    fake_time_start();
    writes.session = SESSION;
    writes.inflight = inflight_new(SESSION, &wire);
}

void writes_stop(void)
{
    inflight_free(&writes.inflight);
}

static int writes_add_command(const struct command *command, uint64_t origin, struct report *report,
                              uint64_t *ticket)
{
    struct buf bytes;
    buf_init(&bytes, 4096);
    cr_assert_eq(command_encode(&bytes, command), 0);
    const struct entry_part part = {writes.is_for_events ? PROC_EVENTS : PROC_STORAGE,
                                    buf_slice(&bytes)};
    const struct inflight_write write = {.parts = &part,
                                         .part_count = 1,
                                         .origin = origin,
                                         .scope = writes.scope,
                                         .gives_back = writes.gives_back,
                                         .deadline_ns = fake_now_ns + TIMEOUT_NS,
                                         .done = writes_on_done,
                                         .arg = report};
    int error = inflight_add(writes.inflight, &write, ticket);
    buf_fini(&bytes);
    return error;
}

int writes_add_from(uint64_t origin, struct report *report, uint64_t *ticket)
{
    static const struct scope scope = {{1}};
    const struct command command = {.operation = COMMAND_VALUE_SET,
                                    .scope = scope,
                                    .key = slice_text("key"),
                                    .value = slice_text("value")};
    return writes_add_command(&command, origin, report, ticket);
}

int writes_add_new(struct report *report, uint64_t *ticket)
{
    const struct command command = {.operation = COMMAND_LEVEL_RAISE, .level = 1};
    memset(report, 0, sizeof(*report));
    return writes_add_command(&command, 0, report, ticket);
}

uint64_t writes_add(struct report *report)
{
    uint64_t ticket = 0;
    memset(report, 0, sizeof(*report));
    cr_assert_eq(writes_add_from(0, report, &ticket), 0);
    return ticket;
}

void writes_result(enum proc worker, uint64_t sequence, uint64_t index, int error)
{
    const struct inflight_outcome outcome = {error, index, slice_of(NULL, 0), NULL};
    inflight_on_result(writes.inflight, worker, writes.session, sequence, &outcome);
}

const struct sent *writes_last(void)
{
    cr_assert_gt(writes.sent_count, 0);
    return &writes.sent[writes.sent_count - 1];
}

/* The session is open at every worker. */
void writes_confirm(void)
{
    cr_assert_eq(writes_last()->operation, COMMAND_SESSION_OPEN);
    cr_assert_eq(writes_last()->parts, EVERY_WORKER);
    uint64_t sequence = writes_last()->sequence;
    for (int worker = PROC_FIRST_WORKER; worker <= PROC_LAST_WORKER; worker++)
        writes_result((enum proc)worker, sequence, 1, 0);
}

/* A leader, and the session open. */
void writes_serve(void)
{
    inflight_on_leader(writes.inflight, true);
    writes_confirm();
}

bool writes_renew(void)
{
    const unsigned before = writes.renewals;
    fake_time_pass(0);
    writes.session = inflight_session(writes.inflight);
    return writes.renewals == before + 1;
}

void writes_expect_report(const struct report *report, int error)
{
    cr_assert_eq(report->count, 1);
    cr_assert_eq(report->error, error, "%s", error_name(report->error));
}
