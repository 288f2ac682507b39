/* When a worker compacts its map, moves it, and writes it to the disk. The worker lives in the
 * test's process, without links, so the test can set its costs and timers. */
#include <criterion/criterion.h>
#include <fcntl.h>
#include <sys/resource.h>

#include "base/log.h"
#include "procs/worker/place.h"
#include "procs/worker/worker_compaction.h"
#include "procs/worker/writeback.h"
#include "shm/map/map_write.h"
#include "tests/unit/lib/scratch.h"

#define MIB (1ull << 20)
#define COST_BYTES (FREE_PAGES_FEW_BYTES + 8 * MIB) /* justifies the first compaction */

static const struct worker_kind storage = {.proc = PROC_STORAGE, .map_kind = MAP_VALUES};
static const struct worker_kind cacheq = {
    .proc = PROC_CACHEQ, .map_kind = MAP_VOLATILE, .is_volatile = true};

static char folder[SCRATCH_PATH_BYTES];
static struct worker worker;
static struct config *const config = &worker.process.config;
static struct worker_compaction *const compaction = &worker.compaction;

static void open_worker(const struct worker_kind *kind, bool is_on_disk)
{
    struct node_paths *paths = &worker.process.paths;

    log_set_level(LOG_LEVEL_ERROR);
    scratch_make(folder, "upkeep");
    config->data_dir = config->shm_dir = config->run_dir = folder;
    config->storage.max_memory_bytes = 1024 * MIB;
    cr_assert_eq(path_of_node(paths, config, "node0"), 0);
    cr_assert_eq(path_make_folder(paths->data), 0);
    cr_assert_eq(path_make_folder(paths->shm), 0);
    cr_assert_eq(board_create(paths->board), 0);
    cr_assert_eq(board_open(&worker.board, paths->board, true), 0);
    worker.kind = kind;
    worker.loop = loop_new();
    place_open(&worker);
    place_set(&worker, is_on_disk);
    cr_assert_eq(map_open_writer(&worker.map, worker.folder, kind->map_kind), 0);
    worker_compaction_init(&worker);
}

static void close_worker(void)
{
    worker_compaction_give_up(&worker);
    atomic_store(&compaction->is_awaited, true); /* after a failure, the helper may still wait */
    helper_free(&compaction->helper);
    helper_free(&worker.writeback.helper);
    map_close(&worker.map);
    loop_free(&worker.loop);
    board_close(&worker.board);
    path_remove_tree(folder);
}

TestSuite(upkeep, .fini = close_worker, .timeout = 120);

static void stop_turn(void *arg)
{
    loop_stop(arg);
}

static void turn(void)
{
    struct loop_timer timer = {.fire = stop_turn, .arg = worker.loop};

    loop_timer_set(worker.loop, &timer, clock_boot_ns() + NS_PER_MS);
    loop_run(worker.loop);
}

#define WAIT_FOR(condition)                                                                        \
    for (const uint64_t end_ms_ = clock_boot_ms() + 30000; !(condition); turn())                   \
    cr_assert_lt(clock_boot_ms(), end_ms_, "waited in vain: %s", #condition)

static uint64_t compactions_done(void)
{
    return board_read_generation(worker.board, worker.kind->proc);
}

/* Frees 4 MiB of pages, whose space alone justifies no compaction. */
static void free_some_pages(void)
{
    static uint8_t bytes[4 * MIB];
    const MDB_dbi database = map_database(worker.map, MAP_PIECES);
    MDB_val key = {1, bytes};
    MDB_txn *txn;

    for (unsigned i = 0; i < 2; i++) {
        MDB_val data = {i == 0 ? sizeof(bytes) : 1, bytes};
        cr_assert_eq(map_write_begin(worker.map, &txn), 0);
        cr_assert_eq(map_put(txn, database, &key, &data, 0), 0);
        cr_assert_eq(map_write_commit(worker.map, 0), 0);
    }
}

/* ---- compactions for speed ---- */

static bool begins_at_cost(uint64_t cost_bytes)
{
    WAIT_FOR(loop_now_ns(worker.loop) >= compaction->paused_until_ns && !compaction->is_helped);
    compaction->free_pages.cost_bytes = cost_bytes;
    worker_compaction_consider(&worker);
    return compaction->to != NULL;
}

/* The memory stays free, but the cache may grow into all of it. */
static void claim_memory(bool is_claimed)
{
    config->cache.max_bytes = is_claimed ? 1ull << 50 : 0;
    worker.place.measured_ns = 0;
}

Test(upkeep, a_compaction_for_speed_does_not_begin_with_memory_that_is_claimed)
{
    open_worker(&cacheq, false);
    free_some_pages();
    claim_memory(true);
    cr_assert_not(begins_at_cost(COST_BYTES));
    claim_memory(false);
    cr_assert(begins_at_cost(COST_BYTES));
}

Test(upkeep, a_compaction_for_speed_is_given_up_when_its_memory_is_claimed)
{
    open_worker(&cacheq, false);
    free_some_pages();
    cr_assert(begins_at_cost(COST_BYTES));
    claim_memory(true);
    WAIT_FOR(compaction->walk == NULL);
    cr_assert_eq(compactions_done(), 0);
}

Test(upkeep, the_next_compaction_for_speed_needs_four_times_the_cost)
{
    open_worker(&cacheq, false);
    free_some_pages();
    cr_assert(begins_at_cost(COST_BYTES));
    WAIT_FOR(compactions_done() == 1);
    free_some_pages();
    cr_assert_not(begins_at_cost(2 * COST_BYTES));
    cr_assert(begins_at_cost(4 * COST_BYTES));
}

/* ---- readers of the old map ---- */

static long sleeps_of_other_threads(void)
{
    struct rusage own, all;

    cr_assert(getrusage(RUSAGE_SELF, &all) == 0 && getrusage(RUSAGE_THREAD, &own) == 0);
    return all.ru_nvcsw - own.ru_nvcsw;
}

/* Compacts the map while it is locked, as by a frozen gateway. Returns the lock's descriptor once
 * the helper is seen to poll. The helper would wait longer than the test may take. */
static int compact_beside_reader(void)
{
    char path[PATH_JOIN_BYTES];

    setenv("INSI_TEST_READERS_MS", "3600000", 1);
    open_worker(&storage, false);
    free_some_pages();
    cr_assert_eq(map_file(path, sizeof(path), worker.folder, MAP_VALUES), 0);
    const int reader = open(path, O_RDONLY | O_CLOEXEC);
    cr_assert_eq(fcntl(reader, F_OFD_SETLK, &(struct flock){.l_type = F_RDLCK}), 0);
    cr_assert(begins_at_cost(COST_BYTES));
    WAIT_FOR(compactions_done() == 1);
    const long sleeps = sleeps_of_other_threads();
    WAIT_FOR(!compaction->is_helped || sleeps_of_other_threads() > sleeps + 20);
    cr_assert(compaction->is_helped, "it has not waited for the reader");
    return reader;
}

Test(upkeep, the_old_map_is_closed_after_its_last_reader)
{
    close(compact_beside_reader());
    WAIT_FOR(!compaction->is_helped);
}

Test(upkeep, an_urgent_move_does_not_wait_for_readers_of_the_old_map)
{
    const int reader = compact_beside_reader();
    place_leave_memory(&worker, 0, "the tmpfs is nearly full");
    cr_assert(place_is_frozen(&worker));
    WAIT_FOR(place_is_on_disk(&worker));
    close(reader);
}

Test(upkeep, a_map_that_nears_its_bound_does_not_wait_for_them_either)
{
    const int reader = compact_beside_reader();
    config->storage.max_memory_bytes = map_end(worker.map);
    worker_compaction_consider(&worker);
    cr_assert_not(place_is_frozen(&worker));
    WAIT_FOR(place_is_on_disk(&worker));
    close(reader);
}

/* ---- the writeback ---- */

Test(upkeep, a_delayed_writeback_begins_long_before_the_kernel_s)
{
    struct worker_writeback *walk = &worker.writeback;
    const struct map_usage usage = {.free_bytes = MIB};

    open_worker(&storage, true);
    writeback_consider(&worker, &usage); /* for what has become dirty so far */
    WAIT_FOR(!walk->is_running);
    walk->dirt = (struct free_pages_dirt){.peak_bytes = MIB}; /* commits reuse the free pages */
    walk->end = 0;
    writeback_consider(&worker, &usage);
    cr_assert_not(walk->is_running);
    cr_assert_gt(walk->timer.due_ns, loop_now_ns(worker.loop) + NS_PER_S);
    cr_assert_leq(walk->timer.due_ns, loop_now_ns(worker.loop) + 10 * NS_PER_S);
    loop_timer_set(worker.loop, &walk->timer, clock_boot_ns());
    WAIT_FOR(walk->end == map_end(worker.map) && !walk->is_running);
}
