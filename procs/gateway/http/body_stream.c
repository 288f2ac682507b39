/* body_stream.c - the part of a streamed body that is the same for all versions of HTTP. */
#include "procs/gateway/http/body_stream.h"

#include "base/check.h"
#include "base/clock.h"

#define BODY_STREAM_TOO_MANY "too many uploads are in progress"

/* ---- life ---- */

static void body_stream_forget_early(struct body_stream *body_stream)
{
    body_stream->http->early_bytes -= body_stream->early;
    body_stream->early = 0;
}

static void body_stream_release(struct body_stream *body_stream)
{
    body_stream_forget_early(body_stream);
    body_stream->http->streamed_bytes -= body_stream->reserved;
    body_stream->reserved = body_stream->taken = 0;
    buf_fini(&body_stream->bytes);
}

static void body_stream_on_gone(void *memory)
{
    struct body_stream *body_stream = memory;
    h2o_linklist_unlink(&body_stream->link);
    h2o_timeout_unlink(&body_stream->wake);
    body_stream_release(body_stream);
}

static void body_stream_on_wake(h2o_timeout_entry_t *entry)
{
    struct body_stream *body_stream = H2O_STRUCT_FROM_MEMBER(struct body_stream, wake, entry);
    if (!body_stream->is_answered)
        body_stream->ready(body_stream->arg);
}

static void body_stream_wake(struct body_stream *body_stream)
{
    struct http *http = body_stream->http;
    if (body_stream->ready != NULL && !h2o_timeout_is_linked(&body_stream->wake))
        h2o_timeout_link(http->loop, &http->context.zero_timeout, &body_stream->wake);
}

struct body_stream *body_stream_new(h2o_req_t *request, const struct body_stream_source *source,
                                    size_t size, uint64_t length)
{
    struct http_connection *connection = http_connection_of(request);
    struct body_stream *body_stream =
        h2o_mem_alloc_shared(&request->pool, size, body_stream_on_gone);
    memset(body_stream, 0, size);
    body_stream->http = connection->http;
    body_stream->request = request;
    body_stream->source = source;
    body_stream->length = length;
    body_stream->credit_ns = HTTP_REQUEST_MS * NS_PER_MS;
    body_stream->wake.cb = body_stream_on_wake;
    buf_init(&body_stream->bytes, BODY_STREAM_TOTAL_BYTES);
    h2o_linklist_insert(&connection->body_streams, &body_stream->link);
    return body_stream;
}

struct body_stream *body_stream_find(const h2o_req_t *request)
{
    h2o_linklist_t *all = &http_connection_of(request)->body_streams;
    for (h2o_linklist_t *at = all->next; at != all; at = at->next) {
        struct body_stream *body_stream = H2O_STRUCT_FROM_MEMBER(struct body_stream, link, at);
        if (body_stream->request == request)
            return body_stream;
    }
    return NULL;
}

static void body_stream_on_answer(h2o_filter_t *, h2o_req_t *request, h2o_ostream_t **slot)
{
    struct body_stream *body_stream = body_stream_find(request);
    if (body_stream != NULL) {
        body_stream->is_answered = true;
        if (body_stream->source != NULL && body_stream->source->on_answer != NULL)
            body_stream->source->on_answer(body_stream, slot);
        body_stream_release(body_stream); /* a client may be slow to take its answer */
    }
    h2o_setup_next_ostream(request, slot);
}

void body_stream_register(h2o_pathconf_t *path)
{
    h2o_create_filter(path, sizeof(h2o_filter_t))->on_setup_ostream = body_stream_on_answer;
}

/* ---- for sources ---- */

void body_stream_fail(struct body_stream *body_stream, enum reply_error error, const char *message)
{
    if (body_stream_fault(body_stream) == NULL)
        body_stream->fault = (struct body_stream_fault){error, message};
    body_stream_wake(body_stream);
}

static void body_stream_earn(struct body_stream *body_stream, size_t len)
{
    const int64_t most_ns = BODY_STREAM_PAUSE_MS * NS_PER_MS;
    body_stream->credit_ns += (int64_t)(len * NS_PER_S / HTTP_BODY_BYTES_PER_S);
    if (body_stream->credit_ns > most_ns)
        body_stream->credit_ns = most_ns;
}

/* Over HTTP/2, a window may arrive before the token has been checked. Such bytes have a limit of
 * their own, so that unauthenticated clients cannot use up that of the uploads. */
static bool body_stream_count_early(struct body_stream *body_stream, size_t len)
{
    if (body_stream->http->early_bytes + len > BODY_STREAM_TOTAL_BYTES)
        return false;
    body_stream->http->early_bytes += len;
    body_stream->early += len;
    return true;
}

void body_stream_add(struct body_stream *body_stream, struct slice bytes)
{
    body_stream->arrived += bytes.len;
    if (body_stream->arrived > body_stream->length)
        body_stream_fail(body_stream, REPLY_BAD_REQUEST,
                         "the body is longer than its Content-Length");
    if (bytes.len == 0 || body_stream->is_answered || body_stream_fault(body_stream) != NULL)
        return;
    if (body_stream->taken > 0)
        buf_consume(&body_stream->bytes, body_stream->taken);
    body_stream->taken = 0;
    if ((body_stream->ready == NULL && !body_stream_count_early(body_stream, bytes.len)) ||
        buf_append(&body_stream->bytes, bytes.data, bytes.len) != 0)
        body_stream_fail(body_stream, REPLY_RATE_LIMITED, BODY_STREAM_TOO_MANY);
    body_stream_earn(body_stream, bytes.len);
    body_stream_wake(body_stream);
}

void body_stream_end(struct body_stream *body_stream)
{
    if (body_stream->length != BODY_STREAM_UNKNOWN_LENGTH &&
        body_stream->arrived < body_stream->length)
        body_stream_fail(body_stream, REPLY_BAD_REQUEST,
                         "the body is shorter than its Content-Length");
    body_stream->is_complete = true;
    body_stream_wake(body_stream);
}

size_t body_stream_space(const struct body_stream *body_stream)
{
    size_t waiting = body_stream_peek(body_stream).len;
    bool is_wanted = body_stream->ready != NULL && !body_stream->is_complete &&
                     !body_stream->is_answered && body_stream_fault(body_stream) == NULL;
    return is_wanted && waiting < BODY_STREAM_WINDOW_BYTES ? BODY_STREAM_WINDOW_BYTES - waiting : 0;
}

void body_stream_sweep(const h2o_req_t *request)
{
    struct body_stream *body_stream = body_stream_find(request);
    if (body_stream == NULL || body_stream_space(body_stream) < BODY_STREAM_WINDOW_BYTES / 2)
        return;
    body_stream->credit_ns -= (int64_t)(HTTP_SWEEP_MS * NS_PER_MS);
    if (body_stream->credit_ns < 0)
        body_stream_fail(body_stream, REPLY_BAD_REQUEST, HTTP_BODY_TOO_SLOW);
}

/* ---- for handlers ---- */

struct body_stream *body_stream_of(h2o_req_t *request)
{
    struct body_stream *body_stream = body_stream_find(request);
    if (body_stream != NULL)
        return body_stream;
    body_stream = body_stream_new(request, NULL, sizeof(*body_stream), request->entity.len);
    body_stream_add(body_stream, slice_of(request->entity.base, request->entity.len));
    body_stream_end(body_stream);
    return body_stream;
}

uint64_t body_stream_length(const struct body_stream *body_stream)
{
    return body_stream->length;
}

uint64_t body_stream_arrived_bytes(const h2o_req_t *request)
{
    const struct body_stream *body_stream = body_stream_find(request);
    return body_stream != NULL ? body_stream->arrived : request->entity.len;
}

static void body_stream_invite(struct body_stream *body_stream)
{
    if (body_stream_space(body_stream) > 0)
        body_stream->source->invite(body_stream);
}

void body_stream_start(struct body_stream *body_stream, bool gets_spare, body_stream_fn *ready,
                       void *arg)
{
    size_t window = body_stream->length < BODY_STREAM_WINDOW_BYTES ? body_stream->length
                                                                   : BODY_STREAM_WINDOW_BYTES;
    if (body_stream->ready != NULL)
        return;
    body_stream->ready = ready;
    body_stream->arg = arg;
    if (body_stream->http->streamed_bytes + window >
        BODY_STREAM_TOTAL_BYTES + (gets_spare ? BODY_STREAM_SPARE_BYTES : 0)) {
        body_stream_fail(body_stream, REPLY_RATE_LIMITED, BODY_STREAM_TOO_MANY);
        return;
    }
    body_stream->http->streamed_bytes += window;
    body_stream->reserved = window;
    body_stream_forget_early(body_stream);
    body_stream_invite(body_stream);
    body_stream_wake(body_stream);
}

struct slice body_stream_peek(const struct body_stream *body_stream)
{
    struct slice bytes = buf_slice(&body_stream->bytes);
    slice_cut(&bytes, body_stream->taken);
    return bytes;
}

void body_stream_take(struct body_stream *body_stream, size_t len)
{
    CHECK(len <= body_stream_peek(body_stream).len);
    body_stream->taken += len;
    body_stream_invite(body_stream);
}

bool body_stream_is_complete(const struct body_stream *body_stream)
{
    return body_stream->is_complete && body_stream_fault(body_stream) == NULL;
}

const struct body_stream_fault *body_stream_fault(const struct body_stream *body_stream)
{
    return body_stream->fault.message != NULL ? &body_stream->fault : NULL;
}
