/* http2_head.h - turns the header fields of an HTTP/2 request into h2o's request, and checks them
 * (RFC 9113, 8.2 and 8.3).
 *
 * nghttp2 can check fields and lengths itself, but it answers every fault with a bare reset. Our
 * clients get a 400 that names the cause where that is possible, as they do over HTTP/1.
 *
 * HPACK can repeat a field of 4 KiB in one byte. So nothing is copied beyond LIMIT_HEADER_BYTES and
 * H2O_MAX_HEADERS, and trailers are never copied.
 */
#ifndef INSI_GATEWAY_HTTP2_HEAD_H
#define INSI_GATEWAY_HTTP2_HEAD_H

#include <stdbool.h>
#include <stdint.h>

#include <h2o.h>

#include "base/slice.h"

struct http2_head {      /* starts as zeros */
    size_t bytes;        /* of all fields so far */
    unsigned pseudo;     /* a bit for each pseudo-header that has arrived */
    bool has_regular;    /* no pseudo-header may follow */
    bool has_length;     /* Content-Length has arrived */
    uint64_t length;     /* its value */
    const char *refusal; /* NULL, or the message of a 400 */
};

/* Copies a field into the request. False: the request is malformed; reset its stream. */
bool http2_head_add(struct http2_head *head, h2o_req_t *request, struct slice name,
                    struct slice value);

/* Call after the last field. False: the request is malformed. */
bool http2_head_end(const struct http2_head *head, h2o_req_t *request);

/* Whether a field of this name may be in the trailers. */
bool http2_head_allows_trailer(struct slice name);

#endif
