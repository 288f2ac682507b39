/* entry.h - the payload of a log entry.
 *
 *   [version, stamp_ms (always 9 bytes), session, sequence, floor, [[worker, command bytes], ...]]
 *
 * A gateway encodes it once; the leader only patches the stamp (cluster time, ms) before it appends
 * the bytes to the log; every node decodes the same bytes. Session and sequence are the origin: a
 * state worker applies each (session, sequence) at most once. Session 0 means no origin (commands
 * that are harmless when repeated, proposed by workers themselves). floor: all smaller sequences of
 * the session have been answered, so their remembered results can go.
 *
 * version: ENTRY_VERSION, and 1 more for each level (docs/internals/architecture.md) that a node
 * must know to have this entry in its log. The only entry with a level is the one that raises the
 * cluster to it: a release that does not know the level refuses that entry, from a peer and from
 * its own disk, and so never applies anything after it.
 */
#ifndef INSI_IPC_ENTRY_H
#define INSI_IPC_ENTRY_H

#include <stdint.h>

#include "base/buf.h"
#include "base/limits.h"
#include "base/model/proc.h"

#define ENTRY_VERSION 1

struct entry_part {
    enum proc worker;
    struct slice command; /* ipc/command.h */
};

struct entry {
    uint32_t level; /* 0, or what the entry raises the cluster to */
    uint64_t stamp_ms;
    uint64_t session, sequence, floor;
    uint32_t part_count;
    struct entry_part parts[LIMIT_ENTRY_PARTS];
};

/* Decoding an entry of a level that this release does not know returns E_VERSION. */
int entry_encode(struct buf *out, const struct entry *entry);      /* appends; E_TOO_LARGE */
int entry_decode(struct entry *entry, struct slice bytes);         /* parts borrow from bytes */
int entry_patch_stamp(void *bytes, size_t len, uint64_t stamp_ms); /* E_INVALID if not an entry */
int entry_stamp(struct slice bytes, uint64_t *stamp_ms);           /* E_INVALID if not an entry */
uint32_t entry_level(struct slice bytes); /* the entry's stamp must be readable */

/* Appends the entry that raises the cluster to this level, at every state worker. */
void entry_encode_raise(struct buf *out, uint32_t level);

#endif
