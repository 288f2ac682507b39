/* writeback.c - the helper's walk through the file of a map. */
#include "procs/worker/writeback.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/check.h"
#include "base/error.h"
#include "base/os/duty_cycle.h"
#include "procs/worker/place.h"
#include "procs/worker/worker.h"
#include "shm/map/map_error.h"

/* The kernel does not show where the changed pages are. Random writes spread them evenly, so equal
 * parts of the file hold equal parts of a second's writes, whatever its size. */
#define WRITEBACK_STEPS 512
#define WRITEBACK_SYNC_STEPS 32 /* steps if each one is a sync, which also flushes the device */
#define WRITEBACK_PARTS 2       /* its duty cycle */
#define WRITEBACK_SLOW_PARTS 16 /* its duty cycle when the disk does not keep up, ... */
#define WRITEBACK_SLOW_NS (15 * NS_PER_S) /* ... as a walk of this length shows */
/* Work between two pauses; a step without changes takes no time. */
#define WRITEBACK_WORK_NS NS_PER_MS
#define WRITEBACK_IDLE_NS (6 * NS_PER_S) /* a shorter pause between writes begins no walk */
#define WRITEBACK_BLOCK_BYTES 512        /* the unit of ru_oublock */

/* A map that was replaced needs no writing, and its space is free only when its file is closed. */
static bool writeback_is_replaced(int fd)
{
    struct stat status;

    return fstat(fd, &status) != 0 || status.st_nlink == 0;
}

/* Returns false if the walk should end. */
static bool writeback_pause(int fd, uint64_t pause_ns)
{
    const uint64_t end_ns = clock_boot_ns() + pause_ns;

    for (uint64_t now_ns; !writeback_is_replaced(fd); duty_cycle_sleep(end_ns - now_ns)) {
        now_ns = clock_boot_ns();
        if (now_ns >= end_ns)
            return true;
    }
    return false;
}

static void writeback_run(struct helper_job *job)
{
    struct worker_writeback *walk = (struct worker_writeback *)job;
    const unsigned steps = spool_has_ranges(walk->fd) ? WRITEBACK_STEPS : WRITEBACK_SYNC_STEPS;
    const uint64_t step_bytes =
        (walk->end / steps / SPOOL_BACKGROUND_BYTES + 1) * SPOOL_BACKGROUND_BYTES;
    uint64_t begun_ns = clock_boot_ns();
    const uint64_t slow_ns = begun_ns + WRITEBACK_SLOW_NS;

    for (uint64_t at = 0; at < walk->end; at += step_bytes) {
        if (spool_write_back(walk->fd, at, at + step_bytes) != 0) {
            walk->failure = errno;
            /* A later opening would not report the failure. So if this process is killed before it
             * gives up the map, the next one must distrust it (store.h). */
            board_write_map_token(walk->worker->board, walk->worker->kind->proc, 0);
            break;
        }
        const uint64_t work_ns = clock_boot_ns() - begun_ns;
        if (work_ns < WRITEBACK_WORK_NS)
            continue;
        const unsigned parts = begun_ns < slow_ns ? WRITEBACK_PARTS : WRITEBACK_SLOW_PARTS;
        if (!writeback_pause(walk->fd, duty_cycle_pause_ns(work_ns, parts)))
            break;
        begun_ns = clock_boot_ns();
    }
    close(walk->fd);
}

static void writeback_begin(void *arg);

static void writeback_done(struct helper_job *job)
{
    struct worker_writeback *walk = (struct worker_writeback *)job;

    walk->is_running = false;
    if (walk->failure != 0) {
        map_error_log(walk->worker->folder, "writeback", walk->failure);
        worker_fail(walk->worker, "writeback", E_CORRUPT);
    }
    worker_check_written(walk->worker);
    if (walk->is_due)
        writeback_begin(walk->worker);
}

/* Begins a walk, now or when the running one has ended. */
static void writeback_begin(void *arg)
{
    struct worker *worker = arg;
    struct worker_writeback *walk = &worker->writeback;
    char path[PATH_MAX];

    walk->dirt = (struct free_pages_dirt){0};
    walk->is_due = walk->is_running;
    if (walk->is_running || !place_is_on_disk(worker))
        return;
    /* The kernel reports a failed write once for each opening of a file. So the walk has its own,
     * and leaves that report to the map. */
    CHECK(map_file(path, sizeof(path), worker->folder, worker->kind->map_kind) == 0);
    walk->fd = open(path, O_RDWR | O_CLOEXEC);
    if (walk->fd < 0)
        return; /* the kernel writes the pages */
    if (walk->helper == NULL)
        walk->helper = helper_new(worker->loop);
    walk->job = (struct helper_job){.run = writeback_run, .done = writeback_done};
    walk->worker = worker;
    walk->end = map_end(worker->map);
    walk->is_running = true;
    helper_give(walk->helper, &walk->job);
}

/* The kernel counts a page when this thread makes it dirty. Without that count, no walk waits. */
static uint64_t writeback_take_dirtied(struct worker_writeback *walk)
{
    const uint64_t before_bytes = walk->dirtied_bytes;
    struct rusage usage;

    if (getrusage(RUSAGE_THREAD, &usage) == 0)
        walk->dirtied_bytes = (uint64_t)usage.ru_oublock * WRITEBACK_BLOCK_BYTES;
    return walk->dirtied_bytes - before_bytes;
}

void writeback_consider(struct worker *worker, const struct map_usage *usage)
{
    struct worker_writeback *walk = &worker->writeback;

    loop_timer_clear(worker->loop, &walk->timer);
    walk->timer = (struct loop_timer){.fire = writeback_begin, .arg = worker};
    if (free_pages_delay_writeback(&walk->dirt, writeback_take_dirtied(walk), usage->free_bytes))
        loop_timer_set(worker->loop, &walk->timer, loop_now_ns(worker->loop) + WRITEBACK_IDLE_NS);
    else
        writeback_begin(worker);
}
