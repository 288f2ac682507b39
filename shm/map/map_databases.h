/* map_databases.h - the databases that maps have. map.c has their names in the files, and
 * shm/records/keys.h their layouts. */
#ifndef INSI_SHM_MAP_MAP_DATABASES_H
#define INSI_SHM_MAP_MAP_DATABASES_H

enum map_database {
    MAP_META,
    MAP_SESSIONS,
    MAP_PIECES,
    MAP_IDEMPOTENCY,
    MAP_SLOTS,
    MAP_SLOT_DUES,
    MAP_SLOT_USES,
    MAP_VALUES_DB,
    MAP_APIKEYS,
    MAP_APIKEY_ORDER,
    MAP_SCOPE_APIKEYS,
    MAP_APIKEY_EXPIRY,
    MAP_KEYLESS,
    MAP_DELETED_SCOPES,
    MAP_ATOMICS,
    MAP_LOCKS,
    MAP_LOCK_WAKES,
    MAP_BLOBS,
    MAP_BLOB_PIECES,
    MAP_BLOB_LOOSE,
    MAP_BLOB_DUES,
    MAP_CACHE,
    MAP_DEADLINES,
    MAP_QUEUES,
    MAP_ITEMS,
    MAP_WAITERS,
    MAP_WAITING,
    MAP_DELETED,
    MAP_LEASED,
    MAP_QUEUE_TIMERS,
    MAP_WAKES,
    MAP_ACKED,
    MAP_TAKEN,
    MAP_JOBS,
    MAP_UNIQUE,
    MAP_BLOCKED,
    MAP_ORDER_KEYS,
    MAP_SUSPECTS,
    MAP_HOLDS,
    MAP_EXPIRIES,
    MAP_ORIGINS,
    MAP_BATCHES,
    MAP_BATCH_NAMES,
    MAP_PARTS,
    MAP_FAILURES,
    MAP_JOURNALS,
    MAP_FAIR,
    MAP_RUNS,
    MAP_RUN_JOBS,
    MAP_LEDGERS,
    MAP_EVICTABLE,
    MAP_EVICTABLE_RANKS,
    MAP_ACKED_ORDER,
    MAP_GROUPS,
    MAP_GROUP_TOPICS,
    MAP_RING,
    MAP_REFUSALS,
    MAP_QUOTAS,
    MAP_OWNERS,
    MAP_CHANGES, /* not part of the state: shm/records/changes.h */
    MAP_BEFORE,  /* not part of the state: shm/map/map_copy.h */
    MAP_DATABASE_COUNT
};

/* In "meta": see procs/worker/apply/applier.h. */
#define MAP_META_STATE_HASH "state_hash" /* a number */
#define MAP_META_LINEAGE "lineage"       /* the id of the cluster whose log the state comes from */
#define MAP_META_LEVEL "level"           /* the cluster's */
#define MAP_META_RAISED "raised_ms"      /* the stamp of the raise that reached level 3 */
#define MAP_META_RAISED_7 "raised_7_ms"  /* the stamp of the raise that reached level 7 */
#define MAP_META_CHANGES "changes"       /* not part of the state */
#define MAP_META_CHECKSUM "checksum"     /* not part of the state */

#endif
