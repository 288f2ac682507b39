/* url.h - query strings of requests. */
#ifndef INSI_INSIC_NET_URL_H
#define INSI_INSIC_NET_URL_H

#include "base/buf.h"

/* Appends the text, and percent-encodes every byte except the unreserved ones of RFC 3986: letters,
 * digits, '-', '.', '_' and '~'. */
void url_encode(struct buf *out, const char *text);

/* Appends "?name=value", or "&name=value" if the query is not empty. The value is encoded. */
void url_add_text(struct buf *query, const char *name, const char *value);
void url_add_number(struct buf *query, const char *name, unsigned long long value);

/* A whole query from pairs of name and value. A pair whose value is NULL is left out. The caller
 * frees the result. */
#define URL_QUERY(...) url_query((const char *const[]){__VA_ARGS__, NULL})
char *url_query(const char *const *pairs);

#endif
