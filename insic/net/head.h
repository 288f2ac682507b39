/* head.h - the headers of a response that insic reads.
 *
 * libcurl keeps headers itself only from 7.83 on, so insic parses the lines that it passes on.
 */
#ifndef INSI_INSIC_NET_HEAD_H
#define INSI_INSIC_NET_HEAD_H

#include <stddef.h>

#include "base/node/missing.h"

#define HEAD_BYTES_MAX (1u << 20) /* libcurl stores trailers, and some versions have no limit */

enum head_field {
    HEAD_RETRY,
    HEAD_NODE,
    HEAD_ABSENT,
    HEAD_LEARNER,
    HEAD_TYPE,
    HEAD_INDEX,
    HEAD_TTL,
    HEAD_FIELD_COUNT
};

struct head {
    size_t bytes; /* the size of all lines; above HEAD_BYTES_MAX, the request fails */
    char values[HEAD_FIELD_COUNT][MISSING_LIST_BYTES]; /* the longest of them; "": missing */
};

/* For CURLOPT_HEADERFUNCTION, with a zeroed struct head as arg. The first printable value of a
 * header counts. */
size_t head_on_line(char *line, size_t size, size_t count, void *arg);

#endif
