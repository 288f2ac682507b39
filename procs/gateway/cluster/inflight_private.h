/* inflight_private.h - shared by inflight.c (proposals) and inflight_session.c (the session). */
#ifndef INSI_GATEWAY_INFLIGHT_PRIVATE_H
#define INSI_GATEWAY_INFLIGHT_PRIVATE_H

#include "base/buf.h"
#include "base/check.h"
#include "base/limits.h"
#include "procs/gateway/cluster/inflight.h"

#define INFLIGHT_ORIGINS 4096
#define INFLIGHT_FIRST_SEQUENCE 2 /* 1 opens the session */
#define INFLIGHT_EVERY_WORKER ((1u << PROC_WORKER_COUNT) - 1)
#define INFLIGHT_NEVER UINT64_MAX

struct slot {
    uint8_t *entry;
    size_t len;
    uint64_t deadline_ns;   /* INFLIGHT_NEVER: its owner ends it */
    uint64_t sent_ns;       /* when it was last sent; of a waiting pop: last recalled */
    inflight_done_fn *done; /* NULL: the client has left */
    void *arg;
    uint64_t index;
    struct inflight_outcome *parts; /* copies of the results of several workers; NULL: none */
    uint32_t alive;
    uint32_t level; /* the lowest level that has its commands */
    uint16_t origin;
    uint8_t waiting; /* workers whose result is missing */
    uint8_t workers; /* all workers that it concerns */
    bool is_open, is_parked, is_lost, is_recalled;
    bool may_wait, is_waiting; /* it is a pop; it was applied and waits for its final result */
    int error;                 /* of the first worker that reported one */
    int refusal;               /* of the last REFUSE */
};

struct inflight {
    struct inflight_wire wire;
    uint64_t session;
    uint64_t next, floor; /* sequences; equal: nothing open */
    uint64_t timed;       /* nothing open below has a deadline */
    struct slot *slots;
    uint16_t origins[INFLIGHT_ORIGINS + 1]; /* the last one is for INFLIGHT_NO_ORIGIN */
    struct buf scratch;
    size_t bytes;
    unsigned open_count, parked_count, alive_count;
    uint64_t retry_ns;  /* 0: there is nothing to retry */
    uint64_t recall_ns; /* 0: nothing is under way */
    uint64_t recall_interval_ms;

    bool leader_is_known;

    unsigned confirmed;       /* workers that know our session */
    uint64_t ask_sequence;    /* of the current opening; always below the floor */
    uint64_t ask_again_ns;    /* when the other workers are asked again */
    uint64_t ask_interval_ms; /* how long to wait before the next attempt */
    bool is_expired;
};

static inline unsigned inflight_worker_bit(enum proc worker)
{
    CHECK(worker >= PROC_FIRST_WORKER && worker <= PROC_LAST_WORKER);
    return 1u << PROC_WORKER_SLOT(worker);
}

static inline struct slot *inflight_slot(const struct inflight *inflight, uint64_t sequence)
{
    return &inflight->slots[sequence % LIMIT_SESSION_WINDOW];
}

/* Returns NULL if it is not open. */
static inline struct slot *inflight_find(const struct inflight *inflight, uint64_t sequence)
{
    if (sequence < inflight->floor || sequence >= inflight->next)
        return NULL;
    struct slot *slot = inflight_slot(inflight, sequence);
    return slot->is_open ? slot : NULL;
}

static inline uint64_t inflight_now(const struct inflight *inflight)
{
    return inflight->wire.now_ns(inflight->wire.arg);
}

/* No copy can ever be applied. */
static inline bool slot_is_clean(const struct slot *slot)
{
    return slot->alive == 0 && !slot->is_lost;
}

static inline void slot_park(struct inflight *inflight, struct slot *slot, bool is_parked)
{
    inflight->parked_count += (unsigned)is_parked - (unsigned)slot->is_parked;
    slot->is_parked = is_parked;
}

static inline void slot_set_alive(struct inflight *inflight, struct slot *slot, uint32_t alive)
{
    inflight->alive_count += alive - slot->alive;
    slot->alive = alive;
}

/* Forgets the results that some workers have sent, and waits for all of them again. */
void slot_forget_results(struct slot *slot);

/* Ends the proposal and calls done. */
void slot_finish(struct inflight *inflight, struct slot *slot, int error, struct slice detail);

/* Sends parked proposals that may be sent, the oldest first, until the link accepts no more or
 * budget bytes are sent. */
void inflight_send_parked(struct inflight *inflight, size_t budget);

/* Encodes the entry into the slot. E_TOO_LARGE. */
int inflight_encode(struct inflight *inflight, const struct entry *entry, struct slot *slot);

/* ---- inflight_session.c ---- */

void inflight_ask_at_once(struct inflight *inflight);
/* The workers that have not confirmed the session, as bits. */
unsigned inflight_strangers(const struct inflight *inflight);

/* Asks the workers that have not confirmed our session to open it. */
void inflight_open_session(struct inflight *inflight);

/* The opening was refused for good. So the proposals that wait for it are refused too, and were
 * certainly not applied. */
void inflight_fail_waiting(struct inflight *inflight, int error);

/* The answer of a worker (bit) shows that it has forgotten our session, or that it knows it. */
void inflight_on_forgotten(struct inflight *inflight, struct slot *slot, unsigned bit);
void inflight_on_known(struct inflight *inflight, unsigned bit);

#endif
