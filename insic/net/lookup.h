/* lookup.h - the addresses of the servers' host names, for the whole process.
 *
 * The resolver waits five seconds for a dead name server, which is longer than most attempts at a
 * node may take. libcurl would abandon its lookup with the attempt, so none would ever end. These
 * lookups run in threads that outlive a request, and the first use of one name begins them all.
 *
 * A result is renewed after a minute, or after a failed request. If that takes long, or the name
 * servers fail, the last result still counts. A name that is no longer known keeps its addresses
 * until a request fails. A name without addresses is left to libcurl.
 *
 * The functions are thread-safe, work after a fork, and do nothing for a lookup that is NULL.
 */
#ifndef INSI_INSIC_NET_LOOKUP_H
#define INSI_INSIC_NET_LOOKUP_H

#include <curl/curl.h>
#include <stdint.h>

struct lookup;

/* host is as in a URL. Returns NULL for an address, and for a name that libcurl treats in its own
 * way. The result lasts until the process ends. */
struct lookup *lookup_new(const char *host, unsigned port);

/* Begins the lookup if it is due, and waits for up to wait_ms. The first one is awaited until it is
 * patience_ms old, and later ones only briefly. Returns 0 if the request can begin, E_BUSY if the
 * caller should call again, or E_TIMEOUT if the patience has ended during this call. */
int lookup_wait(struct lookup *lookup, uint64_t patience_ms, int wait_ms);

/* Whether a lookup has ended, and no address is known. */
bool lookup_has_failed(struct lookup *lookup);

/* Appends the present result to a list for CURLOPT_RESOLVE, and returns the list. */
struct curl_slist *lookup_append(struct lookup *lookup, struct curl_slist *list);

/* Makes the lookup due, because the server may have moved. */
void lookup_expire(struct lookup *lookup);

#endif
