/* locks_records.h - a lock in the map: its holders, and the time at which it needs a LOCK_WAKE. */
#ifndef INSI_PROCS_STORAGE_LOCKS_RECORDS_H
#define INSI_PROCS_STORAGE_LOCKS_RECORDS_H

#include "procs/storage/state.h"
#include "shm/records/locks.h"

#define LOCKS_WAKE_BYTES 8 /* key prefix in lock_wakes, before scope and key */

/* A lock while a command changes it. Its holders are in storage->record, after the head. */
struct lock {
    const struct scope *scope;
    struct slice key;
    struct lock_view view;   /* the lock without its holders */
    uint64_t stored_wake_ms; /* 0: it has no record */
    bool is_given;           /* this entry has given the lock to somebody */
    bool is_due;             /* the next waiter can have the lock, too */
    uint64_t served_ms; /* the time in the result of the last waiter that was served; 0: none */
};

/* Reads a lock, without the holders whose time is over. */
int locks_open(struct storage *storage, const struct apply_context *context,
               const struct scope *scope, struct slice key, struct lock *lock);
/* Writes it back, and the time at which it needs a LOCK_WAKE. */
int locks_save(struct storage *storage, const struct apply_context *context, struct lock *lock);
/* The first record of lock_wakes from this one on, and its time. E_NOT_FOUND. */
int locks_seek_wake(const struct storage *storage, MDB_txn *txn, uint64_t from, MDB_val *key,
                    uint64_t *wake_ms);
/* Sets storage->lock_wake_ms from the map. */
int locks_load_wake(struct storage *storage, MDB_txn *txn);

/* The functions below are about the lock that was opened last. */

struct slice locks_holders(const struct storage *storage); /* for lock_holder_next */
/* Whether one more holder stays within this limit, and within that of every current holder. */
bool locks_has_capacity(const struct storage *storage, uint64_t limit);
/* Finds a holder by its fence, and the place of its record in storage->record. */
bool locks_find_holder(const struct storage *storage, uint64_t fence, size_t *at,
                       struct lock_holder *out);
/* Finds the holder whose time ends first. False: nobody holds the lock. */
bool locks_find_first(const struct storage *storage, struct lock_holder *out);

#endif
