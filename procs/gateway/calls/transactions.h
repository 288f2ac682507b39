/* transactions.h - POST /transaction: what transactions.c, which proposes one, leaves for
 * transactions_answer.c.
 *
 * The handlers of each call's own row parse it and answer it (request_init_call). These files only
 * sort the commands into a part for each worker, and the results back into the client's order.
 */
#ifndef INSI_GATEWAY_TRANSACTIONS_H
#define INSI_GATEWAY_TRANSACTIONS_H

#include "procs/gateway/calls/copying.h"

struct transaction_call { /* the members of its request that its answer needs */
    const struct route *route;
    const struct body_value *object;
    struct slice kept;
    bool is_list;
};

struct transaction {                       /* request->own */
    const struct body_value *next, *end;   /* the calls that are not packed yet */
    struct loans lists[PROC_WORKER_COUNT]; /* of packed calls, by PROC_WORKER_SLOT */
    unsigned workers;                      /* that get a part, as PROC_WORKER_BIT */
    unsigned rated[RATE_CLASS_COUNT];      /* calls for each rate limit */
    unsigned items;                        /* of all batches, lists of ids and pops */
    bool writes;                           /* it has more than reads and checks */
    uint64_t copied_bytes;                 /* an estimate */
    struct copying *copying;
    unsigned count;
    struct transaction_call calls[];
};

#endif
