/* worker_worker.h - the one message between two state workers of a node.
 *
 * VERDICTS says what the sender knows of the entries that it shares with the receiver. Each message
 * replaces the one before. procs/worker/apply/verdicts.h says when it is sent, and what follows
 * from it.
 */
#ifndef INSI_IPC_WORKER_WORKER_H
#define INSI_IPC_WORKER_WORKER_H

#include "ipc/link.h"

#define VERDICTS_REFUSED_MAX 256

struct msg_verdicts {
    uint64_t applied_index;   /* the sender has applied, and needs no verdicts, up to here */
    uint64_t forgotten_index; /* the sender no longer knows the outcomes up to here */
    /* The entries in (from_index, decided_index] were applied, except those in `refused`. */
    uint64_t from_index, decided_index;
    /* The sender accepts each entry in (decided_index, accepted_index], provided that all earlier
     * ones in this range are applied. */
    uint64_t accepted_index;
    uint32_t refused_count;
    uint64_t refused[VERDICTS_REFUSED_MAX];
};
int msg_verdicts_send(struct link *link, const struct msg_verdicts *msg);
int msg_verdicts_decode(struct msg_verdicts *msg, struct unpack *body);

#endif
