/* http1.c - see http1.h. */
#include "procs/gateway/http/h2o/http1.h"

#include "base/check.h"
#include "base/limits.h"
#include "procs/gateway/http/h2o/private.h"
#include "procs/gateway/http/http.h"

/* bytes: what has arrived of the connection's next request. */
static void http1_look(struct http_connection *connection, char *bytes, size_t len)
{
    struct slice method, target;
    size_t head_len = http_framing_head(bytes, len);
    connection->has_head = head_len > 0 || len > LIMIT_HEADER_BYTES;
    if (head_len > 0 && http_framing_target(slice_of(bytes, head_len), &method, &target) &&
        connection->http->hooks.streams_body(method, target))
        http_framing_hide_body(bytes, head_len, &connection->hidden);
}

static void http1_on_read(h2o_socket_t *socket, const char *error)
{
    struct http_connection *connection = socket->on_close.data;
    if (error == NULL && !connection->has_head)
        http1_look(connection, socket->input->bytes, socket->input->size);
    connection->read(socket, error);
}

void http1_watch(h2o_socket_t *socket)
{
    struct http_connection *connection = socket->on_close.data;
    connection->read = socket->_cb.read;
    socket->_cb.read = http1_on_read;
}

/* h2o calls its loggers when a request ends. Right after that it parses the next one, if the client
 * has sent it already. A body is in the buffer as the handler saw it, without any chunk marks. */
static void http1_on_request_end(h2o_logger_t *logger, h2o_req_t *request)
{
    (void)logger;
    if (http_is_version_2(request) || !request->http1_is_persistent)
        return;
    struct http_connection *connection = http_connection_of(request);
    h2o_buffer_t *input = connection->socket->input;
    size_t len = http_framing_head(input->bytes, input->size) + request->entity.len;
    connection->hidden = (struct http_framing){0};
    connection->has_head = false;
    if (len < input->size)
        http1_look(connection, input->bytes + len, input->size - len);
    if (!h2o_linklist_is_linked(&connection->answered))
        h2o_linklist_insert(&connection->http->answered, &connection->answered);
}

void http1_register(h2o_pathconf_t *path)
{
    h2o_create_logger(path, sizeof(h2o_logger_t))->log_access = http1_on_request_end;
}

void http1_end_turn(struct http *http)
{
    while (!h2o_linklist_is_empty(&http->answered)) {
        struct http_connection *connection =
            H2O_STRUCT_FROM_MEMBER(struct http_connection, answered, http->answered.next);
        h2o_linklist_unlink(&connection->answered);
        CHECK(http->answered.next != &connection->answered);
        if (connection->socket->_cb.read == connection->read)
            http1_watch(connection->socket);
    }
}
