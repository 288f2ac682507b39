/* Random commands of a job queue, next to a slow and simple model of what they must do. */
#include <stdio.h>

#include "base/rng.h"
#include "leasing.h"
#include "tests/unit/lib/rounds.h"

#define JOBS 400
#define ALIVE QUEUE_DUE_PARTS /* jobs at a time, so that a pop finds all that are due */
#define ATTEMPTS 3

TestSuite(model, .init = leasing_init, .fini = caching_fini, .timeout = 60);

enum job_state { JOB_NONE, JOB_DELAYED, JOB_READY, JOB_LEASED, JOB_DONE, JOB_DEAD };

static struct job { /* in the order of the pushes */
    enum job_state state;
    uint64_t free_ms;  /* when it could be popped for the first time */
    uint64_t until_ms; /* the end of a lease or delay */
    unsigned attempts;
    struct lease_id lease; /* the last one */
    uint64_t acked_index;
} jobs[JOBS];
static unsigned job_count;
static struct rng rng;

static bool is_alive(const struct job *job)
{
    return job->state != JOB_DONE && job->state != JOB_DEAD;
}

static void job_fail(struct job *job)
{
    job->state = job->attempts >= ATTEMPTS ? JOB_DEAD : JOB_READY;
}

static void pass_time(uint64_t ms)
{
    now_ms += ms;
    for (struct job *job = jobs; job < jobs + job_count; job++) {
        if (job->until_ms > now_ms)
            continue;
        if (job->state == JOB_DELAYED)
            job->state = JOB_READY;
        else if (job->state == JOB_LEASED)
            job_fail(job);
    }
}

static struct job *first_ready(void)
{
    struct job *first = NULL;
    for (struct job *job = jobs; job < jobs + job_count; job++) {
        if (job->state == JOB_READY && (first == NULL || job->free_ms < first->free_ms))
            first = job;
    }
    return first;
}

static void push_one(void)
{
    unsigned alive = 0;
    char name[16];
    for (unsigned i = 0; i < job_count; i++)
        alive += is_alive(&jobs[i]);
    if (alive == ALIVE)
        return;
    struct job *job = &jobs[job_count];
    uint64_t delay_ms = rng_below(&rng, 2) * rng_below(&rng, 200);
    snprintf(name, sizeof(name), "%u", job_count++);
    cr_assert_eq(delay_ms > 0 ? push_later("q", name, delay_ms) : push("q", name), 0);
    *job = (struct job){.state = delay_ms > 0 ? JOB_DELAYED : JOB_READY,
                        .free_ms = now_ms + delay_ms,
                        .until_ms = now_ms + delay_ms};
}

static void take_some(void)
{
    const uint64_t count = 1 + rng_below(&rng, 3), lease_ms = 1 + rng_below(&rng, 300);
    char expected[64] = "";
    struct job *taken[3], *job;
    size_t len = 0, found = 0;
    while (found < count && (job = first_ready()) != NULL) {
        taken[found++] = job;
        job->state = JOB_LEASED;
        job->until_ms = now_ms + lease_ms;
        len += (size_t)snprintf(expected + len, sizeof(expected) - len, "%s%u/%u",
                                len > 0 ? "," : "", (unsigned)(job - jobs), ++job->attempts);
    }
    cr_assert_str_eq(take("q", lease_ms, count), expected);
    while (found-- > 0)
        taken[found]->lease = leases[found];
}

/* With the last lease of a job, or an older one. */
static void settle_one(struct job *job)
{
    const uint64_t time_ms = rng_below(&rng, 300);
    struct lease_id lease = job->lease;
    const unsigned call = (unsigned)rng_below(&rng, 4);
    if (lease.hand == 0)
        return;
    lease.hand -= lease.hand > 1 && rng_below(&rng, 5) == 0;
    const bool is_last = lease.hand == job->lease.hand && is_alive(job);
    const bool is_leased = is_last && job->state == JOB_LEASED;
    if (call == 0) {
        const bool is_again = job->state == JOB_DONE && lease.hand == job->lease.hand;
        cr_assert_eq(ack("q", lease), is_last || is_again ? 0 : E_NOT_FOUND);
        if (is_last)
            job->acked_index = last_index;
        if (is_last || is_again)
            cr_assert_eq(last_done, job->acked_index);
        job->state = is_last ? JOB_DONE : job->state;
    } else if (call == 1) {
        cr_assert_eq(nack("q", lease, time_ms), is_last ? 0 : E_NOT_FOUND);
        if (is_leased)
            job_fail(job);
        if (is_leased && job->state == JOB_READY && time_ms > 0) {
            job->state = JOB_DELAYED;
            job->until_ms = now_ms + time_ms;
        }
    } else if (call == 2) {
        cr_assert_eq(give_back("q", lease), is_last ? 0 : E_NOT_FOUND);
        if (is_leased) {
            job->state = JOB_READY;
            job->attempts -= job->attempts > 0;
        }
    } else {
        const bool is_done = is_last && job->state != JOB_DELAYED;
        cr_assert_eq(extend("q", lease, 1 + time_ms), is_done ? 0 : E_NOT_FOUND);
        job->state = is_done ? JOB_LEASED : job->state;
        job->until_ms = is_done ? now_ms + 1 + time_ms : job->until_ms;
    }
}

static void expect_lengths(void)
{
    unsigned counts[JOB_DEAD + 1] = {0};
    char expected[64];
    for (unsigned i = 0; i < job_count; i++)
        counts[jobs[i].state]++;
    snprintf(expected, sizeof(expected), "%u %u %u", counts[JOB_READY], counts[JOB_LEASED],
             counts[JOB_DELAYED]);
    cr_assert_str_eq(lengths("q"), expected);
    cr_assert_eq(length("dead"), counts[JOB_DEAD]);
}

static void run(uint64_t seed)
{
    rng_init(&rng, seed);
    job_count = 0;
    while (job_count < JOBS) {
        pass_time(rng_below(&rng, 3) > 0 ? 0 : rng_below(&rng, 100));
        const uint64_t choice = rng_below(&rng, 10);
        if (choice < 3) {
            push_one();
        } else if (choice < 5) {
            take_some();
        } else if (choice < 9 && job_count > 0) {
            (void)wake();
            const unsigned newest = job_count < 2U * ALIVE ? job_count : 2U * ALIVE;
            settle_one(&jobs[job_count - 1 - rng_below(&rng, newest)]);
        } else {
            (void)wake();
            expect_lengths();
            if (rng_below(&rng, 20) == 0)
                caching_restart();
        }
    }
}

Test(model, jobs_are_handed_out_as_in_the_model)
{
    for (uint64_t seed = 1; seed <= rounds(3, 10); seed++) {
        cr_assert_eq(queue_new("q"), 0);
        cr_assert_eq(queue_set("q", 0, ATTEMPTS, "dead"), 0);
        run(seed);
        cr_assert_eq(queue_delete("q"), 0);
        cr_assert_eq(queue_delete("dead"), 0);
    }
}
