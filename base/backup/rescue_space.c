/* rescue_space.c - estimates what other nodes need from the sizes of their files. */
#include "base/backup/rescue_space.h"

#include <dirent.h>
#include <inttypes.h>
#include <libgen.h>
#include <stdio.h>
#include <sys/param.h>
#include <sys/stat.h>

#include "base/backup/rescue.h"
#include "base/limits.h"
#include "base/log.h"
#include "base/os/path.h"

#define RESCUE_SPACE_LEVELS 3                  /* from <dataDir>/+undo/data/u up to <dataDir> */
#define RESCUE_SPACE_EMPTY_BYTES (32u << 20)   /* a node's ballast, and two segments of its log */
#define RESCUE_SPACE_USUAL_DIR "/var/lib/insi" /* the dataDir of the package */

static bool rescue_space_has(const char *node, const char *name, dev_t disk)
{
    char path[PATH_BYTES];
    struct stat info;
    return path_set(path, node, name) == 0 && stat(path, &info) == 0 && info.st_dev == disk;
}

/* The largest result for the entries of a folder. */
static uint64_t rescue_space_most(const char *folder, uint64_t (*measure)(const char *, dev_t),
                                  dev_t disk)
{
    char path[PATH_BYTES];
    uint64_t most = 0;
    DIR *stream = opendir(folder);
    if (!stream)
        return 0;
    for (const struct dirent *entry; (entry = readdir(stream));) {
        if (entry->d_name[0] == '.' || path_set(path, folder, entry->d_name) != 0)
            continue;
        const uint64_t bytes = measure(path, disk);
        most = MAX(most, bytes);
    }
    closedir(stream);
    return most;
}

static uint64_t rescue_space_of_snapshot(const char *folder, dev_t disk)
{
    return rescue_space_has(folder, ".", disk) ? path_taken(folder) : 0;
}

/* A node keeps space for its next snapshot, and with a history for twice its data as well
 * (history_policy_has_space). New data is only in its log. Only a node that has run has a ballast.
 */
static uint64_t rescue_space_of_node(const char *node, dev_t disk)
{
    char snapshots[PATH_BYTES], log[PATH_BYTES];
    if (!rescue_space_has(node, "ballast", disk) ||
        rescue_space_has(node, "log/" RESCUE_MARK, disk) ||
        path_set(snapshots, node, "snapshots") != 0 || path_set(log, node, "log") != 0)
        return 0;
    const uint64_t bytes = rescue_space_most(snapshots, rescue_space_of_snapshot, disk);
    return (rescue_space_has(log, "history", disk) ? 3 : 1) * bytes + path_taken(log);
}

/* Returns the bytes that the largest node on this folder's disk keeps free, or 0 without one. */
static uint64_t rescue_space_of_neighbors(const char *folder, const char *source)
{
    char path[PATH_BYTES];
    struct stat info;
    if (stat(folder, &info) != 0)
        return 0;
    uint64_t most = source ? rescue_space_of_node(source, info.st_dev) : 0;
    snprintf(path, sizeof(path), "%s", folder);
    for (unsigned level = 0; level <= RESCUE_SPACE_LEVELS; level++) {
        const char *place = level < RESCUE_SPACE_LEVELS ? dirname(path) : RESCUE_SPACE_USUAL_DIR;
        const uint64_t bytes = rescue_space_most(place, rescue_space_of_node, info.st_dev);
        most = MAX(most, bytes);
    }
    return most;
}

/* Below one reserve, any node refuses writes: the rescue node, and one that was not found. */
static uint64_t rescue_space_floor_beside(const char *folder, uint64_t neighbor_bytes)
{
    uint64_t total_bytes;
    if (path_space(folder, NULL, &total_bytes) != 0)
        return 0;
    const uint64_t floor = path_disk_floor(total_bytes);
    return neighbor_bytes + (neighbor_bytes > 0 ? 2 : 1) * LIMIT_DISK_RECOVERED(floor);
}

uint64_t rescue_space_floor(const char *folder)
{
    return rescue_space_floor_beside(folder, rescue_space_of_neighbors(folder, NULL));
}

int rescue_space_check(const char *folder, const char *source, struct rescue_sizes sizes)
{
    const uint64_t files = RESCUE_SPACE_EMPTY_BYTES + sizes.snapshot_bytes + sizes.log_bytes;
    /* The data is in its maps, and after a replay also in its next snapshot. */
    const uint64_t bytes = files + (sizes.log_bytes > 0 ? 2 : 1) * sizes.data_bytes;
    const uint64_t neighbor_bytes = rescue_space_of_neighbors(folder, source);
    const uint64_t floor = rescue_space_floor_beside(folder, neighbor_bytes);
    uint64_t free_bytes;
    if (path_space(folder, &free_bytes, NULL) != 0 || free_bytes >= bytes + floor)
        return 0;
    /* The log may only overwrite the snapshot's data, and no known node depends on this disk. */
    if (neighbor_bytes == 0 && free_bytes >= files + sizes.snapshot_bytes + floor) {
        LOG_WARN("rescue_may_not_fit", LOG_U64("needed_bytes", bytes + floor),
                 LOG_U64("free_bytes", free_bytes));
        return 0;
    }
    return rescue_refuse(RESCUE_NO_SPACE, source,
                         "the rescue node needs %" PRIu64
                         " MiB of disk space, and must leave %" PRIu64
                         " MiB free, but the disk has %" PRIu64
                         " MiB; use a dataDir on another disk, or another machine",
                         bytes >> 20, floor >> 20, free_bytes >> 20);
}
