/* query.h - a strict parser for the query of a request.
 *
 * name=value pairs separated by '&', as HTML forms, curl --data-urlencode and every HTTP library
 * write them: '+' and %20 are a space, %2B is a plus. Decoded once. The parser refuses broken
 * escapes, NUL, invalid UTF-8, a name that comes twice, and more than QUERY_PARAMETERS_MAX pairs. A
 * name without '=' has an empty value. Names that nobody asks for are ignored.
 */
#ifndef INSI_GATEWAY_QUERY_H
#define INSI_GATEWAY_QUERY_H

#include <stdint.h>

#include "base/slice.h"

#define QUERY_PARAMETERS_MAX 32

struct query_parameter {
    struct slice name, value; /* decoded */
};

struct query {
    unsigned count;
    struct query_parameter parameters[QUERY_PARAMETERS_MAX];
};

/* Decodes text (what follows the '?') into space, which holds text.len bytes and must outlive the
 * query. Returns NULL, or a static error message. */
const char *query_parse(struct query *query, struct slice text, char *space);
/* Like query_parse, but the name `repeated` may come several times. NULL: none may. */
const char *query_parse_list(struct query *query, struct slice text, char *space,
                             const char *repeated);

/* Decodes a part of a path by the same rules, except that '+' is a plus. False: it is refused. */
bool query_decode_path(struct slice text, char *space, struct slice *out);

/* False when there is no such parameter. */
bool query_find(const struct query *query, const char *name, struct slice *value);

#endif
