/* entries.h - cache entries in the map, their index by deadline, and the removal of expired
 * ones. */
#ifndef INSI_PROCS_CACHEQ_ENTRIES_H
#define INSI_PROCS_CACHEQ_ENTRIES_H

#include "procs/cacheq/state.h"

/* The record under a key, expired or not. */
struct entries_record {
    bool is_there;
    uint64_t due, deadline_ms, cost; /* 0 if there is none */
    struct slice data;               /* borrowed until the next write */
};

int entries_load(struct cacheq *cacheq, MDB_txn *txn);
uint64_t entries_cost(size_t key_len, size_t value_len); /* as a part of used_bytes */

/* `key` is that of the database: scope and key. */
int entries_look_up(const struct cacheq *cacheq, MDB_txn *txn, const MDB_val *key,
                    struct entries_record *old);
/* Writes the command's value with its time to live in place of the old record, and tells
 * watchers. */
int entries_replace(struct cacheq *cacheq, const struct worker_turn *turn,
                    const struct command *command, MDB_val *key, const struct entries_record *old);
/* Removes the entry with this database key and its deadline. *due: 0 if it does not exist. */
int entries_remove(struct cacheq *cacheq, MDB_txn *txn, const MDB_val *key, uint64_t *due);
/* Tells watchers that the entry with this database key was set or removed. */
int entries_changed(const struct worker_turn *turn, enum change_kind kind, const MDB_val *key,
                    struct slice value, uint64_t due);

/* Removes entries that are due at the turn's stamp, earliest first. It stops when *removed reaches
 * limit or used_bytes is at most enough_bytes. Adds to *removed. */
int entries_expire(struct cacheq *cacheq, const struct worker_turn *turn, unsigned limit,
                   uint64_t enough_bytes, unsigned *removed);
/* Sets *fits if `bytes` more are within the limit. If they are not, it first removes entries that
 * are due. */
int entries_make_room(struct cacheq *cacheq, const struct worker_turn *turn, uint64_t bytes,
                      uint64_t limit_bytes, bool *fits);

#endif
