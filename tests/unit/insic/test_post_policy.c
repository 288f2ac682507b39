/* test_post_policy.c - the promises of --post hold in drawn lives of a route: outages, rate
 * limiters, repeated bans and idle times, in any order and at once.
 *
 * The policy is real. The test plays the queue, the route and the steps of post.c in virtual time;
 * tests/system/insic/test_insic_post.py covers those steps. A life depends only on its seed. */
#include <criterion/criterion.h>
#include <sys/param.h>

#include "base/rng.h"
#include "insic/work/post_policy.h"
#include "tests/unit/lib/rounds.h"

#define SEEDS rounds(500, 20000)
#define PERIODS 12
#define SLOTS_MAX 8
#define JOBS_MAX 12
#define MINUTE_MS 10000ull /* shortened, as by INSI_TEST_REFUSAL_PATIENCE */
#define FIVE_MINUTES_MS (5 * MINUTE_MS)
#define PAUSE_MS 2000ull /* the longest pause between two probes */
#define LEASE_MS 5000
#define NEVER UINT64_MAX
#define DRAW(list) ((list)[rng_below(&life.rng, sizeof(list) / sizeof((list)[0]))])
#define PROMISE(holds, fault)                                                                      \
    do {                                                                                           \
        if (!(holds))                                                                              \
            cr_assert_fail("seed %u, period %u: %s", life.seed, life.period, fault);               \
    } while (0)

enum trouble { CALM, REFUSED, BAD_GATEWAY, LOGIN_PAGE, MAINTENANCE, BAN, TROUBLES };

struct response {
    enum reply_kind kind;
    long status;
    uint64_t retry_ms;
};

static const struct response troubles[TROUBLES] = {
    [REFUSED] = {REPLY_UNSENT, 0, 0},       [BAD_GATEWAY] = {REPLY_BROKEN, 502, 0},
    [LOGIN_PAGE] = {REPLY_INVALID, 302, 0}, [MAINTENANCE] = {REPLY_UNAVAILABLE, 503, 3000},
    [BAN] = {REPLY_THROTTLED, 429, 0},
};

struct limiter {
    long status;      /* 0: there is none */
    uint64_t turn_ms; /* one request passes in this time */
    bool names_turn;  /* in Retry-After; otherwise that is missing, or a second with a 503 */
};

enum step { PREPARE, POP, PROBE, PROBE_BEFORE_JOB, SEND, PROBE_AFTER_JOB };

struct slot {
    struct post_policy policy;
    enum step step;
    uint64_t at_ms; /* when the step ends; in POP, when it began */
    unsigned job;
    uint64_t delay_ms, pause_ms;
    bool has_met_limiter;       /* or maintenance, since its last job passed */
    unsigned losses, late_pops; /* since the route was last calm */
};

static struct life {
    unsigned seed, period, slot_count;
    struct rng rng;
    struct post_history history;
    struct slot slots[SLOTS_MAX];
    uint64_t now_ms;

    /* the route */
    enum trouble trouble;
    struct limiter limiter;
    uint64_t next_turn_ms;

    /* the queue */
    uint64_t ready_ms[JOBS_MAX]; /* NEVER: a slot has the job, or it is done */
    unsigned jobs;               /* that are not done */

    /* what a user can observe */
    uint64_t trouble_ms; /* when the route was last calm */
    uint64_t job_ms;     /* when a job last passed */
    unsigned passed, stalled_bans;
    bool is_outage_known; /* a probe has failed in a way that no limiter explains */
    bool was_job_refused; /* by a limiter, since a job last passed */
    bool has_late_probe;  /* since then, a probe has passed after five minutes */
} life;

static struct {
    unsigned losses, spared, outages_at_limiter, stalls[TROUBLES], second_bans, resumptions;
    unsigned lax[2], strict[2], rare_turns, few_jobs, idle_times;
} met;

/* ---- the route ---- */

static bool is_outage(enum reply_kind kind)
{
    return kind == REPLY_UNSENT || kind == REPLY_BROKEN || kind == REPLY_INVALID;
}

/* The limiter is a proxy in front of the application, so it also hides some of its troubles. */
static struct response respond(enum reply_kind outcome)
{
    const struct limiter *limiter = &life.limiter;
    if (life.trouble == REFUSED || life.trouble == BAN)
        return troubles[life.trouble];
    if (limiter->status != 0 && life.now_ms < life.next_turn_ms) {
        const uint64_t turn_ms = roundup(life.next_turn_ms - life.now_ms, 1000);
        const uint64_t retry_ms = limiter->names_turn ? MIN(turn_ms, FIVE_MINUTES_MS) : 0;
        if (limiter->status == 429)
            return (struct response){REPLY_THROTTLED, 429, retry_ms};
        return (struct response){REPLY_UNAVAILABLE, 503, MAX(retry_ms, 1000)};
    }
    life.next_turn_ms = life.now_ms + limiter->turn_ms;
    return life.trouble == CALM ? (struct response){outcome, 200, 0} : troubles[life.trouble];
}

static const struct route_reply *receive(struct slot *slot, enum reply_kind outcome)
{
    static struct route_reply reply;
    const struct response response = respond(outcome);
    reply.kind = response.kind;
    reply.answer.status = response.status;
    reply.delay_ms = response.retry_ms;
    slot->has_met_limiter |= reply.kind == REPLY_THROTTLED || reply.kind == REPLY_UNAVAILABLE;
    return &reply;
}

/* ---- a slot ---- */

static void begin(struct slot *slot, enum step step)
{
    slot->step = step;
    slot->at_ms = life.now_ms + rng_between(&life.rng, 1, 30);
}

static void give_back(struct slot *slot, uint64_t delay_ms)
{
    life.ready_ms[slot->job] = life.now_ms + delay_ms;
    begin(slot, PREPARE);
}

static void throttle(struct slot *slot)
{
    life.was_job_refused = true;
    post_policy_throttle(&slot->policy, life.now_ms);
    give_back(slot, slot->delay_ms > 0 ? slot->delay_ms : POST_REST_MS);
}

static bool probe(struct slot *slot)
{
    const struct route_reply *reply = receive(slot, REPLY_READY);
    const bool has_passed = reply->kind == REPLY_READY;
    (void)post_policy_learn_probe(&slot->policy, reply, life.now_ms);
    life.is_outage_known |= is_outage(reply->kind);
    if (has_passed && life.was_job_refused && life.now_ms >= life.job_ms + FIVE_MINUTES_MS)
        life.has_late_probe = true;
    return has_passed;
}

static void prepare(struct slot *slot)
{
    if (life.now_ms < slot->policy.rest_until_ms)
        slot->at_ms = slot->policy.rest_until_ms;
    else
        begin(slot, post_policy_is_ready(&slot->policy) ? POP : PROBE);
}

static void await_route(struct slot *slot)
{
    if (probe(slot)) {
        slot->pause_ms = 0;
    } else {
        slot->pause_ms = MIN(MAX(2 * slot->pause_ms, 200), PAUSE_MS);
        const uint64_t pause_ms = rng_between(&life.rng, slot->pause_ms / 2, slot->pause_ms);
        post_policy_rest(&slot->policy, life.now_ms + pause_ms);
    }
    begin(slot, PREPARE);
}

/* The manual's exception for 429: "If a probe then passes but no job does, no alert fires." */
static bool may_hide_stall(void)
{
    return life.has_late_probe && (life.trouble == BAN || life.limiter.status == 429);
}

/* InsiQueueStalled fires only if the pops end. The manual allows one more for each slot. */
static void check_pop(struct slot *slot)
{
    if (life.trouble == CALM || life.now_ms <= life.trouble_ms + FIVE_MINUTES_MS)
        return;
    if (!may_hide_stall())
        PROMISE(++slot->late_pops <= 1, "pops hide that the queue has stalled");
}

static void check_unprobed_job(const struct slot *slot)
{
    PROMISE(!life.is_outage_known, "a job is sent into a known outage");
    if (life.trouble != CALM && life.now_ms > life.trouble_ms + 1000)
        PROMISE(slot->has_met_limiter, "an idle slot sends a job without a probe");
}

static void pop(struct slot *slot, unsigned job)
{
    const bool needs_probe = post_policy_needs_probe(&slot->policy, life.now_ms);
    slot->job = job;
    life.ready_ms[job] = NEVER;
    check_pop(slot);
    if (!needs_probe)
        check_unprobed_job(slot);
    met.spared += life.is_outage_known && slot->has_met_limiter;
    begin(slot, needs_probe ? PROBE_BEFORE_JOB : SEND);
}

static void finish_job(struct slot *slot)
{
    life.jobs--;
    life.passed++;
    life.job_ms = life.now_ms;
    life.was_job_refused = life.has_late_probe = slot->has_met_limiter = false;
    begin(slot, PREPARE);
}

static void send_job(struct slot *slot)
{
    const struct route_reply *reply = receive(slot, REPLY_DONE);
    const enum post_limiter limiter = post_policy_learn_job(&slot->policy, reply, life.now_ms);
    slot->delay_ms = reply->delay_ms;
    if (limiter == POST_LIMITER) {
        throttle(slot);
    } else if (limiter == POST_LIMITER_IF_PROBE_PASSES) {
        begin(slot, PROBE_AFTER_JOB);
    } else if (reply->kind == REPLY_DONE) {
        finish_job(slot);
    } else if (reply->kind == REPLY_UNSENT) {
        give_back(slot, 0);
    } else {
        PROMISE(++slot->losses <= 1, "an outage costs more than one attempt in a slot");
        met.losses++;
        give_back(slot, reply->kind == REPLY_BROKEN ? LEASE_MS : 1000);
    }
}

static void advance(struct slot *slot, unsigned first_job)
{
    switch (slot->step) {
    case PREPARE:
        prepare(slot);
        break;
    case POP:
        pop(slot, first_job);
        break;
    case PROBE:
        await_route(slot);
        break;
    case PROBE_BEFORE_JOB:
        if (probe(slot))
            begin(slot, SEND);
        else
            give_back(slot, 0);
        break;
    case SEND:
        send_job(slot);
        break;
    case PROBE_AFTER_JOB:
        if (probe(slot))
            throttle(slot);
        else
            give_back(slot, 0);
        break;
    }
}

/* ---- a life ---- */

/* Plays the next step of any slot. Returns false if none comes before this time. As in a queue, the
 * pop that has waited longest gets the next job. */
static bool play_step(uint64_t until_ms)
{
    unsigned job = 0;
    for (unsigned i = 1; i < JOBS_MAX; i++)
        if (life.ready_ms[i] < life.ready_ms[job])
            job = i;
    struct slot *next = NULL;
    uint64_t next_ms = until_ms;
    for (struct slot *slot = life.slots; slot < life.slots + life.slot_count; slot++) {
        const uint64_t ms = slot->step == POP ? MAX(slot->at_ms, life.ready_ms[job]) : slot->at_ms;
        if (ms < next_ms || (next && ms == next_ms && slot->at_ms < next->at_ms)) {
            next = slot;
            next_ms = ms;
        }
    }
    life.now_ms = next_ms;
    if (next)
        advance(next, job);
    return next != NULL;
}

static void play_for(uint64_t ms)
{
    const uint64_t until_ms = life.now_ms + ms;
    while (play_step(until_ms))
        continue;
}

static bool is_free(unsigned job)
{
    for (const struct slot *slot = life.slots; slot < life.slots + life.slot_count; slot++)
        if (slot->step >= PROBE_BEFORE_JOB && slot->job == job)
            return false;
    return life.ready_ms[job] == NEVER;
}

static void fill_queue(unsigned jobs)
{
    for (unsigned job = 0; life.jobs < jobs; job++) {
        if (is_free(job)) {
            life.ready_ms[job] = life.now_ms;
            life.jobs++;
        }
    }
}

static void draw_limiter(void)
{
    static const long statuses[] = {0, 429, 429, 503};
    static const uint64_t turns_ms[] = {50, 300, 1500, 4000, 2 * MINUTE_MS, 7 * MINUTE_MS};
    life.limiter.status = DRAW(statuses);
    life.limiter.turn_ms = DRAW(turns_ms);
    life.limiter.names_turn = rng_below(&life.rng, 2) == 0;
    life.next_turn_ms = 0;
    /* After five minutes, a 503 counts as maintenance, and probes then take every turn. */
    if (life.limiter.status == 503 && life.limiter.turn_ms > FIVE_MINUTES_MS)
        life.limiter.status = 429;
}

static void play_trouble(void)
{
    static const enum trouble kinds[] = {REFUSED, BAD_GATEWAY, LOGIN_PAGE, MAINTENANCE, BAN, BAN};
    static const uint64_t lengths_ms[] = {500, MINUTE_MS, 15 * MINUTE_MS, 15 * MINUTE_MS};
    const uint64_t length_ms = DRAW(lengths_ms);
    play_for(rng_below(&life.rng, 2) * 3000); /* so the trouble may meet throttled slots */
    if (life.trouble == CALM)
        life.trouble_ms = life.now_ms;
    life.trouble = DRAW(kinds);
    play_for(length_ms);
    met.outages_at_limiter += life.is_outage_known && life.limiter.status != 0;
    if (length_ms > FIVE_MINUTES_MS && life.jobs > 0 && !may_hide_stall()) {
        met.stalls[life.trouble]++;
        met.second_bans += life.trouble == BAN && life.stalled_bans++ > 0;
    }
}

/* Probes may take a few turns for each slot, but not all of them. They take more after a 503, which
 * a slot must first tell from maintenance. */
static uint64_t longest_wait_ms(void)
{
    if (life.limiter.status == 0)
        return PAUSE_MS + LEASE_MS;
    const uint64_t turns = (life.limiter.status == 429 ? 2 : 6) * (life.slot_count + 1ull);
    return turns * (life.limiter.turn_ms + PAUSE_MS) + LEASE_MS;
}

/* An earlier Retry-After may still delay a job or a slot. */
static uint64_t last_delay_ms(void)
{
    uint64_t ms = life.now_ms;
    for (unsigned i = 0; i < JOBS_MAX; i++)
        if (life.ready_ms[i] != NEVER)
            ms = MAX(ms, life.ready_ms[i]);
    for (unsigned i = 0; i < life.slot_count; i++)
        ms = MAX(ms, life.slots[i].policy.rest_until_ms);
    return MIN(ms, life.now_ms + FIVE_MINUTES_MS);
}

static void await_job(void)
{
    const struct limiter *limiter = &life.limiter;
    const uint64_t until_ms = last_delay_ms() + longest_wait_ms();
    const unsigned passed = life.passed;
    if (limiter->status != 0) {
        (limiter->turn_ms < 1000 ? met.lax : met.strict)[limiter->status == 503]++;
        met.rare_turns += limiter->turn_ms > FIVE_MINUTES_MS;
        met.few_jobs += life.jobs < life.slot_count;
    }
    while (life.passed == passed)
        PROMISE(play_step(until_ms),
                limiter->status != 0 ? "jobs starve at a rate limiter" : "work does not resume");
}

static void play_calm(void)
{
    static const uint64_t rests_ms[] = {0, 0, 500, MINUTE_MS, 7 * MINUTE_MS};
    met.resumptions += life.trouble != CALM && life.jobs > 0;
    life.trouble = CALM;
    life.is_outage_known = false;
    for (unsigned i = 0; i < life.slot_count; i++)
        life.slots[i].losses = life.slots[i].late_pops = 0;
    for (unsigned i = 0; i < 2 && life.jobs > 0; i++)
        await_job();
    play_for(DRAW(rests_ms));
    met.idle_times += life.now_ms > life.job_ms + FIVE_MINUTES_MS && life.jobs == 0;
}

static void play_life(unsigned seed)
{
    static const unsigned slot_counts[] = {1, 2, 3, 5, SLOTS_MAX}, loads[] = {0, 1, 1, 2, JOBS_MAX};
    life = (struct life){.seed = seed, .now_ms = 100 * MINUTE_MS};
    rng_init(&life.rng, seed);
    life.slot_count = DRAW(slot_counts);
    for (unsigned i = 0; i < JOBS_MAX; i++)
        life.ready_ms[i] = NEVER;
    for (struct slot *slot = life.slots; slot < life.slots + life.slot_count; slot++) {
        slot->policy = (struct post_policy){.history = &life.history, .refusal_ms = MINUTE_MS};
        begin(slot, PREPARE);
    }
    for (life.period = 0; life.period < PERIODS; life.period++) {
        if (rng_below(&life.rng, 3) == 0)
            draw_limiter();
        fill_queue(DRAW(loads));
        if (rng_below(&life.rng, 5) < 2)
            play_trouble();
        else
            play_calm();
    }
}

TestSuite(post_policy, .timeout = 300);

Test(post_policy, the_promises_hold_through_outages_limiters_and_bans)
{
    for (unsigned seed = 1; seed <= SEEDS; seed++)
        play_life(seed);
    cr_assert(met.losses > 0 && met.spared > 0 && met.outages_at_limiter > 0);
    for (enum trouble trouble = REFUSED; trouble < TROUBLES; trouble++)
        cr_assert_gt(met.stalls[trouble], 0, "trouble %d has never lasted", trouble);
    cr_assert(met.second_bans > 0 && met.resumptions > 0 && met.idle_times > 0);
    cr_assert(met.lax[0] > 0 && met.lax[1] > 0 && met.strict[0] > 0 && met.strict[1] > 0);
    cr_assert(met.rare_turns > 0 && met.few_jobs > 0);
}

/* The drawn lives cannot show this bound, because a ban ends their pops at the same time. */
Test(post_policy, a_repeated_503_counts_as_a_limiter_only_for_five_minutes)
{
    static const struct route_reply ready = {.kind = REPLY_READY};
    static const struct route_reply unavailable = {.kind = REPLY_UNAVAILABLE};
    struct post_history history = {0};
    struct post_policy policy = {.history = &history, .refusal_ms = MINUTE_MS};
    cr_assert_eq(post_policy_learn_job(&policy, &unavailable, 0), POST_LIMITER_IF_PROBE_PASSES);
    (void)post_policy_learn_probe(&policy, &ready, 1);
    cr_assert_eq(post_policy_learn_job(&policy, &unavailable, FIVE_MINUTES_MS), POST_LIMITER);
    cr_assert_eq(post_policy_learn_job(&policy, &unavailable, FIVE_MINUTES_MS + 1),
                 POST_LIMITER_IF_PROBE_PASSES);
}
