/* sse.c - passes a subscriber's frames to a streamed response, and ends either with the other. */
#include "procs/gateway/streams/sse.h"

#include <inttypes.h>
#include <stdio.h>

#include "procs/gateway/http/await.h"
#include "procs/gateway/http/cors.h"
#include "procs/gateway/http/http_request.h"
#include "procs/gateway/http/reply.h"
#include "procs/gateway/http/response_stream.h"
#include "procs/gateway/http/tcp.h"

#define SSE_TEXT(number) #number
#define SSE_NUMBER(number) SSE_TEXT(number)

/* An id without data is not an event. It is the index from which a browser or insic resumes, even
 * if it loses the connection before the first event, or has had none for long. */
#define SSE_RETRY "retry: " SSE_NUMBER(SSE_RETRY_MS) "\n\n"
#define SSE_HELLO "id: %s\n" SSE_RETRY
#define SSE_HELLO_WITHOUT_INDEX "id:\n" SSE_RETRY
#define SSE_PING ": ping\n\n"
#define SSE_NOTE_BYTES 64

static_assert(SUBSCRIBER_WRITE_PIECES <= HTTP_WRITE_PIECES, "a write fits");

struct sse { /* in the request's memory, and freed with it */
    struct response_stream response;
    struct subscriber *subscriber; /* NULL: the subscriber has ended */
    bool is_open;                  /* the head of the answer was sent */
    struct outbox cut;             /* the frames being written when the subscriber ended */
    char note[SSE_NOTE_BYTES];     /* the first bytes, then the last ping */
};

/* ---- the end ---- */

/* A write cannot be taken back, so its bytes are kept until the request is freed. */
static void sse_cut(struct sse *stream)
{
    struct response_stream *response = &stream->response;
    if (response->is_writing)
        subscriber_take_written(stream->subscriber, &stream->cut);
    stream->subscriber = NULL;
    if (response->is_writing || response->is_over)
        http_abort(response->http);
    else
        response_stream_fail(response);
}

static void sse_on_gone(void *memory)
{
    struct sse *stream = memory;
    struct subscriber *subscriber = stream->subscriber;
    stream->subscriber = NULL;
    outbox_fini(&stream->cut);
    if (subscriber != NULL)
        subscriber_lost(subscriber);
}

static void sse_on_left(void *arg)
{
    struct sse *stream = arg;
    struct subscriber *subscriber = stream->subscriber;
    if (subscriber == NULL)
        return;
    sse_cut(stream);
    subscriber_lost(subscriber);
}

/* ---- the subscriber's transport ---- */

static void sse_write(struct subscriber *subscriber, const struct slice *pieces, unsigned count)
{
    struct sse *stream = subscriber->carrier;
    response_stream_send_all(&stream->response, pieces, count);
}

static void sse_close(struct subscriber *subscriber, unsigned)
{
    struct sse *stream = subscriber->carrier;
    response_stream_send(&stream->response, slice_of(NULL, 0), true);
}

static void sse_abort(struct subscriber *subscriber)
{
    sse_cut(subscriber->carrier);
}

static uint64_t sse_taken(struct subscriber *subscriber)
{
    const struct sse *stream = subscriber->carrier;
    return http_taken(stream->response.http);
}

static struct slice sse_ping_at(struct subscriber *subscriber, uint64_t index)
{
    struct sse *stream = subscriber->carrier;
    int len = snprintf(stream->note, sizeof(stream->note), "id: %" PRIu64 "\n" SSE_PING, index);
    return slice_of(stream->note, (size_t)len);
}

static const struct subscriber_transport sse_transport = {.is_stream = true,
                                                          .ping = {SSE_PING, 8},
                                                          .ping_at = sse_ping_at,
                                                          .write = sse_write,
                                                          .close = sse_close,
                                                          .abort = sse_abort,
                                                          .taken = sse_taken};

/* ---- the response ---- */

static void sse_on_written(void *arg)
{
    struct sse *stream = arg;
    if (stream->subscriber == NULL) {
        response_stream_fail(&stream->response);
    } else if (stream->is_open) {
        subscriber_written(stream->subscriber);
    } else {
        stream->is_open = true;
        subscriber_open(stream->subscriber);
    }
}

static void sse_describe(http_request_t *http, struct slice origin)
{
    http_set_status(http, 200, "OK", SIZE_MAX);
    /* No request can follow, because the stream discards its input. The head must announce that. */
    http->http1_is_persistent = 0;
    http_add_header(http, "content-type", REPLY_STREAM_TYPE);
    http_add_header(http, "cache-control", "no-store");
    /* Tells proxies that support it to pass events on at once. */
    http_add_header(http, "x-accel-buffering", "no");
    http_vary(http, "Authorization");
    cors_describe(http, origin, NULL);
}

void sse_open(http_request_t *http, struct subscriber *subscriber, struct slice origin)
{
    struct sse *stream = http_alloc_with_fini(http, sizeof(*stream), sse_on_gone);
    *stream = (struct sse){.subscriber = subscriber};
    subscriber->transport = &sse_transport;
    subscriber->carrier = stream;
    if (!http_is_version_2(http))
        tcp_limit_unsent(socket_fd(http_socket_of(http)), subscriber->window);
    http_watch(http, sse_on_left, stream);
    sse_describe(http, origin);
    response_stream_begin(&stream->response, http, sse_on_written, stream);
    char id[POSITION_TEXT_BYTES];
    position_format(subscriber->position, id);
    int len = subscriber_has_index(subscriber)
                  ? snprintf(stream->note, sizeof(stream->note), SSE_HELLO, id)
                  : snprintf(stream->note, sizeof(stream->note), SSE_HELLO_WITHOUT_INDEX);
    response_stream_send(&stream->response, slice_of(stream->note, (size_t)len), false);
}
