/* Random commands at level 7 with consumers, max_length and expire_after. The test derives
 * suspects, holds and waiting times from what pops and lists show, and checks the rules after each
 * command. Time may pass without QUEUE_WAKE, so pushes and pops also do what is due. */
#include <sys/param.h>

#include "base/rng.h"
#include "base/version.h"
#include "shm/records/queue_keyed.h"
#include "steering.h"
#include "tests/unit/lib/rounds.h"

#define SEEDS rounds(8, 16)
#define JOBS 120 /* the value of a job is one byte: its place in `jobs` */
#define WAITERS 5

TestSuite(suspect_model, .init = caching_init, .fini = caching_fini, .timeout = 120);

static const char *const consumers[] = {"", "c", "cc", "d"}, *const keys[] = {"", "", "a", "ab"};

struct taker {
    unsigned consumer;
    uint64_t lease_ms, sequence, deadline_ms;
};

static struct job {
    struct queue_job seen; /* in the last list; its slices are not valid */
    struct lease_id lease;
    uint64_t since_ms, suspect_ms, young_ms; /* young_ms is 0 unless it gives a hold */
    unsigned key, consumer, attempts;
    bool is_live, is_leased, is_refunded, is_listed, was_listed;
} jobs[JOBS], *ready[JOBS];

static struct taker waiters[WAITERS];
static struct handout {
    struct popped popped;
    struct taker taker;
    struct job *job;
} handouts[JOBS];

static struct queue_view view; /* as of the last list */
static struct rng rng;
static unsigned seed, job_count, ready_count, waiter_count, handout_count;
static unsigned expired, refused, passed_over, held, released;
static uint64_t limit_bytes;
static bool is_full;

#define EACH_JOB(each)                                                                             \
    for (struct job * (each) = jobs; (each) < jobs + job_count; (each)++)                          \
        if ((each)->is_live)
#define REQUIRE(condition) require(condition, __LINE__)

static void require(bool holds, int line)
{
    if (!holds)
        cr_assert_fail("line %d, seed %u, index %u", line, seed, (unsigned)last_index);
}

static unsigned below(unsigned end)
{
    return (unsigned)rng_below(&rng, end);
}

static struct job *job_of(struct slice value)
{
    return &jobs[*(const uint8_t *)value.data];
}

/* ---- the rules ---- */

static bool holds_suspect(struct taker taker)
{
    EACH_JOB (job) {
        if (job->young_ms != 0 && job->consumer == taker.consumer)
            return taker.lease_ms > 0;
    }
    return false;
}

static struct job *next_for(struct taker taker)
{
    if (view.is_paused || (taker.lease_ms > 0 && !queue_can_lease(&view)))
        return NULL;
    for (unsigned i = 0; i < ready_count; i++) {
        if (ready[i]->suspect_ms == 0 || !holds_suspect(taker))
            return ready[i];
        passed_over++;
    }
    return NULL;
}

static bool precedes(const struct job *a, const struct job *b)
{
    const uint64_t first = a->seen.item.number, second = b->seen.item.number;
    if (queue_number_priority(first) != queue_number_priority(second))
        return queue_number_priority(first) > queue_number_priority(second);
    return a->suspect_ms != b->suspect_ms ? a->suspect_ms - 1 < b->suspect_ms - 1 : first < second;
}

static void end_lease(struct job *job)
{
    job->is_leased = false;
    job->young_ms = 0;
}

static void time_out(struct job *job, uint64_t until_ms)
{
    const unsigned next = job->attempts + 1;
    REQUIRE(until_ms <= now_ms);
    end_lease(job);
    if (!job->is_refunded)
        job->suspect_ms =
            (view.max_attempts > 0 ? next >= view.max_attempts && next >= 3 : next >= 4) ? until_ms
                                                                                         : 0;
}

static void hand_out(const struct handout *handout)
{
    struct job *job = handout->job;
    REQUIRE(job->is_live && !job->is_leased &&
            handout->popped.is_suspect == (job->suspect_ms != 0));
    REQUIRE(job->suspect_ms == 0 || !holds_suspect(handout->taker));
    job->is_live = job->is_leased = handout->taker.lease_ms > 0;
    job->is_refunded = false;
    job->lease = handout->popped.id;
    job->attempts = handout->popped.attempt;
    job->consumer = handout->taker.consumer;
    if (job->suspect_ms != 0 && job->consumer != 0 && job->is_leased) {
        job->young_ms = now_ms + handout->taker.lease_ms;
        held++;
    }
}

/* A job may leave by itself only after its last attempt, or after its time. */
static void check_departure(MDB_txn *txn, struct job *job)
{
    struct queue_view dead;
    struct queue_job letter = {0};
    if (view.dead_len > 0) {
        REQUIRE(queue_get(txn, cacheq.queues, &scope, slice_text("dead"), &dead) == 0);
        REQUIRE(queue_find_job(applier.map, txn, &dead, &job->seen.item.job, &letter) == 0);
        REQUIRE(letter.item.suspect_ms == 0);
    }
    job->is_live = false;
    if (view.dead_len > 0 && !slice_equal(queue_item_error(&letter.item), slice_text("expired"))) {
        REQUIRE(view.max_attempts > 0 && job->attempts >= view.max_attempts);
        return;
    }
    REQUIRE(job->seen.state == QUEUE_READY || job->seen.state == QUEUE_BLOCKED);
    REQUIRE(view.expire_ms > 0 && job->since_ms + view.expire_ms <= now_ms);
    expired++;
}

/* ---- what the worker shows ---- */

static bool note_listed(const struct queue_job *found, void *)
{
    struct job *job = job_of(found->item.data);
    REQUIRE(job->is_live && !job->is_listed);
    if (job->is_leased && (found->state != QUEUE_LEASED || found->item.hand != job->lease.hand))
        time_out(job, job->seen.until_ms);
    if (!job->was_listed || found->state != job->seen.state)
        job->since_ms = found->state == QUEUE_BLOCKED ? MAX(now_ms, found->until_ms) : now_ms;
    if (found->state == QUEUE_READY)
        ready[ready_count++] = job;
    job->seen = *found;
    job->is_listed = job->was_listed = true;
    return true;
}

struct pager { /* takes one item for each page */
    queue_job_fn *visit;
    void *arg;
    bool is_full;
};

static bool take_one(const struct queue_job *found, void *arg)
{
    struct pager *pager = arg;
    pager->is_full = !pager->is_full;
    return pager->is_full && pager->visit(found, pager->arg);
}

static bool check_keyed(const struct queue_job *found, void *arg)
{
    struct job **last = arg, *job = job_of(found->item.data);
    REQUIRE(job->is_listed && slice_equal(found->item.order_key, slice_text(keys[job->key])));
    REQUIRE(*last == NULL || (job > *last && found->state == QUEUE_BLOCKED));
    job->is_listed = false;
    *last = job;
    return true;
}

static void check_keys(MDB_txn *txn)
{
    for (unsigned key = 2; key < 4; key++) {
        struct queue_keyed keyed = {slice_text(keys[key]), .states = ~0u};
        struct job *last = NULL;
        for (bool has_more = true; has_more;)
            REQUIRE(queue_keyed_scan(applier.map, txn, &view, &keyed, take_one,
                                     &(struct pager){check_keyed, &last, false}, &has_more) == 0);
    }
    EACH_JOB (job) {
        REQUIRE(job->is_listed == (job->key < 2));
        job->is_listed = false;
    }
}

static void check_waiting(void)
{
    for (unsigned i = 0; i < waiter_count && queue_can_lease(&view); i++)
        REQUIRE(waiters[i].deadline_ms <= now_ms || next_for(waiters[i]) == NULL);
    EACH_JOB (job) {
        if (job->seen.state != QUEUE_BLOCKED || view.expire_ms == 0)
            continue;
        REQUIRE(job->since_ms + view.expire_ms > now_ms);
        if (job->seen.until_ms != 0) /* those behind it may be late */
            break;
    }
}

static void check(void)
{
    MDB_txn *txn = begin_reading("q", &view);
    ready_count = 0;
    for (enum queue_state state = QUEUE_READY; state <= QUEUE_BLOCKED; state++) {
        struct queue_place place = {0};
        for (bool has_more = true; has_more;)
            REQUIRE(queue_scan_items(applier.map, txn, &view, state, &place, take_one,
                                     &(struct pager){note_listed, NULL, false}, &has_more) == 0);
    }
    EACH_JOB (job) {
        if (!job->is_listed && job->is_leased)
            time_out(job, job->seen.until_ms);
    }
    for (unsigned i = 0; i < handout_count; i++)
        hand_out(&handouts[i]);
    handout_count = 0;
    EACH_JOB (job) {
        if (!job->is_listed)
            check_departure(txn, job);
        else
            REQUIRE(job->seen.item.suspect_ms == job->suspect_ms &&
                    (!job->is_leased ||
                     job->seen.item.consumer.len == strlen(consumers[job->consumer])));
    }
    check_keys(txn);
    end_reading();
    REQUIRE(ready_count == view.tail - view.head && waiter_count == view.waiters);
    for (unsigned i = 1; i < ready_count; i++)
        REQUIRE(precedes(ready[i - 1], ready[i]));
    if (cacheq.wake_ms > now_ms)
        check_waiting();
}

static void note_popped(struct slice detail, struct taker taker)
{
    for (struct popped popped; popped_next(&detail, &popped);)
        handouts[handout_count++] = (struct handout){popped, taker, job_of(popped.value)};
}

static void note_waiters(void)
{
    for (unsigned i = 0; i < applier.effects.deferred_count; i++) {
        struct session_result result;
        uint64_t sequence;
        unsigned at = 0;
        applier_deferred(&applier, i, &(uint64_t){0}, &sequence, &result);
        while (at < waiter_count && waiters[at].sequence != sequence)
            at++;
        REQUIRE(at < waiter_count);
        note_popped(result.detail, waiters[at]);
        waiters[at] = waiters[--waiter_count];
    }
}

/* Often tries the command first in a transaction that is refused. */
static int send_command(struct command command)
{
    command.limit_bytes = limit_bytes;
    const struct command calls[] = {command, command_for(COMMAND_QUEUE_PUSH, "none")};
    if (below(4) == 0)
        REQUIRE(apply_together(calls, 2) != 0);
    const int error = apply_as(SESSION_A, &command);
    note_waiters();
    return error;
}

/* ---- steps ---- */

static void step_push(void)
{
    struct command push = command_for(COMMAND_QUEUE_PUSH_OPTIONS, "q");
    const uint8_t value = (uint8_t)job_count;
    const bool is_due = cacheq.wake_ms <= now_ms;
    jobs[job_count] = (struct job){.key = below(4), .is_live = true};
    push.value = slice_of(&value, 1);
    push.order_key = slice_text(keys[jobs[job_count].key]);
    push.priority = below(2) == 0 ? (int)below(3) - 1 : 0;
    push.delay_ms = below(6) == 0 ? below(2000) : 0;
    push.follows_up = below(6) == 0;
    const bool fits =
        push.follows_up || view.max_length == 0 || queue_job_count(&view) < view.max_length;
    const int error = send_command(push);
    REQUIRE(fits ? error == 0 || is_full : error != 0 || is_due);
    refused += strcmp(last_detail, QUEUE_MAX_LENGTH_NAME) == 0;
    job_count += error == 0;
}

static void step_pop(void)
{
    struct taker taker = {below(4), below(12) == 0 ? 0 : 1 + below(300),
                          .deadline_ms = now_ms + LIMIT_QUEUE_WAIT_MS};
    struct command pop = command_for(COMMAND_QUEUE_TAKE_OPTIONS, "q");
    const bool is_due = cacheq.wake_ms <= now_ms;
    const struct job *expected = next_for(taker);
    pop.count = 1 + below(3);
    pop.lease_ms = taker.lease_ms;
    pop.consumer = slice_text(consumers[taker.consumer]);
    pop.wait_ms = waiter_count < WAITERS && below(2) == 0 ? LIMIT_QUEUE_WAIT_MS : 0;
    const int error = send_command(pop);
    REQUIRE(error == 0 || error == (pop.wait_ms > 0 ? E_WAITING : E_QUEUE_EMPTY));
    if (error == 0)
        note_popped(last_items(), taker);
    REQUIRE(is_due || expected == (error == 0 ? handouts[0].job : NULL));
    taker.sequence = last_sequence(SESSION_A);
    if (error == E_WAITING)
        waiters[waiter_count++] = taker;
}

/* A job that was handed out. Its lease may have ended. */
static struct job *choose_job(void)
{
    struct job *chosen = NULL;
    unsigned count = 0;
    EACH_JOB (job) {
        if (job->lease.hand != 0 && below(++count) == 0)
            chosen = job;
    }
    return chosen;
}

static void step_settle(void)
{
    static const enum command_operation operations[] = {
        COMMAND_QUEUE_ACK, COMMAND_QUEUE_NACK, COMMAND_QUEUE_NACK_REFUND, COMMAND_QUEUE_REMOVE};
    const enum command_operation operation = operations[below(4)];
    struct job *job = choose_job();
    if (job == NULL || (operation == COMMAND_QUEUE_NACK && !job->is_leased))
        return;
    struct command settle = operation == COMMAND_QUEUE_REMOVE
                                ? remove_command("q", &job->seen.item.job, 1)
                                : settle_command(operation, "q", &job->lease, 1);
    settle.delay_ms = below(2) == 0 ? below(200) : 0;
    job->is_live = operation == COMMAND_QUEUE_NACK || operation == COMMAND_QUEUE_NACK_REFUND;
    if (operation == COMMAND_QUEUE_NACK)
        job->suspect_ms = 0;
    if (operation == COMMAND_QUEUE_NACK_REFUND && !job->is_refunded) {
        job->attempts--;
        job->is_refunded = true;
    }
    end_lease(job);
    REQUIRE(send_command(settle) == 0);
}

static void step_extend(void)
{
    struct job *job = choose_job();
    if (job == NULL || job->seen.state == QUEUE_DELAYED ||
        (!job->is_leased && !queue_can_lease(&view)))
        return;
    if (!job->is_leased && job->seen.item.consumer.len == 0) /* after a nack */
        job->consumer = 0;
    if (job->young_ms != 0 && job->young_ms <= now_ms) {
        job->young_ms = 0;
        released++;
    }
    job->is_leased = true;
    REQUIRE(extend("q", job->lease, 1 + below(300)) == 0);
    note_waiters();
}

static void wake_all(void)
{
    while (cacheq.wake_ms <= now_ms) {
        (void)wake();
        note_waiters();
        check();
    }
}

static void step_time(void)
{
    now_ms += below(300);
    REQUIRE(renew(SESSION_A) == 0);
    if (below(3) > 0)
        wake_all();
}

static void step_cancel(void)
{
    if (waiter_count == 0)
        return;
    REQUIRE(cancel(SESSION_A, waiters[below(waiter_count)].sequence) == 0);
    note_waiters();
}

/* Wakes first, because the settings at the end of a lease decide about the job. */
static void step_configure(void)
{
    struct command set = command_for(COMMAND_QUEUE_NEW_OPTIONS, "q");
    wake_all();
    set.pause = below(6) == 0 ? COMMAND_PAUSE : COMMAND_RESUME;
    set.max_leased = below(4) > 0 ? QUEUE_LEASED_ANY : 1 + below(4);
    set.max_length = below(3) == 0 ? QUEUE_LENGTH_ANY : below(30);
    set.expire_ms = below(3) == 0 ? QUEUE_EXPIRE_NEVER : 1000 + below(3000);
    REQUIRE(send_command(set) == 0 || is_full);
}

static void step_fill(void)
{
    const unsigned what = below(6);
    is_full = what < 2;
    limit_bytes = what == 0 ? 1 : LIMIT_NONE;
    set_quota(what == 1 ? 1 : QUOTA_NONE);
}

static void step_purge(void)
{
    EACH_JOB (job)
        job->is_live = false;
    REQUIRE(send_command(command_for(COMMAND_QUEUE_PURGE, "q")) == 0);
}

static void run_steps(void)
{
    static void (*const often[])(void) = {step_push,   step_push, step_pop,    step_pop,
                                          step_pop,    step_pop,  step_settle, step_extend,
                                          step_extend, step_time, step_time,   step_time};
    static void (*const seldom[])(void) = {step_configure, step_configure, step_configure,
                                           step_fill,      step_fill,      step_cancel,
                                           step_cancel};
    for (check(); job_count < JOBS; check()) {
        if (below(50) == 0)
            (below(4) == 0 ? caching_move : caching_restart)();
        if (below(300) == 0)
            step_purge();
        else
            (below(10) > 0 ? often[below(sizeof(often) / sizeof(*often))]
                           : seldom[below(sizeof(seldom) / sizeof(*seldom))])();
    }
}

Test(suspect_model, the_rules_hold_and_nothing_is_left_behind)
{
    for (seed = 1; seed <= SEEDS; seed++) {
        caching_fini();
        caching_init();
        raise_to(SUSPECTS_LEVEL);
        REQUIRE(queue_set("q", 0, seed % 4 < 2 ? 0 : seed % 4 + 1, seed % 4 > 0 ? "dead" : NULL) ==
                0);
        rng_init(&rng, seed);
        job_count = waiter_count = 0;
        step_fill();
        run_steps();
        REQUIRE(purge_scope(&scope, 0) == 0);
        sweep_all();
        REQUIRE(cacheq.used_bytes + quota_used() == 0);
        REQUIRE(count(cacheq.suspects) + count(cacheq.holds) + count(cacheq.order_keys) == 0);
    }
    const unsigned often = rounds(50, 100);
    cr_assert(expired > often && refused > often && passed_over > often && held > often &&
                  released > often / 10,
              "%u %u %u %u %u", expired, refused, passed_over, held, released);
}
