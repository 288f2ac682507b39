/* http.c - one request to one server, with libcurl. */
#include "insic/net/http.h"

#include <curl/curl.h>
#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/error.h"
#include "base/limits.h"
#include "base/version.h"
#include "insic/net/head.h"
#include "insic/net/lookup.h"
#include "insic/net/repeat.h"
#include "insic/text/print.h"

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
#define HTTP_RECEIVE_BYTES (128L << 10) /* for one system call; libcurl takes 16 KiB */
#define HTTP_RETRY_LEAST_MS 100         /* for Retry-After: 0 */
#define HTTP_POLL_MS 1000               /* as in curl_easy_perform */

struct insic_http {
    CURL *easy;
    CURLM *multi; /* keeps the connections; NULL until it is used, because it opens sockets */
    struct http_options options;
    struct repeats *left; /* requests that keep a place for their successors; a list */

    /* the open request */
    const struct target *target;
    struct curl_slist *headers, *connect_to, *addresses;
    const char *fallback; /* the target's fallback, until it is used */
    bool is_added;        /* the easy handle is in multi */
    char error[CURL_ERROR_SIZE];
    struct slice rest; /* the part of the body that libcurl has not read yet */
    struct head head;
};

static void http_drop_request(struct insic_http *http)
{
    if (http->is_added)
        CHECK(curl_multi_remove_handle(http->multi, http->easy) == CURLM_OK);
    http->is_added = false;
    curl_easy_reset(http->easy); /* its options point to memory that is freed here */
    curl_slist_free_all(http->headers);
    curl_slist_free_all(http->connect_to);
    curl_slist_free_all(http->addresses);
    http->headers = http->connect_to = http->addresses = NULL;
}

static void http_close_handles(struct insic_http *http)
{
    http_drop_request(http);
    curl_easy_cleanup(http->easy);
    if (http->multi)
        CHECK(curl_multi_cleanup(http->multi) == CURLM_OK);
    http->multi = NULL;
}

/* The tarball's libcurl knows only Debian's file of CAs, and fails if that is missing. Without any
 * such file (NULL), it still finds CAs by their hashes in /etc/ssl/certs. */
static const char *http_find_system_cas(void)
{
    static const char *const places[] = {
        "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem", /* Red Hat */
        "/etc/ssl/ca-bundle.pem",                            /* SUSE */
        "/etc/ssl/cert.pem",                                 /* Alpine, Arch */
        NULL};
    const char *built_in = curl_version_info(CURLVERSION_NOW)->cainfo, *const *place = places;
    if (!built_in || access(built_in, R_OK) == 0)
        return built_in;
    while (*place && access(*place, R_OK) != 0)
        place++;
    return *place;
}

struct insic_http *http_new(const struct http_options *options)
{
    struct insic_http *http = mem_alloc(sizeof(*http));
    CHECK(curl_global_init(CURL_GLOBAL_DEFAULT) == CURLE_OK);
    http->options = *options;
    if (!options->ca)
        http->options.ca = http_find_system_cas();
    if (options->answer_bytes_max == 0)
        http->options.answer_bytes_max = HTTP_ANSWER_BYTES_MAX;
    http->easy = curl_easy_init();
    CHECK(http->easy);
    return http;
}

void http_disconnect(struct insic_http *http)
{
    http_close_handles(http);
    http->easy = curl_easy_init();
    CHECK(http->easy);
}

void http_free(struct insic_http **http)
{
    if (!*http)
        return;
    http_close_handles(*http);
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
    HTTP_SET(http, CURLOPT_CAINFO, http->options.ca);
    /* Parsing the system's CAs takes about 100 ms, and libcurl keeps them only without a folder. */
    const bool keeps_cas = http->options.connects_each_time && http->options.ca;
    if (http->options.ca_only || keeps_cas)
        HTTP_SET(http, CURLOPT_CAPATH, NULL);
    if (keeps_cas)
        return;
    /* Each connection checks its server against the present file of CAs, which may be replaced. */
    HTTP_SET(http, CURLOPT_SSL_SESSIONID_CACHE, 0L);
#if LIBCURL_VERSION_NUM >= 0x075700 /* 7.87 */
    HTTP_SET(http, CURLOPT_CA_CACHE_TIMEOUT, 0L);
#endif
}

static void http_set_keepalive(struct insic_http *http)
{
    HTTP_SET(http, CURLOPT_TCP_KEEPALIVE, 1L);
    HTTP_SET(http, CURLOPT_TCP_KEEPIDLE, HTTP_KEEPALIVE_IDLE_S);
    HTTP_SET(http, CURLOPT_TCP_KEEPINTVL, HTTP_KEEPALIVE_PROBE_S);
}

/* Makes close reset the connection. Otherwise its port may stay in TIME_WAIT for a minute, and 500
 * requests a second use up all local ports. */
static int http_on_socket(void *, curl_socket_t fd, curlsocktype)
{
    const struct linger linger = {.l_onoff = 1, .l_linger = 0};
    (void)setsockopt(fd, SOL_SOCKET, SO_LINGER, &linger, sizeof(linger));
    return CURL_SOCKOPT_OK;
}

/* Sets the options that all requests share. */
static void http_set_defaults(struct insic_http *http)
{
    curl_easy_reset(http->easy);
    HTTP_SET(http, CURLOPT_ERRORBUFFER, http->error);
    HTTP_SET(http, CURLOPT_NOSIGNAL, 1L);
    http->head = (struct head){0};
    HTTP_SET(http, CURLOPT_HEADERFUNCTION, head_on_line);
    HTTP_SET(http, CURLOPT_HEADERDATA, &http->head);
#if LIBCURL_VERSION_NUM >= 0x075700 /* 7.87 */
    /* Otherwise a timeout waits for the thread that resolves the name. */
    HTTP_SET(http, CURLOPT_QUICK_EXIT, 1L);
    HTTP_SET(http, CURLOPT_PROTOCOLS_STR, "http,https");
#else
    HTTP_SET(http, CURLOPT_PROTOCOLS, (long)(CURLPROTO_HTTP | CURLPROTO_HTTPS));
#endif
    /* libcurl refuses this if it still has the buffer of a lookup that has failed at once. */
    (void)curl_easy_setopt(http->easy, CURLOPT_BUFFERSIZE, HTTP_RECEIVE_BYTES);
    HTTP_SET(http, CURLOPT_PROXY, "");
    HTTP_SET(http, CURLOPT_PATH_AS_IS, 1L); /* ".." is a valid key of a blob */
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

static struct curl_slist *http_describe_upload(struct curl_slist *headers,
                                               const struct http_upload *upload)
{
    if (upload->type)
        headers = http_append_named(headers, "Content-Type", upload->type);
    if (upload->disposition)
        headers = http_append_named(headers, "Content-Disposition", upload->disposition);
    if (upload->cache_control)
        headers = http_append_named(headers, "Cache-Control", upload->cache_control);
    if (upload->digest)
        headers = http_append_named(headers, "Content-Digest", upload->digest);
    return headers;
}

static struct curl_slist *http_headers(const struct http_request *request,
                                       const struct http_stream *stream)
{
    char authorization[TARGET_TOKEN_BYTES + 32];
    struct curl_slist *headers = NULL;
    snprintf(authorization, sizeof(authorization), "Authorization: Bearer %s", request->token);
    if (request->token[0]) /* without Prefer, a node of 1.3.0 ignores what it does not know */
        headers = http_append(http_append(headers, authorization), "Prefer: handling=strict");
    if (request->body)
        headers = http_append(headers, "Content-Type: application/json");
    if (request->upload)
        headers = http_describe_upload(headers, request->upload);
    if (request->upload || (request->body && request->body->len > HTTP_EXPECT_BYTES))
        headers = http_append(headers, "Expect: 100-continue");
    if (stream)
        headers = http_append_named(headers, "Accept", stream->type);
    if (request->key)
        headers = http_append_named(headers, "Idempotency-Key", request->key);
    if (request->slot)
        headers = http_append_named(headers, "Idempotency-Slot", request->slot);
    if (request->header)
        headers = http_append(headers, request->header);
    for (size_t i = 0; i < json_array_size(request->headers); i++)
        headers = http_append(headers, json_string_value(json_array_get(request->headers, i)));
    if (request->last_event_id)
        headers = http_append_named(headers, "Last-Event-ID", request->last_event_id);
    return headers;
}

/* A bad chunk and too many headers have the code of a broken connection, so the text decides. A
 * header without an end exceeds a buffer of libcurl. */
static bool http_is_malformed(CURLcode code, const char *text)
{
#if LIBCURL_VERSION_NUM >= 0x080600 /* 8.6 */
    if (code == CURLE_TOO_LARGE)
        return true;
#endif
    return code == CURLE_WEIRD_SERVER_REPLY || code == CURLE_UNSUPPORTED_PROTOCOL ||
           code == CURLE_OUT_OF_MEMORY || code == CURLE_BAD_CONTENT_ENCODING ||
           (code == CURLE_RECV_ERROR && (strstr(text, "chunk") || strstr(text, "headers")));
}

/* Prefers the message of this connection to the general one. */
static void http_explain(struct insic_http *http, CURLcode code, struct http_answer *answer)
{
    const char *text = http->error[0] ? http->error : curl_easy_strerror(code);
    long sent = 0;
    CHECK(curl_easy_getinfo(http->easy, CURLINFO_REQUEST_SIZE, &sent) == CURLE_OK);
    answer->sent |= sent > 0;
    answer->is_down = code == CURLE_COULDNT_RESOLVE_HOST || code == CURLE_COULDNT_CONNECT;
    answer->is_untrusted = code == CURLE_PEER_FAILED_VERIFICATION;
    answer->is_malformed = http_is_malformed(code, text);
    if (http->head.bytes > HEAD_BYTES_MAX)
        snprintf(answer->problem, sizeof(answer->problem), "the response has too many headers");
    else if (code == CURLE_WRITE_ERROR)
        snprintf(answer->problem, sizeof(answer->problem), "the response is larger than %zu MiB",
                 http->options.answer_bytes_max >> 20);
    else
        snprintf(answer->problem, sizeof(answer->problem), "%.*s", (int)strcspn(text, "\r\n"),
                 text);
}

static void http_take_headers(struct insic_http *http, struct http_answer *answer)
{
    const struct head *head = &http->head;
    curl_off_t retry_s = 0;
    CHECK(curl_easy_getinfo(http->easy, CURLINFO_RESPONSE_CODE, &answer->status) == CURLE_OK);
    CHECK(curl_easy_getinfo(http->easy, CURLINFO_RETRY_AFTER, &retry_s) == CURLE_OK);
    if ((answer->status == 429 || answer->status == 503) && head->values[HEAD_RETRY][0])
        answer->retry_ms =
            retry_s > 0 ? (uint64_t)MIN(retry_s, INT_MAX / 1000) * 1000 : HTTP_RETRY_LEAST_MS;
    snprintf(answer->node, sizeof(answer->node), "%.*s", (int)sizeof(answer->node) - 1,
             head->values[HEAD_NODE]);
    snprintf(answer->absent, sizeof(answer->absent), "%s", head->values[HEAD_ABSENT]);
    answer->is_learner = head->values[HEAD_LEARNER][0] != '\0';
}

/* ---- streams ---- */

struct follow { /* an open stream */
    struct insic_http *http;
    const struct http_request *request;
    const struct http_stream *stream;
    struct http_answer *answer;
    uint64_t sent_ms;
    uint64_t deadline_ms; /* the stream must begin, or bring more, until then */
    bool has_begun;
    int error; /* why insic ended it */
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
    if (follow->error == 0)
        follow->error = stream->on_bytes(stream->arg, bytes);
    follow->deadline_ms = clock_boot_ms() + stream->silence_ms;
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
    return follow->error != 0 ? 0 : size * count;
}

/* Waits for data, the deadline, or the end of the reader. */
static void follow_wait(struct follow *follow, CURLM *multi)
{
    struct http_answer *answer = follow->answer;
    struct curl_waitfd reader = {.fd = STDOUT_FILENO}; /* wakes when the reader closes it */
    uint64_t now_ms = clock_boot_ms();
    uint64_t rest_ms = follow->deadline_ms > now_ms ? follow->deadline_ms - now_ms : 0;
    int wait_ms = rest_ms < INT_MAX ? (int)rest_ms : INT_MAX;
    if (print_reader_is_gone()) {
        follow->error = E_CLOSED;
    } else if (rest_ms == 0 || (!follow->has_begun &&
                                http_must_leave(follow->request, follow->sent_ms, &wait_ms))) {
        follow->error = E_TIMEOUT;
        snprintf(answer->problem, sizeof(answer->problem),
                 follow->has_begun ? "no data for too long" : "no response in time");
    } else {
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
        if (!running || follow->error != 0)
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
    if (follow->error != 0) {
        answer->status = 0; /* libcurl has seen no fault, but the response is not complete */
        return follow->error;
    }
    if (follow->has_begun && error == 0)
        snprintf(answer->problem, sizeof(answer->problem), "the server ended the stream");
    return follow->has_begun && error == 0 ? E_PEER_DOWN : error;
}

/* ---- a request that keeps its place in a line ---- */

void http_leave_line(struct insic_http *http)
{
    repeats_close(&http->left);
}

/* The copy that decides becomes the handle of http. */
static CURLcode http_perform_in_line(struct insic_http *http, const struct http_request *request,
                                     struct http_answer *answer)
{
    struct repeat last;
    if (!repeat_perform(http->easy, request, answer->body.max, &http->left, &last)) {
        answer->sent = true;
        return CURLE_OPERATION_TIMEDOUT;
    }
    curl_easy_cleanup(http->easy);
    http->easy = last.easy;
    HTTP_SET(http, CURLOPT_ERRORBUFFER, http->error);
    memcpy(http->error, last.error, sizeof(http->error));
    HTTP_SET(http, CURLOPT_HEADERDATA, &http->head);
    http->head = last.head;
    buf_fini(&answer->body);
    answer->body = last.body;
    return last.is_done ? last.code : CURLE_OPERATION_TIMEDOUT;
}

/* ---- one request ---- */

/* Continues the request without blocking. Returns CURLE_AGAIN until it is over. */
static CURLcode http_step(struct insic_http *http)
{
    int running, messages;
    if (!http->multi)
        http->multi = curl_multi_init();
    if (!http->is_added)
        CHECK(curl_multi_add_handle(http->multi, http->easy) == CURLM_OK);
    CHECK(curl_multi_perform(http->multi, &running) == CURLM_OK);
    const CURLMsg *message = curl_multi_info_read(http->multi, &messages);
    http->is_added = message == NULL;
    if (!message)
        return CURLE_AGAIN;
    CURLcode code = message->data.result;
    CHECK(curl_multi_remove_handle(http->multi, http->easy) == CURLM_OK);
    return code;
}

static CURLcode http_perform(struct insic_http *http, const struct http_request *request)
{
    uint64_t silent_ms = clock_boot_ms();
    curl_off_t moved = 0, up, down;
    CURLcode code;
    while ((code = http_step(http)) == CURLE_AGAIN) {
        int wait_ms = HTTP_POLL_MS;
        CHECK(curl_easy_getinfo(http->easy, CURLINFO_SIZE_UPLOAD_T, &up) == CURLE_OK);
        CHECK(curl_easy_getinfo(http->easy, CURLINFO_SIZE_DOWNLOAD_T, &down) == CURLE_OK);
        if (up + down != moved)
            silent_ms = clock_boot_ms();
        moved = up + down;
        if (http_must_leave(request, silent_ms, &wait_ms))
            return CURLE_OPERATION_TIMEDOUT;
        CHECK(curl_multi_poll(http->multi, NULL, 0, wait_ms, NULL) == CURLM_OK);
    }
    return code;
}

static void http_connect_to(struct insic_http *http, const char *address)
{
    curl_slist_free_all(http->connect_to);
    http->connect_to = address ? http_append(NULL, address) : NULL;
    http->error[0] = '\0';
    HTTP_SET(http, CURLOPT_CONNECT_TO, http->connect_to);
}

/* Returns whether the request has to run again, at the fallback of its target. */
static bool http_falls_back(struct insic_http *http, CURLcode code)
{
    if (code != CURLE_COULDNT_RESOLVE_HOST || !http->fallback)
        return false;
    http_connect_to(http, http->fallback);
    http->fallback = NULL;
    return true;
}

static void http_set_target(struct insic_http *http, const struct target *target)
{
    http->target = target;
    http->addresses = lookup_append(target->fallback_lookup, lookup_append(target->lookup, NULL));
    HTTP_SET(http, CURLOPT_RESOLVE, http->addresses);
    http_connect_to(http, target->connect_to);
    http->fallback = target->fallback;
    if (lookup_has_failed(target->lookup))
        (void)http_falls_back(http, CURLE_COULDNT_RESOLVE_HOST);
}

/* A request that has only a share of --timeout keeps that share, as long as there is time left. */
static void http_deduct_lookup(const struct insic_http *http, struct http_request *request,
                               uint64_t waited_ms)
{
    const uint64_t whole_ms = MAX(request->timeout_ms, http->options.timeout_ms);
    if (request->repeat_ms == 0)
        request->timeout_ms = MIN(request->timeout_ms, whole_ms - MIN(waited_ms, whole_ms - 1));
}

/* Returns 0 if the request can begin, or E_TIMEOUT with the reason in the answer. */
static int http_await_lookup(const struct insic_http *http, struct http_request *request,
                             struct http_answer *answer)
{
    const struct target *target = request->target;
    const uint64_t begun_ms = clock_boot_ms(), patience_ms = http->options.lookup_ms;
    int error = E_BUSY, wait_ms = HTTP_POLL_MS;
    for (; error == E_BUSY && !http_must_leave(request, begun_ms, &wait_ms);
         wait_ms = HTTP_POLL_MS) {
        error = lookup_wait(target->lookup, patience_ms, wait_ms);
        if (error == 0 && lookup_has_failed(target->lookup))
            error = lookup_wait(target->fallback_lookup, patience_ms, wait_ms);
    }
    if (error == 0) {
        http_deduct_lookup(http, request, clock_boot_ms() - begun_ms);
        return 0;
    }
    *answer = (struct http_answer){.problem = "the lookup of its name has timed out"};
    buf_init(&answer->body, HTTP_ANSWER_BYTES_MAX);
    return E_TIMEOUT;
}

static size_t http_on_send(char *out, size_t size, size_t count, void *arg)
{
    struct slice *rest = arg;
    size_t len = size * count < rest->len ? size * count : rest->len;
    if (len == 0)
        return 0;
    memcpy(out, rest->data, len);
    *rest = slice_of((const char *)rest->data + len, rest->len - len);
    return len;
}

/* If a connection that was used before ends without a response, libcurl repeats the request by
 * itself. But it cannot begin the body again that it gets in this way, so no write happens twice,
 * and failover.c learns that the outcome is unknown. An empty body does not stop libcurl, so such a
 * write needs a new connection. */
static void http_set_body(struct insic_http *http, const struct buf *body)
{
    http->rest = buf_slice(body);
    HTTP_SET(http, CURLOPT_POST, 1L);
    HTTP_SET(http, CURLOPT_POSTFIELDSIZE_LARGE, (curl_off_t)body->len);
    HTTP_SET(http, CURLOPT_READFUNCTION, http_on_send);
    HTTP_SET(http, CURLOPT_READDATA, &http->rest);
}

ssize_t http_upload_read(const struct http_upload *upload, int64_t offset, char *out, size_t len)
{
    struct slice ahead = buf_slice(&upload->ahead);
    slice_cut(&ahead, (size_t)offset);
    if (ahead.len > 0)
        return (ssize_t)http_on_send(out, 1, len, &ahead);
    if (upload->length < 0)
        return read(upload->fd, out, len);
    size_t left = (size_t)(upload->length - offset);
    return left > 0 ? pread(upload->fd, out, len < left ? len : left, offset) : 0;
}

static size_t http_on_upload(char *out, size_t size, size_t count, void *arg)
{
    struct http_upload *upload = arg;
    bool has_length = upload->length >= 0;
    ssize_t got = http_upload_read(upload, upload->taken, out, size * count);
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
        /* If a proxy compresses despite this header, libcurl unpacks the body, or fails. */
        HTTP_SET(http, CURLOPT_ACCEPT_ENCODING, "identity");
        http_set_keepalive(http);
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

static void http_set_single_use(struct insic_http *http)
{
    http->headers = http_append(http->headers, "Connection: close");
    HTTP_SET(http, CURLOPT_FORBID_REUSE, 1L);
    HTTP_SET(http, CURLOPT_SOCKOPTFUNCTION, http_on_socket);
    http_set_keepalive(http); /* the request may have no time limit */
}

static void http_begin(struct insic_http *http, const struct http_request *request,
                       struct follow *follow, struct http_answer *answer)
{
    struct buf url;
    const struct target *target = request->target;
    *answer = (struct http_answer){0};
    buf_init(&answer->body, http->options.answer_bytes_max);
    buf_init(&url, HTTP_URL_BYTES_MAX);
    CHECK(buf_printf(&url, "%s%s%s", target->url, request->path, request->query) == 0);
    CHECK(buf_append_byte(&url, '\0') == 0);
    if ((request->body && request->body->len == 0) ||
        (request->upload && request->upload->length == 0))
        http_disconnect(http); /* see http_set_body */
    http_set_defaults(http);
    http_set_answer(http, request, follow, answer);
    HTTP_SET(http, CURLOPT_URL, (const char *)url.data);
    buf_fini(&url);
    http->headers = http_headers(request, follow ? follow->stream : NULL);
    if (http->options.connects_each_time)
        http_set_single_use(http);
    HTTP_SET(http, CURLOPT_HTTPHEADER, http->headers);
    HTTP_SET(http, CURLOPT_CUSTOMREQUEST, request->method);
    http_set_target(http, target);
    if (request->body)
        http_set_body(http, request->body);
    else if (request->upload)
        http_set_upload(http, request);
}

static void http_expire_lookups(const struct target *target)
{
    lookup_expire(target->lookup);
    lookup_expire(target->fallback_lookup);
}

static int http_end(struct insic_http *http, CURLcode code, struct http_answer *answer)
{
    if (code == CURLE_OK)
        http_take_headers(http, answer);
    else
        http_explain(http, code, answer);
    if (code != CURLE_OK)
        http_expire_lookups(http->target);
    http_drop_request(http);
    if (code == CURLE_SEND_FAIL_REWIND) /* libcurl 8.14 would fail the next request with it, too */
        http_disconnect(http);
    if (answer->is_untrusted && http->options.connects_each_time)
        http_disconnect(http); /* forgets the CAs, because one may be installed meanwhile */
    if (code == CURLE_OK)
        return 0;
    return code == CURLE_OPERATION_TIMEDOUT ? E_TIMEOUT
           : code == CURLE_WRITE_ERROR      ? E_TOO_LARGE
                                            : E_PEER_DOWN;
}

static int http_exchange(struct insic_http *http, const struct http_request *request,
                         struct follow *follow, struct http_answer *answer)
{
    CURLcode code;
    http_begin(http, request, follow, answer);
    do {
        if (request->end_ms > 0)
            code = http_perform_in_line(http, request, answer);
        else
            code = follow ? follow_perform(follow) : http_perform(http, request);
    } while (http_falls_back(http, code));
    return http_end(http, code, answer);
}

int http_send(struct insic_http *http, const struct http_request *request,
              struct http_answer *answer)
{
    struct http_request rest = *request;
    int error = http_await_lookup(http, &rest, answer);
    error = error != 0 ? error : http_exchange(http, &rest, NULL, answer);
    const struct head *head = &http->head;
    const bool may_be_raw = request->takes_raw && answer->status == 200;
    answer->is_value = may_be_raw && (head->values[HEAD_INDEX][0] || head->values[HEAD_TTL][0]);
    answer->is_raw = answer->is_value || (may_be_raw && strcmp(head->values[HEAD_TYPE],
                                                               "application/octet-stream") == 0);
    return error;
}

int http_stream(struct insic_http *http, const struct http_request *request,
                const struct http_stream *stream, struct http_answer *answer)
{
    struct http_request rest = *request;
    int error = http_await_lookup(http, &rest, answer);
    if (error != 0)
        return error;
    struct follow follow = {.http = http,
                            .request = &rest,
                            .stream = stream,
                            .answer = answer,
                            .sent_ms = clock_boot_ms(),
                            .deadline_ms = clock_boot_ms() + rest.timeout_ms};
    error = http_exchange(http, &rest, &follow, answer);
    http_expire_lookups(request->target);
    return follow_result(&follow, error);
}

struct http_request http_probe_request(const struct target *target, const char *path,
                                       uint64_t timeout_ms)
{
    return (struct http_request){.target = target,
                                 .path = path,
                                 .query = "",
                                 .token = "",
                                 .timeout_ms = timeout_ms,
                                 .connect_ms = timeout_ms};
}

void http_start(struct insic_http *http, const struct http_request *request,
                struct http_answer *answer)
{
    (void)lookup_wait(request->target->lookup, 0, 0); /* renews its result for the next request */
    http_begin(http, request, NULL, answer);
}

bool http_poll(struct insic_http *http, struct http_answer *answer)
{
    CURLcode code = http_step(http);
    if (code == CURLE_AGAIN || http_falls_back(http, code))
        return false;
    (void)http_end(http, code, answer);
    return true;
}
