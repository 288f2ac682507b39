/* link_stream.c - the NNG connection of a link. */
#include "ipc/link_stream.h"

#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/check.h"
#include "base/error.h"
#include "base/log.h"

static int stream_fail(const struct link_stream *stream, int rv)
{
    LOG_ERROR("link_failed", LOG_STR("url", stream->url), LOG_STR("error", nng_strerror(rv)));
    return E_IO;
}

/* ---- operations ---- */

/* On one of NNG's threads. */
static void operation_on_done(void *arg)
{
    struct link_operation *operation = arg;
    const uint64_t one = 1;
    atomic_store(&operation->is_done, true);
    ssize_t put = write(operation->wake_fd, &one, sizeof(one));
    CHECK(put == (ssize_t)sizeof(one));
}

static int operation_init(struct link_operation *operation, int wake_fd)
{
    operation->wake_fd = wake_fd;
    return nng_aio_alloc(&operation->aio, operation_on_done, operation);
}

static nng_aio *operation_begin(struct link_operation *operation)
{
    CHECK(!operation->is_under_way);
    operation->is_under_way = true;
    atomic_store(&operation->is_done, false);
    return operation->aio;
}

static bool operation_take_end(struct link_operation *operation)
{
    if (!operation->is_under_way || !atomic_load(&operation->is_done))
        return false;
    operation->is_under_way = false;
    return true;
}

/* Call it after closing the operation's stream, listener or dialer, which ends the operation.
 * Returns whether it had been pending. */
static bool operation_wait(struct link_operation *operation)
{
    nng_aio_wait(operation->aio);
    return operation_take_end(operation);
}

/* ---- the listener and its socket file ---- */

static const char *stream_path(const struct link_stream *stream)
{
    return stream->url + strlen("ipc://");
}

static int stream_listen(struct link_stream *stream)
{
    struct stat status = {0};
    nng_stream_listener *listener = NULL;
    int rv = nng_stream_listener_alloc(&listener, stream->url);
    if (rv == 0)
        rv = nng_stream_listener_set_int(listener, NNG_OPT_IPC_PERMISSIONS, 0600);
    if (rv == 0)
        rv = nng_stream_listener_listen(listener);
    if (rv != 0) {
        nng_stream_listener_free(listener);
        return stream_fail(stream, rv);
    }
    (void)stat(stream_path(stream), &status); /* if it is missing, the next check notices */
    stream->device = status.st_dev;
    stream->inode = status.st_ino;
    stream->listener = listener;
    return 0;
}

static bool stream_has_its_file(const struct link_stream *stream)
{
    struct stat status;
    return stream->listener != NULL && stat(stream_path(stream), &status) == 0 &&
           status.st_dev == stream->device && status.st_ino == stream->inode;
}

/* Listener and dialer are closed first: that ends a pending accept or dial. */
static void stream_stop(struct link_stream *stream)
{
    if (stream->listener != NULL)
        nng_stream_listener_close(stream->listener);
    if (stream->dialer != NULL)
        nng_stream_dialer_close(stream->dialer);
    if (operation_wait(&stream->connecting) && nng_aio_result(stream->connecting.aio) == 0)
        nng_stream_free(nng_aio_get_output(stream->connecting.aio, 0));
    nng_stream_listener_free(stream->listener); /* NULL is fine */
    nng_stream_dialer_free(stream->dialer);
    stream->listener = NULL;
    stream->dialer = NULL;
}

/* ---- connecting ---- */

void link_stream_ask(struct link_stream *stream)
{
    if (stream->listens && !stream_has_its_file(stream)) {
        stream_stop(stream);
        if (stream_listen(stream) != 0)
            return; /* the next call tries again */
    }
    if (stream->connecting.is_under_way)
        return;
    if (stream->listens)
        nng_stream_listener_accept(stream->listener, operation_begin(&stream->connecting));
    else
        nng_stream_dialer_dial(stream->dialer, operation_begin(&stream->connecting));
}

bool link_stream_take(struct link_stream *stream)
{
    uint64_t uid = 0;
    if (!operation_take_end(&stream->connecting) || nng_aio_result(stream->connecting.aio) != 0)
        return false;
    nng_stream *connection = nng_aio_get_output(stream->connecting.aio, 0);
    int rv = nng_stream_get_uint64(connection, NNG_OPT_IPC_PEER_UID, &uid);
    if (rv != 0 || uid != (uint64_t)geteuid()) {
        LOG_WARN("link_stranger_refused", LOG_STR("url", stream->url), LOG_U64("uid", uid));
        nng_stream_free(connection);
        return false;
    }
    CHECK(stream->connection == NULL);
    stream->connection = connection;
    return true;
}

bool link_stream_is_open(const struct link_stream *stream)
{
    return stream->connection != NULL;
}

/* ---- transfers ---- */

static int direction_init(struct link_direction *direction, int wake_fd)
{
    int rv = nng_aio_alloc(&direction->attempt, NULL, NULL);
    return rv ? rv : operation_init(&direction->pending, wake_fd);
}

static void direction_fini(const struct link_direction *direction)
{
    nng_aio_free(direction->attempt);
    nng_aio_free(direction->pending.aio);
}

static int direction_result(nng_aio *aio, size_t *moved)
{
    *moved = nng_aio_count(aio);
    return *moved > 0 ? 0 : E_PEER_DOWN;
}

/* NNG has no non-blocking transfer, so this begins one and cancels it. Cancelling cannot undo an
 * operation that has ended, and one that waits has not moved any byte. */
static void direction_attempt(const struct link_direction *direction, nng_stream *connection,
                              nng_iov iov)
{
    CHECK(nng_aio_set_iov(direction->attempt, 1, &iov) == 0);
    direction->begin(connection, direction->attempt);
    nng_aio_cancel(direction->attempt);
    nng_aio_wait(direction->attempt);
}

static int direction_move(struct link_direction *direction, nng_stream *connection, nng_iov iov,
                          size_t *moved)
{
    struct link_operation *pending = &direction->pending;
    CHECK(connection != NULL && iov.iov_len > 0);
    *moved = 0;
    if (pending->is_under_way)
        return operation_take_end(pending) ? direction_result(pending->aio, moved) : 0;

    direction_attempt(direction, connection, iov);
    /* NNG 1.12 also marks an operation that has ended as cancelled, but keeps its count. If it had
     * failed, the pending one fails again. */
    if (nng_aio_count(direction->attempt) > 0 ||
        nng_aio_result(direction->attempt) != NNG_ECANCELED)
        return direction_result(direction->attempt, moved);

    CHECK(nng_aio_set_iov(pending->aio, 1, &iov) == 0);
    direction->begin(connection, operation_begin(pending));
    return 0;
}

int link_stream_send(struct link_stream *stream, struct slice bytes, size_t *moved)
{
    const nng_iov iov = {.iov_buf = (void *)bytes.data, .iov_len = bytes.len};
    return direction_move(&stream->out, stream->connection, iov, moved);
}

int link_stream_receive(struct link_stream *stream, void *bytes, size_t len, size_t *moved)
{
    const nng_iov iov = {.iov_buf = bytes, .iov_len = len};
    return direction_move(&stream->in, stream->connection, iov, moved);
}

void link_stream_arm(const struct link_stream *stream)
{
    uint8_t byte;
    CHECK(stream->connection != NULL && !stream->in.pending.is_under_way);
    direction_attempt(&stream->in, stream->connection, (nng_iov){.iov_buf = &byte, .iov_len = 1});
}

/* ---- begin and end ---- */

void link_stream_end(struct link_stream *stream)
{
    if (stream->connection == NULL)
        return;
    nng_stream_close(stream->connection);
    operation_wait(&stream->in.pending);
    operation_wait(&stream->out.pending);
    nng_stream_free(stream->connection);
    stream->connection = NULL;
}

int link_stream_init(struct link_stream *stream, const char *url, bool listens, int wake_fd)
{
    *stream = (struct link_stream){
        .url = url, .listens = listens, .in.begin = nng_stream_recv, .out.begin = nng_stream_send};
    int rv = operation_init(&stream->connecting, wake_fd);
    rv = rv ? rv : direction_init(&stream->in, wake_fd);
    rv = rv ? rv : direction_init(&stream->out, wake_fd);
    if (rv == 0 && !listens)
        rv = nng_stream_dialer_alloc(&stream->dialer, url);
    if (rv != 0)
        return stream_fail(stream, rv);
    return listens ? stream_listen(stream) : 0;
}

void link_stream_fini(struct link_stream *stream)
{
    link_stream_end(stream);
    if (stream->connecting.aio != NULL)
        stream_stop(stream);
    nng_aio_free(stream->connecting.aio);
    direction_fini(&stream->in);
    direction_fini(&stream->out);
    *stream = (struct link_stream){0};
}
