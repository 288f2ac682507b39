/* The order of a scrub's steps, on a real log. The test checks the maps and makes the snapshots. */
#include <stdio.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "procs/raft/snapshots/scrub.h"
#include "tests/unit/raft/log_folder.h"

#define LAST 60 /* the last index that log_make_segments writes */
#define NO_ANSWER (-1)

static struct log_folder folder;
static struct process process;
static struct group group;
static struct worker_streams streams;
static struct snapshots snapshots;
static struct snapshot_intake intake;
static struct scrub scrub;
static struct board *board;
static struct loop *loop;
static int supervisor_fd;
static uint64_t cut_index;

static void cut_log(void *, uint64_t index)
{
    cut_index = index;
    wal_cut(folder.wal, index, 1);
}

static void begin(void)
{
    char board_path[PATH_JOIN_BYTES];
    int fds[2];
    log_folder_init(&folder, false);
    log_make_segments(&folder);
    log_reopen(&folder);
    snprintf(board_path, sizeof(board_path), "%s/board", folder.path);
    cr_assert(board_create(board_path) == 0 && board_open(&board, board_path, true) == 0);
    cr_assert_eq(socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, fds), 0);
    supervisor_fd = fds[0];
    process.control_fd = fds[1];
    snprintf(process.paths.log, sizeof(process.paths.log), "%s", folder.path);
    group.members.count = 1;
    streams.commit_index = LAST;
    loop = loop_new();
    snapshots_init(&snapshots, &(struct snapshots_options){.folder = folder.path},
                   &(struct snapshot_list){0});
    snapshots_start(&snapshots, loop, &streams);
    scrub_init(&scrub, &(struct scrub_options){.process = &process,
                                               .group = &group,
                                               .wal = folder.wal,
                                               .board = board,
                                               .streams = &streams,
                                               .snapshots = &snapshots,
                                               .intake = &intake,
                                               .loop = loop,
                                               .hooks = {.cut_log = cut_log}});
}

static void end(void)
{
    helper_free(&snapshots.reader);
    snapshots_close(&snapshots);
    loop_timer_clear(loop, &scrub.due_timer);
    loop_timer_clear(loop, &scrub.step_timer);
    loop_free(&loop);
    board_close(&board);
    close(supervisor_fd);
    close(process.control_fd);
    log_folder_fini(&folder);
}

TestSuite(scrub, .init = begin, .fini = end, .timeout = 120);

static void stop_loop(void *arg)
{
    loop_stop(arg);
}

/* Exactly one turn of the loop, so that the scrub takes at most one step. */
static void turn(void)
{
    struct loop_timer timer = {.fire = stop_loop, .arg = loop};
    scrub_turn(&scrub);
    usleep(1000);
    loop_timer_set(loop, &timer, clock_boot_ns());
    loop_run(loop);
}

/* Lets a scrub that is due read the files. */
static void read_files(void)
{
    do
        turn();
    while (scrub.state == SCRUB_READING);
    cr_assert(snapshots.check.is_wanted);
}

/* Ends the check of the maps, and lets the scrub take its next step. */
static void step(void)
{
    const uint64_t due_ns = scrub.step_timer.due_ns;
    cr_assert_neq(due_ns, 0);
    snapshots.check.is_wanted = false;
    while (scrub.step_timer.due_ns == due_ns)
        turn();
}

static int answer(void)
{
    char byte;
    return recv(supervisor_fd, &byte, 1, MSG_DONTWAIT) == 1 ? byte : NO_ANSWER;
}

static struct snapshot *add_snapshot(uint64_t index)
{
    struct snapshot *snapshot = mem_alloc(sizeof(*snapshot));
    snapshot->index = index;
    cr_assert(snapshots_add(&snapshots, snapshot));
    return snapshot;
}

Test(scrub, is_clean_only_when_the_maps_are_checked_too)
{
    scrub_request(&scrub);
    read_files();
    cr_assert_eq(answer(), NO_ANSWER);
    step();
    cr_assert_eq(answer(), PROC_CONTROL_SCRUB_CLEAN);
    cr_assert(log_file_exists(&folder, "scrubbed"));
}

Test(scrub, a_request_is_not_answered_by_a_scrub_that_began_earlier)
{
    scrub_soon(&scrub);
    read_files();
    scrub_request(&scrub);
    step();
    cr_assert_eq(answer(), NO_ANSWER);
    read_files();
    step();
    cr_assert_eq(answer(), PROC_CONTROL_SCRUB_CLEAN);
}

Test(scrub, the_log_is_cut_only_when_a_verified_snapshot_covers_its_damage)
{
    log_remove_segment(&folder, 3);
    scrub_request(&scrub);
    read_files();
    cr_assert(snapshots.is_wanted);
    add_snapshot(2);
    step();
    struct snapshot *covering = add_snapshot(LAST);
    covering->trust = SNAPSHOT_UNVERIFIED;
    step();
    cr_assert(cut_index == 0 && answer() == NO_ANSWER);
    covering->trust = SNAPSHOT_TRUSTED;
    step();
    cr_assert_eq(cut_index, LAST);
    step();
    cr_assert_eq(answer(), PROC_CONTROL_SCRUB_REPAIRED);
}

Test(scrub, a_segment_that_cannot_be_opened_is_neither_clean_nor_cut)
{
    char name[PATH_JOIN_BYTES];
    log_file_name(&folder, name, 3);
    cr_assert(unlink(name) == 0 && symlink(name, name) == 0); /* not even root can open it */
    scrub_request(&scrub);
    read_files();
    cr_assert_eq(answer(), PROC_CONTROL_SCRUB_FAILED);
    add_snapshot(LAST);
    step();
    cr_assert(scrub.state == SCRUB_IDLE && cut_index == 0 && answer() == NO_ANSWER);
    cr_assert_not(log_file_exists(&folder, "scrubbed"));
}

Test(scrub, a_damaged_map_stays_if_nothing_can_rebuild_it)
{
    log_count_lines(&folder, "no intact snapshot and log can rebuild it");
    log_remove_segment(&folder, 3);
    for (unsigned i = 0; i < PROC_WORKER_COUNT; i++)
        streams.list[i].cursor.is_flowing = true;
    board_write_health(board, PROC_STORAGE, BOARD_MAP_DAMAGED);
    read_files();
    step();
    cr_assert_eq(folder.logged, 1);
    cr_assert(scrub.state == SCRUB_REPAIRING);
    cr_assert(streams.list[PROC_WORKER_SLOT(PROC_STORAGE)].cursor.is_flowing);
}
