/* peer_probe.c - sends a ClientHello, and judges the answer. */
#include "procs/raft/peers/peer_probe.h"

#include <errno.h>
#include <openssl/err.h>
#include <poll.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/error.h"
#include "procs/raft/peers/peer_frame.h"
#include "procs/raft/peers/peer_socket.h"

#define PROBE_READ_BYTES 4096

struct probe {
    struct peer_socket socket; /* without TLS, because the answer may be a greeting */
    SSL *session;              /* writes to the socket, and reads from memory */
    uint64_t deadline_ms;
};

static bool probe_wait(const struct probe *probe, short events)
{
    struct pollfd event = {.fd = probe->socket.fd, .events = events};
    for (uint64_t now_ms; (now_ms = clock_boot_ms()) < probe->deadline_ms;) {
        const int ready = poll(&event, 1, (int)(probe->deadline_ms - now_ms));
        if (ready >= 0 || errno != EINTR)
            return ready > 0;
    }
    return false;
}

/* Reads at least this many bytes, and passes them to the session. False: they did not come. */
static bool probe_read(struct probe *probe, uint8_t out[PROBE_READ_BYTES], size_t least)
{
    size_t len = 0, done;
    for (; len < least; len += done)
        if (!probe_wait(probe, POLLIN) ||
            peer_socket_read(&probe->socket, out + len, PROBE_READ_BYTES - len, &done) != 0)
            return false;
    CHECK(BIO_write(SSL_get_rbio(probe->session), out, (int)len) == (int)len);
    return true;
}

/* Suspends the handshake with SSL_ERROR_WANT_X509_LOOKUP. The peer logs an abort as a fault. */
static int probe_on_certificate_request(SSL *, void *)
{
    return -1;
}

/* Continues the handshake, and returns why it has stopped. */
static int probe_handshake(const struct probe *probe)
{
    ERR_clear_error();
    return SSL_get_error(probe->session, SSL_connect(probe->session));
}

/* A ServerHello is longer than a greeting, so both kinds of node send that many bytes. */
static bool probe_ask(struct probe *probe)
{
    uint8_t bytes[PROBE_READ_BYTES], nonce[PEER_NONCE_BYTES];
    uint32_t version, level;
    if (probe_handshake(probe) != SSL_ERROR_WANT_READ ||
        !probe_read(probe, bytes, PEER_GREETING_BYTES))
        return false;
    if (peer_decode_greeting(bytes, nonce, &version, &level) != E_INVALID)
        return true;
    int reason = probe_handshake(probe);
    while (reason == SSL_ERROR_WANT_READ && probe_read(probe, bytes, 1))
        reason = probe_handshake(probe);
    return reason == SSL_ERROR_WANT_X509_LOOKUP;
}

static SSL *probe_new_session(int fd)
{
    SSL_CTX *context = SSL_CTX_new(TLS_client_method());
    CHECK(context);
    SSL *session = SSL_new(context);
    SSL_CTX_free(context); /* the session has a reference */
    BIO *input = BIO_new(BIO_s_mem());
    CHECK(session && input && SSL_set_wfd(session, fd) == 1);
    SSL_set0_rbio(session, input);
    SSL_set_cert_cb(session, probe_on_certificate_request, NULL);
    return session;
}

bool peer_probe_finds_node(const struct peer_sockaddr *address)
{
    struct probe probe;
    peer_socket_init(&probe.socket);
    if (peer_socket_dial(&probe.socket, address) != 0)
        return false;
    probe.session = probe_new_session(probe.socket.fd);
    probe.deadline_ms = clock_boot_ms() + PEER_PROBE_MS;
    const bool is_node =
        probe_wait(&probe, POLLOUT) && peer_socket_dialed(&probe.socket) == 0 && probe_ask(&probe);
    SSL_free(probe.session);
    peer_socket_close(&probe.socket);
    return is_node;
}
