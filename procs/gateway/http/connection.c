/* connection.c - the limits of bodies, and sockets that linger after their connection's end. */
#include "procs/gateway/http/connection.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/socket.h>

#include "base/check.h"

#define HTTP_LINGER_READ_BYTES (1u << 20)

uint64_t http_body_max(const struct http *http)
{
    return 2 * http->process->config.limits.max_body_bytes;
}

uint64_t http_memory_bytes(const struct http *http)
{
    return config_body_memory_bytes(&http->process->config);
}

/* ---- lingering ---- */

struct http_linger {
    struct http *http;
    h2o_socket_t *socket;
    h2o_timeout_entry_t timeout;
    unsigned rounds; /* remaining */
    bool has_read;   /* input arrived in this round */
};

static void http_linger_end(struct http_linger *linger)
{
    h2o_timeout_unlink(&linger->timeout);
    h2o_socket_close(linger->socket);
    linger->http->lingering--;
    free(linger);
}

static void http_linger_on_timeout(h2o_timeout_entry_t *entry)
{
    struct http_linger *linger = H2O_STRUCT_FROM_MEMBER(struct http_linger, timeout, entry);
    if (--linger->rounds == 0 || !linger->has_read) {
        http_linger_end(linger);
        return;
    }
    linger->has_read = false;
    h2o_timeout_link(linger->http->loop, &linger->http->linger_timeout, entry);
}

static void http_linger_on_ready(h2o_socket_t *socket, const char *error)
{
    struct http_linger *linger = socket->data;
    linger->has_read = true;
    /* MSG_TRUNC: thrown away in the kernel, not copied */
    ssize_t got =
        recv(h2o_socket_get_fd(socket), NULL, HTTP_LINGER_READ_BYTES, MSG_TRUNC | MSG_DONTWAIT);
    if (error != NULL || got == 0 || (got < 0 && errno != EAGAIN && errno != EINTR))
        http_linger_end(linger);
}

void http_linger(struct http *http, h2o_socket_t *client, unsigned rounds)
{
    if (http->lingering >= HTTP_LINGERING_MAX || http->process->stopping)
        return;
    int copy = fcntl(h2o_socket_get_fd(client), F_DUPFD_CLOEXEC, 0);
    if (copy < 0)
        return;
    struct http_linger *linger = mem_alloc(sizeof(*linger));
    http->lingering++;
    linger->http = http;
    linger->rounds = rounds;
    linger->socket = h2o_evloop_socket_create(http->loop, copy, H2O_SOCKET_FLAG_DONT_READ);
    linger->socket->data = linger;
    linger->timeout.cb = http_linger_on_timeout;
    h2o_timeout_link(http->loop, &http->linger_timeout, &linger->timeout);
    h2o_socket_read_start(linger->socket, http_linger_on_ready);
}
