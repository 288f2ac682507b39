/* transactions.h - POST /transaction: what transactions.c, which proposes one, leaves for
 * transactions_answer.c.
 *
 * The handlers of each call's own row parse it and answer it (request_init_call). These files only
 * sort the commands into a part for each worker, and the results back into the client's order.
 *
 * A write that comes alone and has conditions is a transaction of one call (checks.h). It keeps its
 * own row, and gets the answer of that call.
 */
#ifndef INSI_GATEWAY_TRANSACTIONS_H
#define INSI_GATEWAY_TRANSACTIONS_H

#include "procs/gateway/request/copying.h"

/* What the answer needs of a call, or of the check for one of its conditions. */
struct transaction_command {
    const struct route *route;
    const struct body_value *object;
    struct slice key;
    unsigned place; /* of the call in the client's list */
    unsigned items;
    bool is_list;
    bool is_condition;
};

struct transaction {                            /* request->own */
    const struct body_value *next, *end;        /* the calls that are not packed yet */
    struct gather_buf lists[PROC_WORKER_COUNT]; /* of packed commands, by PROC_WORKER_SLOT */
    unsigned lengths[PROC_WORKER_COUNT];        /* of those lists, in commands */
    unsigned workers;                           /* that get a part, as PROC_WORKER_BIT */
    unsigned rated[RATE_CLASS_COUNT];           /* calls for each rate limit */
    unsigned items;                             /* of all batches, lists of ids and pops */
    bool writes;                                /* it has more than reads and checks */
    bool is_one_write;                          /* the client has sent the call alone */
    uint64_t copied_bytes;                      /* an estimate */
    struct copying *copying;
    unsigned calls, count; /* that are packed; count: of commands */
    struct transaction_command commands[];
};

/* Builds the answer to the outcome of the entry. */
void transactions_answer(struct request *request, const struct inflight_outcome *outcome);

/* Refuses the request with the refusal of the call at this place. */
void transactions_refuse(struct request *request, const struct request *call, unsigned place);

#endif
