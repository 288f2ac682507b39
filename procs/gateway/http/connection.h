/* connection.h - what all parts of the HTTP server share: the server's state, a client's
 * connection, and their limits. server.h runs the server.
 *
 * Bounds. Connections: as many as there are descriptors, less HTTP_RESERVED_FDS for everything
 * else; then nothing is accepted and clients wait in the backlog. The limit of descriptors is
 * raised to what sessions.maxConnections needs, as far as the system allows. An idle connection is
 * closed after limits.idleTimeout. A request has HTTP_REQUEST_MS to arrive, and a second more for
 * each HTTP_BODY_BYTES_PER_S that it has brought; an answer has HTTP_ANSWER_MS to be taken, and a
 * second more for each HTTP_ANSWER_BYTES_PER_S of it. A connection that pipelines gets
 * HTTP_PIPELINE_MAX answers in a row, or BUDGET_TURN_NS, then the others have their turn.
 */
#ifndef INSI_GATEWAY_HTTP_CONNECTION_H
#define INSI_GATEWAY_HTTP_CONNECTION_H

#include <h2o.h>

#include "base/buf.h"
#include "base/log_limit.h"
#include "procs/gateway/http/framing.h"
#include "procs/gateway/http/http_request.h"
#include "procs/gateway/loop/budget.h"
#include "procs/process/process.h"

#define HTTP_LINGER_MS 3000
#define HTTP_LINGER_UPLOAD_ROUNDS 20 /* some clients send a whole blob before they read */
#define HTTP_LINGERING_MAX 64        /* more are closed at once */

#define HTTP_NEVER_MS (365ull * 24 * 3600 * 1000)
#define HTTP_REQUEST_MS 10000
#define HTTP_BODY_BYTES_PER_S (64u << 10)
#define HTTP_ANSWER_MS 60000
#define HTTP_ANSWER_BYTES_PER_S (256u << 10)
#define HTTP_SWEEP_MS 1000
#define HTTP_RESERVED_FDS 128u
#define HTTP_REQUEST_FDS 1024u /* descriptors wanted for clients besides sessions.maxConnections */
#define HTTP_PIPELINE_MAX 64
#define HTTP_ONE_WRITE_BYTES (16u << 10) /* response size that a socket accepts in one write */
#define HTTP_STOP_IDLE_MS 100 /* grace period for idle connections when the process stops */
#define HTTP_STOP_MS 6000 /* grace period for all connections, unless the supervisor allows less */
#define HTTP_STOP_EXIT_MS 500   /* time to exit before the supervisor kills the process */
#define HTTP_STOP_ANSWER_MS 500 /* time before that to answer requests that wait for the cluster */

struct http;

enum http_port { HTTP_PUBLIC, HTTP_ADMIN };

struct http_hooks {
    /* A request has arrived. */
    void (*on_request)(void *arg, h2o_req_t *request, enum http_port port);
    /* Whether on_request wants such a request before its body (body_stream.h). */
    bool (*streams_body)(struct slice method, struct slice target);
    /* Every HTTP_SWEEP_MS while there are connections. */
    void (*on_sweep)(void *arg);
    void *arg;
};

struct http_listener {
    struct http *http;
    h2o_socket_t *socket; /* NULL: none */
    h2o_accept_ctx_t accept;
    h2o_hostconf_t *hosts[2]; /* NULL terminated */
    bool is_paused;
};

struct http {
    /* set by the owner, and borrowed for life */
    struct process *process;
    h2o_loop_t *loop;
    struct timers *timers;
    struct buf *answer; /* scratch buffer for one response at a time (reply.h) */
    struct http_hooks hooks;
    /* private to http/ */
    h2o_globalconf_t config;
    h2o_context_t context;
    struct http_listener public, admin;
    struct timer sweep_timer, yield_timer, accept_timer, idle_timer, stop_timer;
    h2o_linklist_t yielded; /* requests that wait for their connection's next turn */
    uint64_t turn_connection;
    unsigned turn_requests;    /* consecutive requests of that connection */
    struct budget turn_budget; /* begins with the second of them */
    unsigned connections, connections_max;
    uint64_t memory_due_ns; /* body_memory.c: earliest time of the next check */
    uint64_t dropped;       /* requests that it refused, and has not logged yet */
    struct log_limit dropped_log_limit;
    struct log_limit pause_log_limit; /* throttles the log event accept_paused */
    h2o_timeout_t linger_timeout;     /* for http_linger */
    unsigned lingering;
    h2o_linklist_t answered;   /* http1.c: connections to watch again */
    h2o_timeout_t cut_timeout; /* http2.c */
    h2o_linklist_t sessions;   /* http2.c: connections that speak HTTP/2 */
    size_t streamed_bytes;     /* body_stream.c: bytes reserved for the bodies that were started */
    size_t early_bytes;        /* body_stream.c: bytes that have arrived for the other bodies */
};

#define HTTP_BODY_TOO_LARGE "the body is larger than limits.maxBody"
#define HTTP_BODY_TOO_SLOW "the body arrives too slowly"
#define HTTP_HEAD_TOO_LONG "request line and headers are too long"
#define HTTP_TOO_MANY_BODIES "too many large requests are in progress"

typedef void http_left_fn(void *arg);

struct http_connection { /* a socket's on_close.data */
    struct http *http;
    h2o_socket_t *socket;
    SSL_CTX *ssl; /* referenced, because h2o uses it at the first bytes, which may come after a
                     reload; NULL: clear text */
    http_left_fn *left; /* NULL: no callback */
    void *left_arg;
    bool discards;      /* nothing follows the present answer */
    bool ignores_input; /* input came while a request waits, so reading has stopped */
    bool has_read_log;  /* GET /admin/log was audited */
    h2o_socket_cb read; /* h2o's, for HTTP/1; called with an error, it closes the connection */
    /* http1.c: when the connection became idle, and the bytes written by then */
    uint64_t idle_since_ns, idle_written;
    struct timeval accepted_at;    /* when the TCP connection was accepted */
    h2o_timeout_entry_t handshake; /* limits the handshake of TLS */
    h2o_linklist_t answered;       /* http1.c: in http->answered */
    struct http_framing hidden;    /* http1.c: the body that is hidden from h2o */
    bool has_head;                 /* http1.c: the current head was inspected */
    h2o_linklist_t body_streams;   /* body_stream.c */
};

static inline struct http_connection *http_connection_of(const h2o_req_t *request)
{
    return http_socket_of(request)->on_close.data;
}

/* How long a request may take to arrive, if this many bytes of it have come. */
static inline uint64_t http_request_ms(uint64_t bytes)
{
    return HTTP_REQUEST_MS + bytes * 1000 / HTTP_BODY_BYTES_PER_S;
}

/* How long a client may take to read an answer of this length. */
static inline uint64_t http_answer_ms(uint64_t bytes)
{
    return HTTP_ANSWER_MS + bytes * 1000 / HTTP_ANSWER_BYTES_PER_S;
}

/* The largest body of any call: that of two values. */
uint64_t http_body_max(const struct http *http);

/* How much memory the requests of a gateway may take together (body_memory.h). */
uint64_t http_memory_bytes(const struct http *http);

/* A body that is refused before it was read is still on its way. Closing the connection would reset
 * it, and the client would lose the answer. So this keeps a second descriptor of the socket and
 * discards what arrives, until the client closes or is silent for HTTP_LINGER_MS. That lasts for up
 * to `rounds` times HTTP_LINGER_MS. */
void http_linger(struct http *http, h2o_socket_t *client, unsigned rounds);

#endif
