/* Which snapshots a node keeps. */
#include <criterion/criterion.h>

#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/check.h"
#include "base/os/file.h"
#include "base/os/path.h"
#include "procs/raft/snapshots/snapshots.h"

static bool add(struct snapshots *snapshots, uint64_t index)
{
    struct snapshot *snapshot = mem_alloc(sizeof(*snapshot));
    snapshot->index = index;
    return snapshots_add(snapshots, snapshot);
}

struct last_job {
    struct helper_job job; /* first */
    struct loop *loop;
};

static void last_run(struct helper_job *)
{
}

static void last_done(struct helper_job *job)
{
    loop_stop(((struct last_job *)job)->loop);
}

/* Runs the loop until the helper has done all that it was given. */
static void finish_jobs(struct snapshots *snapshots, struct loop *loop)
{
    struct last_job last = {.job = {.run = last_run, .done = last_done}, .loop = loop};
    helper_give(snapshots->helper, &last.job);
    loop_run(loop);
}

/* A transfer takes time, and the node may have made newer ones before it ends. */
Test(snapshots, one_that_arrives_after_newer_ones_is_not_kept)
{
    static const uint8_t cluster[WAL_CLUSTER_BYTES];
    char folder[] = "/tmp/insi-snapshots-XXXXXX";
    struct snapshots snapshots;
    struct loop *loop = loop_new();
    cr_assert_not_null(mkdtemp(folder));
    const struct snapshots_options options = {.folder = folder};
    const struct snapshot_reading reading = {.folder = options.folder};
    struct snapshot_list list = {0};
    cr_assert_eq(snapshot_store_open(&reading, cluster, &list), 0);
    snapshots_init(&snapshots, &options, &list);
    snapshots_start(&snapshots, loop, NULL);
    cr_assert(add(&snapshots, 618));
    cr_assert(add(&snapshots, 687));
    cr_assert_not(add(&snapshots, 602));
    cr_assert_null(snapshots_find(&snapshots, 602));
    cr_assert(add(&snapshots, 700));
    cr_assert_eq(snapshots_newest(&snapshots)->index, 700);
    cr_assert_eq(snapshots_floor(&snapshots), 687);
    finish_jobs(&snapshots, loop);
    snapshots_close(&snapshots);
    loop_free(&loop);
    rmdir(folder);
}

/* Its checksums are right, so a start would take it back if it kept its manifest. */
Test(snapshots, one_of_a_wrong_state_is_set_aside_for_good)
{
    char folder[] = "/tmp/insi-snapshots-XXXXXX", path[PATH_JOIN_BYTES];
    struct snapshots snapshots;
    struct loop *loop = loop_new();
    cr_assert_not_null(mkdtemp(folder));
    snprintf(path, sizeof(path), "%s/7", folder);
    cr_assert_eq(path_make_folder(path), 0);
    snprintf(path, sizeof(path), "%s/7/manifest", folder);
    cr_assert_eq(file_touch(path), 0);
    snapshots_init(&snapshots, &(struct snapshots_options){.folder = folder},
                   &(struct snapshot_list){0});
    snapshots_start(&snapshots, loop, NULL);
    cr_assert(add(&snapshots, 7));
    snapshots_distrust(&snapshots);
    finish_jobs(&snapshots, loop);
    snprintf(path, sizeof(path), "%s/7.damaged/manifest.wrong", folder);
    cr_assert_eq(access(path, F_OK), 0);
    snapshots_close(&snapshots);
    loop_free(&loop);
    cr_assert_eq(path_remove_tree(folder), 0);
}

/* The loop never runs, so the removal cannot end. Sanitizers would report its job as a leak. */
Test(snapshots, a_stop_frees_a_removal_that_has_not_ended)
{
    char folder[] = "/tmp/insi-snapshots-XXXXXX";
    struct snapshots snapshots;
    struct loop *loop = loop_new();
    cr_assert_not_null(mkdtemp(folder));
    snapshots_init(&snapshots, &(struct snapshots_options){.folder = folder},
                   &(struct snapshot_list){0});
    snapshots_start(&snapshots, loop, NULL);
    for (uint64_t index = 1; index <= SNAPSHOT_KEEP + 2; index++)
        cr_assert(add(&snapshots, index));
    cr_assert_not(LIST_EMPTY(&snapshots.removals));
    snapshots_close(&snapshots);
    cr_assert(LIST_EMPTY(&snapshots.removals));
    loop_free(&loop);
    cr_assert_eq(path_remove_tree(folder), 0);
}
