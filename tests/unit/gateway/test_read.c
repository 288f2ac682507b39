/* test_read.c - when what was read may be sent: a real board, a real map, and a raft that the test
 * plays. */
#include <criterion/criterion.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/error.h"
#include "base/os/path.h"
#include "tests/unit/gateway/reading.h"

TestSuite(read, .init = reading_start, .fini = reading_stop, .timeout = 60);

/* ---- by lease ---- */

Test(read, under_a_lease_without_end_a_read_is_served)
{
    struct visit visit = {0};
    reading_make_map();
    reading_apply(5);
    reading_write_lease(1, BOARD_LEASE_FOREVER, 5);
    cr_assert_eq(reading_try_read(READ_LINEARIZABLE, 0, &visit), 0);
    cr_assert_eq(visit.index, 5);
}

Test(read, without_a_lease_nothing_is_served)
{
    struct visit visit = {0};
    reading_make_map();
    reading_write_lease(1, 0, 0);
    cr_assert_eq(reading_try_read(READ_LINEARIZABLE, 0, &visit), E_BUSY);
    cr_assert_eq(visit.count, 0);
}

Test(read, a_lease_holds_up_to_its_end_and_no_longer)
{
    struct visit visit = {0};
    reading_make_map();
    reading_write_lease(1, fake_now_ns + 1, 0);
    cr_assert_eq(reading_try_read(READ_LINEARIZABLE, 0, &visit), 0);
    fake_now_ns++;
    cr_assert_eq(reading_try_read(READ_LINEARIZABLE, 0, &visit), E_BUSY);
}

static void lease_runs_out(void)
{
    fake_now_ns += NS_PER_S;
}

static void lease_is_dropped(void)
{
    board_drop_lease(reading.board);
}

static void term_changes(void)
{
    reading_write_lease(2, fake_now_ns + NS_PER_S, 0);
}

static void raft_restarts(void)
{
    uint64_t epoch = board_raise_epoch(reading.board);
    struct board_lease record = reading_lease(1, fake_now_ns + NS_PER_S, 0);
    record.epoch = epoch;
    board_write_lease(reading.board, &record);
}

static void lease_is_renewed(void)
{
    reading_write_lease(1, fake_now_ns + 2 * NS_PER_S, 3);
}

Test(read, what_was_read_while_the_lease_ended_is_not_served)
{
    static void (*const endings[])(void) = {lease_runs_out, lease_is_dropped, term_changes,
                                            raft_restarts};
    reading_make_map();
    for (size_t i = 0; i < sizeof(endings) / sizeof(endings[0]); i++) {
        struct visit visit = {.meanwhile = endings[i]};
        reading_write_lease(1, fake_now_ns + NS_PER_S, 0);
        cr_expect_eq(reading_try_read(READ_LINEARIZABLE, 0, &visit), E_BUSY, "%zu", i);
        cr_expect_eq(visit.count, 1, "%zu", i);
    }
}

Test(read, a_lease_that_is_only_renewed_meanwhile_is_the_same_lease)
{
    struct visit visit = {.meanwhile = lease_is_renewed};
    reading_make_map();
    reading_write_lease(1, fake_now_ns + NS_PER_S, 0);
    cr_assert_eq(reading_try_read(READ_LINEARIZABLE, 0, &visit), 0);
}

Test(read, a_state_behind_the_announced_commit_is_not_read)
{
    struct visit visit = {0};
    reading_make_map();
    reading_apply(4);
    reading_write_lease(1, BOARD_LEASE_FOREVER, 5);
    cr_assert_eq(reading_try_read(READ_LINEARIZABLE, 0, &visit), E_BUSY);
    cr_assert_eq(visit.count, 0);
    reading_apply(5);
    cr_assert_eq(reading_try_read(READ_LINEARIZABLE, 0, &visit), 0);
}

Test(read, entries_of_other_workers_keep_no_read_waiting)
{
    struct visit visit = {0};
    reading_make_map();
    reading_apply(4);
    reading_write_lease(1, BOARD_LEASE_FOREVER, 9);
    board_write_applied(reading.board, PROC_STORAGE,
                        9); /* the worker does not store that at once */
    cr_assert_eq(reading_try_read(READ_LINEARIZABLE, 0, &visit), 0);
    cr_assert_eq(reading_try_read(READ_AT_INDEX, 9, &visit), 0);
    cr_assert_eq(visit.index, 4);
    cr_assert_eq(reading_try_read(READ_AT_INDEX, 10, &visit), E_BUSY);
}

Test(read, a_state_that_its_worker_does_not_vouch_for_is_not_read)
{
    struct visit visit = {0};
    reading_make_map();
    reading_store(204); /* an index of another log, say */
    reading_write_lease(1, BOARD_LEASE_FOREVER, 5);
    cr_assert_eq(reading_try_read(READ_LINEARIZABLE, 0, &visit), E_BUSY);
    cr_assert_eq(reading_try_read(READ_AT_INDEX, 5, &visit), E_BUSY);
    cr_assert_eq(visit.count, 0);
    board_write_applied(reading.board, PROC_STORAGE, 204);
    cr_assert_eq(reading_try_read(READ_AT_INDEX, 5, &visit), 0);
}

Test(read, a_stale_read_needs_neither_lease_nor_leader)
{
    struct visit visit = {0};
    reading_make_map();
    reading_apply(4);
    reading_write_lease(1, 0, 9);
    cr_assert_eq(reading_try_read(READ_STALE, 0, &visit), 0);
    cr_assert_eq(visit.index, 4);
}

/* ---- the map ---- */

Test(read, a_map_that_is_not_there_yet_is_waited_for)
{
    struct visit visit = {0};
    reading_write_lease(1, BOARD_LEASE_FOREVER, 0);
    cr_assert_eq(reading_try_read(READ_STALE, 0, &visit), E_BUSY);
    cr_assert_eq(reading_try_read(READ_LINEARIZABLE, 0, &visit), E_BUSY);
    reading_make_map();
    cr_assert_eq(reading_try_read(READ_STALE, 0, &visit), 0);
    cr_assert_eq(reading_try_read(READ_LINEARIZABLE, 0, &visit), 0);
}

static void replace_map(void)
{
    board_write_applied(reading.board, PROC_STORAGE, 0);
    map_close(&reading.writer);
    cr_assert_eq(path_remove_tree(reading.folder), 0);
    reading_make_map();
}

/* After a power cut it may be damaged: its worker checks it first. */
Test(read, a_map_that_its_worker_has_not_shown_is_left_alone)
{
    struct visit visit = {0};
    char path[sizeof(reading.folder) + 16];
    cr_assert_eq(map_open_writer(&reading.writer, reading.folder, MAP_VALUES), 0);
    reading_apply(7);
    cr_assert_eq(reading_try_read(READ_STALE, 0, &visit), E_BUSY);
    map_close(&reading.writer);
    snprintf(path, sizeof(path), "%s/values.mdb", reading.folder);
    cr_assert_eq(truncate(path, 100), 0);
    cr_assert_eq(reading_try_read(READ_STALE, 0, &visit), E_BUSY);
    cr_assert_eq(path_remove_tree(reading.folder), 0);
    reading_make_map();
    cr_assert_eq(reading_try_read(READ_STALE, 0, &visit), 0);
    cr_assert_eq(visit.count, 1);
}

Test(read, a_map_that_was_replaced_is_reopened)
{
    struct visit visit = {0};
    reading_make_map();
    reading_apply(7);
    cr_assert_eq(reading_try_read(READ_STALE, 0, &visit), 0);
    replace_map();
    reading_apply(2);
    cr_assert_eq(reading_try_read(READ_STALE, 0, &visit), 0);
    cr_assert_eq(visit.index, 2);
    cr_assert_eq(reading_try_read(READ_AT_INDEX, 7, &visit), E_BUSY); /* it has yet to catch up */
    reading_apply(7);
    cr_assert_eq(reading_try_read(READ_AT_INDEX, 7, &visit), 0);
}

Test(read, an_index_of_a_map_that_is_gone_counts_nothing)
{
    struct visit visit = {0};
    reading_make_map();
    reading_apply(7);
    cr_assert_eq(reading_try_read(READ_AT_INDEX, 7, &visit), 0);
    board_write_applied(reading.board, PROC_STORAGE, 0); /* about to be thrown away */
    cr_assert_eq(reading_try_read(READ_AT_INDEX, 7, &visit), E_BUSY);
    cr_assert_eq(reading_try_read(READ_STALE, 0, &visit), 0);
    cr_assert_eq(visit.index, 7); /* still the old one */
}

/* What was applied was acknowledged to clients before raft announced it: the lease record's commit
 * index is lower. */
Test(read, a_new_state_is_not_read_under_a_lease_before_it_shows_all_that_the_old_one_did)
{
    struct visit visit = {0};
    reading_make_map();
    reading_apply(9);
    reading_write_lease(1, BOARD_LEASE_FOREVER, 5);
    cr_assert_eq(reading_try_read(READ_LINEARIZABLE, 0, &visit), 0);
    cr_assert_eq(visit.index, 9);
    replace_map(); /* raft may be down meanwhile: nobody takes the lease back */
    for (uint64_t index = 1; index < 9; index++) {
        reading_apply(index);
        cr_assert_eq(reading_try_read(READ_LINEARIZABLE, 0, &visit), E_BUSY, "at %lu", index);
        cr_assert_eq(visit.count, 0);
    }
    reading_apply(9);
    cr_assert_eq(reading_try_read(READ_LINEARIZABLE, 0, &visit), 0);
    cr_assert_eq(visit.index, 9);
}

static void replace_map_by_older_one(void)
{
    replace_map();
    reading_apply(6);
}

/* Stopped right after reading the lease, for a time in which the map is lost. */
Test(read, a_map_that_is_lost_between_two_checks_is_not_served_in_any_order)
{
    struct visit visit = {0};
    reading_make_map();
    reading_apply(9);
    reading_write_lease(1, BOARD_LEASE_FOREVER, 5);
    board_write_applied(reading.board, PROC_STORAGE,
                        0); /* lost, and the gateway's is still the old one */
    cr_assert_eq(reading_try_read(READ_LINEARIZABLE, 0, &visit), E_BUSY);
    replace_map_by_older_one();
    cr_assert_eq(reading_try_read(READ_LINEARIZABLE, 0, &visit), E_BUSY);
    reading_apply(9);
    visit.meanwhile = replace_map_by_older_one; /* within the transaction: what it sees stays */
    cr_assert_eq(reading_try_read(READ_LINEARIZABLE, 0, &visit), 0);
    cr_assert_eq(visit.index, 9);
    visit.meanwhile = NULL;
    cr_assert_eq(reading_try_read(READ_LINEARIZABLE, 0, &visit), E_BUSY);
}

/* ---- the file ---- */

static unsigned count_mappings(void)
{
    char line[512], name[128];
    unsigned count = 0;
    snprintf(name, sizeof(name), "%s/values.mdb", reading.folder);
    FILE *maps = fopen("/proc/self/maps", "re");
    cr_assert_not_null(maps);
    while (fgets(line, sizeof(line), maps) != NULL) {
        const char *found = strstr(line, name);
        count += found != NULL && found[strlen(name)] == '\n';
    }
    fclose(maps);
    return count;
}

/* As long as a gateway has the old file open, its space is not free. */
Test(read, a_map_that_was_replaced_is_closed_without_another_read)
{
    struct visit visit = {0};
    reading_make_map();
    cr_assert_eq(reading_try_read(READ_STALE, 0, &visit), 0);
    reads_flush(reading.reads);
    cr_assert_eq(count_mappings(), 2, "the writer's and the gateway's");
    board_raise_generation(reading.board, PROC_STORAGE);
    reads_flush(reading.reads);
    cr_assert_eq(count_mappings(), 1);
    cr_assert_eq(reading_try_read(READ_STALE, 0, &visit), 0);
}

/* A new lock file with the old data would name a transaction that these data do not have. */
Test(read, no_map_is_opened_between_the_moves_of_its_files)
{
    char staging[128], from[160], to[160];
    struct visit visit = {0};
    struct map *staged;
    reading_make_map();
    for (uint64_t index = 1; index <= 4; index++)
        reading_apply(index);
    snprintf(staging, sizeof(staging), "%s/staging", reading.dir);
    cr_assert_eq(map_open_writer(&staged, staging, MAP_VALUES), 0);
    map_close(&reading.writer);
    reading.writer = staged;
    board_withdraw_map(reading.board, PROC_STORAGE);
    snprintf(from, sizeof(from), "%s/values.mdb-lock", staging);
    snprintf(to, sizeof(to), "%s/values.mdb-lock", reading.folder);
    cr_assert_eq(rename(from, to), 0);
    cr_assert_eq(reading_try_read(READ_AT_INDEX, 0, &visit), E_BUSY);
    cr_assert_eq(count_mappings(), 0);
    cr_assert_eq(map_finish_move(staging, reading.folder, MAP_VALUES), 0);
    board_raise_generation(reading.board, PROC_STORAGE);
    reading_apply(9);
    cr_assert_eq(reading_try_read(READ_AT_INDEX, 9, &visit), 0);
    cr_assert_eq(visit.index, 9);
}

/* ---- maps that are rebuilt ---- */

static void lose_map(void)
{
    board_lose_map(reading.board, PROC_STORAGE);
    map_close(&reading.writer);
    cr_assert_eq(path_remove_tree(reading.folder), 0);
    reading_make_map();
}

Test(read, a_stale_read_waits_until_a_new_map_has_caught_up)
{
    struct visit visit = {0};
    board_lose_map(reading.board, PROC_STORAGE);
    reading_make_map();
    reading_apply(5);
    cr_assert_eq(reading_try_read(READ_STALE, 0, &visit), E_BUSY, "nobody knows what it lacks");
    board_write_caught_up(reading.board, 8);
    cr_assert_eq(reading_try_read(READ_STALE, 0, &visit), E_BUSY);
    reading_apply(8);
    cr_assert_eq(reading_try_read(READ_STALE, 0, &visit), 0);
}

Test(read, a_stale_read_waits_until_a_lost_map_is_where_it_was)
{
    struct visit visit = {0};
    struct waiter waiter;
    board_write_caught_up(reading.board, 3);
    reading_make_map();
    reading_apply(20);
    lose_map();
    reading_apply(10);
    cr_assert_eq(reading_try_read(READ_STALE, 0, &visit), E_BUSY);
    reading_begin(&waiter, READ_STALE);
    reading_apply_and_report(19);
    cr_assert_eq(waiter.woken, 0);
    cr_assert_str_eq(read_wait_obstacle(reading.reads, &waiter.read),
                     "this node is rebuilding its data");
    reading_apply_and_report(20);
    cr_assert_eq(waiter.woken, 1);
    cr_assert_eq(reading_try_read(READ_STALE, 0, &visit), 0);
}

Test(read, a_corrupt_map_is_reported_once_and_not_read_again)
{
    struct visit good = {0}, bad = {.finds_damage = true};
    reading_make_map();
    reading_apply(5);
    cr_assert_eq(reading_try_read(READ_STALE, 0, &bad), E_BUSY);
    cr_assert_eq(reading_try_read(READ_STALE, 0, &good), E_BUSY);
    cr_assert_eq(good.count, 0);
    reads_on_worker_up(reading.reads);
    reads_flush(reading.reads);
    reads_flush(reading.reads);
    cr_assert_eq(reading.damage_count, 1);
    cr_assert_eq(reading.damaged_generation, 1);
    reads_on_worker_up(reading.reads); /* the worker may have died before it read the report */
    reads_flush(reading.reads);
    cr_assert_eq(reading.damage_count, 2);
}

Test(read, damage_that_rebuilds_bring_back_is_an_error_in_the_end)
{
    struct visit good = {0}, bad = {.finds_damage = true};
    board_write_caught_up(reading.board, 1);
    reading_make_map();
    reading_apply(5);
    for (unsigned i = 0; i < BOARD_REPAIRS; i++) {
        cr_assert_eq(reading_try_read(READ_STALE, 0, &bad), E_BUSY);
        board_count_repair(reading.board, PROC_STORAGE);
        lose_map();
        reading_apply(5);
    }
    cr_assert_eq(reading_try_read(READ_STALE, 0, &bad), E_CORRUPT);
    cr_assert_eq(reading_try_read(READ_STALE, 0, &good), 0);
    fake_now_ns += 86400 * NS_PER_S;
    cr_assert_eq(reading_try_read(READ_STALE, 0, &bad), E_CORRUPT);
}

/* A subscriber that began earlier would get old events as new ones. */
Test(read, a_lost_map_of_events_is_waited_for_if_the_node_knows_how_far_it_must_get)
{
    struct reads *events = reads_new(reading.board, reading.folder, reading.folder, MAP_EVENTS,
                                     PROC_EVENTS, &(struct read_wire){.timers = &fake_timers});
    board_lose_map(reading.board, PROC_EVENTS);
    board_write_applied(reading.board, PROC_EVENTS, 2);
    cr_assert_not(reads_are_rebuilding(events), "stale subscribers need no leader");
    board_write_caught_up(reading.board, 3);
    board_write_applied(reading.board, PROC_EVENTS, 20);
    board_lose_map(reading.board, PROC_EVENTS);
    board_write_applied(reading.board, PROC_EVENTS, 19);
    cr_assert(reads_are_rebuilding(events));
    board_write_applied(reading.board, PROC_EVENTS, 20);
    cr_assert_not(reads_are_rebuilding(events));
    reads_free(&events);
}
