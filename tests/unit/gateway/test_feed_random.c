/* test_feed_random.c - a client's map is right at every index that it gets, whatever happens:
 * random writes, full windows, steps that end early, changes that are no longer retained, a map
 * that is lost, and clients that come back with an old index. */
#include <criterion/criterion.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/clock.h"
#include "feeding.h"
#include "tests/unit/lib/rounds.h"

#define SEEDS rounds(2, 5)
#define STEPS 1500
#define CLIENTS 12

static struct watching clients[CLIENTS];
static struct feed_pattern patterns[CLIENTS];

static void start(void)
{
    feeding_start(MAP_VALUES);
}

TestSuite(feed_random, .timeout = 300);

static unsigned chance(unsigned bound)
{
    return (unsigned)rng_below(&feeding.rng, bound);
}

static void choose_patterns(void)
{
    for (unsigned i = 0; i < CLIENTS; i++) {
        patterns[i] = (struct feed_pattern){.with_values = chance(4) > 0,
                                            .is_prefix = chance(3) > 0,
                                            .key = feeding_key(chance(FEEDING_KEYS))};
        if (patterns[i].is_prefix)
            patterns[i].key.len = chance(4);
    }
}

static void write_some(void)
{
    struct feeding_write writes[30];
    unsigned count = chance(8) == 0 ? 30 : 1 + chance(3);
    for (unsigned i = 0; i < count; i++) {
        writes[i].key = chance(2) ? chance(4) : chance(FEEDING_KEYS);
        writes[i].is_delete = feeding.last_index > 0 && chance(4) == 0;
    }
    feeding_log(writes, count);
}

static void disturb(void)
{
    unsigned client = chance(CLIENTS);
    switch (chance(40)) {
    case 0:
        watching_end(&clients[client]);
        break;
    case 1:
        if (chance(10) == 0)
            feeding_lose_map(feeding.map_index - chance((unsigned)feeding.map_index / 2));
        break;
    case 2:
        feeding.call_ns = chance(2) ? 20000ull * chance(20) : 0;
        break;
    case 3:
        feeding.changes.retention_bytes = chance(2) ? 1u << 20 : 64u << 10;
        break;
    case 4:
        if (feeding.map_index == feeding.last_index && feeding.last_index < FEEDING_INDEXES - 10)
            feeding_skip();
        break;
    default:
        break;
    }
}

static void step(void)
{
    if (feeding.last_index < FEEDING_INDEXES - 1 && chance(3) > 0)
        write_some();
    if (feeding.map_index < feeding.last_index && chance(3) == 0)
        feeding_apply(feeding.map_index + 1 +
                      chance((unsigned)(feeding.last_index - feeding.map_index)));
    disturb();
    for (unsigned i = 0; i < CLIENTS; i++) {
        if (clients[i].is_lost)
            watching_end(&clients[i]);
        if (clients[i].subscriber == NULL && chance(20) == 0)
            watching_begin(&clients[i], &patterns[i]);
        else if (chance(3) == 0)
            watching_take(&clients[i]);
    }
    feeding_turn();
}

static void end(void)
{
    feeding.call_ns = 0;
    if (feeding.map_index < feeding.last_index)
        feeding_apply(feeding.last_index);
    for (unsigned i = 0; i < 3000; i++) {
        for (unsigned k = 0; k < CLIENTS; k++) {
            if (clients[k].is_lost)
                watching_end(&clients[k]);
            if (clients[k].subscriber == NULL)
                watching_begin(&clients[k], &patterns[k]);
            watching_take(&clients[k]);
        }
        feeding_turn();
    }
    for (unsigned i = 0; i < CLIENTS; i++)
        watching_expect_state(&clients[i], feeding.last_index);
}

static void run(uint64_t seed)
{
    start();
    rng_init(&feeding.rng, seed);
    choose_patterns();
    for (unsigned i = 0; i < STEPS; i++)
        step();
    end();
    feeding_stop();
    memset(clients, 0, sizeof(clients));
    memset(&feeding, 0, sizeof(feeding));
}

Test(feed_random, maps_are_right_at_each_index)
{
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        fprintf(stderr, "seed %lu\n", seed);
        run(seed);
    }
}
