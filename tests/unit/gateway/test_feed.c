/* test_feed.c - watchers of a feed: what they get, in which frames, and after which index. */
#include <criterion/criterion.h>

#include "base/clock.h"
#include "base/error.h"
#include "feeding.h"
#include "procs/gateway/watch/watchers.h"

static struct watching client;
static const struct feed_pattern all_a = {.is_prefix = true, .with_values = true, .key = {"a/", 2}};

static void start(void)
{
    feeding_start(MAP_VALUES);
}

TestSuite(feed, .init = start, .fini = feeding_stop, .timeout = 60);

static void settle(void)
{
    watching_settle(&client);
}

Test(feed, gives_the_state_and_then_each_change)
{
    feeding_set(1);
    feeding_set(2);
    feeding_set(FEEDING_KEYS - 1);
    watching_begin(&client, &all_a);
    settle();
    cr_assert_eq(client.frames, 2);
    cr_assert_eq(client.resets, 1);
    cr_assert_eq(client.changes, 2);
    cr_assert_eq(client.index, feeding.last_index);

    feeding_set(3);
    settle();
    cr_assert_eq(client.frames, 3);
    cr_assert_eq(client.index, feeding.last_index);
    feeding_delete(3);
    settle();
    cr_assert_str_eq(client.last,
                     "{\"index\":6,\"changes\":[{\"key\":\"a/03\",\"deleted\":true}]}");
    feeding_set(FEEDING_KEYS - 2); /* concerns somebody else */
    settle();
    cr_assert_eq(client.frames, 4);
}

Test(feed, knows_indexes_of_other_workers)
{
    feeding_set(1);
    feeding_skip();
    watching_begin(&client, &all_a);
    settle();
    cr_assert_eq(client.index, feeding.last_index);
    watching_end(&client);
    watching_begin(&client, &all_a); /* the map itself has a lower index */
    settle();
    cr_assert_eq(client.resets, 1);
}

Test(feed, gives_the_state_if_the_index_is_not_known)
{
    feeding_set(1);
    client.index = 1000;
    watching_begin(&client, &all_a);
    settle();
    cr_assert_eq(client.resets, 1);
    cr_assert_eq(client.index, feeding.last_index);
}

Test(feed, continues_after_an_index)
{
    feeding_set(1);
    watching_begin(&client, &all_a);
    settle();
    watching_end(&client);
    feeding_set(1);
    feeding_set(2);
    client.frames = 0;
    watching_begin(&client, &all_a);
    settle();
    cr_assert_eq(client.frames, 2);
    cr_assert_eq(client.resets, 1);
    cr_assert_eq(client.index, feeding.last_index);
}

/* Its pings say how far it is, so that it never falls behind what is retained. */
Test(feed, counts_the_first_watcher_that_resumes_as_live)
{
    feeding_set(1);
    client.index = feeding.last_index;
    watching_begin(&client, &all_a);
    settle();
    cr_assert_eq(client.resets, 0);
    cr_assert(client.subscriber->is_live);
}

Test(feed, waits_for_a_read_index)
{
    const struct board_lease follower = {.epoch = 1, .term = 1, .commit_index = 2};
    feeding_log(&(struct feeding_write){.key = 1}, 1);
    board_write_lease(feeding.board, &follower);
    watching_begin(&client, &all_a);
    settle(); /* raft knows of the write, but the map does not have it */
    cr_assert_eq(client.placed, 0);
    feeding_apply(feeding.last_index);
    settle();
    cr_assert_eq(client.changes, 1);
    cr_assert_eq(client.index, 2);
}

/* They come back at once when the gateway has restarted, and wait for a leader. */
Test(feed, starts_many_watchers_in_parts)
{
    static struct watching many[500];
    unsigned placed = 0, most = 0;
    for (unsigned i = 0; i < 500; i++)
        watching_begin(&many[i], &all_a);
    feeding.call_ns = 100000;
    for (unsigned turn = 0; turn < 500 && placed < 500; turn++) {
        const unsigned before = placed;
        feeding_turn();
        placed = 0;
        for (unsigned i = 0; i < 500; i++)
            placed += (unsigned)many[i].placed;
        most = placed - before > most ? placed - before : most;
    }
    cr_assert_eq(placed, 500);
    cr_assert_leq(most, 100);
}

Test(feed, shares_a_frame_for_a_batch)
{
    const struct feeding_write writes[] = {{1, false}, {2, false}, {FEEDING_KEYS - 1, false}};
    watching_begin(&client, &all_a);
    settle();
    client.frames = client.changes = 0;
    feeding_log(writes, 3);
    feeding_apply(feeding.last_index);
    settle();
    cr_assert_eq(client.frames, 1);
    cr_assert_eq(client.changes, 2);
}

Test(feed, keeps_little_memory_after_a_large_step)
{
    const struct feed_pattern keys = {.is_prefix = true, .key = {"a/", 2}};
    const struct feed *feed = feeding.feed;
    watching_begin(&client, &keys);
    settle();
    for (unsigned i = 0; i < 3000; i++)
        feeding_log(&(struct feeding_write){.key = i % 4}, 1);
    feeding_apply(feeding.last_index);
    settle();
    cr_assert_leq(feed->pending_capacity * sizeof(feed->pending_frames[0]), 64u << 10);
}

static void set_large(unsigned key)
{
    feeding.versions += 6 - feeding.versions % 7; /* feeding_value */
    feeding_set(key);
}

/* Replaces a large value. Then come a change that `client` has, and `count` that it lacks. */
static void replace_large_and_set(unsigned count)
{
    static struct watching live;
    set_large(1);
    feeding_set(1);
    feeding_set(2);
    watching_begin(&client, &all_a);
    settle();
    watching_end(&client);
    for (unsigned i = 0; i < count; i++) {
        feeding.versions += 7 - feeding.versions % 7; /* a small one follows */
        feeding_set(3);
    }
    watching_begin(&live, &all_a); /* so `client` is behind the live watchers, and has to sweep */
    watching_settle(&live);
    client.frames = client.changes = client.resets = 0;
}

static void leave_after_the_state(struct watching *watching, const struct feed_pattern *pattern)
{
    feeding_set(0);
    watching_begin(watching, pattern);
    watching_settle(watching);
    watching_end(watching);
    watching->frames = 0;
}

Test(feed, merges_only_for_watchers_that_lack_a_replaced_value)
{
    static struct watching early;
    leave_after_the_state(&early, &all_a);
    replace_large_and_set(3);
    watching_begin(&early, &all_a);
    watching_begin(&client, &all_a);
    settle();
    watching_settle(&early);
    cr_assert_eq(early.frames, 1);
    cr_assert_eq(early.index, feeding.last_index);
    cr_assert_eq(client.frames, 3);
    cr_assert_eq(client.changes, 3);
    cr_assert_eq(client.resets, 0);
    cr_assert_eq(client.index, feeding.last_index);
}

Test(feed, merges_nothing_because_a_watcher_of_other_keys_is_behind)
{
    static const struct feed_pattern all_b = {.is_prefix = true, .key = {"b/", 2}};
    static struct watching early;
    leave_after_the_state(&early, &all_b);
    replace_large_and_set(3);
    watching_begin(&early, &all_b);
    watching_begin(&client, &all_a);
    settle();
    cr_assert_eq(client.frames, 3);
    cr_assert_eq(client.changes, 3);
    cr_assert_eq(client.index, feeding.last_index);
}

Test(feed, gives_slow_watchers_who_begin_the_same_frame)
{
    static struct watching others[3];
    set_large(1);
    for (unsigned i = 0; i < 3; i++) {
        watching_begin(&others[i], &all_a);
        settle();
    }
    const struct outbox *first = &others[0].subscriber->outbox;
    cr_assert_eq(others[0].changes, 1);
    for (unsigned i = 1; i < 3; i++) {
        const struct outbox *outbox = &others[i].subscriber->outbox;
        cr_assert_eq(others[i].changes, 1);
        cr_assert_eq(outbox->ring[outbox->first], first->ring[first->first]);
    }
    for (unsigned i = 0; i < 3; i++) {
        cr_assert_not_null(((const struct feed *)feeding.feed)->first_step);
        watching_take(&others[i]);
    }
    cr_assert_null(((const struct feed *)feeding.feed)->first_step);
}

/* An entry wrote little, but its keys are large when the feed reads it. */
Test(feed, gives_the_state_while_its_keys_grow)
{
    const unsigned passed = FEEDING_KEYS / 2 - 2;
    struct feeding_write writes[FEEDING_KEYS / 2];
    for (unsigned i = 0; i < FEEDING_KEYS / 2; i++) {
        writes[i] = (struct feeding_write){.key = i};
        set_large(i);
    }
    watching_begin(&client, &all_a);
    while (client.changes < passed) {
        feeding_turn();
        watching_take(&client);
    }
    cr_assert_eq(client.index, 0);
    feeding_log(writes, passed);
    feeding_apply(feeding.last_index);
    for (unsigned i = 0; i < passed; i++)
        set_large(i);
    settle();
    cr_assert_eq(client.resets, 1);
    cr_assert_eq(client.index, feeding.last_index);
    watching_expect_state(&client, client.index);
}

/* ---- long polls ---- */

static unsigned woken;

static void on_changed(void *arg)
{
    struct feed_poll *poll = arg;
    woken++;
    cr_assert_null(poll->watcher);
}

static void poll_begin(struct feed_poll *poll, unsigned key, uint64_t after)
{
    *poll = (struct feed_poll){.changed = on_changed,
                               .arg = poll,
                               .scope = {.id = {7}},
                               .key = feeding_key(key),
                               .after = after};
    feed_poll_begin(feeding.feed, poll);
}

Test(feed, wakes_long_polls)
{
    struct feed_poll one, other, old;
    feeding_set(1);
    feeding_set(2);
    poll_begin(&one, 1, feeding.last_index);
    poll_begin(&other, 2, feeding.last_index);
    settle();
    cr_assert_eq(woken, 0);
    poll_begin(&old, 2, 2); /* it was changed at 3 */
    cr_assert_eq(woken, 0);
    settle();
    cr_assert_eq(woken, 1);
    cr_assert_not_null(one.watcher);
    feeding_delete(1);
    settle();
    cr_assert_eq(woken, 2);
    feed_poll_end(feeding.feed, &other);
    feed_poll_end(feeding.feed, &one);
    feeding_set(2);
    settle();
    cr_assert_eq(woken, 2);
}

Test(feed, wakes_long_polls_whose_index_is_forgotten)
{
    struct feed_poll poll;
    for (unsigned i = 0; i < 10; i++)
        feeding_set(1);
    feeding_lose_map(feeding.last_index);
    poll_begin(&poll, 2, 3);
    settle();
    cr_assert_eq(woken, 1);
}

/* ---- turns ---- */

Test(feed, asks_nobody_when_nobody_watches)
{
    settle();
    cr_assert_eq(feeding.awaited, 0);
    cr_assert_eq(feeding.feed->timer.due_ns, UINT64_MAX);
    watching_begin(&client, &all_a);
    cr_assert_eq(feeding.feed->timer.due_ns, 0);
    settle();
    cr_assert_eq(feeding.awaited, feeding.last_index + 1);
    cr_assert_eq(feeding.feed->timer.due_ns, UINT64_MAX);
}
