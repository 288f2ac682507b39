/* test_feed_cache.c - watchers of the cache: entries expire on time, and everybody learns it. */
#include <criterion/criterion.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/clock.h"
#include "feeding.h"
#include "procs/gateway/watch/watchers.h"
#include "tests/unit/lib/rounds.h"

#define SEEDS rounds(2, 5)
#define STEPS rounds(500, 1000)
#define CLIENTS 6
#define EXPIRED(key) "{\"changes\":[{\"key\":\"" key "\",\"deleted\":true,\"expired\":true}]}"

static struct watching client;
static const struct feed_pattern all = {
    .of = CHANGE_OF_CACHE, .is_prefix = true, .with_values = true};

static void start(void)
{
    feeding_start(MAP_VOLATILE);
}

TestSuite(feed_cache, .init = start, .fini = feeding_stop, .timeout = 60);

static void settle(void)
{
    watching_settle(&client);
}

Test(feed_cache, reports_how_long_entries_live)
{
    watching_begin(&client, &all);
    settle();
    feeding_set(1);
    settle();
    cr_assert_eq(client.map[1], 1);
    const char *ttl = strstr(client.last, "\"ttl\":");
    cr_assert_not_null(ttl, "%s", client.last);
    cr_assert_float_eq(strtod(ttl + 6, NULL), 1000, 5);
}

Test(feed_cache, reports_an_entry_that_expires_at_its_deadline_and_once)
{
    watching_begin(&client, &all);
    feeding_set(1);
    feeding_set(2);
    settle();
    uint64_t due_ns = feeding.feed->timer.due_ns;
    cr_assert_float_eq((double)(due_ns - feeding.now_ns) / NS_PER_S, 1000, 5);
    const uint64_t reported_due = feeding.feed->readers[READER_LIVE].expired_due;
    client.frames = client.changes = 0;
    feeding_pass_time(1001000);
    feed_wake(feeding.feed);
    cr_assert_gt(feeding.feed->readers[READER_LIVE].expired_due, reported_due);
    settle();
    cr_assert_eq(client.changes, 2);
    cr_assert_eq(client.map[1], 0);
    cr_assert_eq(feeding.feed->timer.due_ns, UINT64_MAX);
    feeding_delete(1); /* the worker removes it */
    feeding_delete(2);
    settle();
    cr_assert_eq(client.changes, 2);
    feeding_set(3);
    settle();
    cr_assert_eq(client.changes, 3);
}

Test(feed_cache, reports_an_entry_that_the_worker_removed_first)
{
    watching_begin(&client, &all);
    feeding_set(1);
    settle();
    feeding_pass_time(1001000);
    feeding_delete(1);
    settle();
    cr_assert_eq(client.map[1], 0);
    cr_assert_not_null(strstr(client.last, "\"expired\":true"), "%s", client.last);
}

Test(feed_cache, notifies_a_client_that_was_away)
{
    watching_begin(&client, &all);
    feeding_set(1);
    feeding_set(2);
    settle();
    watching_end(&client);
    feeding_pass_time(1001000);
    feeding_delete(1);
    watching_begin(&client, &all);
    settle();
    cr_assert_eq(client.resets, 1);
    cr_assert_eq(client.map[1], 0);
    cr_assert_eq(client.map[2], 0);
}

/* An entry expires between the steps of a turn. The second watcher learns of it before the live
 * one, but is not there any more when its sweep ends. */
Test(feed_cache, notifies_live_watchers_although_others_were_notified_first)
{
    static struct watching other;
    for (unsigned checks = 0; checks < 20; checks++) {
        other = client = (struct watching){0};
        feeding.ttl_ms = 1000000;
        feeding_set(1);
        watching_begin(&other, &all);
        for (unsigned i = 0; i < 20; i++) {
            feeding_turn();
            watching_take(&other);
        }
        watching_end(&other);
        watching_begin(&client, &all);
        settle();
        feeding.versions += 6 - feeding.versions % 7; /* large: it fills the window */
        feeding_set(3);
        settle();
        feeding.ttl_ms = 10000 * (checks + 1) - 5000;
        feeding_set(2);
        settle();
        cr_assert_neq(client.map[2], 0);
        watching_begin(&other, &all);
        feeding.call_ms = 10000;
        feeding_turn();
        feeding.call_ms = 0;
        feeding_pass_time(250000);
        watching_end(&other);
        settle();
        cr_assert_eq(client.map[2], 0, "%u", checks);
        watching_end(&client);
    }
}

/* The watcher does not take anything, so that the second entry finds its window full. */
static void fall_behind(void)
{
    feeding.versions += 6 - feeding.versions % 7; /* large: it fills the window */
    feeding_set(2);
    feeding_turn();
    feeding_set(3);
    feeding_turn();
}

/* One watcher is behind the snapshot from which the map is loaded, and the other one is ahead: it
 * knows an entry that the map does not have yet. */
Test(feed_cache, waits_for_a_lost_map_before_it_reports_what_has_expired)
{
    static struct watching other;
    watching_begin(&other, &all);
    settle();
    watching_take(&other);
    settle();
    fall_behind();
    const uint64_t snapshot_index = feeding.last_index;
    watching_begin(&client, &all);
    settle();
    feeding_set(1);
    settle();
    cr_assert_neq(client.map[1], 0);
    fall_behind();
    watching_take(&client);
    watching_take(&other);
    feeding_lose_map(snapshot_index);
    feeding_pass_time(1001000);
    settle();
    feeding_apply(feeding.last_index);
    feeding_delete(1); /* the worker removes it */
    feeding.now_ns += NS_PER_S;
    settle();
    cr_assert_eq(client.map[1], 0);
    watching_end(&other);
}

/* The node applies an entry late. The client was notified of later expirations in its sweep, and
 * its window is full when the live watchers are notified of this one. */
Test(feed_cache, notifies_a_full_watcher_later_of_what_has_expired)
{
    static struct watching other;
    watching_begin(&other, &all);
    watching_begin(&client, &all);
    for (unsigned i = 0; i < 20; i++) {
        settle();
        watching_take(&other);
    }
    feeding.versions += 6 - feeding.versions % 7;
    for (unsigned key = 2; key < 4; key++) {
        feeding_set(key);
        feeding_turn();
        watching_take(&other);
    }
    feeding.versions += 6 - feeding.versions % 7;
    feeding.ttl_ms = 5000;
    feeding_log(&(struct feeding_write){.key = 1}, 1);
    feeding_pass_time(10000);
    watching_take(&client);
    feeding_turn();
    feeding_apply(feeding.last_index);
    settle();
    cr_assert_eq(client.map[1], 0);
    watching_end(&other);
}

Test(feed_cache, leaves_expired_entries_out_of_the_state)
{
    feeding_set(1);
    feeding_pass_time(1001000);
    feeding_set(2);
    watching_begin(&client, &all);
    settle();
    cr_assert_eq(client.changes, 1);
    cr_assert_eq(client.map[1], 0);
    cr_assert_neq(client.map[2], 0);
}

/* ---- at random ---- */

static struct watching clients[CLIENTS];

TestSuite(feed_cache_random, .timeout = 300);

static unsigned chance(unsigned bound)
{
    return (unsigned)rng_below(&feeding.rng, bound);
}

/* The worker removes some entries that have expired. */
static void remove_expired(void)
{
    struct feeding_write writes[FEEDING_KEYS];
    unsigned count = 0;
    for (unsigned key = 0; key < FEEDING_KEYS; key++) {
        uint32_t version = feeding.states[feeding.last_index][key];
        if (version != 0 && feeding.deadlines[version] <= feeding.time_ms && chance(2))
            writes[count++] = (struct feeding_write){key, true};
    }
    feeding_log(writes, count);
}

static void write_some(void)
{
    struct feeding_write writes[3];
    unsigned count = 1 + chance(3);
    for (unsigned i = 0; i < count; i++)
        writes[i] = (struct feeding_write){chance(FEEDING_KEYS), chance(5) == 0};
    feeding.ttl_ms = UINT64_C(1000000) * (1 + chance(20));
    feeding_log(writes, count);
}

static void step(void)
{
    if (chance(2))
        write_some();
    else if (chance(4) == 0)
        remove_expired();
    if (chance(4) == 0)
        feeding_pass_time(UINT64_C(100000) * chance(30));
    if (feeding.map_index < feeding.last_index && chance(2))
        feeding_apply(feeding.last_index);
    for (unsigned i = 0; i < CLIENTS; i++) {
        if (clients[i].is_lost || chance(100) == 0)
            watching_end(&clients[i]);
        if (clients[i].subscriber == NULL && chance(20) == 0)
            watching_begin(&clients[i], &all);
        else if (chance(3) == 0)
            watching_take(&clients[i]);
    }
    feeding.call_ns = chance(10) == 0 ? UINT64_C(20000) * chance(20) : feeding.call_ns;
    feeding_turn();
}

/* Entries that have expired are gone everywhere, whether the worker has removed them or not. */
static void expect_present(const struct watching *watching)
{
    for (unsigned key = 0; key < FEEDING_KEYS; key++) {
        uint32_t version = feeding.states[feeding.last_index][key];
        if (feeding.deadlines[version] <= feeding.time_ms)
            version = 0;
        cr_assert_eq(watching->map[key], version, "key %u: %u instead of %u", key,
                     watching->map[key], version);
    }
}

static void end(void)
{
    feeding.call_ns = 0;
    feeding_apply(feeding.last_index);
    for (unsigned i = 0; i < 1000; i++) {
        for (unsigned k = 0; k < CLIENTS; k++) {
            if (clients[k].is_lost)
                watching_end(&clients[k]);
            if (clients[k].subscriber == NULL)
                watching_begin(&clients[k], &all);
            watching_take(&clients[k]);
        }
        feeding_turn();
    }
    for (unsigned i = 0; i < CLIENTS; i++)
        expect_present(&clients[i]);
}

Test(feed_cache_random, everybody_learns_what_has_expired)
{
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        fprintf(stderr, "seed %lu\n", seed);
        start();
        rng_init(&feeding.rng, seed);
        for (unsigned i = 0; i < STEPS; i++) {
            step();
            if (i % 100 == 99)
                end();
        }
        feeding_stop();
        memset(clients, 0, sizeof(clients));
        memset(&feeding, 0, sizeof(feeding));
    }
}
