/* rescue_scan.h - follows the records of a history from a whole snapshot on, finds the point of a
 * rescue, and proves that the entries before it are committed. Pure.
 *
 *   1. Later records override earlier ones, as in the log.
 *   2. A manifest or log-end names a committed entry. An entry of the same term and no higher index
 *      is committed too, and so is everything before it in the same log.
 *   3. Entries after the next whole snapshot prove nothing. It may have been installed, and then
 *      the entries before it are of another log, without a visible gap. An incomplete copy
 *      of a history may hide that snapshot, so no entry may contradict a manifest either.
 *   4. The point of a time is the first entry that is stamped at or after it. That entry must be
 *      committed too, or an earlier stamp could take its place. The point of a merged pipeline
 *      is its first filler (ipc/merged.h).
 *   5. The entry before the point may be a filler, and the write of that index is then in a later
 *      entry. So an empty entry is proven only together with a later one, or if a manifest or
 *      log-end names it, which never name a filler (I13).
 */
#ifndef INSI_RAFT_RESCUE_SCAN_H
#define INSI_RAFT_RESCUE_SCAN_H

#include "procs/raft/wal/wal_entry_id.h"
#include "procs/raft/wal/wal_format.h"

struct rescue_scan {
    /* Set by the caller, with everything else zeroed. */
    uint64_t base_index;  /* index of the snapshot */
    uint64_t limit_index; /* index of the next whole snapshot, or UINT64_MAX */
    uint64_t before;      /* the point, above base_index; 0 until the scan finds that of time_ms */
    uint64_t time_ms;     /* cluster time; 0: the point is an index */
    const struct wal_entry_id *proofs; /* in the order of rescue_scan_compare */
    size_t proof_count;

    uint64_t last_index;   /* end of the log so far, if it has an entry after the snapshot */
    uint32_t fillers;      /* the point of time_ms is this many entries below `before` */
    uint64_t proven_index; /* the entries up to here are committed */
};

/* For qsort: orders entry ids by their index. */
int rescue_scan_compare(const void *a, const void *b);

/* Takes the next entry, with its stamp, or 0 if it has none. Returns whether it continues the log,
 * in place of any entries from its index on. */
bool rescue_scan_take(struct rescue_scan *scan, const struct wal_entry *entry, uint64_t stamp_ms);

/* Whether the log so far has all entries before the point, and they are committed. */
bool rescue_scan_is_done(const struct rescue_scan *scan);

#endif
