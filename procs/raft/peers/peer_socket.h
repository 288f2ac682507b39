/* peer_socket.h - a stream between two nodes that never blocks: TCP, or TLS over TCP.
 *
 * The kernel notices a peer that vanishes. The connection ends if sent data is not acknowledged for
 * PEER_SILENCE_MS, or if a silent peer does not answer the kernel's keepalive probes.
 */
#ifndef INSI_RAFT_PEER_SOCKET_H
#define INSI_RAFT_PEER_SOCKET_H

#include <openssl/ssl.h>

#include "procs/raft/peers/peer_address.h"

#define PEER_SILENCE_MS 3000

struct peer_socket {
    int fd;            /* -1: closed */
    SSL *session;      /* NULL: no TLS */
    bool in_handshake; /* the handshake is not complete */
    bool wants_write;  /* the last call could continue when the descriptor is writable */
};

void peer_socket_init(struct peer_socket *socket);
/* Starts to connect; E_IO. */
int peer_socket_dial(struct peer_socket *socket, const struct peer_sockaddr *to);
/* To be called when the socket is writable: 0, E_IO with errno. */
int peer_socket_dialed(struct peer_socket *socket);
void peer_socket_adopt(struct peer_socket *socket, int fd);        /* an accepted connection */
void peer_socket_secure(struct peer_socket *socket, SSL *session); /* takes ownership */
/* Continues the handshake. 0: it is complete. E_BUSY: not yet. E_DENIED: one end refused the other;
 * see peer_tls_reason. E_CLOSED, E_IO: the connection ended before any refusal was read. */
int peer_socket_handshake(struct peer_socket *socket);

/* 0 with *done bytes; 0 bytes if it would block. E_CLOSED, E_IO: the connection is over. */
int peer_socket_read(struct peer_socket *socket, void *out, size_t capacity, size_t *done);
int peer_socket_write(struct peer_socket *socket, const void *data, size_t len, size_t *done);
/* Whether bytes are already buffered, so that the descriptor does not announce them. */
bool peer_socket_has_more(const struct peer_socket *socket);

void peer_socket_close(struct peer_socket *socket);

/* Opens a listening descriptor. E_IO with errno. */
int peer_socket_listen(const struct peer_sockaddr *at, int *out);

#endif
