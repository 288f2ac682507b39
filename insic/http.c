/* http.c - one request to one server, with libcurl. */
#include "insic/http.h"

#include <curl/curl.h>
#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/error.h"
#include "base/limits.h"
#include "base/version.h"
#include "insic/print.h"

/* The largest value with every byte escaped ("\u0001"), and the JSON around it. */
#define HTTP_ANSWER_BYTES_MAX (6ull * LIMIT_BODY_MAX + (1u << 20))
/* insic announces a body that does not fit into the buffers of the socket. Otherwise a server that
 * refuses it would close the connection while insic sends, and its response could be lost. */
#define HTTP_EXPECT_BYTES 65536
#define HTTP_HEADER_BYTES 512
#define HTTP_URL_BYTES_MAX (2u << 20)
/* TCP gives up a dead host after the idle time and the number of probes that the system sets. */
#define HTTP_KEEPALIVE_IDLE_S 15L
#define HTTP_KEEPALIVE_PROBE_S 5L

struct insic_http {
    CURL *easy;
    struct http_options options;
    char error[CURL_ERROR_SIZE];
    struct slice rest; /* of the body, that libcurl has not taken yet */
};

struct insic_http *http_new(const struct http_options *options)
{
    struct insic_http *http = mem_alloc(sizeof(*http));
    CHECK(curl_global_init(CURL_GLOBAL_DEFAULT) == CURLE_OK);
    http->easy = curl_easy_init();
    http->options = *options;
    CHECK(http->easy);
    return http;
}

void http_disconnect(struct insic_http *http)
{
    curl_easy_cleanup(http->easy);
    http->easy = curl_easy_init();
    CHECK(http->easy);
}

void http_free(struct insic_http **http)
{
    if (!*http)
        return;
    curl_easy_cleanup((*http)->easy);
    curl_global_cleanup();
    free(*http);
    *http = NULL;
}

static size_t http_on_body(char *data, size_t size, size_t count, void *arg)
{
    struct buf *body = arg;
    return buf_append(body, data, size * count) == 0 ? size * count : 0;
}

#define HTTP_SET(http, option, value)                                                              \
    CHECK(curl_easy_setopt((http)->easy, (option), (value)) == CURLE_OK)

static void http_set_tls(struct insic_http *http)
{
    if (http->options.skip_verify) {
        HTTP_SET(http, CURLOPT_SSL_VERIFYPEER, 0L);
        HTTP_SET(http, CURLOPT_SSL_VERIFYHOST, 0L);
    }
    if (http->options.ca)
        HTTP_SET(http, CURLOPT_CAINFO, http->options.ca);
    if (http->options.ca_only)
        HTTP_SET(http, CURLOPT_CAPATH, NULL);
}

/* Sets the options that all requests share. A reset handle keeps its connections. */
static void http_set_defaults(struct insic_http *http)
{
    curl_easy_reset(http->easy);
    HTTP_SET(http, CURLOPT_ERRORBUFFER, http->error);
    HTTP_SET(http, CURLOPT_NOSIGNAL, 1L);
    /* Otherwise a timeout would wait for the thread that resolves the name. */
    HTTP_SET(http, CURLOPT_QUICK_EXIT, 1L);
    HTTP_SET(http, CURLOPT_PROXY, "");
    HTTP_SET(http, CURLOPT_PATH_AS_IS, 1L); /* ".." is a valid key of a blob */
    HTTP_SET(http, CURLOPT_PROTOCOLS_STR, "http,https");
    HTTP_SET(http, CURLOPT_HTTP_VERSION, (long)CURL_HTTP_VERSION_1_1);
    HTTP_SET(http, CURLOPT_USERAGENT, "insic/" INSI_VERSION);
    http_set_tls(http);
}

static struct curl_slist *http_append(struct curl_slist *list, const char *text)
{
    struct curl_slist *longer = curl_slist_append(list, text);
    CHECK(longer);
    return longer;
}

static struct curl_slist *http_append_named(struct curl_slist *list, const char *name,
                                            const char *value)
{
    char header[HTTP_HEADER_BYTES];
    CHECK((size_t)snprintf(header, sizeof(header), "%s: %s", name, value) < sizeof(header));
    return http_append(list, header);
}

static struct curl_slist *http_headers(const struct http_request *request,
                                       const struct http_stream *stream)
{
    char authorization[TARGET_TOKEN_BYTES + 32];
    struct curl_slist *headers = NULL;
    snprintf(authorization, sizeof(authorization), "Authorization: Bearer %s", request->token);
    if (request->token[0])
        headers = http_append(headers, authorization);
    if (request->body)
        headers = http_append(headers, "Content-Type: application/json");
    if (request->upload && request->upload->type)
        headers = http_append_named(headers, "Content-Type", request->upload->type);
    if (request->upload || (request->body && request->body->len > HTTP_EXPECT_BYTES))
        headers = http_append(headers, "Expect: 100-continue");
    if (stream)
        headers = http_append_named(headers, "Accept", stream->type);
    if (request->key)
        headers = http_append_named(headers, "Idempotency-Key", request->key);
    if (request->last_event_id)
        headers = http_append_named(headers, "Last-Event-ID", request->last_event_id);
    return headers;
}

/* Prefers the message of this connection to the general one. */
static void http_explain(struct insic_http *http, CURLcode code, struct http_answer *answer)
{
    const char *text = http->error[0] ? http->error : curl_easy_strerror(code);
    long sent = 0;
    CHECK(curl_easy_getinfo(http->easy, CURLINFO_REQUEST_SIZE, &sent) == CURLE_OK);
    answer->sent = sent > 0;
    if (code == CURLE_WRITE_ERROR)
        snprintf(answer->problem, sizeof(answer->problem), "the response is larger than %llu MiB",
                 HTTP_ANSWER_BYTES_MAX >> 20);
    else
        snprintf(answer->problem, sizeof(answer->problem), "%.*s", (int)strcspn(text, "\r\n"),
                 text);
}

/* ---- streams ---- */

struct follow { /* an open stream */
    struct insic_http *http;
    const struct http_stream *stream;
    struct http_answer *answer;
    uint64_t deadline_ms; /* the stream must begin, or bring more, until then */
    bool has_begun;
    bool is_pinged; /* the response has the header Ping-Interval */
    int error;      /* why insic ended it */
};

static bool follow_is_stream(struct insic_http *http, const char *wanted)
{
    long status = 0;
    char *type = NULL;
    CHECK(curl_easy_getinfo(http->easy, CURLINFO_RESPONSE_CODE, &status) == CURLE_OK);
    CHECK(curl_easy_getinfo(http->easy, CURLINFO_CONTENT_TYPE, &type) == CURLE_OK);
    return status == 200 && type && strncasecmp(type, wanted, strlen(wanted)) == 0;
}

static void follow_take(struct follow *follow, struct slice bytes)
{
    const struct http_stream *stream = follow->stream;
    curl_off_t length;
    CHECK(curl_easy_getinfo(follow->http->easy, CURLINFO_CONTENT_LENGTH_DOWNLOAD_T, &length) ==
          CURLE_OK);
    follow->answer->length = length > 0 ? (uint64_t)length : 0;
    if (!follow->error)
        follow->error = stream->on_bytes(stream->arg, bytes);
    follow->deadline_ms =
        clock_boot_ms() + (follow->is_pinged ? stream->pinged_silence_ms : stream->silence_ms);
}

static size_t follow_on_header(char *line, size_t size, size_t count, void *arg)
{
    static const char name[] = "ping-interval:";
    struct follow *follow = arg;
    if (size * count >= strlen(name) && strncasecmp(line, name, strlen(name)) == 0)
        follow->is_pinged = true;
    return size * count;
}

static bool follow_begins(struct follow *follow)
{
    if (!follow->has_begun && follow_is_stream(follow->http, follow->stream->type)) {
        follow->has_begun = true;
        follow_take(follow, slice_of("", 0));
    }
    return follow->has_begun;
}

static size_t follow_on_body(char *data, size_t size, size_t count, void *arg)
{
    struct follow *follow = arg;
    if (!follow_begins(follow))
        return http_on_body(data, size, count, &follow->answer->body);
    follow_take(follow, slice_of(data, size * count));
    return follow->error ? 0 : size * count;
}

/* Waits for data, the deadline, or the end of the reader. */
static void follow_wait(struct follow *follow, CURLM *multi)
{
    struct http_answer *answer = follow->answer;
    struct curl_waitfd reader = {.fd = STDOUT_FILENO}; /* wakes when the reader closes it */
    uint64_t now_ms = clock_boot_ms();
    if (print_reader_is_gone()) {
        follow->error = E_CLOSED;
    } else if (now_ms >= follow->deadline_ms) {
        follow->error = E_TIMEOUT;
        snprintf(answer->problem, sizeof(answer->problem),
                 follow->has_begun ? "no data for too long" : "no response in time");
    } else {
        uint64_t rest_ms = follow->deadline_ms - now_ms;
        int wait_ms = rest_ms < INT_MAX ? (int)rest_ms : INT_MAX;
        CHECK(curl_multi_poll(multi, &reader, 1, wait_ms, NULL) == CURLM_OK);
    }
}

/* Replaces curl_easy_perform, which checks the clock once a second, and stdout never. */
static CURLcode follow_perform(struct follow *follow)
{
    CURLM *multi = curl_multi_init();
    CURLcode code = CURLE_OK;
    int running = 0, messages;
    CHECK(multi);
    CHECK(curl_multi_add_handle(multi, follow->http->easy) == CURLM_OK);
    for (;;) {
        CHECK(curl_multi_perform(multi, &running) == CURLM_OK);
        follow_begins(follow);
        if (!running || follow->error)
            break;
        follow_wait(follow, multi);
    }
    const CURLMsg *message = running ? NULL : curl_multi_info_read(multi, &messages);
    if (message)
        code = message->data.result;
    CHECK(curl_multi_remove_handle(multi, follow->http->easy) == CURLM_OK);
    CHECK(curl_multi_cleanup(multi) == CURLM_OK);
    return code;
}

static int follow_result(const struct follow *follow, int error)
{
    struct http_answer *answer = follow->answer;
    if (follow->error) {
        answer->status = 0; /* libcurl has seen no fault, but the response is not complete */
        return follow->error;
    }
    if (follow->has_begun && !error)
        snprintf(answer->problem, sizeof(answer->problem), "the server ended the stream");
    return follow->has_begun && !error ? E_PEER_DOWN : error;
}

/* ---- one request ---- */

static CURLcode http_perform_at(struct insic_http *http, struct follow *follow)
{
    return follow ? follow_perform(follow) : curl_easy_perform(http->easy);
}

static CURLcode http_perform(struct insic_http *http, const struct http_request *request,
                             struct follow *follow, struct http_answer *answer)
{
    CURLcode code = http_perform_at(http, follow);
    if (code != CURLE_COULDNT_RESOLVE_HOST || !request->target->loopback)
        return code;
    struct curl_slist *connect_to = http_append(NULL, request->target->loopback);
    HTTP_SET(http, CURLOPT_CONNECT_TO, connect_to);
    buf_clear(&answer->body);
    http->error[0] = '\0';
    code = http_perform_at(http, follow);
    HTTP_SET(http, CURLOPT_CONNECT_TO, NULL);
    curl_slist_free_all(connect_to);
    return code;
}

static size_t http_on_send(char *out, size_t size, size_t count, void *arg)
{
    struct slice *rest = arg;
    size_t len = size * count < rest->len ? size * count : rest->len;
    memcpy(out, rest->data, len);
    *rest = slice_of((const char *)rest->data + len, rest->len - len);
    return len;
}

/* If a connection that was used before ends without a response, libcurl repeats the request by
 * itself. But it cannot begin the body again that it gets in this way, so no write happens twice,
 * and client.c learns that the outcome is unknown. */
static void http_set_body(struct insic_http *http, const struct buf *body)
{
    http->rest = buf_slice(body);
    HTTP_SET(http, CURLOPT_POST, 1L);
    HTTP_SET(http, CURLOPT_POSTFIELDSIZE_LARGE, (curl_off_t)body->len);
    HTTP_SET(http, CURLOPT_READFUNCTION, http_on_send);
    HTTP_SET(http, CURLOPT_READDATA, &http->rest);
}

static ssize_t http_read_upload(const struct http_upload *upload, char *out, size_t len)
{
    struct slice ahead = buf_slice(&upload->ahead);
    slice_cut(&ahead, (size_t)upload->taken);
    if (ahead.len > 0)
        return (ssize_t)http_on_send(out, 1, len, &ahead);
    if (upload->length < 0)
        return read(upload->fd, out, len);
    size_t left = (size_t)(upload->length - upload->taken);
    return left > 0 ? pread(upload->fd, out, len < left ? len : left, upload->taken) : 0;
}

static size_t http_on_upload(char *out, size_t size, size_t count, void *arg)
{
    struct http_upload *upload = arg;
    bool has_length = upload->length >= 0;
    ssize_t got = http_read_upload(upload, out, size * count);
    if (got < 0 || (got == 0 && upload->taken < upload->length)) {
        upload->error = got < 0 ? errno : ENODATA; /* the file has shrunk */
        return CURL_READFUNC_ABORT;
    }
    upload->taken += got;
    upload->has_ended = got == 0 || upload->taken == upload->length;
    print_progress_bytes((uint64_t)upload->taken, has_length ? (uint64_t)upload->length : 0);
    return (size_t)got;
}

static void http_set_upload(struct insic_http *http, const struct http_request *request)
{
    struct http_upload *upload = request->upload;
    upload->taken = 0;
    upload->has_ended = upload->length == 0;
    HTTP_SET(http, CURLOPT_UPLOAD, 1L);
    HTTP_SET(http, CURLOPT_INFILESIZE_LARGE, (curl_off_t)upload->length);
    HTTP_SET(http, CURLOPT_EXPECT_100_TIMEOUT_MS, (long)request->stall_ms);
    HTTP_SET(http, CURLOPT_READFUNCTION, http_on_upload);
    HTTP_SET(http, CURLOPT_READDATA, upload);
}

/* Sets where the response goes, and the time limits. */
static void http_set_answer(struct insic_http *http, const struct http_request *request,
                            struct follow *follow, struct http_answer *answer)
{
    HTTP_SET(http, CURLOPT_CONNECTTIMEOUT_MS, (long)request->connect_ms);
    if (follow) {
        HTTP_SET(http, CURLOPT_WRITEFUNCTION, follow_on_body);
        HTTP_SET(http, CURLOPT_WRITEDATA, follow);
        if (follow->stream->pinged_silence_ms > 0) {
            HTTP_SET(http, CURLOPT_HEADERFUNCTION, follow_on_header);
            HTTP_SET(http, CURLOPT_HEADERDATA, follow);
        }
        HTTP_SET(http, CURLOPT_TCP_KEEPALIVE, 1L);
        HTTP_SET(http, CURLOPT_TCP_KEEPIDLE, HTTP_KEEPALIVE_IDLE_S);
        HTTP_SET(http, CURLOPT_TCP_KEEPINTVL, HTTP_KEEPALIVE_PROBE_S);
        return;
    }
    HTTP_SET(http, CURLOPT_WRITEFUNCTION, http_on_body);
    HTTP_SET(http, CURLOPT_WRITEDATA, &answer->body);
    HTTP_SET(http, CURLOPT_TIMEOUT_MS, (long)request->timeout_ms);
    if (request->stall_ms > 0) {
        HTTP_SET(http, CURLOPT_LOW_SPEED_LIMIT, 1L);
        HTTP_SET(http, CURLOPT_LOW_SPEED_TIME, (long)((request->stall_ms + 999) / 1000));
    }
}

static int http_exchange(struct insic_http *http, const struct http_request *request,
                         struct follow *follow, struct http_answer *answer)
{
    struct buf url;
    const struct target *target = request->target;
    struct curl_slist *headers = http_headers(request, follow ? follow->stream : NULL),
                      *connect_to = NULL;
    *answer = (struct http_answer){0};
    buf_init(&answer->body, HTTP_ANSWER_BYTES_MAX);
    buf_init(&url, HTTP_URL_BYTES_MAX);
    CHECK(buf_printf(&url, "%s%s%s", target->url, request->path, request->query) == 0);
    CHECK(buf_append_byte(&url, '\0') == 0);
    http->error[0] = '\0';
    http_set_defaults(http);
    http_set_answer(http, request, follow, answer);
    HTTP_SET(http, CURLOPT_URL, (const char *)url.data);
    HTTP_SET(http, CURLOPT_HTTPHEADER, headers);
    if (target->connect_to) {
        connect_to = http_append(NULL, target->connect_to);
        HTTP_SET(http, CURLOPT_CONNECT_TO, connect_to);
    }
    if (request->body)
        http_set_body(http, request->body);
    else if (request->upload)
        http_set_upload(http, request);
    CURLcode code = http_perform(http, request, follow, answer);
    if (code == CURLE_OK)
        CHECK(curl_easy_getinfo(http->easy, CURLINFO_RESPONSE_CODE, &answer->status) == CURLE_OK);
    else
        http_explain(http, code, answer);
    curl_easy_reset(http->easy); /* its options point to memory that is freed here */
    curl_slist_free_all(headers);
    curl_slist_free_all(connect_to);
    buf_fini(&url);
    if (code == CURLE_SEND_FAIL_REWIND) /* libcurl 8.14 would fail the next request with it, too */
        http_disconnect(http);
    if (code == CURLE_OK)
        return 0;
    return code == CURLE_OPERATION_TIMEDOUT ? E_TIMEOUT
           : code == CURLE_WRITE_ERROR      ? E_TOO_LARGE
                                            : E_PEER_DOWN;
}

int http_send(struct insic_http *http, const struct http_request *request,
              struct http_answer *answer)
{
    return http_exchange(http, request, NULL, answer);
}

int http_stream(struct insic_http *http, const struct http_request *request,
                const struct http_stream *stream, struct http_answer *answer)
{
    struct follow follow = {.http = http,
                            .stream = stream,
                            .answer = answer,
                            .deadline_ms = clock_boot_ms() + request->timeout_ms};
    int error = http_exchange(http, request, &follow, answer);
    return follow_result(&follow, error);
}

void http_answer_fini(struct http_answer *answer)
{
    buf_fini(&answer->body);
}
