/* Delayed items, the order in which items become available, and maps of earlier releases. */
#include <stdio.h>

#include "base/bytes.h"
#include "leasing.h"
#include "shm/map/map_write.h"
#include "shm/records/keys.h"

TestSuite(delays, .init = leasing_init, .fini = caching_fini, .timeout = 60);

Test(delays, items_come_in_the_order_in_which_they_become_available)
{
    cr_assert_eq(push_later("q", "third", 200), 0);
    cr_assert_str_eq(last_detail, "0");
    cr_assert_eq(push_later("q", "second", 100), 0);
    cr_assert_eq(push("q", "first"), 0);
    cr_assert_str_eq(last_detail, "1");
    cr_assert_str_eq(lengths("q"), "1 0 2");
    now_ms += 200;
    cr_assert_eq(push("q", "fourth"), 0);
    cr_assert_str_eq(last_detail, "4");
    cr_assert_str_eq(take("q", 0, 9), "first/1,second/1,third/1,fourth/1");
    cr_assert_eq(count(cacheq.timers), 0);
}

Test(delays, an_item_is_popped_at_its_time_and_not_before)
{
    uint64_t used_bytes = cacheq.used_bytes;
    cr_assert_eq(push_later("q", "a", 1000), 0);
    cr_assert_eq(cacheq.used_bytes, used_bytes + QUEUE_ITEM_BYTES + 1);
    now_ms += 999;
    cr_assert_eq(wake(), 0);
    cr_assert_eq(pop("q"), E_QUEUE_EMPTY);
    uint64_t waiter = begin_to_wait(SESSION_A, "q", 1000);
    now_ms++;
    cr_assert_eq(wake(), 1);
    cr_assert_eq(remembered(SESSION_A, waiter), 0);
    cr_assert_str_eq(last_detail, "a");
    cr_assert_eq(cacheq.used_bytes, used_bytes);
    cr_assert_eq(cacheq.wake_ms, UINT64_MAX);
}

/* More is due than a push can do: it gets in line, and nothing is out of order. */
Test(delays, a_push_does_not_overtake_what_is_due)
{
    const unsigned items = 20 * QUEUE_DUE_PARTS;
    char item[16];
    for (unsigned i = 0; i < items; i++) {
        snprintf(item, sizeof(item), "%u", i);
        cr_assert_eq(push_later("q", item, 1000), 0);
    }
    now_ms += 1000;
    cr_assert_eq(push("q", "last"), 0);
    for (unsigned i = 0; i < items; i++) {
        snprintf(item, sizeof(item), "%u", i);
        cr_assert_eq(pop("q"), 0);
        cr_assert_str_eq(last_detail, item);
    }
    cr_assert_eq(pop("q"), 0);
    cr_assert_str_eq(last_detail, "last");
    cr_assert_eq(pop("q"), E_QUEUE_EMPTY);
}

/* Acks of a busy queue are forgotten many at a time. */
Test(delays, a_pushed_item_can_be_popped_though_acks_are_to_be_forgotten)
{
    const unsigned items = 32 * 4 * QUEUE_DUE_PARTS;
    for (unsigned i = 0; i < items; i++)
        cr_assert_eq(push("q", "a"), 0);
    for (unsigned i = 0; i < items; i++) {
        cr_assert_str_eq(take("q", LEASE_MS, 1), "a/1");
        cr_assert_eq(ack("q", leases[0]), 0);
    }
    now_ms += 2UL * QUEUE_ACKED_MS;
    cr_assert_eq(push("q", "b"), 0);
    cr_assert_str_eq(last_detail, "1");
    cr_assert_str_eq(take("q", 0, 1), "b/1");
}

/* Their last attempts fail at the same time. */
Test(delays, a_pushed_item_can_be_popped_though_many_others_are_dead)
{
    const unsigned items = 20 * QUEUE_DUE_PARTS;
    cr_assert_eq(queue_set("q", LEASE_MS, 1, "dead"), 0);
    for (unsigned i = 0; i < items; i++)
        cr_assert_eq(push("q", "a"), 0);
    take("q", LEASE_MS, items);
    cr_assert_eq(push_later("q", "b", LEASE_MS), 0);
    now_ms += LEASE_MS;
    cr_assert_eq(push("q", "c"), 0);
    cr_assert_str_eq(last_detail, "2");
    cr_assert_str_eq(take("q", 0, 1), "b/1");
    cr_assert_str_eq(take("q", 0, 1), "c/1");
    while (cacheq.wake_ms <= now_ms)
        (void)wake();
    cr_assert_eq(length("dead"), items);
}

/* A large queue must not keep the others waiting. */
Test(delays, queues_take_turns_when_much_is_due)
{
    cr_assert_eq(queue_new("small"), 0);
    for (unsigned i = 0; i < 3 * WAKE_STEP_PARTS; i++)
        cr_assert_eq(push_later("q", "item", 1000), 0);
    now_ms += 5;
    cr_assert_eq(push_later("small", "item", 1000), 0);
    now_ms += 1001;
    cr_assert_eq(wake(), WAKE_STEP_PARTS);
    cr_assert_str_eq(lengths("small"), "1 0 0");
    unsigned long done = WAKE_STEP_PARTS;
    while (cacheq.wake_ms <= now_ms)
        done += wake();
    cr_assert_eq(done, 3 * WAKE_STEP_PARTS + 1);
    cr_assert_str_eq(lengths("q"), "768 0 0");
}

/* As many as one step visits, and clients use them all the time. */
Test(delays, large_queues_in_use_do_not_keep_a_small_one_waiting)
{
    const char *const large[] = {"a", "b", "c", "d"};
    cr_assert_eq(queue_new("small"), 0);
    for (unsigned i = 0; i < 4; i++) {
        cr_assert_eq(queue_new(large[i]), 0);
        for (unsigned j = 0; j < 4 * WAKE_STEP_PARTS; j++)
            cr_assert_eq(push_later(large[i], "item", 1000), 0);
    }
    now_ms += 5;
    cr_assert_eq(push_later("small", "item", 1000), 0);
    now_ms += 1000;
    for (unsigned step = 0; step < 2; step++) {
        for (unsigned i = 0; i < 4; i++)
            cr_assert_eq(push(large[i], "item"), 0);
        cr_assert_eq(wake(), WAKE_STEP_PARTS);
        now_ms++;
    }
    cr_assert_str_eq(lengths("small"), "1 0 0");
}

Test(delays, delayed_items_count_for_the_limit)
{
    struct command command = {.operation = COMMAND_QUEUE_DELAY,
                              .scope = scope,
                              .key = slice_text("q"),
                              .value = slice_text("item"),
                              .delay_ms = 1,
                              .limit_bytes = cacheq.used_bytes + QUEUE_ITEM_BYTES + 3};
    cr_assert_eq(apply(&command), E_STORAGE_FULL);
    command.limit_bytes++;
    cr_assert_eq(apply(&command), 0);
    cr_assert_eq(apply(&command), E_STORAGE_FULL);
    cr_assert_str_eq(lengths("q"), "0 0 1");
}

/* The oldest maps have all timers in one line, in the order of time. */
Test(delays, what_earlier_maps_have_for_later_is_done)
{
    uint8_t bytes[24], record[16];
    MDB_val key, stored;
    cr_assert_eq(push("q", "a"), 0);
    cr_assert_str_eq(take("q", LEASE_MS, 1), "a/1");
    cr_assert_eq(ack("q", leases[0]), 0);
    cr_assert_eq(push_later("q", "b", 1000), 0);
    for (unsigned i = 0; i < 2; i++) {
        cr_assert_eq(key_seek(applier.txn, cacheq.timers, MDB_LAST, &key, &stored), 0);
        cr_assert(key.mv_size == sizeof(bytes) && stored.mv_size <= sizeof(record));
        key.mv_data = memcpy(bytes, key.mv_data, sizeof(bytes));
        stored.mv_data = memcpy(record, stored.mv_data, stored.mv_size);
        cr_assert_eq(map_delete(applier.txn, cacheq.timers, &key), 0);
        cr_assert_neq(bytes[8], 0);
        bytes[8] = 0;
        cr_assert_eq(map_put(applier.txn, cacheq.timers, &key, &stored, 0), 0);
    }
    now_ms += 1000;
    cr_assert_str_eq(take("q", 0, 1), "b/1");
    now_ms += 2UL * QUEUE_ACKED_MS;
    while (cacheq.wake_ms <= now_ms)
        (void)wake();
    cr_assert_eq(count(cacheq.timers), 0);
    cr_assert_eq(count(cacheq.acked), 0);
}

/* ---- volatile.mdb of release 0.1.0 ---- */

static void put_raw(MDB_dbi database, const void *key, size_t key_len, const void *value,
                    size_t value_len)
{
    MDB_val where = {key_len, (void *)key}, stored = {value_len, (void *)value};
    cr_assert_eq(map_put(applier.txn, database, &where, &stored, 0), 0);
}

/* scope "old" -> id 7, head 3, tail 5, no waiters, next waiter 9; items 3 and 4 */
static void write_old_queue(void)
{
    uint8_t key[SCOPE_BYTES + 3], queue[40] = {0}, place[16] = {0}, item[9] = {0};
    memcpy(key, scope.id, SCOPE_BYTES);
    memcpy(key + SCOPE_BYTES, (const uint8_t[]){'o', 'l', 'd'}, 3);
    queue[0] = 7;
    queue[8] = 3;
    queue[16] = 5;
    queue[32] = 9;
    place[7] = 7;
    cr_assert_eq(push("q", "opens a transaction"), 0);
    put_raw(cacheq.queues, key, sizeof(key), queue, sizeof(queue));
    for (uint8_t i = 3; i < 5; i++) {
        place[15] = i;
        item[0] = 100 + i;
        item[8] = 'a' + i;
        put_raw(cacheq.items, place, sizeof(place), item, sizeof(item));
    }
    cacheq.used_bytes += 2 * (QUEUE_ITEM_BYTES + 1) + QUEUE_BYTES + 3;
    caching_commit();
    caching_restart();
}

Test(delays, queues_of_released_clusters_continue)
{
    write_old_queue();
    cr_assert_str_eq(lengths("old"), "2 0 0");
    cr_assert_str_eq(peek("old"), "d");
    cr_assert_eq(push("old", "new"), 0);
    cr_assert_str_eq(last_detail, "3");
    cr_assert_str_eq(take("old", LEASE_MS, 1), "d/1");
    cr_assert_eq(nack("old", leases[0], 0), 0);
    cr_assert_str_eq(take("old", LEASE_MS, 9), "d/2,e/1,new/1");
    for (unsigned i = 0; i < 3; i++)
        cr_assert_eq(ack("old", leases[i]), 0);
    cr_assert_str_eq(lengths("old"), "0 0 0");
}

/* An older release can continue with them until the level is raised, and it makes no difference for
 * queues that use nothing new. */
Test(delays, plain_queues_are_stored_as_ever)
{
    MDB_val key, stored;
    MDB_txn *txn;
    cr_assert_eq(push("q", "a"), 0);
    cr_assert_eq(push("q", "b"), 0);
    cr_assert_eq(push_within("q", "c", 1), E_STORAGE_FULL);
    cr_assert_eq(pop("q"), 0);
    caching_commit();
    cr_assert_eq(map_write_begin(applier.map, &txn), 0);
    cr_assert_eq(key_seek(txn, cacheq.queues, MDB_FIRST, &key, &stored), 0);
    cr_assert_eq(stored.mv_size, 40);
    cr_assert_eq(bytes_get_u64((uint8_t *)stored.mv_data + 8), 1);
    cr_assert_eq(bytes_get_u64((uint8_t *)stored.mv_data + 16), 2);
    cr_assert_eq(key_seek(txn, cacheq.items, MDB_FIRST, &key, &stored), 0);
    cr_assert_eq(key.mv_size, 16);
    cr_assert_eq(bytes_get_key_u64((uint8_t *)key.mv_data + 8), 1);
    cr_assert_eq(stored.mv_size, 9);
    map_write_abort(applier.map);
}
