/* Signals by order key, restarts, and journals that are sealed. */
#include <stdio.h>
#include <stdlib.h>

#include "base/bytes.h"
#include "base/model/journal.h"
#include "base/version.h"
#include "drawing.h"
#include "shm/records/queue_journals.h"
#include "tests/unit/lib/rounds.h"

#define KEYS 3
#define STEPS 900

static void messages_init(void)
{
    leasing_init();
    raise_to(INSI_LEVEL);
}

TestSuite(messages, .init = messages_init, .fini = caching_fini, .timeout = 600);

/* An entry whose value begins with a number, and has this many blanks. */
static struct slice entry_of(const char *head, unsigned number, size_t blanks, const char *tail)
{
    static char entry[LIMIT_JOURNAL_ENTRY_BYTES + 1];
    snprintf(entry, sizeof(entry), "{%s,\"value\":\"%u%*s\"%s}\n", head, number, (int)blanks, "",
             tail);
    return slice_text(entry);
}

static int step(struct lease_id lease, unsigned name, size_t blanks)
{
    char head[32];
    struct command command = settle_command(COMMAND_QUEUE_STEP, "q", &lease, 1);
    snprintf(head, sizeof(head), "\"step\":\"%05u\"", name);
    command.journal_entry = entry_of(head, 0, blanks, "");
    command.lease_ms = 500;
    return apply(&command);
}

static struct command signal_of(struct slice order_key, struct slice entry)
{
    struct command signal = command_for(COMMAND_QUEUE_SIGNAL_OPTIONS, "q");
    signal.order_key = order_key;
    signal.value = entry;
    signal.journal_len = entry.len;
    return signal;
}

static struct command message_of(struct slice order_key, unsigned number, size_t blanks)
{
    struct command signal =
        signal_of(order_key, entry_of("\"signal\":\"m\"", number, blanks, ",\"start\":true"));
    signal.starts = true;
    return signal;
}

Test(messages, steps_and_signals_each_fill_their_own_part_of_a_journal)
{
    const size_t frame = entry_of("\"step\":\"00000\"", 0, 0, "").len;
    struct command signal = message_of(slice_text("k"), 0, 0);
    const size_t signal_len = signal.value.len;
    cr_assert_eq(apply(&signal), 0);
    (void)take("q", LEASE_MS, 1);
    for (unsigned i = 0; i < LIMIT_JOURNAL_STEP_BYTES / LIMIT_JOURNAL_ENTRY_BYTES; i++)
        cr_assert_eq(step(leases[0], i, LIMIT_JOURNAL_ENTRY_BYTES - frame), 0);
    const uint64_t used_bytes = cacheq.used_bytes;
    cr_assert_eq(step(leases[0], 99, 0), E_VALUE_TOO_LARGE);
    cr_assert_eq(step(leases[0], 0, 0), E_CONFLICT);
    cr_assert_eq(cacheq.used_bytes, used_bytes);
    signal = message_of(slice_text("k"), 0, LIMIT_JOURNAL_SIGNAL_BYTES - 2 * signal_len);
    cr_assert_eq(apply(&signal), 0);
    signal = message_of(slice_text("k"), 0, 0);
    cr_assert_eq(apply(&signal), E_VALUE_TOO_LARGE);

    struct popped popped;
    cr_assert(refund("q", leases[0], 0) == 0 && drawn_take(&popped));
    cr_assert_eq(popped.journal.len, LIMIT_JOURNAL_BYTES);
}

Test(messages, a_job_takes_its_last_step_and_then_no_other)
{
    (void)push_job("q", "a", 0);
    (void)take("q", LEASE_MS, 1);
    for (unsigned i = 0; i < LIMIT_JOURNAL_STEPS; i++) {
        if (step(leases[0], i, 0) != 0)
            cr_assert_fail("step %u", i);
    }
    cr_assert_eq(step(leases[0], LIMIT_JOURNAL_STEPS, 0), E_VALUE_TOO_LARGE);
    cr_assert_eq(step(leases[0], LIMIT_JOURNAL_STEPS / 2, 0), E_CONFLICT);
}

/* ---- drawn situations ---- */

static struct model {
    unsigned count;
    struct message {
        bool is_gone; /* an ack has taken it, or its job was removed */
        bool is_listed;
        struct job_id job;
    } messages[STEPS];
    struct attempt {
        struct lease_id lease;
        size_t count;
        struct {
            unsigned place, number;
        } messages[STEPS];
    } attempts[KEYS]; /* the last one of each key */
} model;

static struct {
    unsigned outcomes[SIGNALLED_REMOVED + 1], restarts, refusals, burials, sealed, read;
} met;

static unsigned number_of(struct slice message)
{
    return (unsigned)strtoul((const char *)message.data + strlen("{\"signal\":\"m\",\"value\":\""),
                             nullptr, 10);
}

static void list_messages(MDB_txn *txn, const struct queue_job *job)
{
    struct queue_journal walk = {applier.map, txn, .item = &job->item};
    struct slice entry;
    const struct message *last = model.messages;
    while (queue_journal_next(&walk, &entry)) {
        if (!journal_is_message(entry))
            continue;
        struct message *message = &model.messages[number_of(entry)];
        DRAWN_EXPECT(message >= last && !message->is_listed);
        DRAWN_EXPECT(job_id_equal(&message->job, &job->item.job));
        message->is_listed = true;
        last = message;
    }
    DRAWN_EXPECT(walk.error == 0);
    met.sealed += job->item.sealed_len > 0;
}

static void judge_messages(void)
{
    drawn_scan("q", list_messages);
    drawn_scan("dead", list_messages);
    for (struct message *at = model.messages; at < model.messages + model.count; at++) {
        DRAWN_EXPECT(at->is_listed != at->is_gone);
        at->is_listed = false;
    }
}

static void draw_signal(void)
{
    const struct slice key = slice_of("kkk", 1 + drawn_below(KEYS));
    const bool cancels = drawn_chance(6);
    struct command signal =
        cancels ? signal_of(key, entry_of("\"signal\":\"#cancel\",\"unique\":\"u\"", 0, 0, ""))
                : message_of(key, model.count, drawn_chance(4) ? 9000 : 0);
    struct job_id job;
    signal.removes_unstarted = cancels;
    signal.fair_key = slice_of("f", drawn_chance(2));
    if (!drawn_apply(&signal, cancels ? E_NOT_FOUND : 0))
        return;
    struct slice detail = buf_slice(&applier.result.detail);
    const enum signalled outcome = *(const uint8_t *)slice_cut(&detail, 1).data;
    DRAWN_EXPECT(job_id_next(&detail, &job));
    met.outcomes[outcome]++;
    if (!cancels)
        model.messages[model.count++].job = job;
    for (unsigned i = 0; i < model.count && outcome == SIGNALLED_REMOVED; i++)
        model.messages[i].is_gone |= job_id_equal(&model.messages[i].job, &job);
}

static void draw_pop(void)
{
    struct popped popped;
    struct slice entry;
    if (!drawn_take(&popped))
        return;
    struct attempt *attempt = &model.attempts[popped.order_key.len - 1];
    attempt->lease = popped.id;
    attempt->count = 0;
    for (unsigned place = 0; journal_next(&popped.journal, &entry); place++) {
        if (!journal_is_message(entry))
            continue;
        attempt->messages[attempt->count].place = place;
        attempt->messages[attempt->count++].number = number_of(entry);
    }
}

/* The handler has read the first messages that its pop has shown. */
static void draw_ack(struct attempt *attempt)
{
    uint8_t taken[STEPS / 8 + 1] = {};
    const size_t read = drawn_chance(2) ? attempt->count : drawn_below(attempt->count + 1);
    const int64_t dead = length("dead");
    struct command ack = settle_command(COMMAND_QUEUE_ACK_OPTIONS, "q", &attempt->lease, 1);
    for (size_t i = 0; i < read; i++)
        taken[attempt->messages[i].place / 8] |= (uint8_t)(1 << attempt->messages[i].place % 8);
    ack.taken = slice_of(taken, sizeof(taken));
    ack.all_read = drawn_chance(4);
    ack.restarts = drawn_chance(5);
    ack.value = slice_of("new", ack.restarts ? drawn_below(4) : 0);
    const bool is_applied = drawn_apply(&ack, ack.all_read ? E_CONFLICT : 0);
    const bool is_done = is_applied && applier.result.detail.len == sizeof(uint64_t) &&
                         bytes_get_u64(applier.result.detail.data) == last_index; /* no repeat */
    for (size_t i = 0; i < read && is_done; i++) {
        struct message *message = &model.messages[attempt->messages[i].number];
        DRAWN_EXPECT(!message->is_gone);
        message->is_gone = true;
        met.read++;
    }
    met.restarts += is_done && ack.restarts;
    met.refusals += !is_applied;
    met.burials += length("dead") > dead;
}

static uint64_t run(unsigned seed, bool restarts)
{
    drawn_begin(seed);
    model = (struct model){};
    for (unsigned i = 0; i < STEPS; i++) {
        const uint64_t kind = drawn_below(100);
        if (kind < 20)
            draw_signal();
        else if (kind < 45)
            draw_pop();
        else if (kind < 65)
            draw_ack(&model.attempts[drawn_below(KEYS)]);
        else if (kind < 68) /* as a library of 1.3.0 does */
            (void)ack("q", drawn_lease()->id);
        else if (kind < 78)
            DRAWN_EXPECT(step(drawn_lease()->id, i, drawn_chance(3) ? 9000 : 0) == 0);
        else
            drawn_disturb(restarts);
        judge_messages();
    }
    return drawn_end();
}

Test(messages, each_one_stays_with_its_job_and_in_order_until_one_ack_takes_it)
{
    for (unsigned seed = 1; seed <= rounds(10, 600); seed++)
        (void)run(seed, false);
    const unsigned tally[] = {met.outcomes[SIGNALLED_JOB],
                              met.outcomes[SIGNALLED_STARTED],
                              met.outcomes[SIGNALLED_REMOVED],
                              met.restarts,
                              met.refusals,
                              met.burials,
                              met.sealed,
                              met.read};
    for (size_t i = 0; i < sizeof(tally) / sizeof(tally[0]); i++)
        cr_expect_gt(tally[i], 5, "the workloads have met case %zu %u times", i, tally[i]);
}

Test(messages, a_replica_that_restarts_agrees)
{
    for (unsigned seed = 1; seed <= rounds(2, 40); seed++)
        cr_assert_eq(run(seed, false), run(seed, true), "seed %u", seed);
}
