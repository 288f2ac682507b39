/* http.h - one request to one server, with libcurl. The response comes at once, or as a stream.
 *
 * The protocol is HTTP/1.1, with or without TLS. insic ignores the proxies of the environment, so
 * that no proxy sees a token, and follows no redirects. failover.c chooses the server, and decides
 * what happens if it does not respond.
 */
#ifndef INSI_INSIC_NET_HTTP_H
#define INSI_INSIC_NET_HTTP_H

#include <jansson.h>
#include <limits.h>
#include <stdint.h>
#include <sys/types.h>

#include "base/buf.h"
#include "base/node/missing.h"
#include "insic/net/target.h"

struct insic_http;

struct http_options {
    const char *ca;   /* file with the certificates to trust; NULL: the system's */
    bool ca_only;     /* trust no others than those of ca */
    bool skip_verify; /* accept any certificate */
    /* The limit for the first lookup of a name; a request's own limits begin after it. */
    uint64_t lookup_ms;
    /* The limit for lookup and request together, unless the request's own is longer. */
    uint64_t timeout_ms;
    /* The largest body, in whole MiB; 0: enough for any response of a node. */
    size_t answer_bytes_max;
    /* Each request gets a new connection, because the end of an idle one would resemble a crash. */
    bool connects_each_time;
};

/* Strings of the options must live as long as the result. */
struct insic_http *http_new(const struct http_options *options);
/* Closes its connections, and all that another program would inherit. The next request connects. */
void http_disconnect(struct insic_http *http);
void http_free(struct insic_http **http);

struct http_upload { /* the body of a PUT, which is read while it is sent */
    int fd;
    const char *name;                                        /* for messages */
    const char *type, *disposition, *cache_control, *digest; /* its headers; NULL: none */
    struct buf ahead; /* its first bytes, if they were read from fd before the request */
    int64_t length;   /* -1: not known; then fd can be read only once */
    int64_t taken;    /* bytes read by the last request */
    bool has_ended;   /* that request has read the whole body */
    int error;        /* errno of a failed read */
};

/* Reads up to len bytes of an upload at this offset. Without a length, it can only continue where
 * the last read ended. Returns what read(2) does. */
ssize_t http_upload_read(const struct http_upload *upload, int64_t offset, char *out, size_t len);

struct http_request {
    const struct target *target;
    const char *path;           /* after the URL of the target: "/db/api/v1/get" */
    const char *query;          /* "?key=a", or "" */
    const char *token;          /* of the cluster, which makes the request strict; "": none */
    const struct buf *body;     /* POST body; NULL: a GET */
    struct http_upload *upload; /* in place of body; NULL: none */
    const char *key;            /* Idempotency-Key of a POST; NULL: none */
    const char *slot;           /* its Idempotency-Slot; NULL: none */
    const char *method;         /* instead of POST; NULL: none */
    const char *header;         /* one more; NULL: none */
    const json_t *headers;      /* an array of more; NULL: none */
    const char *last_event_id;  /* the last event of a stream that arrived; NULL: none */
    bool takes_raw;             /* the query has "raw=true" */
    uint64_t timeout_ms;        /* the limit for the whole request; for a stream, until it begins */
    uint64_t connect_ms;        /* timeout for the connection alone */
    uint64_t stall_ms;          /* give up if no bytes move for this long; 0: never */
    /* A POST that waits in a line is sent again this often, with the same key, while the one before
     * it is still open. So it takes the place of that one. timeout_ms applies to each. 0: never. */
    uint64_t repeat_ms;
    uint64_t end_ms; /* boot time at which insic closes all of them; 0: never */
    /* Called while the request waits, with the boot time at which bytes last moved. True breaks it
     * off with E_TIMEOUT. Otherwise it sets the time until the next call. A stream calls it only
     * until it begins. NULL: none. */
    bool (*must_leave)(void *arg, uint64_t silent_ms, int *out_wait_ms);
    void *arg;
};

/* Asks must_leave. Shortens *wait_ms if the request wants to be asked again sooner. */
static inline bool http_must_leave(const struct http_request *request, uint64_t silent_ms,
                                   int *wait_ms)
{
    int next_ms = INT_MAX;
    bool must = request->must_leave && request->must_leave(request->arg, silent_ms, &next_ms);
    *wait_ms = next_ms < *wait_ms ? next_ms : *wait_ms;
    return must;
}

struct http_answer {
    long status;     /* 0 unless the response is complete */
    uint64_t length; /* announced length of a stream; 0: none */
    struct buf body;
    bool sent;         /* without a response: a part of the request may have reached the server */
    bool is_down;      /* without a response: the name is unknown, or the connection failed */
    bool is_untrusted; /* without a response: the server's certificate was refused */
    bool is_malformed; /* without a response: the server has sent something that is not HTTP */
    char problem[512]; /* without a response: the reason */
    uint64_t retry_ms; /* Retry-After of a 429 or 503; otherwise 0 */
    /* From /healthz and /readyz, otherwise "": the node that responds, and the voters
     * that it cannot reach, with ", " between them. */
    char node[LIMIT_NODE_ID_BYTES], absent[MISSING_LIST_BYTES];
    bool is_learner; /* from /healthz and /readyz */
    bool is_raw;     /* a request with takes_raw has got bytes instead of JSON */
    bool is_value;   /* their headers show that they are from an INSI server */
};

/* Returns 0 with a response of any status. Otherwise returns E_TIMEOUT, E_PEER_DOWN or E_TOO_LARGE,
 * with the reason in the answer. Call http_answer_fini in every case. */
int http_send(struct insic_http *http, const struct http_request *request,
              struct http_answer *answer);

/* A request with end_ms stays open after must_leave, because a server that is merely slow would
 * drop it from the line before its successor takes its place. This closes all such requests. */
void http_leave_line(struct insic_http *http);

/* A GET without a token, such as /healthz. */
struct http_request http_probe_request(const struct target *target, const char *path,
                                       uint64_t timeout_ms);

/* Like http_send for such a request, without blocking. Poll until that returns true, or call
 * http_free. The status is 0 without a response. */
void http_start(struct insic_http *http, const struct http_request *request,
                struct http_answer *answer);
bool http_poll(struct insic_http *http, struct http_answer *answer);

/* The body as JSON, which the caller decrefs; NULL unless it is an object. Strings may contain
 * NUL. */
json_t *http_answer_json(const struct http_answer *answer);

/* Whether the response is not one of an INSI server: a success that is neither raw nor a JSON
 * object, or a refusal without an error_type. */
bool http_answer_is_foreign(const struct http_answer *answer);

/* Whether the response says nothing about the request, so that another server may serve it: a 401,
 * or a proxy's own, unless that finds the request invalid or too large. */
bool http_answer_refuses_client(const struct http_answer *answer);

/* Whether an INSI server has responded with 401. */
bool http_answer_refuses_token(const struct http_answer *answer);

/* Waits as long as a 429 asks, if that leaves time for another request before the deadline (boot
 * time). False: it has not waited. */
bool http_await_retry(const struct http_answer *answer, uint64_t deadline_ms);

struct http_stream {
    const char *type; /* the Content-Type of the stream */
    /* Called without bytes when the stream begins, then with all that arrives. Any result but 0
     * ends the stream. */
    int (*on_bytes)(void *arg, struct slice bytes);
    void *arg;
    uint64_t silence_ms; /* give up if nothing arrives for this long */
};

/* Like http_send, for a stream: status 200 and its type. Any other response returns 0, as from
 * http_send. A stream always ends with an error: E_PEER_DOWN (also if the server ended it cleanly)
 * or E_TIMEOUT with the reason in the answer, E_CLOSED if the reader of stdout has gone, or the
 * result of on_bytes. */
int http_stream(struct insic_http *http, const struct http_request *request,
                const struct http_stream *stream, struct http_answer *answer);
void http_answer_fini(struct http_answer *answer);

#endif
