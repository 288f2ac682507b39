/* rescue_space.h - the disk space that a rescue node must leave to the nodes beside it.
 *
 * A rescue node has its own configuration, which names no other node. So these functions search
 * the folders around its own for nodes on the same file system. They block briefly. */
#ifndef INSI_BASE_BACKUP_RESCUE_SPACE_H
#define INSI_BASE_BACKUP_RESCUE_SPACE_H

#include <stdint.h>

struct rescue_sizes {
    uint64_t snapshot_bytes; /* the snapshot or backup that the node begins with */
    uint64_t log_bytes;      /* the entries that the node replays */
    uint64_t data_bytes;     /* the most that the data takes up to the point */
};

/* With less free space, a node beside this folder trims its history or refuses writes. */
uint64_t rescue_space_floor(const char *folder);

/* Logs rescue_refused and returns E_DENIED if a rescue node in this folder could pass the floor, or
 * on a disk without a node, if it surely would. source may be the folder of one more node. Call it
 * for every kind of source, before the first write. */
int rescue_space_check(const char *folder, const char *source, struct rescue_sizes sizes);

#endif
