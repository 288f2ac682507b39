/* chunked.h - decodes the chunked transfer coding (RFC 9112, section 7.1), in pieces of any size.
 *
 * Every line must end with CR LF, so that a proxy cannot see another end of the body than we do.
 * Extensions and trailers are skipped, up to LIMIT_HEADER_BYTES between two bytes of content.
 */
#ifndef INSI_GATEWAY_CHUNKED_H
#define INSI_GATEWAY_CHUNKED_H

#include <stdint.h>

#include "base/slice.h"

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
