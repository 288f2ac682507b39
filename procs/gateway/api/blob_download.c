/* blob_download.c - GET and HEAD of a blob.
 *
 * The first read is linearizable: it selects the version, and copies its first bytes. The pieces of
 * a version never change, so the rest needs no lease. Each further step copies BLOB_READ_BYTES in a
 * transaction of its own, when the client has taken the bytes before. If the version was removed,
 * or the token has ended, the response ends short of its Content-Length.
 */
#include <stdio.h>

#include "base/clock.h"
#include "base/error.h"
#include "procs/gateway/api/blobs.h"
#include "procs/gateway/api/handlers.h"
#include "procs/gateway/http/conditions.h"
#include "procs/gateway/http/cors.h"
#include "procs/gateway/http/http_request.h"
#include "shm/blobs.h"
#include "shm/map/map_ahead.h"

#define DOWNLOAD_AHEAD_BYTES (512u << 10) /* so that the loop seldom waits for the disk */
#define DOWNLOAD_RANGE_BYTES 72

struct download { /* in the request's memory, and freed with it */
    h2o_generator_t super;
    struct request *request;
    struct blob_content content;
    uint64_t offset, end; /* of the bytes that are not sent yet */
    uint64_t ahead;       /* the disk was asked for everything before this offset */
    char range[DOWNLOAD_RANGE_BYTES];
    uint8_t *bytes;
    size_t len; /* of the bytes at `offset` that were copied */
};

static void download_read_ahead(struct download *download, const struct map *map, MDB_txn *txn)
{
    struct slice piece;
    while (download->ahead < download->end &&
           download->ahead < download->offset + DOWNLOAD_AHEAD_BYTES &&
           blob_piece_get(map, txn, &download->content, download->ahead, &piece) == 0) {
        map_ahead_value(piece.data, piece.len);
        download->ahead += piece.len;
    }
}

static size_t download_next_len(const struct download *download)
{
    uint64_t left = download->end - download->offset;
    return left < BLOB_READ_BYTES ? left : BLOB_READ_BYTES;
}

/* Copies from several pieces if need be: storage does not keep a replaced blob that one step can
 * copy. After an error, download->len is unchanged. */
static int download_copy(struct download *download, const struct map *map, MDB_txn *txn)
{
    const size_t len = download_next_len(download);
    download_read_ahead(download, map, txn);
    for (size_t done = 0; done < len;) {
        struct slice piece;
        int error = blob_piece_get(map, txn, &download->content, download->offset + done, &piece);
        if (error != 0)
            return error;
        piece = slice_cut(&piece, len - done);
        memcpy(download->bytes + done, piece.data, piece.len);
        done += piece.len;
    }
    download->len = len;
    return 0;
}

static void download_send(struct download *download)
{
    h2o_iovec_t bytes = h2o_iovec_init(download->bytes, download->len);
    download->offset += download->len;
    h2o_send(download->request->http, &bytes, bytes.len > 0,
             download->offset < download->end ? H2O_SEND_STATE_IN_PROGRESS : H2O_SEND_STATE_FINAL);
}

static void download_break_off(const struct download *download)
{
    download->request->http->http1_is_persistent = 0;
    h2o_send(download->request->http, NULL, 0, H2O_SEND_STATE_ERROR);
}

static int download_look(struct map *map, MDB_txn *txn, void *arg)
{
    struct download *download = arg;
    download->len = 0;
    int error = download_copy(download, map, txn);
    return error == E_NOT_FOUND ? 0 : error;
}

/* A map that is being rebuilt has the content again when it has reached the blob's index. */
static void download_on_step(void *arg)
{
    struct download *download = arg;
    struct request *request = download->request;
    struct reads *reads = request_reads(request->shared, PROC_STORAGE);
    const uint64_t index = request->reply.etag;
    int error = read_now(reads, READ_STALE, index, download_look, download);
    if (error == E_BUSY) {
        request->waits_at = reads;
        if (read_wait_begin(reads, &request->wait, READ_STALE, index) == 0)
            return;
    }
    if (error != 0 || download->len == 0 || request_token_has_ended(request))
        download_break_off(download);
    else
        download_send(download);
}

static void download_on_wake(void *arg, int error, enum read_mode mode, uint64_t index)
{
    (void)mode;
    (void)index;
    if (error != 0)
        download_break_off(arg);
    else
        download_on_step(arg);
}

/* h2o would call this again and again while a fast client reads, so the download waits in line. */
static void download_on_proceed(h2o_generator_t *super, h2o_req_t *http)
{
    struct download *download = (struct download *)super;
    struct request *request = download->request;
    uint64_t patience_ms = request->shared->process->config.limits.request_timeout_ms;
    (void)http;
    request->step = (struct step){.run = download_on_step, .arg = download, .is_bulk = true};
    request->wait = (struct read_wait){.wake = download_on_wake,
                                       .arg = download,
                                       .deadline_ns = clock_boot_ns() + patience_ms * NS_PER_MS};
    if (step_begin(&request->shared->steps, &request->step) != 0)
        download_on_step(download);
}

static void download_add_header(h2o_req_t *http, const char *name, const char *value)
{
    h2o_add_header_by_str(&http->pool, &http->res.headers, name, strlen(name), 1, NULL, value,
                          strlen(value));
}

static void download_begin(struct request *request)
{
    struct download *download = request->own;
    h2o_req_t *http = request->http;
    request->reply.origin = cors_origin(&request->shared->process->config, http, false);
    request->reply.closes = request->shared->process->stopping;
    reply_describe(&request->reply, http);
    download_add_header(http, "accept-ranges", "bytes");
    download_add_header(http, "cache-control", "private, no-cache");
    /* A page that a tenant has stored must not run with the origin of the console. */
    download_add_header(http, "content-security-policy", "sandbox");
    download_add_header(http, "x-content-type-options", "nosniff");
    http_awaited(http, download->end - download->offset > HTTP_ONE_WRITE_BYTES);
    request->step.is_bulk = true;
    request_count(request, request->reply.status, download->end - download->offset);
    h2o_start_response(http, &download->super);
    download_send(download);
}

/* Returns the Range header, unless If-Range names another version. */
static struct slice download_wanted_range(const h2o_req_t *http, uint64_t index)
{
    struct conditions_tags tags = {.len = 0};
    struct slice condition = http_header(http, "if-range");
    if (condition.len > 0 && !(conditions_add_tags(&tags, condition, false) &&
                               blob_tags_match(slice_of(tags.bytes, tags.len), index)))
        return slice_of(NULL, 0);
    return http_header(http, "range");
}

/* Selects the bytes to send. False: it has built a refusal. */
static bool download_select(struct download *download, const struct blob_view *blob)
{
    struct request *request = download->request;
    const unsigned long long bytes = blob->bytes;
    download->end = bytes;
    enum conditions_range range =
        conditions_range(download_wanted_range(request->http, blob->index), bytes,
                         &download->offset, &download->end);
    if (range == CONDITIONS_WHOLE)
        return true;
    if (range == CONDITIONS_PART) {
        snprintf(download->range, sizeof(download->range), "bytes %llu-%llu/%llu",
                 (unsigned long long)download->offset, (unsigned long long)download->end - 1,
                 bytes);
        request->reply.status = 206;
        request->reply.body.len = download->end - download->offset;
    } else {
        snprintf(download->range, sizeof(download->range), "bytes */%llu", bytes);
        request_refuse(request, REPLY_RANGE_NOT_SATISFIABLE,
                       "the range is outside the blob; see the Content-Range header");
    }
    request->reply.range = download->range;
    return range == CONDITIONS_PART;
}

static int download_prepare(struct request *request, const struct blob_view *blob, bool is_cached,
                            const struct map *map, MDB_txn *txn)
{
    h2o_req_t *http = request->http;
    struct download *download = h2o_mem_alloc_pool(&http->pool, sizeof(*download));
    *download = (struct download){.super.proceed = download_on_proceed,
                                  .request = request,
                                  .content = {request->who.scope, blob->content}};
    request->own = download;
    request->reply =
        (struct reply){.status = is_cached ? 304 : 200,
                       .body.len = blob->bytes,
                       .type = h2o_strdup(&http->pool, blob->type.data, blob->type.len).base,
                       .etag = blob->index};
    if (!is_cached && !http_is_head(http) && !download_select(download, blob))
        return 0;
    request_pause(request, download_begin);
    if (download->offset == download->end)
        return 0;
    download->ahead = download->offset;
    download->bytes = h2o_mem_alloc_pool(&http->pool, download_next_len(download));
    int error = download_copy(download, map, txn);
    return error == E_NOT_FOUND ? E_CORRUPT : error;
}

int call_blobs_get(struct request *request, struct map *map, MDB_txn *txn)
{
    struct command wanted;
    struct blob_view blob;
    if (!blobs_take(request, &wanted))
        return 0;
    int error = blob_get(map, txn, &wanted.scope, wanted.key, &blob);
    if (error == E_NOT_FOUND)
        request_refuse_about(request, REPLY_NOT_FOUND_KEY, "blob '", wanted.key,
                             "' does not exist");
    else if (error != 0)
        return error;
    else if (wanted.if_match.len > 0 && !blob_tags_match(wanted.if_match, blob.index))
        request_refuse_outcome(request, E_PRECONDITION);
    else
        return download_prepare(request, &blob, blob_tags_match(wanted.if_none_match, blob.index),
                                map, txn);
    return 0;
}
