/* clock_memory.h - what a node remembers of cluster time over a restart, in the file log/clock.
 *
 * Cluster time advances with boot time. Until the machine reboots, the stored difference of the two
 * gives cluster time. After a reboot only the wall clock is left. So the file also stores how far
 * cluster time was from the wall clock: a cluster whose clocks were wrong when it was founded keeps
 * its own time.
 */
#ifndef INSI_RAFT_CLOCK_MEMORY_H
#define INSI_RAFT_CLOCK_MEMORY_H

#include "base/clock.h"
#include "base/os/path.h"
#include "ipc/helper.h"
#include "procs/raft/clock/clock_poll.h"

#define CLOCK_MEMORY_TOLERANCE_MS 20 /* smaller changes are not worth a write */
#define CLOCK_MEMORY_STEP_MS 1000    /* a change by this much is written at once, */
#define CLOCK_MEMORY_PAUSE_MS 60000  /* any other after this pause */

struct clock_record {                  /* the content of the file */
    char boot_id[CLOCK_BOOT_ID_BYTES]; /* "": nothing is known */
    int64_t boot_offset_ms;            /* cluster time - boot time */
    int64_t wall_offset_ms;            /* cluster time - wall time */
};

/* Nothing is known if the file is missing, damaged or of a later version. */
void clock_record_load(struct clock_record *record, const char *path);
int clock_record_store(const struct clock_record *record, const char *path); /* E_IO with errno */

/* Cluster time according to the record, as this node's own report. boot_id: the current one. */
struct clock_report clock_record_report(const struct clock_record *record, const char *boot_id,
                                        uint64_t boot_ms, uint64_t wall_ms);

struct clock_memory {
    char path[PATH_JOIN_BYTES];
    char boot_id[CLOCK_BOOT_ID_BYTES]; /* the current one */
    struct clock_record record;        /* as loaded, then as last stored */
    uint64_t stored_ms;                /* boot time; 0: not stored since the start */
    struct loop *loop;
    struct helper *helper; /* stores the file; NULL: nothing was stored yet */
    struct clock_memory_job {
        struct helper_job job;
        struct clock_memory *memory;
        struct clock_record record;
        int error, cause;
    } job;
    bool is_storing, is_logged; /* is_logged: the last store failed, and that was logged */
};

/* folder: the folder of the log. */
void clock_memory_open(struct clock_memory *memory, const char *folder, struct loop *loop);
void clock_memory_close(struct clock_memory *memory); /* blocks until the last record is stored */

struct clock_report clock_memory_report(const struct clock_memory *memory);

/* Cluster time is now this far ahead of boot time. Stores that in the background if it has changed
 * enough, or if the last attempt failed. */
void clock_memory_keep(struct clock_memory *memory, int64_t boot_offset_ms);

#endif
