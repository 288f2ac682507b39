/* Storage changes over to a compact map: nobody notices, whenever it is killed. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/wait.h>

#include "rig.h"

#define LARGE_BYTES (900ull << 10)
#define LARGE_COUNT 110 /* more than a map may have free */

static void open_rig(void)
{
    unsetenv("INSI_TEST_FAIL");
    rig_init(PROC_STORAGE);
}

TestSuite(compaction, .init = open_rig, .fini = rig_fini, .timeout = 120);

static uint64_t map_file_bytes(void)
{
    uint64_t file_bytes, free_bytes;
    cr_assert_eq(map_space_in(rig.paths.values, MAP_VALUES, &file_bytes, &free_bytes), 0);
    return file_bytes;
}

static void write_large(enum command_operation operation)
{
    static uint8_t bytes[LARGE_BYTES];
    for (unsigned i = 0; i < LARGE_COUNT; i++) {
        char key[24];
        snprintf(key, sizeof(key), "large %u", i);
        struct command command = {.operation = operation, .scope = rig_scope};
        command.key = slice_text(key);
        if (operation == COMMAND_VALUE_SET)
            command.value = slice_of(bytes, sizeof(bytes));
        rig_append(&command);
    }
    rig_stream();
}

/* A map that is about to have 100 MB free. */
static void grow(void)
{
    rig_start();
    RIG_WAIT_FOR(link_is_up(rig.gateway));
    rig_open_session();
    write_large(COMMAND_VALUE_SET);
    RIG_WAIT_FOR(rig.applied_index == rig.last_index);
    cr_assert_geq(map_file_bytes(), LARGE_COUNT * LARGE_BYTES);
    write_large(COMMAND_VALUE_DELETE);
}

static void bump_some(unsigned count)
{
    for (unsigned i = 0; i < count; i++)
        rig_bump("counter");
    rig_stream();
}

static void expect_count(unsigned count)
{
    char text[24];
    snprintf(text, sizeof(text), "%u", count);
    cr_assert_str_eq(rig_read("counter"), text);
}

Test(compaction, space_that_deletes_have_freed_is_given_back_while_it_is_written_to)
{
    unsigned count = 0;
    uint64_t generation = 1;
    grow();
    while (board_read_generation(rig.board, PROC_STORAGE) == generation) {
        bump_some(10);
        count += 10;
        RIG_WAIT_FOR(rig.applied_index == rig.last_index);
    }
    bump_some(10);
    RIG_WAIT_FOR(rig.applied_index == rig.last_index);
    expect_count(count + 10);
    cr_assert_leq(map_file_bytes(), 4u << 20);
    cr_assert_eq(rig.resumes, 1, "it went on as if nothing had been");
    rig_kill(SIGKILL);
    rig_start();
    RIG_WAIT_FOR(rig.resumes == 2);
    cr_assert_eq(rig.resume.applied_index, rig.last_index);
}

static void kill_at(const char *failpoint, bool is_compact)
{
    char variable[160];
    snprintf(variable, sizeof(variable), "%s:kill:%s/%s", failpoint, rig.folder, failpoint);
    setenv("INSI_TEST_FAIL", variable, 1);
    grow();
    bump_some(10);
    int status = rig_wait_exit();
    cr_assert(WIFSIGNALED(status) && WTERMSIG(status) == SIGKILL);
    uint64_t reported_index = rig.applied_index;
    uint64_t generation = board_read_generation(rig.board, PROC_STORAGE);
    bool was_withdrawn = board_map_is_withdrawn(rig.board, PROC_STORAGE);
    rig_start();
    RIG_WAIT_FOR(rig.resumes == 2);
    cr_assert_geq(rig.resume.applied_index, reported_index, "the map was thrown away");
    cr_assert_eq(was_withdrawn, is_compact && generation == 1, "until readers are told");
    cr_assert_not(board_map_is_withdrawn(rig.board, PROC_STORAGE));
    cr_assert_eq(board_read_generation(rig.board, PROC_STORAGE) > generation, is_compact);
    cr_assert_eq(map_file_bytes() < LARGE_COUNT * LARGE_BYTES, is_compact);
    bump_some(10);
    RIG_WAIT_FOR(rig.applied_index == rig.last_index);
    expect_count(20);
}

Test(compaction, killed_on_its_way_it_has_the_old_map)
{
    kill_at("compact_half", false);
}

Test(compaction, killed_before_the_files_move_it_has_the_new_map)
{
    kill_at("compact_whole", true);
}

Test(compaction, killed_between_the_files_it_has_the_new_map)
{
    kill_at("map_lock_moved", true);
}

Test(compaction, killed_before_readers_were_notified_it_notifies_them)
{
    kill_at("compact_placed", true);
}

Test(compaction, killed_after_readers_were_notified_it_continues)
{
    kill_at("compact_shown", true);
}
