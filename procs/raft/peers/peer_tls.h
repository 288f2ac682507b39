/* peer_tls.h - TLS between nodes, with certificates checked in both directions.
 *
 * Both ends show the configured certificate, and accept any certificate that the configured CA has
 * signed, whatever its purpose. The node that dials also requires that the certificate is for the
 * host that it dialed, or for the node's clientDomain. The MAC of the frames proves which node it
 * is, and that it belongs to the cluster.
 */
#ifndef INSI_RAFT_PEER_TLS_H
#define INSI_RAFT_PEER_TLS_H

#include <openssl/ssl.h>

#include "base/node/tls_files.h"

struct peer_tls;

/* E_INVALID: a file cannot be used. Logged with the reason. */
int peer_tls_new(struct peer_tls **out, const struct tls_files *files);
void peer_tls_free(struct peer_tls **tls);

/* Creates a session on a connected descriptor. The caller frees it. It may outlive tls. */
SSL *peer_tls_begin(const struct peer_tls *tls, int fd, bool dials);

/* For a node that dialed, after the handshake. domain: "" if there is none. */
bool peer_tls_fits(SSL *session, const char *host, const char *domain);

/* With TLS 1.3, a dialer learns only from its first read that its certificate was refused. */
bool peer_tls_is_refused(void);

/* Why the handshake of this session failed. Clears OpenSSL's errors of this thread. */
#define PEER_TLS_REASON_BYTES 160
void peer_tls_reason(SSL *session, char out[PEER_TLS_REASON_BYTES]);

#endif
