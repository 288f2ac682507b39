/* quota.h - the limits of each scope, and how much it uses. Numbers as in keys.h.
 *
 *   quotas  scope(16) -> limit(8) used(8) for each quota_kind, and dropped_index(8)
 *   owners  id(8)     -> scope(16)    the scope of a queue; only in volatile.mdb
 *   meta    "census"  how much of older data is counted (procs/worker/apply/usage.h)
 *
 * Each map has all limits of a scope, but only the use of its own data. A scope without limits and
 * data has no record. Functions return 0, E_IO or E_CORRUPT.
 */
#ifndef INSI_SHM_QUOTA_H
#define INSI_SHM_QUOTA_H

#include "shm/map/map.h"
#include "shm/records/keys.h"

enum quota_kind {               /* the order is that of maps and of the log */
                  QUOTA_VALUES, /* also counters and locks */
                  QUOTA_CACHE,
                  QUOTA_QUEUES,
                  QUOTA_BLOBS,
                  QUOTA_EVENTS,
                  QUOTA_REQUESTS,    /* gateways count this and the next one, */
                  QUOTA_SUBSCRIBERS, /* so their use is 0 in the maps */
                  QUOTA_KINDS
};

#define QUOTA_NONE UINT64_MAX
#define QUOTA_KEPT (UINT64_MAX - 1) /* in a QUOTA_SET: the limit stays as it is */

struct quota {
    uint64_t limit[QUOTA_KINDS], used[QUOTA_KINDS];
    uint64_t dropped_index; /* the limit has dropped the scope's events up to this index */
};

const char *quota_name(enum quota_kind kind); /* as in the API: "value_bytes" */

struct quota quota_blank(void); /* no limits, no use */
[[nodiscard]] int quota_get(const struct map *map, MDB_txn *txn, const struct scope *scope,
                            struct quota *out);
[[nodiscard]] int quota_put(const struct map *map, MDB_txn *txn, const struct scope *scope,
                            const struct quota *quota); /* for the writer */

/* Visits the records in the order of their scopes, until visit returns false. */
typedef bool quota_visit_fn(const struct scope *scope, const struct quota *quota, void *arg);
[[nodiscard]] int quota_scan(const struct map *map, MDB_txn *txn, quota_visit_fn *visit, void *arg);

#define QUOTA_BACKFILL_DONE UINT8_MAX

struct quota_backfill { /* stored as it is; all zeros: nothing is counted */
    uint8_t stage;      /* how many databases are counted, or QUOTA_BACKFILL_DONE */
    uint8_t key_len[4];
    uint8_t key[KEY_SCOPED_BYTES]; /* the next database is counted up to, but without, this key */
};
[[nodiscard]] int quota_backfill_get(const struct map *map, MDB_txn *txn,
                                     struct quota_backfill *out);
[[nodiscard]] int quota_backfill_put(const struct map *map, MDB_txn *txn,
                                     const struct quota_backfill *backfill);

#endif
