/* endpoints.h - reads --endpoint, which takes the URLs of the libraries
 * (docs/reference/clients.md).
 *
 * No error quotes a URL, because any part of a wrong one may be the token. */
#ifndef INSI_INSIC_NET_ENDPOINTS_H
#define INSI_INSIC_NET_ENDPOINTS_H

#include "base/limits.h"

struct endpoints {
    char *urls[LIMIT_NODES]; /* of HTTP or HTTPS, up to the API's own path, without a last '/' */
    unsigned count;
    char *token, *ca; /* the first of each; nullptr: none */
};

/* Reads URLs with ',' or ';' between them. If none has a host, INSI_ENDPOINT names the servers.
 * Returns E_USAGE after reporting the error. Call endpoints_fini in both cases. */
int endpoints_parse(struct endpoints *endpoints, const char *text);
void endpoints_fini(struct endpoints *endpoints);

/* Whether a URL is one of HTTP or HTTPS with a host, and without a user or a fragment. */
bool endpoints_is_http(const char *url, bool may_have_query);

#endif
