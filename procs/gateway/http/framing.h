/* framing.h - where the head and the body of an HTTP/1 request end.
 *
 * h2o takes the first Content-Length of several, and Transfer-Encoding before any of them. A proxy
 * may choose differently, and would then treat a part of a body as another client's request
 * (request smuggling, RFC 9112 section 11.2). Such requests are refused, and their connection is
 * closed.
 */
#ifndef INSI_GATEWAY_HTTP_FRAMING_H
#define INSI_GATEWAY_HTTP_FRAMING_H

#include <stdint.h>

#include <h2o.h>

#include "base/slice.h"

struct http_framing { /* the body that a head announces */
    size_t head_len;  /* 0: this struct is not set */
    uint64_t length;  /* the body's size, unless it is chunked */
    bool is_chunked, wants_continue;
};

bool http_framing_is_clear(const h2o_req_t *request);

/* The announced length of head and body, from the bytes that have arrived. 0: it is unknown. */
size_t http_framing_length(const char *bytes, size_t len);

/* The length of the head at the front of bytes, with its empty line. 0: it is not complete. */
size_t http_framing_head(const char *bytes, size_t len);

/* The first two words of a head. False: it has none. */
bool http_framing_target(struct slice head, struct slice *method, struct slice *target);

/* Rewrites a head in place, so that it announces an empty body and expects nothing. *out is what it
 * announced before. A head without a body, or one that has to be refused, changes neither. */
void http_framing_hide_body(char *head, size_t len, struct http_framing *out);

/* ---- chunks ---- */

/* Decodes the chunked transfer coding (RFC 9112, section 7.1), in pieces of any size.
 *
 * Every line must end with CR LF, so that a proxy cannot see another end of the body than we do.
 * Extensions and trailers are skipped, up to LIMIT_HEADER_BYTES between two bytes of content.
 */

enum chunked_state {
    CHUNKED_SIZE_BEGIN,
    CHUNKED_SIZE,
    CHUNKED_EXTENSION,
    CHUNKED_CONTENT,
    CHUNKED_CONTENT_END,
    CHUNKED_TRAILER_BEGIN,
    CHUNKED_TRAILER,
    CHUNKED_LINE_FEED,
    CHUNKED_COMPLETE,
    CHUNKED_MALFORMED
};

struct chunked { /* starts as zeros */
    enum chunked_state state, after_line;
    uint64_t left;    /* bytes of this chunk */
    unsigned skipped; /* bytes since the last content */
};

/* Removes bytes from the front of *input, and returns the next run of content among them. The run
 * is empty if the input is used up, or the state is CHUNKED_COMPLETE or CHUNKED_MALFORMED. */
struct slice chunked_next(struct chunked *chunked, struct slice *input);

#endif
