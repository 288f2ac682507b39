/* peer_socket.c - non-blocking reads and writes, with or without TLS. */
#include "procs/raft/peers/peer_socket.h"

#include <errno.h>
#include <limits.h>
#include <netinet/tcp.h>
#include <openssl/err.h>
#include <unistd.h>

#include "base/check.h"
#include "base/error.h"

#define SOCKET_BACKLOG 128
#define SOCKET_IDLE_S 15 /* after this silence, the kernel probes the peer ... */
#define SOCKET_ASK_S 5   /* ... again after this pause ... */
#define SOCKET_ASKS 3    /* ... this many times */

void peer_socket_init(struct peer_socket *socket)
{
    *socket = (struct peer_socket){.fd = -1};
}

/* Ignores errors: they mean that the connection has already ended. */
static void peer_socket_set(int fd, int level, int name, int value)
{
    (void)setsockopt(fd, level, name, &value, sizeof(value));
}

static void peer_socket_tune(int fd)
{
    peer_socket_set(fd, IPPROTO_TCP, TCP_NODELAY, 1);
    peer_socket_set(fd, SOL_SOCKET, SO_KEEPALIVE, 1);
    peer_socket_set(fd, IPPROTO_TCP, TCP_KEEPIDLE, SOCKET_IDLE_S);
    peer_socket_set(fd, IPPROTO_TCP, TCP_KEEPINTVL, SOCKET_ASK_S);
    peer_socket_set(fd, IPPROTO_TCP, TCP_KEEPCNT, SOCKET_ASKS);
}

int peer_socket_dial(struct peer_socket *socket_, const struct peer_sockaddr *to)
{
    CHECK(socket_->fd < 0);
    int fd = socket(to->storage.ss_family, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    if (fd < 0)
        return E_IO;
    peer_socket_tune(fd);
    /* Only the sender needs this: the receiver never waits for an acknowledgement. */
    peer_socket_set(fd, IPPROTO_TCP, TCP_USER_TIMEOUT, PEER_SILENCE_MS);
    if (connect(fd, (const struct sockaddr *)&to->storage, to->len) != 0 && errno != EINPROGRESS) {
        int saved = errno;
        close(fd);
        errno = saved;
        return E_IO;
    }
    *socket_ = (struct peer_socket){.fd = fd, .wants_write = true};
    return 0;
}

int peer_socket_dialed(struct peer_socket *socket)
{
    int error = 0;
    socklen_t len = sizeof(error);
    if (getsockopt(socket->fd, SOL_SOCKET, SO_ERROR, &error, &len) != 0)
        error = errno;
    socket->wants_write = false;
    errno = error;
    return error != 0 ? E_IO : 0;
}

void peer_socket_adopt(struct peer_socket *socket, int fd)
{
    *socket = (struct peer_socket){.fd = fd};
    peer_socket_tune(fd);
}

void peer_socket_secure(struct peer_socket *socket, SSL *session)
{
    socket->session = session;
    socket->in_handshake = true;
}

/* Why a call of OpenSSL did not complete. 0: it would block. */
static int peer_socket_verdict(const struct peer_socket *socket, int returned)
{
    switch (SSL_get_error(socket->session, returned)) {
    case SSL_ERROR_WANT_READ:
    case SSL_ERROR_WANT_WRITE:
        return 0;
    case SSL_ERROR_ZERO_RETURN:
        return E_CLOSED;
    default:
        return E_IO;
    }
}

int peer_socket_handshake(struct peer_socket *socket)
{
    CHECK(socket->in_handshake);
    ERR_clear_error();
    int returned = SSL_do_handshake(socket->session);
    socket->wants_write = SSL_want_write(socket->session);
    if (returned == 1) {
        socket->in_handshake = false;
        return 0;
    }
    if (SSL_get_error(socket->session, returned) == SSL_ERROR_SSL)
        return E_DENIED;
    int error = peer_socket_verdict(socket, returned);
    return error != 0 ? error : E_BUSY;
}

int peer_socket_read(struct peer_socket *socket, void *out, size_t capacity, size_t *done)
{
    *done = 0;
    if (socket->session) {
        ERR_clear_error();
        int returned = SSL_read(socket->session, out, capacity > INT_MAX ? INT_MAX : (int)capacity);
        if (returned <= 0)
            return peer_socket_verdict(socket, returned);
        *done = (size_t)returned;
        return 0;
    }
    ssize_t got = recv(socket->fd, out, capacity, 0);
    if (got > 0)
        *done = (size_t)got;
    if (got == 0)
        return E_CLOSED;
    return got > 0 || errno == EAGAIN || errno == EINTR ? 0 : E_IO;
}

int peer_socket_write(struct peer_socket *socket, const void *data, size_t len, size_t *done)
{
    *done = 0;
    socket->wants_write = false;
    if (socket->session) {
        ERR_clear_error();
        int returned = SSL_write(socket->session, data, len > INT_MAX ? INT_MAX : (int)len);
        socket->wants_write = SSL_want_write(socket->session);
        if (returned <= 0)
            return peer_socket_verdict(socket, returned);
        *done = (size_t)returned;
        return 0;
    }
    ssize_t put = send(socket->fd, data, len, MSG_NOSIGNAL);
    if (put >= 0) {
        *done = (size_t)put;
        socket->wants_write = (size_t)put < len;
        return 0;
    }
    socket->wants_write = true;
    return errno == EAGAIN || errno == EINTR ? 0 : E_IO;
}

/* SSL_has_pending would also count the bytes of an incomplete record, which no read returns. */
bool peer_socket_has_more(const struct peer_socket *socket)
{
    return socket->session && SSL_pending(socket->session) > 0;
}

void peer_socket_close(struct peer_socket *socket)
{
    if (socket->session && !socket->in_handshake) {
        ERR_clear_error();
        (void)SSL_shutdown(socket->session); /* it does not matter whether the peer receives it */
    }
    SSL_free(socket->session);
    ERR_clear_error();
    if (socket->fd >= 0)
        close(socket->fd);
    peer_socket_init(socket);
}

int peer_socket_listen(const struct peer_sockaddr *at, int *out)
{
    int fd = socket(at->storage.ss_family, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    if (fd < 0)
        return E_IO;
    peer_socket_set(fd, SOL_SOCKET, SO_REUSEADDR, 1);
    if (at->storage.ss_family == AF_INET6) /* [::] is for IPv6 only, 0.0.0.0 for IPv4 */
        peer_socket_set(fd, IPPROTO_IPV6, IPV6_V6ONLY, 1);
    if (bind(fd, (const struct sockaddr *)&at->storage, at->len) != 0 ||
        listen(fd, SOCKET_BACKLOG) != 0) {
        int saved = errno;
        close(fd);
        errno = saved;
        return E_IO;
    }
    *out = fd;
    return 0;
}
