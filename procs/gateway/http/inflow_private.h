/* inflow_private.h - what inflow.c offers to the rest of this folder, above all to its sources:
 * http1_inflow.c and http2_request.c. */
#ifndef INSI_GATEWAY_INFLOW_PRIVATE_H
#define INSI_GATEWAY_INFLOW_PRIVATE_H

#include "base/buf.h"
#include "procs/gateway/http/http.h"
#include "procs/gateway/http/inflow.h"

struct inflow_source {
    /* Lets the client send what fits. Called at the start, and when the handler has taken bytes. */
    void (*invite)(struct inflow *inflow);
    /* The answer begins; slot is as for h2o_add_ostream. May be NULL. */
    void (*on_answer)(struct inflow *inflow, h2o_ostream_t **slot);
};

struct inflow {
    h2o_linklist_t link; /* in its connection */
    struct http *http;
    h2o_req_t *request;
    const struct inflow_source *source;
    uint64_t length, arrived;
    struct buf bytes;
    size_t taken;      /* from the front of bytes */
    size_t room;       /* its part of http->inflow_room */
    size_t early;      /* its part of http->inflow_early */
    int64_t credit_ns; /* how long the client may still keep the handler waiting */
    bool wants_continue, is_complete, is_answered;
    struct inflow_fault fault; /* without a message: none */
    inflow_fn *ready;          /* NULL: not started */
    void *arg;
    h2o_timeout_entry_t wake;
};

/* size: of the source's own struct, which begins with a struct inflow. The rest starts as zeros. */
struct inflow *inflow_new(h2o_req_t *request, const struct inflow_source *source, size_t size,
                          uint64_t length);
struct inflow *inflow_find(const h2o_req_t *request); /* NULL: its body is not streamed */

void inflow_add(struct inflow *inflow, struct slice bytes);
void inflow_end(struct inflow *inflow);
void inflow_fail(struct inflow *inflow, enum reply_error error, const char *message);

/* How many more bytes the client should send now. */
size_t inflow_space(const struct inflow *inflow);

/* Every HTTP_SWEEP_MS, for any request: a body that arrives too slowly fails. */
void inflow_sweep(const h2o_req_t *request);

void inflow_register(h2o_pathconf_t *path);

#endif
