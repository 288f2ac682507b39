/* A worker's part in snapshots, as raft sees it, and compactions of a map for which there is little
 * space, or which is being copied. */
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "rig.h"
#include "tests/unit/lib/small_disk.h"

#define LARGE_BYTES (900ull << 10)
#define HUGE_BYTES (20ull << 20)

static char file[96], compact_hold[96], copy_hold[96];

static void name_file(void)
{
    snprintf(file, sizeof(file), "%s/part", rig.folder);
}

static void append(enum command_operation operation, const char *key, uint64_t len)
{
    static uint8_t bytes[HUGE_BYTES];
    struct command command = {.operation = operation,
                              .scope = rig_scope,
                              .key = slice_text(key),
                              .ttl_ms = 1ull << 40,
                              .limit_bytes = UINT64_MAX};
    if (operation == COMMAND_VALUE_SET || operation == COMMAND_CACHE_SET)
        command.value = slice_of(bytes, len);
    rig_append(&command);
}

static void send_large(enum command_operation operation, unsigned first, unsigned end)
{
    for (unsigned i = first; i < end; i++) {
        char key[24];
        snprintf(key, sizeof(key), "large %u", i);
        append(operation, key, LARGE_BYTES);
    }
    rig_stream();
}

static void write_large(enum command_operation operation, unsigned first, unsigned end)
{
    send_large(operation, first, end);
    RIG_WAIT_FOR(rig.applied_index == rig.last_index);
}

static void ask_for_snapshot(void)
{
    const struct msg_snapshot_make make = {.index = rig.last_index, .path = slice_text(file)};
    cr_assert_eq(msg_snapshot_make_send(rig.raft, &make), 0);
}

Test(snapshots, the_board_does_not_describe_the_map_that_a_snapshot_has_replaced, .timeout = 120)
{
    const uint64_t some_bytes = 40 * LARGE_BYTES;
    rig_init(PROC_STORAGE);
    name_file();
    rig_start();
    RIG_WAIT_FOR(link_is_up(rig.gateway));
    rig_open_session();
    write_large(COMMAND_VALUE_SET, 0, 40);
    ask_for_snapshot();
    RIG_WAIT_FOR(rig.made.index == rig.last_index);
    cr_assert_eq(rig.made.error, 0);
    write_large(COMMAND_VALUE_DELETE, 0, 40);
    RIG_WAIT_FOR(board_read_data(rig.board, PROC_STORAGE) > 0 &&
                 board_read_data(rig.board, PROC_STORAGE) < some_bytes);
    const struct msg_snapshot_load load = {.index = rig.made.index,
                                           .bytes = rig.made.bytes,
                                           .sum = rig.made.sum,
                                           .state_hash = rig.made.state_hash,
                                           .path = slice_text(file)};
    cr_assert_eq(msg_snapshot_load_send(rig.raft, &load), 0);
    RIG_WAIT_FOR(rig.loaded.index == load.index);
    cr_assert_eq(rig.loaded.error, 0);
    cr_assert(rig.loaded_data == 0 || rig.loaded_data >= some_bytes);
    rig_fini();
}

static uint64_t compact_file_bytes(void)
{
    char folder[PATH_BYTES + 32];
    uint64_t file_bytes, free_bytes;
    snprintf(folder, sizeof(folder), "%s/staged/compact", rig.paths.volatile_map);
    return map_space_in(folder, MAP_VOLATILE, &file_bytes, &free_bytes) == 0 ? file_bytes : 0;
}

static void start_on_tmpfs(void)
{
    small_disk_open(300);
    rig_init_on(PROC_CACHEQ, small_disk);
    name_file();
    rig_start();
    RIG_WAIT_FOR(link_is_up(rig.gateway));
    rig_open_session();
}

/* Starts the worker. It pauses once in a compaction, and once in the copying of a snapshot. */
static void start_held(void)
{
    char variable[256];
    snprintf(compact_hold, sizeof(compact_hold), "/tmp/insi-compact-hold-%d", (int)getpid());
    snprintf(copy_hold, sizeof(copy_hold), "/tmp/insi-copy-hold-%d", (int)getpid());
    snprintf(variable, sizeof(variable), "compact_half:hold:%s;copy_half:hold:%s", compact_hold,
             copy_hold);
    setenv("INSI_TEST_FAIL", variable, 1);
    start_on_tmpfs();
}

static void release(const char *hold)
{
    int fd = open(hold, O_WRONLY | O_CLOEXEC);
    cr_assert_eq(write(fd, "x", 1), 1);
    close(fd);
}

static void end(void)
{
    rig_fini();
    small_disk_close();
    unlink(compact_hold);
    unlink(copy_hold);
}

/* The copying of the snapshot stands still, and the compact map waits for its end. */
Test(snapshots, a_compact_map_gives_way_when_tmpfs_fills_up_while_the_old_one_is_copied,
     .timeout = 120)
{
    start_held();
    write_large(COMMAND_CACHE_SET, 0, 100);
    send_large(COMMAND_CACHE_DELETE, 60, 100);
    RIG_WAIT_FOR(access(compact_hold, F_OK) == 0);
    ask_for_snapshot();
    RIG_WAIT_FOR(link_is_idle(rig.raft));
    release(compact_hold);
    RIG_WAIT_FOR(access(copy_hold, F_OK) == 0);
    RIG_WAIT_FOR(compact_file_bytes() >= 60 * LARGE_BYTES);
    small_disk_fill(6u << 20);
    RIG_WAIT_FOR(compact_file_bytes() == 0);
    cr_assert_eq(rig.made.index, 0);
    release(copy_hold);
    RIG_WAIT_FOR(rig.made.index == rig.last_index);
    cr_assert_eq(rig.made.error, 0);
    end();
}

/* The compaction pauses before a value for which there is no space any more. */
Test(snapshots, a_compaction_ends_before_a_value_that_does_not_fit_on_tmpfs, .timeout = 120)
{
    start_held();
    write_large(COMMAND_CACHE_SET, 0, 50);
    append(COMMAND_CACHE_SET, "the last", HUGE_BYTES);
    /* The failpoint holds the worker's loop, possibly before it has reported the deletes. */
    send_large(COMMAND_CACHE_DELETE, 1, 50);
    RIG_WAIT_FOR(access(compact_hold, F_OK) == 0);
    small_disk_fill(HUGE_BYTES / 2);
    release(compact_hold);
    RIG_WAIT_FOR(compact_file_bytes() == 0);
    small_disk_empty();
    append(COMMAND_CACHE_DELETE, "the last", 0);
    rig_stream();
    RIG_WAIT_FOR(rig.applied_index == rig.last_index);
    cr_assert_eq(rig.resumes, 1, "it crashed");
    end();
}

Test(snapshots, deletes_give_space_back_on_a_tmpfs_that_others_have_filled, .timeout = 120)
{
    start_on_tmpfs();
    write_large(COMMAND_CACHE_SET, 0, 50);
    small_disk_fill(20u << 20);
    write_large(COMMAND_CACHE_DELETE, 0, 50);
    RIG_WAIT_FOR(small_disk_free() >= 50 * LARGE_BYTES);
    end();
}
