/* blob_put.c - passes the body of a request to an upload (cluster/blob_uploads.h). */
#include "base/error.h"
#include "procs/gateway/api/blobs.h"
#include "procs/gateway/api/handlers.h"
#include "procs/gateway/http/body_stream.h"
#include "procs/gateway/http/http_request.h"

bool blob_put_fits(struct request *request, uint64_t bytes)
{
    if (bytes <= request->shared->process->config.limits.max_blob_bytes)
        return true;
    request_refuse(request, REPLY_PAYLOAD_TOO_LARGE, "the blob is larger than limits.maxBlob");
    return false;
}

void blob_put_start(struct request *request, void (*ready)(void *arg))
{
    body_stream_start(body_stream_of(request->http), blob_upload_is_one_of_few(request->blob),
                      ready, request);
}

bool blob_put_push(struct request *request, struct slice bytes, size_t *taken)
{
    if (request_token_has_ended(request)) {
        request_refuse_outcome(request, E_SCOPE_GONE);
        return false;
    }
    if (!blob_put_fits(request, request->streamed_bytes + bytes.len))
        return false;
    *taken = blob_upload_push(request->blob, bytes);
    request->streamed_bytes += *taken;
    request->step.is_bulk = request->streamed_bytes > BLOB_UPLOADS_PIECE_BYTES;
    return true;
}

bool blob_put_check_body(struct request *request)
{
    const struct body_stream_fault *fault = body_stream_fault(body_stream_of(request->http));
    if (fault != NULL && fault->error == REPLY_RATE_LIMITED)
        request_refuse_later(request, fault->message, 0);
    else if (fault != NULL)
        request_refuse(request, fault->error, fault->message);
    return fault == NULL;
}

/* The cluster has accepted the upload, more of the body has arrived, or the upload has room. */
static void blob_put_on_ready(void *arg)
{
    struct request *request = arg;
    struct body_stream *body_stream = body_stream_of(request->http);
    size_t taken;
    if (blob_upload_is_finished(request->blob))
        return;
    blob_put_start(request, blob_put_on_ready);
    if (!blob_put_check_body(request) ||
        !blob_put_push(request, body_stream_peek(body_stream), &taken)) {
        request_abandon_blob(request);
        return;
    }
    body_stream_take(body_stream, taken);
    if (body_stream_is_complete(body_stream) && body_stream_peek(body_stream).len == 0)
        blob_upload_finish(request->blob);
}

/* Such a body is not the content, and would be stored as if it were. */
static bool blob_put_is_plain(struct request *request)
{
    struct slice encoding = http_header(request->http, "content-encoding");
    if (http_header(request->http, "content-range").len == 0 &&
        (encoding.len == 0 || slice_equal(encoding, slice_text("identity"))))
        return true;
    request_refuse(request, REPLY_BAD_REQUEST,
                   "send the whole blob as it is, without Content-Range or Content-Encoding");
    return false;
}

void call_blobs_put(struct request *request)
{
    struct body_stream *body_stream = body_stream_of(request->http);
    struct command blob;
    if (!blobs_take(request, &blob) || !blob_put_is_plain(request) ||
        !blobs_take_type(request, http_header(request->http, "content-type"), &blob))
        return;
    if (body_stream_length(body_stream) != BODY_STREAM_UNKNOWN_LENGTH)
        blob.blob_bytes = body_stream_length(body_stream);
    if (blob_put_fits(request, blob.blob_bytes) &&
        request_begin_blob(request, &blob, blob_put_on_ready) &&
        !blob_upload_asks_first(request->blob))
        blob_put_start(request, blob_put_on_ready);
}
