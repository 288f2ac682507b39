/* http1_inflow.h - reads a streamed body (inflow.h) that http1.h has hidden from h2o. */
#ifndef INSI_GATEWAY_HTTP1_INFLOW_H
#define INSI_GATEWAY_HTTP1_INFLOW_H

#include <h2o.h>

/* For each request that h2o hands over. Does nothing if no body was hidden. */
void http1_inflow_open(h2o_req_t *request);

#endif
