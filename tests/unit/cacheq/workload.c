#include "workload.h"

#include <stdio.h>
#include <sys/param.h>

#include "base/hash.h"
#include "base/rng.h"
#include "steering.h"

#define QUEUES 3
#define PROCESSES 3
#define JOBS                                                                                       \
    20 /* the value of a job is one byte: its place in `jobs`, in the order of the pushes */
#define DEPLOYS 3
#define MOST_CRASHES 100
#define BACKOFF_LEASES 64
#define RETRIALS 4
#define NEVER UINT64_MAX

#define REQUIRE(condition) require(condition, __LINE__)
#define EACH(each, array, count)                                                                   \
    for (__auto_type(each) = (array); (each) < (array) + (count); (each)++)

static struct queue {
    char key[2];
    uint64_t lease_ms, max_attempts, expire_ms;
    struct queue_counters seen; /* by its clients */
} queues[QUEUES];

static struct process {
    uint64_t boot_ms;
    unsigned life;
    struct worker {
        unsigned running;
        uint64_t waiter, wait_end_ms; /* the sequence of its waiting pop; 0: it has none */
    } workers[QUEUES];
} processes[PROCESSES];

static struct job {
    struct queue *queue;
    char key[2], name[2]; /* may be empty */
    int priority;
    unsigned nacks; /* attempts that are still to fail */
    uint64_t push_ms, delay_ms, expiry_delay_ms, run_ms;
    bool is_poison;

    enum { UNPUSHED, WAITING, RUNNING, OVER } state;
    struct process *process;
    struct job_id id;
    struct lease_id lease;
    uint64_t began_ms, end_ms, extended_ms;
    unsigned runs, attempt;
    bool has_own_failure, has_seen_crash, was_postponed;
    uint64_t ready_ms, renewed_ms; /* expire_after counts from the later one, */
    uint64_t backoff_ms;           /* or from up to this much later */
    uint64_t first_ms;             /* since when it is the first of its key */
} jobs[JOBS], *poison;

static struct workload_tally *tally;
static struct rng rng;
static uint64_t seed, restart_ms, renewed_ms, pause_ms, resume_ms, deploys_ms[DEPLOYS];
static unsigned queue_count, process_count, job_count, handlers, crashes;
static bool has_dead;

static void require(bool holds, int line)
{
    if (!holds)
        cr_assert_fail("line %d, seed %llu", line, (unsigned long long)seed);
}

/* ---- drawing ---- */

static unsigned below(uint64_t end)
{
    return (unsigned)rng_below(&rng, end);
}

/* Up to this many leases, and as often below a tenth of that as above. */
static uint64_t draw_time(uint64_t most_leases)
{
    return 1 + below(MAX(most_leases * queues[0].lease_ms >> below(7), 1));
}

static void draw_job(struct job *job, uint64_t push_ms, bool has_keys, bool has_names)
{
    *job = (struct job){&queues[below(queue_count)], .push_ms = push_ms, .run_ms = draw_time(16)};
    job->key[0] = (char)(has_keys && below(3) > 0 ? 'a' + below(2) : 0);
    job->name[0] = (char)(has_names && below(2) > 0 ? 'a' + below(2) : 0);
    job->priority = job->name[0] == '\0' && below(8) == 0 ? (int)below(3) - 1 : 0;
    job->delay_ms = below(5) == 0 ? draw_time(8) : 0;
    job->nacks = below(5) == 0 ? 1 + below(2) : 0;
}

static void draw_workload(unsigned features)
{
    static const uint64_t leases_ms[] = {300, 900, 3000}, limits[] = {0, 1, 2, 3, 3, 3, 3, 4, 5};
    has_dead = !(features & WORKLOAD_NO_DEAD);
    const uint64_t lease_ms = leases_ms[below(3)], limit = has_dead ? limits[below(9)] : 0;
    const bool expires = features & WORKLOAD_EXPIRY, has_keys = below(expires ? 4 : 8) < 3;
    const bool has_names = below(expires ? 2 : 8) == 0, is_spread = expires || below(2) == 0;

    queue_count = below(2) == 0 ? 1 : 1 + below(QUEUES);
    process_count = below(2) == 0 ? 1 : 1 + below(PROCESSES);
    handlers = 1u << below(expires ? 2 : 4);
    for (unsigned i = 0; i < queue_count; i++) {
        queues[i] =
            (struct queue){{(char)('q' + i)}, lease_ms << (below(4) == 0), .max_attempts = limit};
        queues[i].max_attempts += limit != 0 && below(5) == 0;
        queues[i].expire_ms = expires ? 1000 + draw_time(16) : 0;
    }
    job_count = 2 + below(JOBS - 1);
    for (uint64_t i = 0, at_ms = now_ms; i < job_count; i++, at_ms += is_spread ? draw_time(3) : 0)
        draw_job(&jobs[i], at_ms, has_keys, has_names);
    EACH (job, jobs, features & WORKLOAD_ETAS ? job_count : 0)
        job->expiry_delay_ms = below(2) == 0 ? draw_time(64) : 0;
    poison = features & WORKLOAD_POISON ? &jobs[below(job_count)] : NULL;
    if (poison != NULL) { /* without max_attempts, it would block its key for ever */
        poison->is_poison = true;
        poison->run_ms = draw_time(30);
        poison->nacks = 0;
        if (limit == 0)
            poison->key[0] = '\0';
    }
    EACH (deploy_ms, deploys_ms, DEPLOYS)
        *deploy_ms = features & WORKLOAD_DEPLOYS && below(3) > 0 ? now_ms + draw_time(40) : NEVER;
    pause_ms = below(4) == 0 ? now_ms + draw_time(10) : NEVER;
    resume_ms = pause_ms == NEVER ? NEVER : pause_ms + draw_time(20);
    restart_ms = draw_time(3);
    memset(processes, 0, sizeof(processes));
    crashes = 0;
}

/* ---- the judge ---- */

static struct job *first_of_key(const struct job *job)
{
    EACH (other, jobs, job_count) {
        if (other->queue == job->queue && other->key[0] == job->key[0] &&
            (other->state == WAITING || other->state == RUNNING))
            return other;
    }
    return NULL;
}

static uint64_t expiry_ms(const struct job *job)
{
    return MAX(job->ready_ms, job->renewed_ms) + job->queue->expire_ms;
}

static void judge_leaving(struct job *job, bool has_expired)
{
    const bool has_key = job->key[0] != '\0', was_first = has_key && first_of_key(job) == job;
    tally->out_of_order += has_key && !was_first && (has_dead || !has_expired);
    tally->expired_blocked += has_key && !was_first && has_expired;
    job->state = OVER;
    struct job *next = was_first ? first_of_key(job) : NULL;
    if (next == NULL)
        return;
    next->first_ms = now_ms;
    if (!has_expired && expiry_ms(next) > now_ms)
        next->ready_ms = MAX(next->ready_ms, now_ms);
}

static bool is_covered(const struct job *job)
{
    return poison != NULL && !job->is_poison && !job->has_own_failure &&
           poison->queue->max_attempts >= 3 &&
           job->queue->max_attempts >= poison->queue->max_attempts;
}

static void judge_dead_letter(struct job *job, bool has_expired)
{
    REQUIRE(job->state == WAITING);
    if (has_expired) {
        tally->expired++;
        tally->expired_successors += job->first_ms != 0;
        tally->expired_etas += job->expiry_delay_ms != 0;
        tally->early += now_ms < expiry_ms(job);
        tally->late += now_ms > MAX(expiry_ms(job) + job->backoff_ms, has_dead ? job->first_ms : 0);
    } else {
        REQUIRE(job->queue->max_attempts != 0 && job->attempt == job->queue->max_attempts);
        tally->good_dead += is_covered(job);
    }
    judge_leaving(job, has_expired);
}

static void judge_beginning(struct job *job, const struct popped *popped)
{
    const uint64_t limit = job->queue->max_attempts;
    const uint64_t step[] = {now_ms, (uint64_t)(job - jobs), (uint64_t)(job->process - processes),
                             popped->attempt};
    REQUIRE(job->state == WAITING && (limit == 0 || popped->attempt <= limit));
    tally->trace = hash_crc64(tally->trace, step, sizeof(step));
    tally->out_of_order += job->key[0] != '\0' && first_of_key(job) != job;
    tally->late += job->queue->expire_ms != 0 && now_ms >= expiry_ms(job) + job->backoff_ms;
    tally->retrials += popped->attempt == job->attempt;
    tally->extra_runs +=
        ++job->runs > limit + job->was_postponed + (limit >= 3 ? RETRIALS : 0) && limit != 0;
}

/* ---- commands and their results ---- */

static struct {
    struct popped popped;
    struct job *job;
    struct process *process;
} handouts[JOBS];
static unsigned handout_count;

static struct job *job_of(struct slice value)
{
    return &jobs[*(const uint8_t *)value.data];
}

static struct worker *worker_of(const struct job *job)
{
    return &job->process->workers[job->queue - queues];
}

static void note_popped(struct slice detail, struct process *process)
{
    for (struct popped popped; popped_next(&detail, &popped); handout_count++) {
        handouts[handout_count].popped = popped;
        handouts[handout_count].job = job_of(popped.value);
        handouts[handout_count].process = process;
    }
}

static void note_waiters(void)
{
    for (unsigned i = 0; i < applier.effects.deferred_count; i++) {
        struct session_result result;
        uint64_t sequence;
        applier_deferred(&applier, i, &(uint64_t){0}, &sequence, &result);
        EACH (process, processes, process_count) {
            EACH (worker, process->workers, queue_count) {
                if (worker->waiter != sequence)
                    continue;
                worker->waiter = 0;
                note_popped(result.detail, process);
            }
        }
    }
}

static bool note_dead_letter(const struct queue_job *letter, void *)
{
    judge_dead_letter(job_of(letter->item.data),
                      slice_equal(letter->item.error, slice_text("expired")));
    return true;
}

/* Call after each command. A job that has left may have made way for one that was handed out. */
static void note_effects(void)
{
    const bool has_discarded = cacheq.discarded_items > 0;
    note_waiters();
    if (cacheq.dead_items > 0) {
        struct queue_view dead;
        MDB_txn *txn = begin_reading("dead", &dead);
        REQUIRE(queue_scan_by_arrival(applier.map, txn, &dead, 0, note_dead_letter, NULL) == 0);
        end_reading();
        purge("dead");
    }
    EACH (job, jobs, has_discarded ? job_count : 0) {
        if (job->state == WAITING && !has_job(job->queue->key, job->id))
            judge_dead_letter(job, true);
    }
    EACH (handout, handouts, handout_count) {
        struct job *job = handout->job;
        job->process = handout->process;
        judge_beginning(job, &handout->popped);
        job->state = RUNNING;
        job->lease = handout->popped.id;
        job->attempt = handout->popped.attempt;
        job->began_ms = job->extended_ms = now_ms;
        job->end_ms = now_ms + job->run_ms;
        worker_of(job)->running++;
    }
    handout_count = 0;
    if (applier_is_full(&applier, 0))
        caching_commit();
}

static void send_command(struct command command)
{
    REQUIRE(apply(&command) == 0);
    note_effects();
}

static void settle(enum command_operation operation, const struct job *job, uint64_t delay_ms)
{
    struct command command = settle_command(operation, job->queue->key, &job->lease, 1);
    command.delay_ms = delay_ms;
    command.lease_ms = job->queue->lease_ms;
    REQUIRE(apply(&command) == 0 && applier.result.detail.len == sizeof(uint64_t));
    note_effects();
}

/* ---- producers ---- */

static struct job *find_namesake(const struct job *job)
{
    EACH (other, jobs, job_count) {
        if (job->name[0] != '\0' && other->name[0] == job->name[0] && other->queue == job->queue &&
            other->state == WAITING && other->runs == 0)
            return other;
    }
    return NULL;
}

static void produce(struct job *job)
{
    struct command push = command_for(COMMAND_QUEUE_PUSH_OPTIONS, job->queue->key);
    struct job *namesake = find_namesake(job);
    const uint8_t value = (uint8_t)(job - jobs);
    push.value = slice_of(&value, 1);
    push.order_key = slice_text(job->key);
    push.unique = slice_text(job->name);
    push.priority = job->priority;
    push.delay_ms = job->delay_ms;
    push.expiry_delay_ms = job->expiry_delay_ms;
    job->renewed_ms = now_ms + job->expiry_delay_ms;
    job->queue->seen.pushed += namesake == NULL;
    job->state = namesake != NULL ? OVER : WAITING;
    job->ready_ms = now_ms + job->delay_ms;
    if (namesake != NULL) {
        tally->merged++;
        namesake->ready_ms = MIN(namesake->ready_ms, job->ready_ms);
        namesake->renewed_ms = MAX(namesake->renewed_ms, MAX(job->ready_ms, job->renewed_ms));
    }
    REQUIRE(apply(&push) == 0);
    REQUIRE(pushed_existed(buf_slice(&applier.result.detail)) == (namesake != NULL));
    (void)pushed_split(buf_slice(&applier.result.detail), &job->id);
    note_effects();
}

/* ---- consumers ---- */

static void end_wait(struct worker *worker)
{
    REQUIRE(cancel(SESSION_A, worker->waiter) == 0);
    note_effects();
}

static void consume(struct process *process, struct worker *worker)
{
    struct command pop =
        command_for(COMMAND_QUEUE_TAKE_OPTIONS, queues[worker - process->workers].key);
    char name[32];
    snprintf(name, sizeof(name), "%u-%u", (unsigned)(process - processes), process->life);
    pop.consumer = slice_text(name);
    pop.count = handlers - worker->running;
    pop.wait_ms = LIMIT_QUEUE_WAIT_MS;
    const int error = apply_as(SESSION_A, &pop);
    REQUIRE(error == 0 || error == E_WAITING);
    if (error == 0)
        note_popped(last_items(), process);
    worker->waiter = error == 0 ? 0 : last_sequence(SESSION_A);
    worker->wait_end_ms = now_ms + pop.wait_ms;
    note_effects();
}

static void kill_process(struct process *process, bool is_deploy)
{
    EACH (worker, process->workers, queue_count) {
        if (worker->waiter != 0)
            end_wait(worker);
    }
    EACH (job, jobs, job_count) {
        if (job->state != RUNNING || job->process != process)
            continue;
        worker_of(job)->running--;
        job->state = WAITING;
        job->has_own_failure |= is_deploy;
        job->has_seen_crash = true;
        job->queue->seen.failed++;
        job->ready_ms = job->extended_ms + job->queue->lease_ms;
        job->backoff_ms = job->runs >= 3 ? BACKOFF_LEASES * job->queue->lease_ms : 0;
    }
    process->life++;
    process->boot_ms = now_ms + restart_ms;
}

static void postpone(struct job *job)
{
    tally->postponed++;
    job->state = WAITING;
    job->was_postponed = job->has_own_failure = true;
    job->ready_ms = job->push_ms + job->expiry_delay_ms;
    job->backoff_ms = 0;
    settle(COMMAND_QUEUE_NACK_REFUND, job, job->ready_ms - now_ms);
}

static void finish(struct job *job)
{
    if (job->is_poison) {
        crashes++;
        kill_process(job->process, false);
        return;
    }
    worker_of(job)->running--;
    if (job->nacks == 0 && now_ms < job->push_ms + job->expiry_delay_ms) {
        postpone(job);
        return;
    }
    if (job->nacks == 0) {
        tally->survivors += job->has_seen_crash && is_covered(job);
        struct queue_counters *seen = &job->queue->seen;
        seen->timed_runs = ++seen->completed;
        seen->completed_ms = now_ms;
        seen->run_ms += now_ms - job->began_ms;
        judge_leaving(job, false);
        settle(COMMAND_QUEUE_ACK, job, 0);
        return;
    }
    job->nacks--;
    job->queue->seen.failed++;
    job->state = WAITING;
    job->has_own_failure = true;
    job->ready_ms = now_ms + job->delay_ms;
    job->backoff_ms = 0;
    settle(COMMAND_QUEUE_NACK, job, job->delay_ms);
}

/* ---- time ---- */

static uint64_t next_ms;

/* Whether this time has come. If not, the run will stop at it. */
static bool is_due(uint64_t time_ms)
{
    if (time_ms > now_ms)
        next_ms = MIN(next_ms, time_ms);
    return time_ms <= now_ms;
}

static bool step_job(struct job *job)
{
    if (job->state == UNPUSHED && is_due(job->push_ms)) {
        produce(job);
    } else if (job->state == RUNNING && is_due(job->end_ms)) {
        finish(job);
    } else if (job->state == RUNNING && is_due(job->extended_ms + job->queue->lease_ms / 3)) {
        job->extended_ms = now_ms;
        settle(COMMAND_QUEUE_EXTEND, job, 0);
    } else {
        return false;
    }
    return true;
}

static bool step_operator(void)
{
    if (is_due(MIN(pause_ms, resume_ms))) {
        send_command(pause_command(queues[0].key, pause_ms != NEVER));
        *(pause_ms != NEVER ? &pause_ms : &resume_ms) = NEVER;
        return true;
    }
    EACH (deploy_ms, deploys_ms, DEPLOYS) {
        if (!is_due(*deploy_ms))
            continue;
        *deploy_ms = NEVER;
        EACH (process, processes, process_count)
            kill_process(process, true);
        return true;
    }
    return false;
}

static bool step_process(struct process *process)
{
    EACH (worker, process->workers, is_due(process->boot_ms) ? queue_count : 0) {
        if (worker->waiter != 0 && is_due(worker->wait_end_ms))
            end_wait(worker);
        else if (worker->waiter == 0 && worker->running < handlers)
            consume(process, worker);
        else
            continue;
        return true;
    }
    return false;
}

/* Does one thing that is due, or else moves on to the time of the next one. */
static void step(void)
{
    next_ms = NEVER;
    if (is_due(cacheq.wake_ms)) {
        send_command((struct command){.operation = COMMAND_QUEUE_WAKE});
        return;
    }
    if (is_due(renewed_ms + QUEUE_WAIT_LEASE_MS - 1)) {
        REQUIRE(renew(SESSION_A) == 0);
        renewed_ms = now_ms;
    }
    (void)is_due(renewed_ms + QUEUE_WAIT_LEASE_MS - 1);
    EACH (job, jobs, job_count) {
        if (step_job(job))
            return;
    }
    EACH (process, processes, process_count) {
        if (step_process(process))
            return;
    }
    if (!step_operator())
        now_ms = next_ms;
}

static bool is_over(void)
{
    EACH (job, jobs, job_count) {
        if (job->state != OVER && !(job->is_poison && job->queue->max_attempts == 0))
            return false;
    }
    return true;
}

/* A crash counts only when its leases end, so this ends them all. */
static void judge_counters(void)
{
    EACH (process, processes, process_count)
        kill_process(process, true);
    EACH (queue, queues, queue_count) {
        struct queue_view stored;
        elapse(queue->lease_ms);
        (void)begin_reading(queue->key, &stored);
        end_reading();
        tally->miscounted +=
            memcmp(&stored.counters, &queue->seen, sizeof(queue->seen)) != 0 || stored.waiters != 0;
    }
}

void workload_run(uint64_t workload_seed, unsigned features, struct workload_tally *out)
{
    seed = workload_seed;
    tally = out;
    rng_init(&rng, seed);
    renewed_ms = now_ms;
    draw_workload(features);
    EACH (queue, queues, queue_count) {
        struct command create = command_for(COMMAND_QUEUE_NEW_OPTIONS, queue->key);
        create.lease_ms = queue->lease_ms;
        create.max_attempts = queue->max_attempts;
        create.expire_ms = queue->expire_ms;
        create.dead = slice_text(has_dead ? "dead" : "");
        send_command(create);
    }
    const uint64_t end_ms = now_ms + queues[0].lease_ms * MOST_CRASHES * BACKOFF_LEASES;
    while (!is_over() && crashes < MOST_CRASHES && now_ms < end_ms)
        step();
    tally->stuck += !is_over();
    judge_counters();

    EACH (queue, queues, queue_count)
        REQUIRE(queue_delete(queue->key) == 0);
    REQUIRE(!has_dead || queue_delete("dead") == 0);
    sweep_all();
    answered(SESSION_A, last_sequence(SESSION_A));
    REQUIRE(cacheq.used_bytes + count(cacheq.holds) + count(cacheq.expiry_times) == 0);
}
