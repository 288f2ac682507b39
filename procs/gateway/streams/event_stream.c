/* event_stream.c - see event_stream.h. */
#include "procs/gateway/streams/event_stream.h"

#include <inttypes.h>
#include <stdio.h>

#include "procs/gateway/http/cors.h"
#include "procs/gateway/http/http.h"
#include "procs/gateway/http/http_request.h"
#include "procs/gateway/http/reply.h"
#include "procs/gateway/http/tcp.h"

#define STREAM_TEXT(number) #number
#define STREAM_NUMBER(number) STREAM_TEXT(number)

/* An id without data is not an event. It is the index from which a browser or insic resumes, even
 * if it loses the connection before the first event, or has had none for long. */
#define STREAM_RETRY "retry: " STREAM_NUMBER(STREAM_RETRY_MS) "\n\n"
#define STREAM_HELLO "id: %s\n" STREAM_RETRY
#define STREAM_HELLO_WITHOUT_INDEX "id:\n" STREAM_RETRY
#define STREAM_PING ": ping\n\n"
#define STREAM_NOTE_BYTES 64

struct event_stream { /* in the request's memory, and freed with it */
    h2o_generator_t super;
    h2o_req_t *http;
    struct subscriber *subscriber; /* NULL: the subscriber has ended */
    bool is_open;                  /* the head of the answer was sent */
    bool is_writing;               /* h2o has not asked for more data yet */
    bool is_final;                 /* nothing may be sent any more */
    struct outbox cut;             /* the frames that h2o had when the subscriber ended */
    char note[STREAM_NOTE_BYTES];  /* the first bytes, then the last ping */
};

/* ---- the end --------------------------------------------------------------------------------- */

/* The stream's memory may be freed by this. */
static void event_stream_finish(struct event_stream *stream, h2o_send_state_t state)
{
    stream->is_final = true;
    stream->http->http1_is_persistent = 0;
    h2o_send(stream->http, NULL, 0, state);
}

/* Bytes that h2o has cannot be taken back, so they are kept until the request is freed. */
static void event_stream_cut(struct event_stream *stream)
{
    if (stream->is_writing)
        subscriber_take_written(stream->subscriber, &stream->cut);
    stream->subscriber = NULL;
    if (stream->is_writing || stream->is_final)
        http_abort(stream->http);
    else
        event_stream_finish(stream, H2O_SEND_STATE_ERROR);
}

static void event_stream_on_gone(void *memory)
{
    struct event_stream *stream = memory;
    struct subscriber *subscriber = stream->subscriber;
    stream->subscriber = NULL;
    outbox_fini(&stream->cut);
    if (subscriber != NULL)
        subscriber_lost(subscriber);
}

static void event_stream_on_left(void *arg)
{
    struct event_stream *stream = arg;
    struct subscriber *subscriber = stream->subscriber;
    if (subscriber == NULL)
        return;
    event_stream_cut(stream);
    subscriber_lost(subscriber);
}

/* ---- the subscriber's transport -------------------------------------------------------------- */

static void event_stream_write(struct subscriber *subscriber, const struct slice *pieces,
                               unsigned count)
{
    struct event_stream *stream = subscriber->carrier;
    h2o_iovec_t out[SUBSCRIBER_WRITE_PIECES];
    http_pieces(out, SUBSCRIBER_WRITE_PIECES, pieces, count);
    stream->is_writing = true;
    h2o_send(stream->http, out, count, H2O_SEND_STATE_IN_PROGRESS);
}

static void event_stream_close(struct subscriber *subscriber, unsigned code)
{
    (void)code;
    event_stream_finish(subscriber->carrier, H2O_SEND_STATE_FINAL);
}

static void event_stream_abort(struct subscriber *subscriber)
{
    event_stream_cut(subscriber->carrier);
}

static uint64_t event_stream_taken(struct subscriber *subscriber)
{
    const struct event_stream *stream = subscriber->carrier;
    return http_taken(stream->http);
}

static struct slice event_stream_ping_at(struct subscriber *subscriber, uint64_t index)
{
    struct event_stream *stream = subscriber->carrier;
    int len = snprintf(stream->note, sizeof(stream->note), "id: %" PRIu64 "\n" STREAM_PING, index);
    return slice_of(stream->note, (size_t)len);
}

static const struct subscriber_transport event_stream_transport = {.is_stream = true,
                                                                   .ping = {STREAM_PING, 8},
                                                                   .ping_at = event_stream_ping_at,
                                                                   .write = event_stream_write,
                                                                   .close = event_stream_close,
                                                                   .abort = event_stream_abort,
                                                                   .taken = event_stream_taken};

/* ---- h2o's side ------------------------------------------------------------------------------ */

static void event_stream_on_proceed(h2o_generator_t *super, h2o_req_t *http)
{
    struct event_stream *stream = (struct event_stream *)super;
    (void)http;
    stream->is_writing = false;
    if (stream->subscriber == NULL) {
        event_stream_finish(stream, H2O_SEND_STATE_ERROR);
    } else if (stream->is_open) {
        subscriber_written(stream->subscriber);
    } else {
        stream->is_open = true;
        subscriber_open(stream->subscriber);
    }
}

static void event_stream_describe(h2o_req_t *http, struct slice origin)
{
    h2o_headers_t *headers = &http->res.headers;
    http->res.status = 200;
    http->res.reason = "OK";
    http->res.content_length = SIZE_MAX;
    h2o_add_header(&http->pool, headers, H2O_TOKEN_CONTENT_TYPE, NULL,
                   H2O_STRLIT(REPLY_STREAM_TYPE));
    h2o_add_header(&http->pool, headers, H2O_TOKEN_CACHE_CONTROL, NULL, H2O_STRLIT("no-store"));
    /* Tells proxies that support it to pass events on at once. */
    h2o_add_header_by_str(&http->pool, headers, H2O_STRLIT("x-accel-buffering"), 0, NULL,
                          H2O_STRLIT("no"));
    cors_describe(http, origin, NULL);
}

void event_stream_open(h2o_req_t *http, struct subscriber *subscriber, struct slice origin)
{
    struct event_stream *stream =
        h2o_mem_alloc_shared(&http->pool, sizeof(*stream), event_stream_on_gone);
    *stream = (struct event_stream){.super = {.proceed = event_stream_on_proceed},
                                    .http = http,
                                    .subscriber = subscriber,
                                    .is_writing = true};
    subscriber->transport = &event_stream_transport;
    subscriber->carrier = stream;
    if (!http_is_version_2(http))
        tcp_limit_unsent(h2o_socket_get_fd(http_socket_of(http)), subscriber->window);
    http_watch(http, event_stream_on_left, stream);
    event_stream_describe(http, origin);
    h2o_start_response(http, &stream->super);
    char id[POSITION_TEXT_BYTES];
    position_format(subscriber->position, id);
    int len = subscriber_has_index(subscriber)
                  ? snprintf(stream->note, sizeof(stream->note), STREAM_HELLO, id)
                  : snprintf(stream->note, sizeof(stream->note), STREAM_HELLO_WITHOUT_INDEX);
    h2o_iovec_t hello = h2o_iovec_init(stream->note, (size_t)len);
    h2o_send(http, &hello, 1, H2O_SEND_STATE_IN_PROGRESS);
}
