/* spool.h - writes files from front to back without blocking the disk for other processes.
 *
 * Normally, written data collects in the page cache, and the kernel then writes it all at once. A
 * log that has to sync a few kilobytes at that moment waits for all of it. A spool writes in steps
 * instead: while the disk writes one step, the spool waits for the previous one. So at most
 * SPOOL_STEP_BYTES * 2 are in progress. The data does not stay in the page cache unless
 * stays_cached is set.
 *
 * A file that is not urgent is written with a duty cycle (base/os/duty_cycle.h), in steps of
 * SPOOL_BACKGROUND_BYTES: a sync of the log waits for the step that the disk is writing. The
 * caller's own work counts as a part of the step.
 *
 * The functions block and are meant for helper threads. They return E_STORAGE_FULL or E_IO, with
 * errno; then the caller must abandon the spool.
 */
#ifndef INSI_BASE_SPOOL_H
#define INSI_BASE_SPOOL_H

#include <stddef.h>
#include <stdint.h>

#include "base/os/duty_cycle.h"

#define SPOOL_STEP_BYTES (1u << 20)
#define SPOOL_CHECK_BYTES (16u << 20) /* bytes between two checks of the free space */
#define SPOOL_BACKGROUND_BYTES (256u << 10)
#define SPOOL_LEAST_SPEED (16u << 20) /* bytes a second, of a file that is not urgent */

struct spool_options {
    const char *path;
    bool stays_cached; /* the file will be read soon */
    bool is_mapped; /* the file will be changed through memory, so it is cached in single pages */
    bool appends;   /* an existing file is continued at its end; else there must be none */
    bool follows;   /* others write an existing file from its start (spool_follow) */
    bool is_background;         /* the file is not urgent */
    uint64_t reserve_bytes;     /* must stay free on the file system, else E_STORAGE_FULL */
    uint64_t preallocate_bytes; /* allocated at once; spool_sync frees what was not needed */
};

struct spool {
    int fd;
    bool stays_cached;
    bool is_mapped;
    bool is_background;
    struct duty_cycle cycle;
    uint64_t reserve_bytes;
    bool is_preallocated; /* more space is allocated than the file may need */
    uint64_t end;         /* bytes written */
    uint64_t begun;       /* writeback was started up to here */
    uint64_t finished;    /* the disk has written up to here */
    uint64_t checked_at;  /* value of end at the last check of the free space */
};

int spool_open(struct spool *spool, const struct spool_options *options);
int spool_write(struct spool *spool, const void *data, size_t len);
/* For files that another process writes through their path: end is their current size. */
int spool_follow(struct spool *spool, uint64_t end);
int spool_sync(struct spool *spool); /* returns when everything is on the disk */
void spool_close(struct spool *spool);

/* Whether sync_file_range works on this file. A seccomp filter may forbid it, and on overlayfs it
 * succeeds without effect. */
bool spool_has_ranges(int fd);
/* Writes the changed pages of this range to the disk, and waits for that. It is no substitute for
 * fsync. Without spool_has_ranges, each call costs as much as an fsync. */
int spool_write_back(int fd, uint64_t from, uint64_t to);

/* Returns E_STORAGE_FULL unless the folder's file system has space for bytes and reserve_bytes, or
 * E_IO. */
int spool_check_space(const char *folder, uint64_t bytes, uint64_t reserve_bytes);

#endif
