/* ring.h - the events that events.mdb retains, oldest first. Only the events worker (procs/events/)
 * reads and writes them.
 *
 *   ring   index(8) -> emitted_ms(8) scope(16) topic_len(8) topic data   numbers as in keys.h
 *          index(8) number(2) -> the same, for the later events of a transaction
 *   meta   "ring_bytes"     size of all events, as counted below
 *          "ring_dropped"   events up to this index may be missing; 0: none was dropped
 *          "ring_dates"     the numbers of struct event_dates; missing while all are 0
 *
 * The size of an event is its topic, its data and RING_EVENT_BYTES. It takes about as much in the
 * map, but up to twice as much if the data needs pages of its own, from 2 KiB on. Each node has its
 * own setting for how much it retains, so the ring is not part of the state that nodes compare.
 *
 * ring_load reads these numbers into memory, and ring_store writes them back in the transaction.
 * Functions return 0, E_IO or E_CORRUPT, logged.
 */
#ifndef INSI_SHM_RING_H
#define INSI_SHM_RING_H

#include "base/model/position.h"
#include "shm/map/map.h"
#include "shm/records/event_dates.h"

#define RING_EVENT_BYTES 64
#define RING_HEAD_BYTES (8 + SCOPE_BYTES + 8) /* size of a record's header */

struct ring {
    MDB_dbi events;
    uint64_t bytes;
    uint64_t dropped_index;
    struct event_dates dates;
    /* These are not stored, and ring_load clears them. */
    uint64_t appended_index; /* index of the event that was appended last */
    unsigned appended_number;
    unsigned appended_count; /* events since the last ring_drop */
};

struct ring_event { /* borrowed from the map until the transaction ends or writes */
    uint64_t index;
    unsigned number;     /* among the events of its index, from 0; ring_append chooses it */
    bool has_more;       /* another event of its index follows; only ring_scan sets this */
    uint64_t emitted_ms; /* from event_dates_next; when read, from event_dates_show */
    struct scope scope;
    struct slice topic, data;
};

/* Return the positions directly before and after an event. */
static inline struct position ring_before(const struct ring_event *event)
{
    return (struct position){event->index - 1, event->number};
}

static inline struct position ring_after(const struct ring_event *event)
{
    return event->has_more ? (struct position){event->index - 1, event->number + 1}
                           : position_at(event->index);
}

/* Returns whether a reader at this position has yet to come to the event. */
static inline bool ring_is_ahead(const struct ring_event *event, struct position position)
{
    return !position_is_before(ring_before(event), position);
}

uint64_t ring_event_bytes(size_t topic_len, size_t data_len);

[[nodiscard]] int ring_load(struct ring *ring, const struct map *map, MDB_txn *txn);
[[nodiscard]] int ring_store(const struct ring *ring, const struct map *map, MDB_txn *txn);

/* Returns the size of the events in the map, in whole pages. */
[[nodiscard]] int ring_map_bytes(const struct ring *ring, MDB_txn *txn, uint64_t *out);

/* Appends an event. Its index must be above all others, or that of the event before it in the same
 * transaction. Its bytes must not be in the map. */
[[nodiscard]] int ring_append(struct ring *ring, MDB_txn *txn, const struct ring_event *event);

/* Visits the events after a position, oldest first. The scan ends when visit returns a value
 * other than 0, and returns that value; for E_CLOSED it returns 0. visit must not write. */
typedef int ring_visit_fn(const struct ring_event *event, void *arg);
[[nodiscard]] int ring_scan(const struct ring *ring, MDB_txn *txn, struct position after,
                            ring_visit_fn *visit, void *arg);

/* Drops the oldest events, up to last_index, until the size of the rest is at most limit_bytes. It
 * drops all events of an index or none. It begins no further index when it has dropped limit_events
 * more than were appended since the last call. Calls visit for each event before it drops it. */
[[nodiscard]] int ring_drop(struct ring *ring, MDB_txn *txn, uint64_t limit_bytes,
                            uint64_t last_index, unsigned limit_events, ring_visit_fn *visit,
                            void *arg);

/* Gives the events higher indexes, so that they continue another log (procs/raft/recovery/). A
 * subscriber with an earlier position then gets a gap. Events of the last RING_SHIFT_SPAN entries
 * keep their distance from the end of the log. Older ones move closer together, because the indexes
 * further back may belong to a cluster that was restored from the same backup a moment ago. */
#define RING_SHIFT_SPAN (1u << 16)
struct ring_shift {
    /* The end of the old log, and the index that stands for it in the new one. They differ by at
     * least RING_SHIFT_SPAN and the number of events. */
    uint64_t last_index, to_index;
    uint64_t old_index, new_index; /* indexes of the last moved event; 0 at first */
    bool is_done;
};
/* Moves at most limit_events; call it again, in any transaction, until shift->is_done. */
[[nodiscard]] int ring_shift(struct ring *ring, MDB_txn *txn, struct ring_shift *shift,
                             unsigned limit_events);

/* Removes an event as if it had never existed, unless it is missing. before: its ring_before. */
[[nodiscard]] int ring_remove(struct ring *ring, MDB_txn *txn, struct position before);

#endif
