/* Random commands with order keys and max_leased, next to a model that has no index: it unblocks a
 * job when it finds no other one ahead. After each command, both must have handed out the same
 * jobs, and list the same ones in each state. test_job_replicas.c has hostile ids and waiters. */
#include <sys/param.h>

#include "base/rng.h"
#include "base/version.h"
#include "steering.h"
#include "tests/unit/lib/rounds.h"

#define SEEDS rounds(6, 12)
#define JOBS 250 /* the value of a job is one byte: its place in `jobs` */
#define ATTEMPTS 2
#define WAITERS 3
#define CHOSEN 3

TestSuite(order_model, .init = caching_init, .fini = caching_fini, .timeout = 120);

enum { WORK, DEAD, GONE }; /* DEAD has no delays or waiters, so the queues may wake in any order */
static const char *const names[] = {"work", "dead"}, *const keys[] = {"", "a", "ab", "b"};

static struct queue {
    uint64_t max_leased, waiter_leases[WAITERS];
    unsigned waiters;
    bool is_paused, by_topic;
} queues[GONE];

static struct job {
    struct job_id id;
    struct lease_id lease;
    uint64_t number, until_ms;
    enum queue_state state;
    unsigned queue, key, attempts;
    int priority;
    bool is_named, is_dead_letter, was_leased;
} jobs[JOBS];

static struct rng rng;
static unsigned seed, job_count, unblocked, refused, limited;
static uint64_t next_number, limit_bytes;
static uint64_t handed, handed_in_model; /* checksums of all that pops have got, in order */
static bool is_full;

#define EACH_JOB(each, in)                                                                         \
    for (struct job * (each) = jobs; (each) < jobs + job_count; (each)++)                          \
        if ((each)->queue == (in))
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

/* ---- the model ---- */

static bool precedes(const struct job *a, const struct job *b)
{
    if (a->state == QUEUE_BLOCKED)
        return a->number < b->number;
    if (a->state == QUEUE_READY)
        return a->priority != b->priority ? a->priority > b->priority : a->number < b->number;
    if (a->until_ms != b->until_ms)
        return a->until_ms < b->until_ms;
    return queue_number_with(a->number, a->priority) < queue_number_with(b->number, b->priority);
}

static struct job *following(unsigned queue, enum queue_state state, const struct job *after)
{
    struct job *found = NULL;
    EACH_JOB (job, queue) {
        if (job->state == state && (!after || precedes(after, job)) &&
            (!found || precedes(job, found)))
            found = job;
    }
    return found;
}

static uint64_t count_in(unsigned queue, enum queue_state state)
{
    uint64_t found = 0;
    EACH_JOB (job, queue)
        found += job->state == state;
    return found;
}

static bool must_wait(const struct job *job)
{
    EACH_JOB (other, job->queue) {
        if (other != job && other->key == job->key && !other->is_dead_letter &&
            (other->state != QUEUE_BLOCKED || other->number < job->number))
            return job->key != 0 && !job->is_dead_letter;
    }
    return false;
}

static struct job *successor(unsigned queue)
{
    struct job *job = following(queue, QUEUE_BLOCKED, NULL);
    while (job != NULL && must_wait(job))
        job = following(queue, QUEUE_BLOCKED, job);
    return job;
}

static bool has_place(unsigned queue)
{
    const uint64_t most = queues[queue].max_leased;
    const bool has = most == 0 || count_in(queue, QUEUE_LEASED) < most;
    limited += !has;
    return has;
}

static bool hand_out(unsigned queue, uint64_t lease_ms)
{
    struct job *job = following(queue, QUEUE_READY, NULL);
    if (job == NULL || queues[queue].is_paused || (lease_ms > 0 && !has_place(queue)))
        return false;
    handed_in_model = handed_in_model * (JOBS + 1) + 1 + (uint64_t)(job - jobs);
    job->queue = lease_ms > 0 ? queue : GONE;
    job->state = QUEUE_LEASED;
    job->until_ms = now_ms + lease_ms;
    job->attempts++;
    job->is_named = false;
    job->was_leased = true;
    return true;
}

static bool serve_waiter(unsigned queue)
{
    uint64_t *line = queues[queue].waiter_leases;
    if (queues[queue].waiters == 0 || !hand_out(queue, line[0]))
        return false;
    memmove(line, line + 1, --queues[queue].waiters * sizeof(*line));
    return true;
}

/* Makes the job delayed until then, or ready. */
static void offer_at(struct job *job, uint64_t until_ms)
{
    job->state = until_ms > now_ms ? QUEUE_DELAYED : QUEUE_READY;
    job->until_ms = until_ms > now_ms ? until_ms : 0;
    if (job->state == QUEUE_READY && !job->was_leased)
        job->number = next_number++;
    if (job->state == QUEUE_READY && count_in(job->queue, QUEUE_READY) == 1)
        (void)serve_waiter(job->queue);
}

static void arrive(struct job *job, unsigned queue, bool is_dead_letter, uint64_t until_ms)
{
    *job = (struct job){job->id,
                        .number = next_number++,
                        .until_ms = until_ms,
                        .state = QUEUE_BLOCKED,
                        .queue = queue,
                        .key = job->key,
                        .priority = job->priority,
                        .is_named = job->is_named && job->queue == GONE,
                        .is_dead_letter = is_dead_letter};
    if (!must_wait(job))
        offer_at(job, until_ms);
}

static void hand_over(unsigned queue)
{
    do {
        for (struct job *job; (job = successor(queue)) != NULL; unblocked++)
            offer_at(job, job->until_ms);
    } while (serve_waiter(queue));
}

static void end_attempt(struct job *job, uint64_t delay_ms)
{
    if (job->queue == WORK && job->attempts >= ATTEMPTS)
        arrive(job, DEAD, true, 0);
    else
        offer_at(job, now_ms + delay_ms);
}

/* ---- the worker ---- */

static void note_popped(struct slice detail)
{
    for (struct popped popped; popped_next(&detail, &popped);) {
        const uint8_t place = *(const uint8_t *)popped.value.data;
        REQUIRE(slice_equal(popped.order_key, slice_text(keys[jobs[place].key])));
        handed = handed * (JOBS + 1) + 1 + place;
    }
}

static void note_waiters(void)
{
    struct session_result result;
    for (unsigned i = 0; i < applier.effects.deferred_count; i++) {
        applier_deferred(&applier, i, &(uint64_t){0}, &(uint64_t){0}, &result);
        note_popped(result.detail);
    }
}

/* Often tries the command first in a transaction that is refused. */
static int send_command(struct command command)
{
    command.limit_bytes = limit_bytes;
    const struct command calls[] = {command, command_for(COMMAND_QUEUE_PUSH, "none")};
    const bool is_pop = command.operation == COMMAND_QUEUE_TAKE;
    if (below(4) == 0)
        REQUIRE(apply_together(calls, 2) != 0);
    const bool is_call = !is_pop && below(4) == 0;
    int error = is_call ? apply_together(calls, 1) : apply_as(SESSION_A, &command);
    if (error == 0 && is_pop)
        note_popped(last_items());
    note_waiters();
    return error;
}

/* For the only commands that a limit may refuse. */
static bool is_admitted(struct command command)
{
    const int error = send_command(command);
    REQUIRE(error == 0 || (is_full && (error == E_STORAGE_FULL || error == E_QUOTA_EXCEEDED)));
    refused += error != 0;
    return error == 0;
}

/* ---- steps ---- */

static void step_push(unsigned queue)
{
    struct command push = command_for(COMMAND_QUEUE_PUSH_OPTIONS, names[queue]);
    struct job *job = &jobs[job_count];
    const uint8_t value = (uint8_t)job_count;
    *job = (struct job){.queue = GONE, .key = below(4)};
    if (queue == WORK && job->key != 0 && below(5) == 0) {
        push = command_for(COMMAND_GROUP_PUSH, keys[job->key]);
        job->key = queues[WORK].by_topic ? job->key : 0;
    } else {
        job->is_named = below(4) == 0;
        push.unique = slice_text(job->is_named ? "name" : "");
        push.priority = job->priority = (int)below(3) - 1;
        push.delay_ms = queue == WORK && below(4) == 0 ? below(600) : 0;
        push.order_key = slice_text(keys[job->key]);
    }
    push.value = slice_of(&value, 1);
    if (!is_admitted(push))
        return;
    EACH_JOB (first, queue) {
        if (!job->is_named || !first->is_named)
            continue;
        first->priority = MAX(first->priority, job->priority);
        first->until_ms = MIN(first->until_ms, now_ms + push.delay_ms);
        if (first->state == QUEUE_DELAYED)
            offer_at(first, first->until_ms);
        return;
    }
    job_count++;
    arrive(job, queue, false, push.delay_ms > 0 ? now_ms + push.delay_ms : 0);
}

static void step_pop(unsigned queue)
{
    struct command pop = command_for(COMMAND_QUEUE_TAKE, names[queue]);
    unsigned got = 0;
    pop.count = 1 + below(3);
    pop.lease_ms = below(6) == 0 ? 0 : 1 + below(300);
    if (queue == WORK && queues[WORK].waiters < WAITERS && below(2) == 0)
        pop.wait_ms = LIMIT_QUEUE_WAIT_MS;
    while (got < pop.count && hand_out(queue, pop.lease_ms))
        got++;
    if (got == 0 && pop.wait_ms > 0)
        queues[WORK].waiter_leases[queues[WORK].waiters++] = pop.lease_ms;
    REQUIRE(send_command(pop) == (got > 0 ? 0 : pop.wait_ms > 0 ? E_WAITING : E_QUEUE_EMPTY));
}

static void step_settle(unsigned queue)
{
    static const enum command_operation operations[] = {
        COMMAND_QUEUE_ACK, COMMAND_QUEUE_NACK, COMMAND_QUEUE_NACK_REFUND, COMMAND_QUEUE_NACK_DEAD};
    const enum command_operation operation = operations[queue == WORK ? below(4) : 0];
    const uint64_t delay_ms = below(2) == 0 ? below(200) : 0;
    struct lease_id ids[CHOSEN];
    unsigned chosen = 0;
    EACH_JOB (job, queue) {
        const bool is_late_ack = job->was_leased && operation == COMMAND_QUEUE_ACK;
        if (chosen == CHOSEN || (job->state != QUEUE_LEASED && !is_late_ack) || below(2) == 0)
            continue;
        ids[chosen++] = job->lease;
        job->attempts -= operation == COMMAND_QUEUE_NACK_REFUND && job->attempts > 0;
        if (operation == COMMAND_QUEUE_ACK)
            job->queue = GONE;
        else if (operation == COMMAND_QUEUE_NACK_DEAD)
            arrive(job, DEAD, true, 0);
        else if (operation == COMMAND_QUEUE_NACK)
            end_attempt(job, delay_ms);
        else
            offer_at(job, now_ms + delay_ms);
    }
    struct command settle = settle_command(operation, names[queue], ids, chosen);
    settle.delay_ms = delay_ms;
    REQUIRE(chosen == 0 || send_command(settle) == 0);
}

/* Revives leases only in DEAD, where attempts do not matter. */
static void step_extend(unsigned queue)
{
    struct job *job = following(queue, queue == WORK ? QUEUE_LEASED : QUEUE_READY, NULL);
    if (job == NULL || !job->was_leased)
        return;
    const bool succeeds = job->state == QUEUE_LEASED || has_place(queue);
    REQUIRE(extend(names[queue], job->lease, 100) == (succeeds ? 0 : E_NOT_FOUND));
    if (succeeds) {
        job->state = QUEUE_LEASED;
        job->until_ms = now_ms + 100;
    }
}

/* Removes jobs, moves them, or makes them ready. */
static void step_steer(unsigned queue)
{
    const unsigned to = below(GONE + 1);
    struct job_id ids[CHOSEN];
    unsigned chosen = 0;
    bool is_retry = queue == DEAD && to == WORK;
    EACH_JOB (job, queue) {
        if (chosen == CHOSEN || below(3) > 0)
            continue;
        ids[chosen++] = job->id;
        is_retry = is_retry && job->is_dead_letter;
        if (to == GONE)
            job->queue = GONE;
        else if (to != queue)
            arrive(job, to, false, 0);
        else if (job->state == QUEUE_LEASED || job->state == QUEUE_DELAYED)
            offer_at(job, 0);
    }
    if (chosen > 0 && to == GONE)
        REQUIRE(send_command(remove_command(names[queue], ids, chosen)) == 0);
    else if (chosen > 0)
        REQUIRE(send_command(move_command(names[queue], is_retry ? "" : names[to], ids, chosen)) ==
                0);
}

static struct job *next_to_move(unsigned queue, bool by_arrival)
{
    struct job *found = following(queue, QUEUE_READY, NULL);
    if (found == NULL)
        return successor(queue);
    EACH_JOB (job, queue) {
        if (by_arrival && job->state == QUEUE_READY && job->number < found->number)
            found = job;
    }
    return found;
}

static void step_move_all(unsigned queue)
{
    bool by_arrival = false;
    EACH_JOB (job, queue)
        by_arrival |= job->state == QUEUE_READY && job->is_dead_letter && job->key != 0;
    for (struct job *job; (job = next_to_move(queue, by_arrival)) != NULL;) {
        if (job->until_ms > now_ms)
            offer_at(job, job->until_ms);
        else
            arrive(job, !queue, false, 0);
    }
    REQUIRE(send_command(move_command(names[queue], names[!queue], NULL, 0)) == 0);
}

static void step_purge(unsigned queue)
{
    EACH_JOB (job, queue)
        job->queue = GONE;
    REQUIRE(send_command(command_for(COMMAND_QUEUE_PURGE, names[queue])) == 0);
}

static void step_configure(unsigned queue)
{
    struct command set = command_for(COMMAND_QUEUE_NEW_OPTIONS, names[queue]);
    set.pause = below(6) == 0 ? COMMAND_PAUSE : COMMAND_RESUME;
    set.max_leased = below(4) == 0 ? QUEUE_LEASED_ANY : below(4);
    set.order_by_topic = below(3);
    if (!is_admitted(set))
        return;
    queues[queue].is_paused = set.pause == COMMAND_PAUSE;
    if (set.max_leased != 0)
        queues[queue].max_leased = set.max_leased % QUEUE_LEASED_ANY;
    if (set.order_by_topic != COMMAND_SWITCH_KEPT)
        queues[queue].by_topic = set.order_by_topic == COMMAND_SWITCH_ON;
}

static void end_due(unsigned queue, enum queue_state state)
{
    for (struct job *job; (job = following(queue, state, NULL)) && job->until_ms <= now_ms;) {
        (state == QUEUE_DELAYED ? offer_at : end_attempt)(job, 0);
        hand_over(queue);
    }
}

static void step_time(unsigned)
{
    now_ms += below(100);
    (void)renew(SESSION_A);
    end_due(WORK, QUEUE_DELAYED);
    end_due(WORK, QUEUE_LEASED);
    end_due(DEAD, QUEUE_LEASED);
    for (; cacheq.wake_ms <= now_ms; note_waiters())
        (void)wake();
}

static void step_fill(unsigned)
{
    const unsigned what = below(6);
    is_full = what < 2;
    limit_bytes = what == 0 ? 1 : LIMIT_NONE;
    set_quota(what == 1 ? 1 : QUOTA_NONE);
}

/* ---- the comparison ---- */

struct listing {
    unsigned queue;
    struct queue_view view;
    struct job *last;
};

static bool compare_job(const struct queue_job *found, void *arg)
{
    struct listing *list = arg;
    struct job *job = list->last = following(list->queue, found->state, list->last);
    REQUIRE(job == &jobs[*(const uint8_t *)found->item.data.data]);
    REQUIRE(job->id.queue == 0 || job_id_equal(&job->id, &found->item.job));
    REQUIRE(found->until_ms == job->until_ms && found->item.attempts == job->attempts);
    REQUIRE(slice_equal(found->item.order_key, slice_text(keys[job->key])));
    job->id = found->item.job;
    job->lease = (struct lease_id){list->view.id, found->item.number, found->item.hand};
    return true;
}

static void compare(unsigned queue)
{
    struct listing list = {.queue = queue};
    MDB_txn *txn = begin_reading(names[queue], &list.view);
    const uint64_t counts[] = {list.view.tail - list.view.head, list.view.leased, list.view.delayed,
                               list.view.blocked};
    for (enum queue_state state = QUEUE_READY; state <= QUEUE_BLOCKED; state++) {
        list.last = NULL;
        REQUIRE(queue_scan_items(applier.map, txn, &list.view, state, &(struct queue_place){0},
                                 compare_job, &list, &(bool){false}) == 0);
        REQUIRE(!following(queue, state, list.last) && counts[state] == count_in(queue, state));
    }
    REQUIRE(handed == handed_in_model && list.view.waiters == queues[queue].waiters);
    end_reading();
}

static void run_steps(void)
{
    static void (*const often[])(unsigned) = {step_push,  step_push,   step_push,   step_pop,
                                              step_pop,   step_settle, step_settle, step_extend,
                                              step_steer, step_time};
    static void (*const seldom[])(unsigned) = {step_configure, step_configure, step_configure,
                                               step_fill,      step_fill,      step_move_all,
                                               step_move_all,  step_purge};
    while (job_count < JOBS) {
        const unsigned queue = below(4) == 0 ? DEAD : WORK;
        (below(10) > 0 ? often[below(sizeof(often) / sizeof(*often))]
                       : seldom[below(sizeof(seldom) / sizeof(*seldom))])(queue);
        hand_over(queue);
        compare(WORK);
        compare(DEAD);
        if (below(100) == 0)
            (below(4) == 0 ? caching_move : caching_restart)();
    }
}

Test(order_model, jobs_come_as_in_the_model_and_leave_nothing_behind)
{
    struct command group = command_for(COMMAND_GROUP_SET, names[WORK]);
    group.topics = slice_of("a*\0b", 5);
    for (seed = 1; seed <= SEEDS; seed++) {
        caching_fini();
        caching_init();
        raise_to(ORDER_KEYS_LEVEL);
        REQUIRE(queue_set(names[WORK], 0, ATTEMPTS, names[DEAD]) == 0 && apply(&group) == 0);
        rng_init(&rng, seed);
        memset(queues, 0, sizeof(queues));
        job_count = 0;
        step_fill(WORK);
        run_steps();
        REQUIRE(purge_scope(&scope, 0) == 0);
        sweep_all();
        REQUIRE(cacheq.used_bytes + quota_used() == 0);
        REQUIRE(count(cacheq.blocked) + count(cacheq.order_keys) + count(cacheq.jobs) == 0);
    }
    const unsigned often = 25 * SEEDS;
    cr_assert(unblocked > often && refused > often && limited > often, "%u %u %u", unblocked,
              refused, limited);
}
