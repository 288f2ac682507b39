/* Random writes of three scopes to a full cache, next to a slow and simple model of eviction. */
#include <sys/param.h>

#include "base/rng.h"
#include "base/version.h"
#include "steering.h"
#include "tests/unit/lib/rounds.h"

#define SEEDS rounds(2, 6) /* the even ones are at level 5 */
#define STEPS 1500
#define SCOPES 3
#define KEYS 12
#define LIMIT 4000UL
#define QUOTA 1500UL /* the first scope's quota */

TestSuite(eviction_model, .init = caching_init, .fini = caching_fini, .timeout = 120);

/* Key number n begins at letter n, and has 1 + 4 * n bytes. */
static const char letters[5 * KEYS] = "abcdefghijkl", zeros[] = "000000000000000000";
static struct scope scopes[SCOPES]; /* in the order of their ids */
static struct rng rng;
static unsigned outcomes[UINT8_MAX + 1], evictions;
static bool is_level_5;

static struct model {
    struct entry {
        uint64_t cost; /* 0: it does not exist */
        uint64_t due, order;
        bool is_evictable, is_number;
    } entries[SCOPES][KEYS];
    uint64_t writes, limit;
    uint64_t added, newest; /* by the current log entry, at level 5 */
} model;

static uint64_t sum_of(unsigned owner, bool only_evictable)
{
    uint64_t sum = 0;
    for (const struct entry *at = model.entries[owner]; at < model.entries[owner] + KEYS; at++)
        sum += at->is_evictable || !only_evictable ? at->cost : 0;
    return sum;
}

static struct slice key_of(uint64_t number)
{
    return slice_of(letters + number, 1 + 4 * number);
}

/* For the limit, but not for the quota, the long key of an evictable entry counts more. */
static uint64_t limit_cost(const struct entry *entry, uint64_t number)
{
    const size_t len = key_of(number).len;
    return entry->cost + (entry->is_evictable && len > 24 ? 2 * (len - 24) : 0);
}

static uint64_t sum_of_all(bool only_evictable)
{
    uint64_t sum = 0;
    for (unsigned i = 0; i < SCOPES * KEYS; i++) {
        const struct entry *entry = &model.entries[i / KEYS][i % KEYS];
        sum += entry->is_evictable || !only_evictable ? limit_cost(entry, i % KEYS) : 0;
    }
    return sum;
}

static struct entry *first_of(unsigned owner)
{
    struct entry *first = NULL;
    for (struct entry *at = model.entries[owner]; at < model.entries[owner] + KEYS; at++) {
        if (at->is_evictable && at->order != model.newest &&
            (first == NULL || at->order < first->order))
            first = at;
    }
    return first;
}

static unsigned largest_scope(void)
{
    unsigned largest = 0;
    for (unsigned i = 1; i < SCOPES; i++) {
        if (first_of(i) != NULL &&
            (first_of(largest) == NULL || sum_of(i, true) >= sum_of(largest, true)))
            largest = i;
    }
    return largest;
}

static bool evict_from(unsigned owner)
{
    struct entry *first = first_of(owner);
    if (first != NULL)
        *first = (struct entry){0};
    evictions += first != NULL;
    return first != NULL;
}

/* The size may end up at the limit, or where it was. */
static int model_put(unsigned owner, struct entry *entry, struct entry fresh, uint64_t limit)
{
    const struct model before = model;
    const uint64_t own = sum_of(owner, false), all = sum_of_all(false);
    const uint64_t cost = limit_cost(&fresh, (uint64_t)(entry - model.entries[owner]));
    int error = 0;
    *entry = (struct entry){0};
    while (error == 0 && owner == 0 && sum_of(0, false) + fresh.cost > (own > QUOTA ? own : QUOTA))
        error = evict_from(0) ? 0 : E_QUOTA_EXCEEDED;
    while (error == 0 && sum_of_all(false) + cost > (all > limit ? all : limit))
        error = evict_from(largest_scope()) ? 0 : E_STORAGE_FULL;
    *entry = fresh;
    if (error != 0)
        model = before;
    return error;
}

/* Level 5: other evictable entries do not count. With this limit, no scope is small. */
static int model_admit(unsigned owner, struct entry *entry, struct entry fresh)
{
    const uint64_t number = (uint64_t)(entry - model.entries[owner]);
    const uint64_t cost = limit_cost(&fresh, number), old_cost = limit_cost(entry, number);
    const uint64_t freed = entry->is_evictable ? 0 : entry->cost;
    if (owner == 0 && sum_of(0, false) - sum_of(0, true) - freed + fresh.cost > QUOTA &&
        fresh.cost > (fresh.is_evictable ? entry->cost : freed))
        return E_QUOTA_EXCEEDED;
    if (sum_of_all(false) - sum_of_all(true) - freed + cost > model.limit &&
        cost > (fresh.is_evictable ? MAX(old_cost, freed + model.limit / 16) : freed))
        return E_STORAGE_FULL;
    model.added += cost - MIN(cost, old_cost);
    model.newest = fresh.is_evictable ? fresh.order : model.newest;
    *entry = fresh;
    return 0;
}

/* Level 5: a log entry evicts at its end. */
static void model_finish(void)
{
    const uint64_t all = sum_of_all(false), enough = MAX(model.limit, all - MIN(all, model.added));
    bool has_more = is_level_5;
    while (sum_of(0, false) > QUOTA) {
        if (!evict_from(0))
            model.newest = 0;
    }
    while (has_more && sum_of_all(false) > enough && sum_of_all(true) > model.limit / 16)
        has_more = evict_from(largest_scope());
    model.added = model.newest = 0;
}

static int model_apply(unsigned owner, const struct command *command)
{
    const enum command_operation operation = command->operation;
    struct entry *entry = &model.entries[owner][(const char *)command->key.data - letters];
    struct entry fresh = {.cost = CACHE_ENTRY_BYTES + command->key.len + command->value.len,
                          .due = cache_due(now_ms + command->ttl_ms, next_index),
                          .is_evictable = operation == COMMAND_CACHE_SET_EVICTABLE ||
                                          operation == COMMAND_CACHE_SETNX_EVICTABLE,
                          .is_number = command->value.data == zeros};
    if (operation == COMMAND_CACHE_DELETE) {
        *entry = (struct entry){0};
        return 0;
    }
    if (operation == COMMAND_CACHE_TOUCH) {
        entry->due = fresh.due;
        entry->order = is_level_5 ? ++model.writes : fresh.due;
        model.newest = is_level_5 && entry->is_evictable ? entry->order : model.newest;
        return entry->cost > 0 ? 0 : E_NOT_FOUND;
    }
    model.limit = command->limit_bytes;
    if (operation == COMMAND_CACHE_SETNX_EVICTABLE && entry->cost > 0)
        return E_CONFLICT;
    if (operation == COMMAND_CACHE_BUMP && entry->cost > 0 && !entry->is_number)
        return E_NOT_A_NUMBER;
    if (operation == COMMAND_CACHE_BUMP) {
        const uint64_t due = cache_due(cache_due_deadline_ms(entry->due), next_index);
        fresh = (struct entry){CACHE_ENTRY_BYTES + command->key.len + 1,
                               entry->cost > 0 ? due : fresh.due, 0, entry->is_evictable, true};
    }
    fresh.order = is_level_5 ? ++model.writes : fresh.due;
    return is_level_5 ? model_admit(owner, entry, fresh)
                      : model_put(owner, entry, fresh, model.limit);
}

static struct command some_write(unsigned owner)
{
    static const enum command_operation operations[] = {
        COMMAND_CACHE_SET_EVICTABLE, COMMAND_CACHE_SET_EVICTABLE, COMMAND_CACHE_SETNX_EVICTABLE,
        COMMAND_CACHE_SET,           COMMAND_CACHE_SET,           COMMAND_CACHE_BUMP,
        COMMAND_CACHE_TOUCH,         COMMAND_CACHE_DELETE};
    static const char text[700] = "x";
    return (struct command){
        .operation = operations[rng_below(&rng, sizeof(operations) / sizeof(operations[0]))],
        .scope = scopes[owner],
        .key = key_of(rng_below(&rng, KEYS)),
        .value = rng_below(&rng, 2) == 0 ? slice_of(zeros, 1)
                                         : slice_of(text, rng_between(&rng, 1, sizeof(text))),
        .ttl_ms = rng_between(&rng, 1, 40) * 100,
        .limit_bytes = rng_below(&rng, 10) == 0 ? LIMIT / 2 : LIMIT};
}

static void write_alone(void)
{
    const unsigned owner = (unsigned)rng_below(&rng, SCOPES);
    const struct command command = some_write(owner);
    const int expected = model_apply(owner, &command);
    model_finish();
    cr_assert_eq(apply(&command), expected, "index %u", (unsigned)last_index);
    outcomes[expected]++;
}

static void write_together(void)
{
    const struct command calls[] = {some_write(0), some_write(0), some_write(0)};
    const struct model before = model;
    int expected = 0;
    for (unsigned i = 0; i < 3 && expected == 0; i++)
        expected = model_apply(0, &calls[i]);
    if (expected != 0)
        model = before;
    model_finish();
    cr_assert_eq(apply_together(calls, 3), expected, "index %u", (unsigned)last_index);
}

static void pass_time(uint64_t ms)
{
    now_ms += ms;
    cr_assert_eq(expire(), 0);
    for (unsigned i = 0; i < SCOPES * KEYS; i++) {
        struct entry *entry = &model.entries[i / KEYS][i % KEYS];
        if (cache_due_deadline_ms(entry->due) <= now_ms)
            *entry = (struct entry){0};
    }
}

static void expect_model(void)
{
    MDB_txn *txn = begin_reading(NULL, NULL);
    for (unsigned i = 0; i < SCOPES * KEYS; i++) {
        const struct entry *entry = &model.entries[i / KEYS][i % KEYS];
        struct cache_view view = {0};
        const bool exists =
            cache_get(txn, cacheq.cache, &scopes[i / KEYS], key_of(i % KEYS), now_ms, &view) == 0;
        if (exists != (entry->cost > 0) || view.is_evictable != entry->is_evictable)
            cr_assert_fail("entry %u at index %u", i, (unsigned)last_index);
    }
    end_reading();
    cr_assert(cacheq.used_bytes == sum_of_all(false) && cacheq.evictable_bytes == sum_of_all(true));
}

static void run(void)
{
    caching_fini();
    caching_init();
    raise_to(is_level_5 ? ADMISSION_LEVEL : EVICTION_LEVEL);
    set_quota(QUOTA);
    model = (struct model){0};
    for (unsigned step = 0; step < STEPS; step++) {
        const uint64_t choice = rng_below(&rng, 100);
        if (choice < 75)
            write_alone();
        else if (choice < 90)
            write_together();
        else if (choice < 98)
            pass_time(rng_below(&rng, 5) * 100);
        else if (choice < 99)
            caching_restart();
        else
            caching_move();
        expect_model();
    }
    cr_assert_eq(purge_scope(&scopes[1], 0), 0);
    pass_time(5000);
    cr_assert_eq(cacheq.evictable_bytes + count(cacheq.evictable) + count(cacheq.evictable_ranks),
                 0);
}

Test(eviction_model, entries_give_way_as_in_the_model)
{
    for (unsigned i = 0; i < SCOPES; i++) {
        scopes[i] = scope;
        scopes[i].id[0] += i;
    }
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        rng_init(&rng, seed);
        is_level_5 = seed % 2 == 0;
        run();
    }
    cr_assert(evictions > 0 && outcomes[E_STORAGE_FULL] > 0 && outcomes[E_QUOTA_EXCEEDED] > 0);
}
