/* await.c - over HTTP/1, h2o does not read a socket until it has answered, so we borrow it. */
#include "procs/gateway/http/await.h"

#include <errno.h>
#include <poll.h>
#include <sys/socket.h>

#include "procs/gateway/http/h2o_private.h"
#include "procs/gateway/http/http2_stream.h"
#include "procs/gateway/http/tcp.h"

#define HTTP_DISCARD_BYTES 4096

/* No further request is served after a streamed answer. Further input is discarded, because it
 * would hide that the client has closed the connection. */
static bool http_has_discarded(h2o_socket_t *socket)
{
    char bytes[HTTP_DISCARD_BYTES];
    ssize_t count = recv(h2o_socket_get_fd(socket), bytes, sizeof(bytes), MSG_DONTWAIT);
    return count > 0 || (count < 0 && (errno == EAGAIN || errno == EINTR));
}

/* Reports the event even if unread input precedes it. */
static bool http_socket_has(h2o_socket_t *socket, short event)
{
    struct pollfd client = {.fd = h2o_socket_get_fd(socket), .events = event};
    return poll(&client, 1, 0) == 1;
}

static bool http_socket_has_ended(h2o_socket_t *socket)
{
    return http_socket_has(socket, POLLRDHUP);
}

/* Input has arrived, or the client has left. A pop must not take an item for a client that left. */
static void http_on_ready_while_awaiting(h2o_socket_t *socket, const char *)
{
    struct http_connection *connection = socket->on_close.data;
    if (connection->discards && http_has_discarded(socket))
        return;
    h2o_socket_read_stop(socket);
    connection->ignores_input = true;
    if (connection->left != NULL && (connection->discards || http_socket_has_ended(socket)))
        connection->left(connection->left_arg);
}

/* The socket of a streamed body belongs to http1.c. */
static bool http_can_await(const h2o_req_t *request)
{
    return !http_is_version_2(request) && http_connection_of(request)->hidden.head_len == 0;
}

void http_await(h2o_req_t *request)
{
    if (!http_can_await(request))
        return;
    h2o_socket_t *socket = http_socket_of(request);
    http_connection_of(request)->ignores_input = false;
    h2o_socket_dont_read(socket, 1);
    h2o_socket_read_start(socket, http_on_ready_while_awaiting);
}

bool http_client_has_left(h2o_req_t *request)
{
    return !http_is_version_2(request) && http_connection_of(request)->ignores_input &&
           http_socket_has_ended(http_socket_of(request));
}

bool http_client_has_ended(h2o_req_t *request)
{
    return !http_is_version_2(request) && http_socket_has_ended(http_socket_of(request));
}

/* h2o calls an answer complete, too, when the connection broke while it was sent. A short answer
 * leaves in one piece, or not at all because the connection was broken before. */
bool http_was_answered(h2o_req_t *request)
{
    if (http_is_version_2(request))
        return request->bytes_sent >= request->res.content_length;
    h2o_socket_t *socket = http_socket_of(request);
    bool is_short = request->res.content_length <= HTTP_ONE_WRITE_BYTES;
    return request->timestamps.response_end_at.tv_sec != 0 &&
           (is_short || !http_socket_has(socket, 0)); /* POLLERR, POLLHUP */
}

void http_notify_left(h2o_req_t *request, http_left_fn *left, void *arg)
{
    if (!http_can_await(request))
        return;
    struct http_connection *connection = http_connection_of(request);
    connection->left = left;
    connection->left_arg = arg;
}

void http_watch(h2o_req_t *request, http_left_fn *left, void *arg)
{
    if (http_is_version_2(request))
        return;
    http_notify_left(request, left, arg);
    http_connection_of(request)->discards = true;
    http_await(request);
}

void http_awaited(h2o_req_t *request, bool large)
{
    if (!http_can_await(request))
        return;
    h2o_socket_t *socket = http_socket_of(request);
    http_connection_of(request)->left = NULL;
    h2o_socket_dont_read(socket, 0);
    if (large)
        h2o_socket_read_stop(socket);
}

void http_abort(h2o_req_t *request)
{
    if (http_is_version_2(request))
        http2_abort(request);
    else
        shutdown(h2o_socket_get_fd(http_socket_of(request)), SHUT_RDWR); /* h2o notices that */
}

uint64_t http_taken(h2o_req_t *request)
{
    if (http_is_version_2(request))
        return http2_taken(request);
    return tcp_acknowledged(h2o_socket_get_fd(http_socket_of(request)));
}
