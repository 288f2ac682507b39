/* The cluster's level in a worker's state: what raises it, what it decides, and where it is kept.
 */
#include <stdio.h>
#include <string.h>

#include "applying.h"
#include "base/os/path.h"
#include "base/version.h"
#include "procs/worker/store/snapshot_copy.h"

TestSuite(level, .init = applying_init, .fini = applying_fini, .timeout = 60);

static struct slice command_raise(uint32_t level)
{
    static struct buf bytes = {.max = 100};
    buf_clear(&bytes);
    const struct command command = {.operation = COMMAND_LEVEL_RAISE, .level = level};
    cr_assert_eq(command_encode(&bytes, &command), 0);
    return buf_slice(&bytes);
}

Test(level, a_raise_counts_from_its_index_on_and_is_stored)
{
    cr_assert_eq(applier.level, 0, "a new map, or one of a release that knew no levels");
    expect_here(apply_bytes(0, 0, 0, command_raise(1)), 0);
    cr_assert_eq(applier.level, 1);
    cr_assert_eq(applied_count, 0, "it is no command of the kind");
    restart();
    cr_assert_eq(applier.level, 0, "it was not committed");
    apply_bytes(0, 0, 0, command_raise(1));
    commit();
    restart();
    cr_assert_eq(applier.level, 1);
}

Test(level, a_command_gets_the_level_at_its_index)
{
    open_session(1, 1);
    set(1, 2, 0);
    cr_assert_eq(applied_level, 0);
    apply_bytes(0, 0, 0, command_raise(1)); /* in the same transaction */
    set(1, 3, 0);
    cr_assert_eq(applied_level, 1);
}

Test(level, a_raise_that_comes_again_does_nothing)
{
    apply_bytes(0, 0, 0, command_raise(INSI_LEVEL));
    expect_here(apply_bytes(0, 0, 0, command_raise(1)), 0);
    cr_assert_eq(applier.level, INSI_LEVEL);
}

Test(level, a_snapshot_has_it)
{
    char file[80], folder[80], path[160];
    struct snapshot_copy copy;
    struct map *map;
    struct applier loaded;
    apply_bytes(0, 0, 0, command_raise(1));
    commit();
    snprintf(file, sizeof(file), "%s/copy", applying_folder);
    snprintf(folder, sizeof(folder), "%s/loaded", applying_folder);
    cr_assert_eq(snapshot_copy_begin(&copy, applier.map, file, 0), 0);
    snapshot_copy_run(&copy);
    snapshot_copy_end(&copy);
    cr_assert_eq(copy.error, 0);
    cr_assert_eq(path_make_folder(folder), 0);
    cr_assert_eq(map_file(path, sizeof(path), folder, MAP_VALUES), 0);
    cr_assert_eq(rename(file, path), 0);
    cr_assert_eq(map_open_writer(&map, folder, MAP_VALUES), 0);
    cr_assert_eq(applier_open(&loaded, map, applier.kind), 0);
    cr_assert_eq(loaded.level, 1);
    cr_assert_eq(loaded.state_hash, applier.state_hash);
    applier_close(&loaded);
    map_close(&map);
}

/* Raft refuses such an entry before: a worker that got it would have to guess what follows. */
Test(level, a_raise_beyond_this_release_ends_the_worker)
{
    const struct msg_apply entry = {.index = 1, .command = command_raise(INSI_LEVEL + 1)};
    struct session_result result;
    cr_assert_eq(applier_apply(&applier, &entry, &result), E_VERSION);
}

/* The hash covers every entry alike, so nodes agree however they came to their level. */
Test(level, the_state_hash_is_that_of_any_other_entry)
{
    expect_here(apply_bytes(0, 0, 0, command_raise(1)), 0);
    uint64_t hash = applier.state_hash;
    applying_fini();
    applying_init();
    expect_here(apply_bytes(0, 0, 0, command_raise(1)), 0);
    commit();
    restart();
    cr_assert_eq(applier.state_hash, hash);
    cr_assert_neq(hash, 0);
}
