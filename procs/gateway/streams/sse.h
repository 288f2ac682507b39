/* sse.h - a subscriber that receives Server-Sent Events (WHATWG HTML, 9.2) in the answer
 * to its request, over HTTP/1.1 (chunked) or HTTP/2.
 *
 * The request lasts, and the subscriber ends with it. A stream has no codes: when the
 * subscriber ends, the answer ends, and so does an HTTP/1 connection.
 */
#ifndef INSI_GATEWAY_SSE_H
#define INSI_GATEWAY_SSE_H

#include "procs/gateway/http/http_request.h"
#include "procs/gateway/streams/subscriber.h"

#define SSE_RETRY_MS 1000 /* a browser's reconnect delay */

/* Begins the answer. The subscriber is OPENING. origin is the web origin that is allowed to read
 * it, or empty. */
void sse_open(http_request_t *http, struct subscriber *subscriber, struct slice origin);

#endif
