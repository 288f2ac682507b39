/* remembered.h - what the two tables for idempotent writes have in common: that of keys
 * (idempotency.h) and that of slots (slots.h). once.h has the rules for both. */
#ifndef INSI_PROCS_WORKER_APPLY_REMEMBERED_H
#define INSI_PROCS_WORKER_APPLY_REMEMBERED_H

#include "base/error.h"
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
    uint64_t count;
    uint64_t large_bytes;  /* the large results, except ... */
    uint64_t merged_bytes; /* ... those of merged pipelines, which are stored as E_MERGED */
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

/* The usage of one result. */
static inline struct remembered_use remembered_use_of(int error, uint32_t large_bytes)
{
    return error == E_MERGED ? (struct remembered_use){.count = 1, .merged_bytes = large_bytes}
                             : (struct remembered_use){.count = 1, .large_bytes = large_bytes};
}

static inline struct remembered_use remembered_result_use(const struct session_result *result)
{
    return remembered_use_of(result->error, remembered_large_bytes(result->detail));
}

static inline void remembered_add(struct remembered_use *sum, struct remembered_use use)
{
    sum->count += use.count;
    sum->large_bytes += use.large_bytes;
    sum->merged_bytes += use.merged_bytes;
}

/* The numbers may wrap around. Adding such a difference to a sum still gives the right result. */
static inline void remembered_subtract(struct remembered_use *sum, struct remembered_use use)
{
    sum->count -= use.count;
    sum->large_bytes -= use.large_bytes;
    sum->merged_bytes -= use.merged_bytes;
}

#endif
