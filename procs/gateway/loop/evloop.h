/* evloop.h - the event loop, its sockets, and memory pools. They are h2o's, but only this header
 * and http/ name h2o, so that a newer version concerns no other file. */
#ifndef INSI_GATEWAY_EVLOOP_H
#define INSI_GATEWAY_EVLOOP_H

#include <h2o.h>

#include "base/slice.h"

typedef h2o_loop_t evloop_t;
#define evloop_new() h2o_evloop_create()
#define evloop_run_turn(loop) h2o_evloop_run(loop, INT32_MAX) /* sleeps until there is an event */

typedef h2o_mem_pool_t pool_t; /* its memory is freed all at once */
#define pool_alloc(pool, bytes) h2o_mem_alloc_pool(pool, bytes) /* not zeroed; never NULL */

typedef h2o_socket_t socket_t; /* its member `data` belongs to its owner */
typedef void socket_fn(socket_t *socket, const char *error); /* error is NULL on success */
#define socket_fd(socket) h2o_socket_get_fd(socket)
#define socket_has_tls(socket) ((socket)->ssl != NULL)
#define socket_read_start(socket, ready) h2o_socket_read_start(socket, ready)
#define socket_read_stop(socket) h2o_socket_read_stop(socket)
#define socket_input(socket) slice_of((socket)->input->bytes, (socket)->input->size)
#define socket_consume(socket, len) h2o_buffer_consume(&(socket)->input, len) /* drops input */
#define socket_is_writing(socket) h2o_socket_is_writing(socket)
#define socket_close(socket) h2o_socket_close(socket)

/* Takes over a descriptor. The loop only reports that it is readable; the owner reads it. */
static inline socket_t *socket_new(evloop_t *loop, int fd, void *data)
{
    socket_t *socket = h2o_evloop_socket_create(loop, fd, H2O_SOCKET_FLAG_DONT_READ);
    socket->data = data;
    return socket;
}

#endif
