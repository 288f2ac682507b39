/* queue_journals.h - reads the journal of an item (base/model/journal.h) in volatile.mdb.
 *
 * An item has the newest entries at the end of its data. From level 13 on, the older ones of a long
 * journal are *sealed* in records that never change, so a step costs the same in any journal:
 *
 *   journals   id(8) offset(8)       -> entries     whole lines, from that byte of the journal on
 *              id(8) ff hash(16)     -> nothing     the SHA-256 of each identity among them
 *              id(8) fe              -> value       the job's first, if a restart has replaced it
 *
 * A journal takes its id from those of queues, and shares their databases "owners" and "deleted".
 * So a job that moves copies none of these records. */
#ifndef INSI_SHM_QUEUE_JOURNALS_H
#define INSI_SHM_QUEUE_JOURNALS_H

#include "shm/map/map.h"
#include "shm/records/queue_records.h"

#define QUEUE_JOURNAL_NAME_BYTES 25

/* A walk over a journal, for which the caller sets the first three members. What it returns is
 * borrowed from the map or the item. */
struct queue_journal {
    const struct map *map;
    MDB_txn *txn;
    const struct queue_item *item;
    uint64_t offset;   /* of the next part */
    uint64_t count;    /* entries so far */
    struct slice rest; /* of the current part */
    int error;         /* E_IO or E_CORRUPT has ended it */
};

/* A walk uses one of these: sealed records and then the item's own part, or single entries without
 * their end. False: there are no more. */
bool queue_journal_next_part(struct queue_journal *walk, struct slice *part);
bool queue_journal_next(struct queue_journal *walk, struct slice *entry);

/* Reads the job's first value. E_NOT_FOUND: no restart has replaced it, and *value is unchanged. */
[[nodiscard]] int queue_journal_get_first(const struct map *map, MDB_txn *txn,
                                          const struct queue_item *item, struct slice *value);

MDB_val queue_journal_first_key(uint8_t bytes[QUEUE_JOURNAL_NAME_BYTES], uint64_t id);
MDB_val queue_journal_name_key(uint8_t bytes[QUEUE_JOURNAL_NAME_BYTES], uint64_t id,
                               struct slice identity);

#endif
