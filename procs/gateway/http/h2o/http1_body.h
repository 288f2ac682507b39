/* http1_body.h - reads a streamed body (body_stream.h) that http1.h has hidden from h2o. */
#ifndef INSI_GATEWAY_HTTP1_BODY_H
#define INSI_GATEWAY_HTTP1_BODY_H

#include <h2o.h>

/* For each request that h2o hands over. Does nothing if no body was hidden. */
void http1_body_open(h2o_req_t *request);

#endif
