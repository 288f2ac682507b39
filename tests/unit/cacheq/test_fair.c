/* Fair keys. The judge of the drawn workloads knows only what pops return and what lists show. */
#include <stdio.h>

#include "base/version.h"
#include "drawing.h"
#include "tests/unit/lib/rounds.h"

#define KEYS 5 /* the first one stands for jobs without a key */
#define STEPS 1500
#define LONGEST_RATE_MS 1000

static void fair_init(void)
{
    leasing_init();
    raise_to(INSI_LEVEL);
}

TestSuite(fair, .init = fair_init, .fini = caching_fini, .timeout = 600);

static void push_as(const char *fair_key, const char *value)
{
    struct command push = command_for(COMMAND_QUEUE_PUSH_OPTIONS, "q");
    push.fair_key = slice_text(fair_key);
    push.value = slice_text(value);
    cr_assert_eq(apply(&push), 0);
}

static void set_limits(uint64_t max_leased, uint64_t rate_limit, uint64_t rate_ms)
{
    struct command command = command_for(COMMAND_QUEUE_NEW_OPTIONS, "q");
    command.fair_max_leased = max_leased;
    command.fair_rate_limit = rate_limit;
    command.fair_rate_ms = rate_ms;
    cr_assert_eq(apply(&command), 0);
}

Test(fair, equal_keys_take_turns_and_jobs_without_a_key_share_one)
{
    const char *const pushes[] = {"a1", "a2", "a3", "b1", "b2", "1", "2", "3"};
    char order[32] = "", *end = order;
    for (size_t i = 0; i < sizeof(pushes) / sizeof(pushes[0]); i++)
        push_as((char[]){pushes[i][1] != '\0' ? pushes[i][0] : '\0', '\0'}, pushes[i]);
    while (pop("q") == 0)
        end = stpcpy(end, last_detail);
    cr_assert_str_eq(order, "1a1b12a2b23a3");
}

Test(fair, a_waiter_gets_its_job_when_a_lease_or_a_rest_ends)
{
    set_limits(1, 2, 1000);
    for (int i = 0; i < 3; i++)
        push_as("a", (char[]){(char)('1' + i), '\0'});
    cr_assert_str_eq(take("q", LEASE_MS, 3), "1/1");
    cr_assert(take("q", LEASE_MS, 1)[0] == '\0' && last_detail[0] == QUEUE_LACK_FAIR_LIMIT);
    (void)wait_to_take(SESSION_A, "q", 5000, LEASE_MS);
    cr_assert_eq(ack("q", leases[0]), 0);
    cr_assert_str_eq(given(), "2/1");
    (void)wait_to_take(SESSION_A, "q", 5000, LEASE_MS);
    cr_assert_eq(ack("q", leases[0]), 0);
    elapse(999);
    cr_assert_str_eq(items("q", QUEUE_READY), "3");
    elapse(1);
    cr_assert_str_eq(given(), "3/1");
}

Test(fair, a_key_without_jobs_keeps_its_rate_until_that_has_passed)
{
    set_limits(0, 1, 1000);
    push_as("a", "1");
    cr_assert_eq(pop("q"), 0);
    push_as("a", "2");
    cr_assert_eq(pop("q"), E_QUEUE_EMPTY);
    elapse(1000);
    cr_assert_eq(pop("q"), 0);
    cr_assert_gt(count(cacheq.fair), 0);
    elapse(2000);
    cr_assert_eq(count(cacheq.fair), 0);
}

/* ---- drawn situations ---- */

static struct model {
    uint64_t max_leased, rate_limit, rate_ms; /* 0: none */
    uint64_t changed_ms;                      /* of the rate */
    size_t count[KEYS];
    uint64_t delivered_ms[KEYS][STEPS]; /* since then */
} model;

static struct listing {
    uint64_t leased[KEYS];
    struct queue_item first[KEYS]; /* the oldest ready job of the highest priority */
} listing;

static struct {
    unsigned passed, at_most_leased, at_rate, lower_priority;
} met;

static size_t key_of(struct slice fair_key)
{
    return fair_key.len;
}

static int64_t priority_of(size_t key)
{
    return queue_number_priority(listing.first[key].number);
}

static void list_job(MDB_txn *, const struct queue_job *job)
{
    const size_t key = key_of(job->item.fair_key);
    listing.leased[key] += job->state == QUEUE_LEASED;
    if (job->state == QUEUE_READY && listing.first[key].index == 0)
        listing.first[key] = job->item;
}

static uint64_t count_recent(size_t key, uint64_t window_ms)
{
    uint64_t recent = 0;
    for (size_t i = 0; i < model.count[key]; i++)
        recent += model.delivered_ms[key][i] + window_ms > now_ms;
    return recent;
}

/* A rate may count a delivery a little longer than its window, and may remember an older rate. */
static bool is_allowed(size_t key, bool surely)
{
    if (listing.first[key].index == 0 || key == 0)
        return listing.first[key].index != 0;
    if (model.max_leased != 0 && listing.leased[key] >= model.max_leased)
        return false;
    if (surely && model.rate_limit != 0 &&
        now_ms < model.changed_ms + 2 * (uint64_t)LONGEST_RATE_MS)
        return false;
    return model.rate_limit == 0 ||
           count_recent(key, model.rate_ms + (surely ? model.rate_ms / 15 : 0)) < model.rate_limit;
}

static void judge_pop(void)
{
    struct popped popped;
    drawn_settle();
    listing = (struct listing){};
    drawn_scan("q", list_job);
    const bool has_job = drawn_take(&popped);
    const size_t got = has_job ? key_of(popped.fair_key) : 0;
    DRAWN_EXPECT(!has_job || is_allowed(got, false));
    DRAWN_EXPECT(!has_job || job_id_equal(&popped.job, &listing.first[got].job));
    for (size_t key = 0; key < KEYS; key++) {
        const bool is_held = listing.first[key].index != 0 && !is_allowed(key, false);
        const bool is_full = model.max_leased != 0 && listing.leased[key] >= model.max_leased;
        met.at_most_leased += is_held && is_full;
        met.at_rate += is_held && !is_full;
        met.lower_priority += is_held && has_job && priority_of(key) > priority_of(got);
        if (!is_allowed(key, true))
            continue;
        DRAWN_EXPECT(has_job && priority_of(key) <= priority_of(got));
        DRAWN_EXPECT(priority_of(key) < priority_of(got) ||
                     listing.leased[key] >= listing.leased[got]);
        met.passed += listing.first[key].index < listing.first[got].index;
    }
    if (has_job)
        model.delivered_ms[got][model.count[got]++] = now_ms;
}

static void draw_push(void)
{
    struct command push = command_for(COMMAND_QUEUE_PUSH_OPTIONS, "q");
    push.fair_key = slice_of("kkkk", drawn_below(KEYS));
    push.priority = drawn_chance(4) ? (int64_t)drawn_below(3) - 1 : 0;
    push.delay_ms = drawn_chance(6) ? drawn_below(500) : 0;
    push.order_key = slice_of("oo", drawn_chance(4) ? drawn_below(3) : 0);
    push.unique = slice_of("u", drawn_chance(8));
    (void)drawn_apply(&push, 0);
}

static void draw_limits(void)
{
    if (drawn_chance(2)) {
        model.max_leased = drawn_below(3);
        set_limits(model.max_leased != 0 ? model.max_leased : QUEUE_LEASED_ANY, 0, 0);
        return;
    }
    model = (struct model){model.max_leased, drawn_below(4), .changed_ms = now_ms};
    model.rate_ms = model.rate_limit != 0 ? 1 + drawn_below(LONGEST_RATE_MS) : 0;
    set_limits(0, model.rate_limit != 0 ? model.rate_limit : QUEUE_RATE_ANY, model.rate_ms);
}

static uint64_t run(unsigned seed, bool restarts)
{
    drawn_begin(seed);
    model = (struct model){};
    for (unsigned step = 0; step < STEPS; step++) {
        const uint64_t kind = drawn_below(100);
        if (kind < 22)
            draw_push();
        else if (kind < 55)
            judge_pop();
        else if (kind < 72)
            (void)ack("q", drawn_lease()->id);
        else if (kind < 73)
            draw_limits();
        else if (kind < 75 && listing.first[1].index != 0)
            (void)remove_jobs("q", &listing.first[1].job, 1);
        else
            drawn_disturb(restarts);
        if (drawn_chance(700)) {
            purge("q");
            memset(model.count, 0, sizeof(model.count));
        }
    }
    listing = (struct listing){};
    return drawn_end();
}

Test(fair, a_pop_gets_the_oldest_allowed_job_of_the_key_with_the_fewest_leases)
{
    for (unsigned seed = 1; seed <= rounds(12, 1000); seed++)
        (void)run(seed, false);
    cr_assert(met.passed > 100 && met.at_most_leased > 100 && met.at_rate > 100 &&
                  met.lower_priority > 20,
              "%u %u %u %u", met.passed, met.at_most_leased, met.at_rate, met.lower_priority);
}

Test(fair, a_replica_that_restarts_agrees)
{
    for (unsigned seed = 1; seed <= rounds(2, 40); seed++)
        cr_assert_eq(run(seed, false), run(seed, true), "seed %u", seed);
}
