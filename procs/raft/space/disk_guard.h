/* disk_guard.h - watches the free space of the disk, with two floors.
 *
 * A full disk would stop the log, and a map that grows would get a SIGBUS. So the node refuses
 * writes before that: below the first floor those that make the data larger, below the second floor
 * all of them (ipc/growth.h). Writes that were accepted earlier still have space. The guard has no
 * timer. It measures the disk when a write is proposed, at most every GUARD_MEASURE_MS or
 * GUARD_MEASURE_BYTES.
 */
#ifndef INSI_RAFT_DISK_GUARD_H
#define INSI_RAFT_DISK_GUARD_H

#include <stddef.h>
#include <stdint.h>

#define GUARD_MEASURE_MS 100
#define GUARD_MEASURE_BYTES (4u << 20)
/* The second floor has space for the log's next two segments. The maps have the ballast
 * (base/os/ballast.h). */
#define GUARD_LAST_BYTES (16ull << 20)
/* 1/N of a map stays free, for deletes, for changes and for writes in flight. */
#define GUARD_MAP_PART 8

enum disk_state { DISK_HAS_SPACE, DISK_NEARLY_FULL, DISK_FULL };

struct disk_space {
    uint64_t total_bytes, free_bytes; /* free: for this user */
};

/* How much of the free space snapshots need (snapshots/snapshots.h). */
struct disk_needs {
    uint64_t aside_bytes; /* kept free from all writes */
    uint64_t next_bytes;  /* kept free from writes that make the data larger */
    bool lacks_snapshot;  /* treat the disk as nearly full */
};

struct disk_guard {
    const char *folder;                                         /* borrowed for life */
    int (*measure)(const char *folder, struct disk_space *out); /* E_IO: the state stays as it is */
    struct disk_needs (*needs)(void *arg);                      /* may be NULL */
    /* Called when space is short. True: some is being freed, so the state stays as it is until
     * the next measurement. May be NULL. */
    bool (*free_space)(void *arg);
    void *arg;
    uint64_t data_bytes;     /* bytes in the map of storage; the caller keeps this up to date */
    uint64_t data_max_bytes; /* more counts as a nearly full disk, because a map cannot grow */
    enum disk_state state;
    uint64_t free_bytes; /* at the last measurement, less aside_bytes */
    bool measured;       /* the last disk_guard_state measured the disk */
    uint64_t measured_ns;
    size_t bytes; /* bytes written since measured_ns */
};

void disk_guard_init(struct disk_guard *guard, const char *folder);

/* The free space that the log needs on this folder's file system. All other writers have to
 * leave it free. Blocks no longer than statvfs. */
uint64_t disk_guard_reserve(const char *folder);

/* Returns whether the disk has space for a write of this size. Logs a change of the state. */
enum disk_state disk_guard_state(struct disk_guard *guard, uint64_t now_ns, size_t bytes);

#endif
