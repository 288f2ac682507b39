/* remembered.h - what the two tables for idempotent writes have in common: that of keys
 * (idempotency.h) and that of slots (slots.h). once.h has the rules for both. */
#ifndef INSI_PROCS_WORKER_APPLY_REMEMBERED_H
#define INSI_PROCS_WORKER_APPLY_REMEMBERED_H

#include "procs/worker/apply/sessions.h"

#define IDEMPOTENCY_MS 600000       /* a result is remembered for this long, in cluster time */
#define IDEMPOTENCY_SMALL_BYTES 256 /* a longer detail is large */

struct remembered {  /* the result of one write */
    uint32_t holder; /* a hash of its scope; 0: it names none */
    uint64_t number; /* sequence number in its slot; 0 for a key */
    uint64_t body_hash;
    uint64_t stamp_ms;
    struct session_result result;
};

struct remembered_use { /* usage of a table */
    uint64_t count, large_bytes;
};

struct remembered_uses {
    struct remembered_use of_all, of_holder;
};

static inline bool remembered_is_known(uint64_t written_ms, uint64_t stamp_ms)
{
    return stamp_ms < written_ms + IDEMPOTENCY_MS;
}

static inline uint32_t remembered_large_bytes(struct slice detail)
{
    return detail.len > IDEMPOTENCY_SMALL_BYTES ? (uint32_t)detail.len : 0;
}

#endif
