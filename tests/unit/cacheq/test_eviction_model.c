/* Random writes of three scopes to a full cache, next to a slow and simple model of eviction. */
#include "base/rng.h"
#include "base/version.h"
#include "steering.h"

#define SEEDS 4
#define STEPS 1500
#define SCOPES 3
#define KEYS 12
#define LIMIT 4000UL
#define QUOTA 1500UL /* of the first scope */

TestSuite(eviction_model, .init = caching_init, .fini = caching_fini, .timeout = 120);

/* Key number n begins at letter n, and has 1 + 4 * n bytes. */
static const char letters[5 * KEYS] = "abcdefghijkl", zeros[] = "000000000000000000";
static struct scope scopes[SCOPES]; /* in the order of their ids */
static struct rng rng;
static unsigned outcomes[UINT8_MAX + 1], evictions;

static struct model {
    struct entry {
        uint64_t cost; /* 0: it does not exist */
        uint64_t due;
        bool is_evictable, is_number;
    } entries[SCOPES][KEYS];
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

static unsigned largest_scope(void)
{
    unsigned largest = 0;
    for (unsigned i = 1; i < SCOPES; i++)
        largest = sum_of(i, true) >= sum_of(largest, true) ? i : largest;
    return largest;
}

static bool evict_from(unsigned owner)
{
    struct entry *first = NULL;
    for (struct entry *at = model.entries[owner]; at < model.entries[owner] + KEYS; at++) {
        if (at->is_evictable && (first == NULL || at->due < first->due))
            first = at;
    }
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
        return entry->cost > 0 ? 0 : E_NOT_FOUND;
    }
    if (operation == COMMAND_CACHE_SETNX_EVICTABLE && entry->cost > 0)
        return E_CONFLICT;
    if (operation == COMMAND_CACHE_BUMP && entry->cost > 0 && !entry->is_number)
        return E_NOT_A_NUMBER;
    if (operation == COMMAND_CACHE_BUMP) {
        const uint64_t due = cache_due(cache_due_deadline_ms(entry->due), next_index);
        fresh = (struct entry){CACHE_ENTRY_BYTES + command->key.len + 1,
                               entry->cost > 0 ? due : fresh.due, entry->is_evictable, true};
    }
    return model_put(owner, entry, fresh, command->limit_bytes);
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
    raise_to(EVICTION_LEVEL);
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
        run();
    }
    cr_assert(evictions > 0 && outcomes[E_STORAGE_FULL] > 0 && outcomes[E_QUOTA_EXCEEDED] > 0);
}
