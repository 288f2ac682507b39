/* eras.h - the restores that the queues of volatile.mdb have been through, so that no id of a lease
 * is handed out twice. An era begins with each --restore and --found-anew (procs/raft/recovery/).
 *
 * The id of a lease has the number of its item and a `hand` (ipc/popped.h). Both count on from
 * where the restored data stood, and the lost cluster has already used these values. So the
 * highest bits of hand name the era in which the item was handed out, and the number in the id is
 * raised by an amount that follows from the first index of that era. Such indexes never repeat.
 * Leases that the restored data hold keep their hand, and with it their id.
 *
 *   meta   "eras"   count(8), and for each of ERAS_KEPT places: old_index(8) new_index(8)
 *                   Era n has place n % ERAS_KEPT. Missing: there was no restore, and it is era 0.
 *
 * The record changes only while no worker has the map open.
 */
#ifndef INSI_SHM_ERAS_H
#define INSI_SHM_ERAS_H

#include "shm/map/map.h"

#define ERAS_KEPT 64 /* a lease that spans this many restores is lost */

struct eras {
    uint64_t count;
    struct era {
        uint64_t old_index; /* the last index of the previous log */
        uint64_t new_index; /* the log of this era continues from it */
    } places[ERAS_KEPT];
};

/* Both return 0, E_IO or E_CORRUPT. */
[[nodiscard]] int eras_load(struct eras *eras, const struct map *map, MDB_txn *txn);
[[nodiscard]] int eras_begin(const struct map *map, MDB_txn *txn, uint64_t old_index,
                             uint64_t new_index);

/* The hand of an item that is handed out again, or for the first time if hand is 0. */
uint32_t eras_next_hand(const struct eras *eras, uint32_t hand);
/* By how much the number in an id with this hand exceeds the number of its item. */
uint64_t eras_offset(const struct eras *eras, uint32_t hand);
/* Returns the latest index, up to last_index, that was used and whose bits in mask are `low`. */
uint64_t eras_complete_index(const struct eras *eras, uint64_t last_index, uint64_t low,
                             uint64_t mask);

#endif
