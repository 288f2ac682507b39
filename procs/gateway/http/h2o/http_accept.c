/* http_accept.c - see http_accept.h. */
#include "procs/gateway/http/h2o/http_accept.h"

#include <h2o/http1.h>

#include "procs/gateway/http/h2o/http1.h"
#include "procs/gateway/http/h2o/private.h"
#include "procs/gateway/http/http.h"
#include "procs/gateway/http/http2_session.h"

static void http_accept_version_1(h2o_accept_ctx_t *accept, h2o_socket_t *socket)
{
    const struct http_connection *connection = socket->on_close.data;
    size_t arrived = socket->input->size;
    socket->input->size = 0; /* hidden from h2o until we watch */
    h2o_http1_accept(accept, socket, connection->accepted_at);
    http1_watch(socket);
    socket->input->size = arrived;
    if (arrived > 0)
        socket->_cb.read(socket, NULL);
}

static void http_accept_on_handshake(h2o_socket_t *socket, const char *error)
{
    struct http_connection *connection = socket->on_close.data;
    h2o_timeout_unlink(&connection->handshake);
    if (error != NULL) {
        h2o_socket_close(socket);
        return;
    }
    h2o_iovec_t protocol = h2o_socket_ssl_get_selected_protocol(socket);
    if (h2o_memis(protocol.base, protocol.len, H2O_STRLIT("h2")))
        http2_accept(socket->data, socket);
    else
        http_accept_version_1(socket->data, socket);
}

static void http_accept_on_timeout(h2o_timeout_entry_t *entry)
{
    h2o_socket_close(H2O_STRUCT_FROM_MEMBER(struct http_connection, handshake, entry)->socket);
}

void http_accept(h2o_accept_ctx_t *accept, h2o_socket_t *socket)
{
    struct http_connection *connection = socket->on_close.data;
    connection->accepted_at = *h2o_get_timestamp(accept->ctx, NULL, NULL);
    if (connection->ssl == NULL) {
        http_accept_version_1(accept, socket);
        return;
    }
    socket->data = accept;
    connection->handshake.cb = http_accept_on_timeout;
    h2o_timeout_link(accept->ctx->loop, &accept->ctx->handshake_timeout, &connection->handshake);
    h2o_socket_ssl_handshake(socket, connection->ssl, NULL, http_accept_on_handshake);
}
