/* server.c - configures h2o and TLS, accepts connections, and lets their requests take turns. */
#include "procs/gateway/http/server.h"

#include <errno.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <sys/socket.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/error.h"
#include "base/log.h"
#include "base/node/tls_files.h"
#include "procs/gateway/http/body_memory.h"
#include "procs/gateway/http/body_stream.h"
#include "procs/gateway/http/http1.h"
#include "procs/gateway/http/http2.h"
#include "procs/gateway/http/http_request.h"
#include "shm/pages/metrics.h"

#define HTTP_BODY_SLACK_BYTES (1u << 20)
#define HTTP_ACCEPTS_PER_EVENT 64
#define HTTP_ACCEPT_AGAIN_MS 100
#define HTTP_PAUSE_LOG_S 60 /* accepting may pause for each connection that comes */

struct http_handler {
    h2o_handler_t super;
    struct http *http;
    enum http_port port;
};

/* ---- requests ---- */

struct http_yielded { /* in the request's memory, and freed with it */
    h2o_linklist_t link;
    struct http_handler *handler;
    h2o_req_t *request;
};

static void http_on_yielded_gone(void *memory)
{
    struct http_yielded *yielded = memory;
    if (h2o_linklist_is_linked(&yielded->link))
        h2o_linklist_unlink(&yielded->link);
}

/* h2o continues with the next request of a connection at once, before any other connection. A
 * client that pipelines thousands of them has to let the others in. */
static bool http_must_yield(struct http *http, const h2o_req_t *request)
{
    if (http->turn_connection != request->conn->id) {
        http->turn_connection = request->conn->id;
        http->turn_requests = 0;
    }
    if (++http->turn_requests == 1)
        return false;
    if (http->turn_requests == 2)
        http->turn_budget = budget_begin(http->timers, BUDGET_TURN_NS);
    return http->turn_requests > HTTP_PIPELINE_MAX || budget_left_ns(&http->turn_budget) == 0;
}

static int http_on_request(h2o_handler_t *super, h2o_req_t *request)
{
    struct http_handler *handler = (struct http_handler *)super;
    struct http *http = handler->http;
    if (!http_is_version_2(request))
        http1_body_open(request);
    else if (http2_answer_refused(http, request))
        return 0;
    if (!http_must_yield(http, request)) {
        http->hooks.on_request(http->hooks.arg, request, handler->port);
        return 0;
    }
    struct http_yielded *yielded =
        h2o_mem_alloc_shared(&request->pool, sizeof(*yielded), http_on_yielded_gone);
    *yielded = (struct http_yielded){.handler = handler, .request = request};
    h2o_linklist_insert(&http->yielded, &yielded->link);
    timer_set_by(&http->yield_timer, 0);
    return 0;
}

static void http_on_yield_timer(void *arg)
{
    struct http *http = arg;
    h2o_linklist_t *line = &http->yielded;
    const struct budget budget = budget_begin(http->timers, BUDGET_TURN_NS);
    while (!h2o_linklist_is_empty(line) && budget_left_ns(&budget) > 0) {
        struct http_yielded *yielded =
            H2O_STRUCT_FROM_MEMBER(struct http_yielded, link, line->next);
        h2o_linklist_unlink(&yielded->link);
        CHECK(line->next != &yielded->link);
        http->hooks.on_request(http->hooks.arg, yielded->request, yielded->handler->port);
    }
    if (!h2o_linklist_is_empty(line))
        timer_set_by(&http->yield_timer, 0);
}

void http_end_turn(struct http *http)
{
    http->turn_connection = 0;
    http1_end_turn(http);
    body_memory_check(http);
}

/* ---- connections ---- */

static void http_on_accept(h2o_socket_t *socket, const char *error);

static void http_pause(struct http_listener *listener)
{
    if (listener->socket == NULL || listener->is_paused)
        return;
    listener->is_paused = true;
    h2o_socket_read_stop(listener->socket);
}

static void http_resume(struct http_listener *listener)
{
    if (listener->socket == NULL || !listener->is_paused)
        return;
    listener->is_paused = false;
    h2o_socket_read_start(listener->socket, http_on_accept);
}

static void http_on_accept_timer(void *arg)
{
    struct http *http = arg;
    http_resume(&http->public);
    http_resume(&http->admin);
}

static void http_on_connection_closed(void *data)
{
    struct http_connection *connection = data;
    struct http *http = connection->http;
    if (h2o_linklist_is_linked(&connection->answered))
        h2o_linklist_unlink(&connection->answered);
    SSL_CTX_free(connection->ssl);
    free(connection);
    CHECK(http->connections-- > 0);
    metric_set(&metrics->http_connections, http->connections);
    if (http->public.is_paused || http->admin.is_paused)
        timer_set_by(&http->accept_timer, 0);
    if (http->process->stopping && http->connections == 0)
        timer_set_by(&http->stop_timer, 0);
}

/* Nothing more can be accepted now. The event would come again at once, so the listeners pause
 * until a connection has closed, or for a moment if the machine lacks something. */
static void http_pause_all(struct http *http, int why)
{
    uint64_t now_ns = clock_boot_ns();
    if (why != 0)
        timer_set_by(&http->accept_timer, now_ns + HTTP_ACCEPT_AGAIN_MS * NS_PER_MS);
    if (log_limit_allows(&http->pause_log_limit, now_ns, HTTP_PAUSE_LOG_S * NS_PER_S))
        LOG_WARN("accept_paused", LOG_U64("connections", http->connections),
                 LOG_STR("error", why != 0 ? log_errno_text(why) : "too many connections"));
    http_pause(&http->public);
    http_pause(&http->admin);
}

static void http_accept_on_handshake(h2o_socket_t *socket, const char *error)
{
    struct http_connection *connection = socket->on_close.data;
    h2o_timeout_unlink(&connection->handshake);
    if (error != NULL) {
        h2o_socket_close(socket);
        return;
    }
    h2o_iovec_t protocol = h2o_socket_ssl_get_selected_protocol(socket);
    if (h2o_memis(protocol.base, protocol.len, H2O_STRLIT("h2")))
        http2_accept(socket->data, socket);
    else
        http1_accept(socket->data, socket);
}

static void http_accept_on_timeout(h2o_timeout_entry_t *entry)
{
    h2o_socket_close(H2O_STRUCT_FROM_MEMBER(struct http_connection, handshake, entry)->socket);
}

/* h2o_accept would use h2o's own HTTP/2. It would also parse a request that arrives with the end of
 * the handshake before http1.h can inspect it. */
static void http_accept(h2o_accept_ctx_t *accept, h2o_socket_t *socket)
{
    struct http_connection *connection = socket->on_close.data;
    connection->accepted_at = *h2o_get_timestamp(accept->ctx, NULL, NULL);
    if (connection->ssl == NULL) {
        http1_accept(accept, socket);
        return;
    }
    socket->data = accept;
    connection->handshake.cb = http_accept_on_timeout;
    h2o_timeout_link(accept->ctx->loop, &accept->ctx->handshake_timeout, &connection->handshake);
    h2o_socket_ssl_handshake(socket, connection->ssl, NULL, http_accept_on_handshake);
}

static void http_serve(struct http_listener *listener, h2o_socket_t *client)
{
    struct http *http = listener->http;
    struct http_connection *connection = mem_alloc(sizeof(*connection));
    *connection =
        (struct http_connection){.http = http, .socket = client, .ssl = listener->accept.ssl_ctx};
    if (connection->ssl != NULL)
        SSL_CTX_up_ref(connection->ssl);
    h2o_linklist_init_anchor(&connection->body_streams);
    client->on_close.cb = http_on_connection_closed;
    client->on_close.data = connection;
    http->connections++;
    metric_set(&metrics->http_connections, http->connections);
    timer_set_by(&http->sweep_timer, clock_boot_ns() + HTTP_SWEEP_MS * NS_PER_MS);
    http_accept(&listener->accept, client);
}

static void http_on_accept(h2o_socket_t *socket, const char *error)
{
    struct http_listener *listener = socket->data;
    struct http *http = listener->http;
    if (error != NULL)
        return;
    for (unsigned i = 0; i < HTTP_ACCEPTS_PER_EVENT; i++) {
        if (http->connections >= http->connections_max) {
            http_pause_all(http, 0);
            return;
        }
        h2o_socket_t *client = h2o_evloop_socket_accept(listener->socket);
        if (client == NULL) {
            if (errno == EMFILE || errno == ENFILE || errno == ENOBUFS || errno == ENOMEM)
                http_pause_all(http, errno);
            return;
        }
        http_serve(listener, client);
    }
}

static void http_on_sweep_timer(void *arg)
{
    struct http *http = arg;
    if (http->connections == 0)
        return;
    http1_sweep(http);
    http2_sweep(http);
    http->hooks.on_sweep(http->hooks.arg);
    timer_set_by(&http->sweep_timer, clock_boot_ns() + HTTP_SWEEP_MS * NS_PER_MS);
}

/* ---- opening ---- */

static const h2o_iovec_t http_alpn_1[] = {{(char *)"http/1.1", 8}, {NULL, 0}};
static const h2o_iovec_t http_alpn_2_and_1[] = {
    {(char *)"h2", 2}, {(char *)"http/1.1", 8}, {NULL, 0}};

/* Makes the context for clients, with the configured certificate chain and key. E_INVALID after
 * logging which file cannot be used, and why. */
static int http_make_tls(SSL_CTX **out, const struct config *config)
{
    static const unsigned char session_context[] = "insi";
    const struct tls_files files = tls_files_of_clients(config);
    struct tls_fault fault = {0};
    *out = NULL;
    SSL_CTX *ssl = SSL_CTX_new(TLS_server_method());
    CHECK(ssl != NULL);
    CHECK(SSL_CTX_set_min_proto_version(ssl, TLS1_2_VERSION) == 1);
    /* Sessions are not resumed: several processes share the port, and none would know another's. */
    SSL_CTX_set_options(ssl, SSL_OP_NO_RENEGOTIATION | SSL_OP_NO_COMPRESSION | SSL_OP_NO_TICKET |
                                 SSL_OP_CIPHER_SERVER_PREFERENCE);
    SSL_CTX_set_session_cache_mode(ssl, SSL_SESS_CACHE_OFF);
    CHECK(SSL_CTX_set_session_id_context(ssl, session_context, sizeof(session_context) - 1) == 1);
    SSL_CTX_set_mode(ssl, SSL_MODE_RELEASE_BUFFERS); /* idle connections keep none */
    if (tls_files_use_pair(ssl, &files, &fault) != 0) {
        LOG_ERROR("certificate_refused", LOG_STR("setting", fault.setting),
                  LOG_STR("file", fault.file), LOG_STR("error", fault.text));
        SSL_CTX_free(ssl);
        return E_INVALID;
    }
    h2o_ssl_register_alpn_protocols(ssl, config->gateway.http2 ? http_alpn_2_and_1 : http_alpn_1);
    metric_set(&metrics->certificate_expiry_timestamp_seconds, (uint64_t)tls_files_expiry_s(ssl));
    *out = ssl;
    return 0;
}

static h2o_hostconf_t *http_host(struct http *http, const char *name, enum http_port port)
{
    h2o_globalconf_t *config = &http->config;
    h2o_hostconf_t *host = h2o_config_register_host(config, h2o_iovec_init(name, strlen(name)),
                                                    port == HTTP_PUBLIC ? 65535 : 1);
    h2o_pathconf_t *path = h2o_config_register_path(host, "/", 0);
    struct http_handler *handler =
        (struct http_handler *)h2o_create_handler(path, sizeof(struct http_handler));
    handler->super.on_req = http_on_request;
    handler->http = http;
    handler->port = port;
    body_stream_register(path);
    http1_register(http, path, &host->fallback_path);
    return host;
}

static void http_set_limits(struct http *http)
{
    /* Some calls may have two values, and h2o has one limit for all calls. So a body that is
     * somewhat too large is read and refused by the handler. An even larger body is refused at
     * once over HTTP/1, by h2o, and dropped over HTTP/2 (http2_stream.c). */
    http->config.max_request_entity_size = http_body_max(http) + HTTP_BODY_SLACK_BYTES;
}

static void http_configure(struct http *http)
{
    h2o_globalconf_t *config = &http->config;
    h2o_config_init(config);
    config->server_name = h2o_iovec_init(H2O_STRLIT("insi"));
    config->http1.req_timeout = HTTP_NEVER_MS; /* it would end slow uploads: see http1_sweep */
    config->http1.upgrade_to_http2 = 0;
    http_set_limits(http);
    /* Bodies stay in memory: h2o would move large ones to a file in /tmp. */
    h2o_socket_buffer_mmap_settings.threshold = SIZE_MAX;
    http->public.hosts[0] = http_host(http, "default", HTTP_PUBLIC);
    http->admin.hosts[0] = http_host(http, "admin", HTTP_ADMIN);
    h2o_context_init(&http->context, http->loop, config);
    h2o_timeout_init(http->loop, &http->linger_timeout, HTTP_LINGER_MS);
    h2o_timeout_init(http->loop, &http->cut_timeout, HTTP2_CUT_MS);
}

static void http_listen(struct http *http, struct http_listener *listener, int fd, SSL_CTX *ssl)
{
    int type = 0;
    socklen_t len = sizeof(type);
    if (getsockopt(fd, SOL_SOCKET, SO_TYPE, &type, &len) != 0 || type != SOCK_STREAM) {
        LOG_ERROR("worker_start_failed", LOG_STR("reason", "no listening socket"),
                  LOG_I64("descriptor", fd));
        process_exit(http->process, 1);
    }
    listener->http = http;
    listener->accept =
        (h2o_accept_ctx_t){.ctx = &http->context, .hosts = listener->hosts, .ssl_ctx = ssl};
    listener->socket = h2o_evloop_socket_create(http->loop, fd, H2O_SOCKET_FLAG_DONT_READ);
    listener->socket->data = listener;
    h2o_socket_read_start(listener->socket, http_on_accept);
}

/* Raises the limit of descriptors to `wanted`, or else to the hard limit, which only root can
 * raise. */
static void http_raise_descriptors(struct rlimit *limit, rlim_t wanted)
{
    rlim_t hard = limit->rlim_max > wanted ? limit->rlim_max : wanted;
    if (limit->rlim_cur >= wanted)
        return;
    if (setrlimit(RLIMIT_NOFILE, &(struct rlimit){wanted, hard}) != 0)
        setrlimit(RLIMIT_NOFILE, &(struct rlimit){limit->rlim_max, limit->rlim_max});
    CHECK(getrlimit(RLIMIT_NOFILE, limit) == 0);
}

/* Each gateway process may have all of the node's subscribers, and needs descriptors for all
 * others. */
static void http_count_descriptors(struct http *http)
{
    struct rlimit limit = {.rlim_cur = 1024};
    rlim_t wanted =
        HTTP_RESERVED_FDS + HTTP_REQUEST_FDS + http->process->config.sessions.max_connections;
    CHECK(getrlimit(RLIMIT_NOFILE, &limit) == 0);
    http_raise_descriptors(&limit, wanted);
    if (limit.rlim_cur < wanted)
        LOG_WARN("descriptors_short", LOG_U64("limit", limit.rlim_cur), LOG_U64("wanted", wanted),
                 LOG_STR("reason", "sessions.maxConnections needs more open files than the limit "
                                   "of this process (RLIMIT_NOFILE) allows"));
    http->connections_max = HTTP_RESERVED_FDS; /* at least; then descriptors may run out */
    if (limit.rlim_cur / 2 > HTTP_RESERVED_FDS && limit.rlim_cur < UINT32_MAX)
        http->connections_max = (unsigned)limit.rlim_cur - HTTP_RESERVED_FDS;
}

static void http_on_idle_timer(void *arg);
static void http_on_stop_timer(void *arg);

void http_open(struct http *http)
{
    SSL_CTX *ssl = NULL;
    if (http->process->config.tls.enabled && http_make_tls(&ssl, &http->process->config) != 0)
        process_exit(http->process, 1);
    timer_init(&http->sweep_timer, http->timers, http_on_sweep_timer, http);
    timer_init(&http->yield_timer, http->timers, http_on_yield_timer, http);
    timer_init(&http->accept_timer, http->timers, http_on_accept_timer, http);
    timer_init(&http->idle_timer, http->timers, http_on_idle_timer, http);
    timer_init(&http->stop_timer, http->timers, http_on_stop_timer, http);
    h2o_linklist_init_anchor(&http->yielded);
    h2o_linklist_init_anchor(&http->answered);
    h2o_linklist_init_anchor(&http->sessions);
    http_count_descriptors(http);
    log_take_streams(); /* h2o prints errors to stderr */
    http_configure(http);
    http_listen(http, &http->public, PROC_FD_HTTP, ssl);
    if (http->process->index == 0 && http->process->self->admin.host != NULL)
        http_listen(http, &http->admin, PROC_FD_ADMIN, NULL);
}

void http_reload(struct http *http)
{
    struct http_listener *listener = &http->public;
    SSL_CTX *fresh = NULL, *old = listener->accept.ssl_ctx;
    http_set_limits(http);
    http_count_descriptors(http);
    if (!http->process->config.tls.enabled || old == NULL)
        return; /* a reload cannot turn TLS on or off */
    if (http_make_tls(&fresh, &http->process->config) != 0)
        return;
    listener->accept.ssl_ctx = fresh;
    SSL_CTX_free(old); /* connections hold it as long as they need it */
}

/* ---- the end ---- */

static void http_close_listener(struct http_listener *listener)
{
    if (listener->socket != NULL)
        h2o_socket_close(listener->socket);
    listener->socket = NULL;
}

void http_stop(struct http *http)
{
    const uint64_t now_ns = clock_boot_ns(), killed_ms = http->process->killed_at_ms;
    const uint64_t end_ns = killed_ms != 0 ? (killed_ms - HTTP_STOP_EXIT_MS) * NS_PER_MS
                                           : now_ns + HTTP_STOP_MS * NS_PER_MS;
    timers_cut_deadlines(http->timers, end_ns - HTTP_STOP_ANSWER_MS * NS_PER_MS);
    http_close_listener(&http->public);
    http_close_listener(&http->admin);
    h2o_context_request_shutdown(&http->context);
    http2_drain(http);
    timer_set_by(&http->idle_timer, now_ns + HTTP_STOP_IDLE_MS * NS_PER_MS);
    timer_set_by(&http->stop_timer, http->connections > 0 ? end_ns : 0);
}

/* Closes idle connections, which have had time for a request that was already on its way. */
static void http_on_idle_timer(void *arg)
{
    struct http *http = arg;
    http1_close_idle(http);
    http2_drain(http);
    timer_set_by(&http->idle_timer, clock_boot_ns() + HTTP_STOP_IDLE_MS * NS_PER_MS);
}

static void http_on_stop_timer(void *arg)
{
    struct http *http = arg;
    if (http->connections > 0)
        LOG_WARN("connections_dropped", LOG_U64("count", http->connections));
    process_exit(http->process, 0);
}
