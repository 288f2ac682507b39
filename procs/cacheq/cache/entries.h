/* entries.h - cache entries in the map, their index by deadline, and the removal of expired
 * and evictable ones. */
#ifndef INSI_PROCS_CACHEQ_ENTRIES_H
#define INSI_PROCS_CACHEQ_ENTRIES_H

#include "procs/cacheq/state.h"

/* The record under a key, expired or not. */
struct entries_record {
    bool exists, is_evictable;
    uint64_t due, deadline_ms, cost; /* 0 if the record is missing */
    struct slice data;               /* borrowed until the next write */
};

int entries_load(struct cacheq *cacheq, MDB_txn *txn);
uint64_t entries_cost(size_t key_len, size_t value_len); /* cost for the limit and the quota */

/* `key` is that of the database: scope and key. */
int entries_lookup(const struct cacheq *cacheq, MDB_txn *txn, const MDB_val *key,
                   struct entries_record *old);
/* A write has two steps, so that it can evict in between without evicting its own entry. The first
 * gives back the size of the old record, and removes it from the indexes. The second writes the
 * command's value with its time to live in its place, and reports the change. */
int entries_release(struct cacheq *cacheq, MDB_txn *txn, const MDB_val *key,
                    const struct entries_record *old);
int entries_put(struct cacheq *cacheq, const struct apply_context *context,
                const struct command *command, MDB_val *key, bool is_evictable);
/* Removes the entry with this database key and its deadline. *due: 0 if it does not exist. */
int entries_remove(struct cacheq *cacheq, MDB_txn *txn, const MDB_val *key, uint64_t *due);
/* Reports to watchers that the entry with this database key was set or removed. */
int entries_changed(const struct apply_context *context, enum change_kind kind, const MDB_val *key,
                    struct slice value, uint64_t due);

/* Removes entries that are due at context->stamp_ms, earliest first. It stops when *removed reaches
 * limit or used_bytes is at most enough_bytes. Adds to *removed. */
int entries_expire(struct cacheq *cacheq, const struct apply_context *context, unsigned limit,
                   uint64_t enough_bytes, unsigned *removed);
/* Removes the entry that evictable_first finds for this scope, or for NULL. Returns E_NOT_FOUND if
 * there is none. */
int entries_evict(struct cacheq *cacheq, const struct apply_context *context,
                  const struct scope *scope);

#endif
