/* response_stream.c - the gateway's one generator for h2o's responses that come in pieces. */
#include "procs/gateway/http/response_stream.h"

#include "base/check.h"
#include "procs/gateway/http/http_request.h"

static void response_stream_on_proceed(h2o_generator_t *super, h2o_req_t *)
{
    struct response_stream *stream = (struct response_stream *)super;
    stream->is_writing = false;
    stream->more(stream->arg);
}

void response_stream_begin(struct response_stream *stream, h2o_req_t *http,
                           response_stream_fn *more, void *arg)
{
    *stream = (struct response_stream){
        .super.proceed = response_stream_on_proceed, .http = http, .more = more, .arg = arg};
    h2o_start_response(http, &stream->super);
}

static void response_stream_write(struct response_stream *stream, h2o_iovec_t *pieces, size_t count,
                                  h2o_send_state_t state)
{
    CHECK(!stream->is_writing && !stream->is_over);
    stream->is_writing = state == H2O_SEND_STATE_IN_PROGRESS;
    stream->is_over = !stream->is_writing;
    h2o_send(stream->http, pieces, count, state);
}

void response_stream_send(struct response_stream *stream, struct slice bytes, bool is_last)
{
    h2o_iovec_t piece = h2o_iovec_init(bytes.data, bytes.len);
    response_stream_write(stream, &piece, bytes.len > 0,
                          is_last ? H2O_SEND_STATE_FINAL : H2O_SEND_STATE_IN_PROGRESS);
}

void response_stream_send_all(struct response_stream *stream, const struct slice *pieces,
                              unsigned count)
{
    h2o_iovec_t out[HTTP_WRITE_PIECES];
    http_pieces(out, HTTP_WRITE_PIECES, pieces, count);
    response_stream_write(stream, out, count, H2O_SEND_STATE_IN_PROGRESS);
}

void response_stream_fail(struct response_stream *stream)
{
    stream->http->http1_is_persistent = 0;
    response_stream_write(stream, NULL, 0, H2O_SEND_STATE_ERROR);
}
