/* gateway.c - see gateway.h: connects the parts, and runs the loop. */
#include "procs/gateway/gateway.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/timerfd.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/log.h"
#include "ipc/gateway_raft.h"
#include "ipc/worker_gateway.h"
#include "procs/gateway/api/polls.h"
#include "procs/gateway/api/routes.h"
#include "procs/gateway/request/request.h"
#include "shm/map/map_crashes.h"

/* The size of most answers. JSON may write each byte of a value as six, and a value that grew by
 * /append may have more such bytes than any body could bring. A page of several values ends after
 * some 4 MiB. A list of API keys may be longer. */
#define GATEWAY_ANSWER_BYTES (7 * (size_t)LIMIT_BODY_MAX)
#define GATEWAY_KEEP_BYTES (64u << 10) /* what the buffers keep between requests */

/* ---- the tables' wires to the links ----------------------------------------------------------
 */

static uint64_t gateway_now(void *arg)
{
    (void)arg;
    return clock_boot_ns();
}

static uint32_t gateway_level(void *arg)
{
    const struct gateway *gateway = arg;
    const struct board *board = gateway->shared.board;
    return board_knows_level(board) ? board_level(board) : INFLIGHT_LEVEL_UNKNOWN;
}

static uint64_t gateway_count_bulk(void *arg, size_t bytes)
{
    const struct gateway *gateway = arg;
    return rate_count_bulk(gateway->shared.rate, gateway->process.config.limits.bulk_rate,
                           (uint32_t)bytes, clock_boot_ns());
}

static int gateway_send_proposal(void *arg, struct slice entry)
{
    const struct msg_propose msg = {entry};
    return msg_propose_send(links_find(arg, PROC_RAFT), &msg);
}

/* What a client waited for that has left. */
static void gateway_on_unclaimed(void *arg, const struct command *command,
                                 const struct inflight_outcome *outcome)
{
    const struct gateway *gateway = arg;
    const struct undelivered_place place = {command->scope, command->key,
                                            command->operation == COMMAND_LOCK_ACQUIRE};
    undelivered_give_back_result(&gateway->shared.returns, &place, outcome);
}

static int gateway_send_recall(void *arg, enum proc worker, uint64_t session, uint64_t sequence)
{
    const struct msg_recall msg = {session, sequence};
    return msg_recall_send(links_find(arg, worker), &msg);
}

/* The reads of each worker number their own questions. Raft needs ids that are unique for all. */
static uint64_t gateway_question_id(uint64_t question, enum proc worker)
{
    return question * PROC_WORKER_COUNT + PROC_WORKER_SLOT(worker);
}

void gateway_on_answer(struct gateway *gateway, uint64_t id, int error, uint64_t index)
{
    reads_on_answer(gateway->shared.reads[id % PROC_WORKER_COUNT], id / PROC_WORKER_COUNT, error,
                    index);
}

static int gateway_send_question(void *arg, uint64_t question)
{
    const struct gateway_view *view = arg;
    const struct msg_read_index msg = {gateway_question_id(question, view->worker)};
    return msg_read_index_send(links_find(view->gateway, PROC_RAFT), &msg);
}

static int gateway_send_await(void *arg, uint64_t index)
{
    const struct gateway_view *view = arg;
    const struct msg_wait_applied msg = {index};
    return msg_wait_applied_send(links_find(view->gateway, view->worker), &msg);
}

static int gateway_send_damage(void *arg, uint64_t generation)
{
    const struct gateway_view *view = arg;
    const struct msg_map_damaged msg = {generation};
    return msg_map_damaged_send(links_find(view->gateway, view->worker), &msg);
}

static void gateway_begin_session(void *arg, uint64_t session)
{
    (void)session; /* links_tell_sessions reports all of them */
    links_tell_sessions(arg);
}

static int gateway_send_cluster_ask(void *arg, const struct msg_cluster_ask *msg)
{
    return msg_cluster_ask_send(links_find(arg, PROC_RAFT), msg);
}

static int gateway_send_change(void *arg, const struct msg_change *msg)
{
    return msg_change_send(links_find(arg, PROC_RAFT), msg);
}

static int gateway_send_backup_ask(void *arg, const struct msg_backup_ask *msg)
{
    return msg_backup_ask_send(links_find(arg, PROC_RAFT), msg);
}

static int gateway_send_dismiss(void *arg, const struct msg_dismiss *msg)
{
    return msg_dismiss_send(links_find(arg, PROC_EVENTS), msg);
}

/* ---- turns -----------------------------------------------------------------------------------
 */

/* A worker has forgotten our session, and nothing of it is under way any more. Begins a new one. */
static void gateway_renew_session(struct gateway *gateway)
{
    uint64_t session;
    do {
        token_random(&session, sizeof(session));
    } while (session == 0);
    inflight_renew(gateway->shared.inflight, session);
    links_tell_sessions(gateway);
}

static void gateway_on_writes_timer(void *arg)
{
    struct gateway *gateway = arg;
    inflight_tick(gateway->shared.inflight);
    request_revocations_tick(&gateway->shared);
    if (inflight_wants_renewal(gateway->shared.inflight))
        gateway_renew_session(gateway);
}

static void gateway_on_reads_timer(void *arg)
{
    struct gateway *gateway = arg;
    for (unsigned i = 0; i < PROC_WORKER_COUNT; i++)
        reads_tick(gateway->shared.reads[i]);
}

static void gateway_on_blocking_timer(void *arg)
{
    struct gateway *gateway = arg;
    for (unsigned i = 0; i < BLOCKING_KINDS; i++)
        blocking_tick(gateway->shared.pops[i]);
}

static void gateway_on_polls_timer(void *arg)
{
    struct gateway *gateway = arg;
    polls_tick(gateway->shared.polls);
}

static void gateway_on_asks_timer(void *arg)
{
    struct gateway *gateway = arg;
    admin_rpc_tick(&gateway->shared.asks);
    admin_rpc_tick(&gateway->shared.dismissals);
}

static void gateway_on_alarm(h2o_socket_t *socket, const char *error)
{
    struct gateway *gateway = socket->data;
    uint64_t count;
    (void)error;
    if (read(gateway->alarm_fd, &count, sizeof(count)) != (ssize_t)sizeof(count))
        return;
    gateway->alarm_ns = TIMER_NEVER;
    timers_run(&gateway->timers);
}

static void gateway_open_timers(struct gateway *gateway)
{
    timers_init(&gateway->timers, clock_boot_ns);
    gateway->shared.timers = &gateway->timers;
    gateway->alarm_ns = TIMER_NEVER;
    gateway->alarm_fd = timerfd_create(CLOCK_BOOTTIME, TFD_NONBLOCK | TFD_CLOEXEC);
    CHECK(gateway->alarm_fd >= 0);
    h2o_socket_t *socket =
        h2o_evloop_socket_create(gateway->loop, gateway->alarm_fd, H2O_SOCKET_FLAG_DONT_READ);
    socket->data = gateway;
    h2o_socket_read_start(socket, gateway_on_alarm);
}

/* The alarm only moves forward: to wake once in vain is cheaper than a system call in each turn. */
static void gateway_set_alarm(struct gateway *gateway)
{
    uint64_t due_ns = timers_next_ns(&gateway->timers);
    if (due_ns >= gateway->alarm_ns)
        return;
    gateway->alarm_ns = due_ns;
    due_ns = due_ns > 0 ? due_ns : 1; /* zero would disarm */
    const struct itimerspec when = {
        .it_value = {.tv_sec = (time_t)(due_ns / NS_PER_S), .tv_nsec = (long)(due_ns % NS_PER_S)}};
    CHECK(timerfd_settime(gateway->alarm_fd, TFD_TIMER_ABSTIME, &when, NULL) == 0);
}

static void gateway_end_turn(struct gateway *gateway)
{
    for (unsigned i = 0; i < PROC_WORKER_COUNT; i++)
        reads_flush(gateway->shared.reads[i]);
    links_flush(gateway);
    http_end_turn(&gateway->http);
    buf_clear(&gateway->shared.answer);
    buf_shrink(&gateway->shared.answer, GATEWAY_KEEP_BYTES);
    gather_buf_clear(&gateway->shared.command, GATEWAY_KEEP_BYTES);
    timer_set_by(&gateway->writes_timer, inflight_wants_renewal(gateway->shared.inflight)
                                             ? 0
                                             : inflight_due_ns(gateway->shared.inflight));
    timer_set_by(&gateway->writes_timer, request_revocations_due_ns(&gateway->shared));
    for (unsigned i = 0; i < PROC_WORKER_COUNT; i++)
        timer_set_by(&gateway->reads_timer, reads_due_ns(gateway->shared.reads[i]));
    timer_set_by(&gateway->admin_rpc_timer, admin_rpc_due_ns(&gateway->shared.asks));
    timer_set_by(&gateway->admin_rpc_timer, admin_rpc_due_ns(&gateway->shared.dismissals));
    for (unsigned i = 0; i < BLOCKING_KINDS; i++)
        timer_set_by(&gateway->blocking_timer, blocking_due_ns(gateway->shared.pops[i]));
    timer_set_by(&gateway->polls_timer, polls_due_ns(gateway->shared.polls));
    subscriber_sources_end_turn(gateway);
    gateway_set_alarm(gateway);
}

/* ---- clients ---------------------------------------------------------------------------------
 */

static void gateway_on_request(void *arg, h2o_req_t *http, enum http_port port)
{
    struct gateway *gateway = arg;
    const char *allow;
    const struct route *route = routes_find(http, port, &allow);
    request_begin(&gateway->shared, http, port, route, allow);
}

/* Pops must not take items, or locks, for clients that have left. */
static void gateway_on_sweep(void *arg)
{
    struct gateway *gateway = arg;
    for (unsigned i = 0; i < BLOCKING_KINDS; i++)
        blocking_end_left(gateway->shared.pops[i], request_client_has_left);
    polls_end(gateway->shared.polls, request_client_has_left);
}

static void gateway_open_http(struct gateway *gateway)
{
    gateway->http = (struct http){.process = &gateway->process,
                                  .loop = gateway->loop,
                                  .timers = &gateway->timers,
                                  .answer = &gateway->shared.answer,
                                  .hooks = {.on_request = gateway_on_request,
                                            .streams_body = routes_streams_body,
                                            .on_sweep = gateway_on_sweep,
                                            .arg = gateway}};
    http_open(&gateway->http);
}

/* ---- the supervisor's wishes -----------------------------------------------------------------
 */

static void gateway_on_stop(void *arg)
{
    struct gateway *gateway = arg;
    for (unsigned i = 0; i < BLOCKING_KINDS; i++)
        blocking_stop(gateway->shared.pops[i]);
    polls_stop(gateway->shared.polls);
    subscriber_sources_stop(gateway);
    http_stop(&gateway->http);
}

static void gateway_on_reload(void *arg)
{
    struct gateway *gateway = arg;
    http_reload(&gateway->http);
    for (unsigned i = 0; i < PROC_WORKER_COUNT; i++)
        subscribers_on_reload(gateway->shared.subscribers[i]);
}

/* ---- start -----------------------------------------------------------------------------------
 */

/* When the node was started: its supervisor is our parent. Boot time, from /proc/<pid>/stat, field
 * 22 (in clock ticks). */
static uint64_t gateway_node_start_ns(void)
{
    char path[64], line[1024];
    unsigned long long ticks = 0;
    uint64_t now_ns = clock_boot_ns();
    snprintf(path, sizeof(path), "/proc/%ld/stat", (long)getppid());
    FILE *file = fopen(path, "re");
    if (file == NULL)
        return now_ns;
    const char *at = fgets(line, sizeof(line), file) != NULL ? strrchr(line, ')') : NULL;
    fclose(file);
    for (unsigned field = 2; at != NULL && field < 22; field++) {
        at = strchr(at, ' ');
        at = at != NULL ? at + 1 : NULL;
    }
    if (at != NULL)
        ticks = strtoull(at, NULL, 10);
    uint64_t start_ns = ticks * (NS_PER_S / (uint64_t)sysconf(_SC_CLK_TCK));
    return ticks > 0 && start_ns < now_ns ? start_ns : now_ns;
}

static void gateway_open_shared(struct gateway *gateway)
{
    const char *path = gateway->process.paths.board;
    int error = board_open(&gateway->shared.board, path, false);
    if (error == 0) {
        path = gateway->process.paths.rate;
        error = rate_open(&gateway->shared.rate, path);
    }
    if (error == 0)
        return;
    LOG_ERROR("worker_start_failed", LOG_STR("path", path), LOG_CAUSE(error, errno));
    process_exit(&gateway->process, 1);
}

static void gateway_open_view(struct gateway *gateway, enum proc worker, enum map_kind kind,
                              const char *folder)
{
    struct gateway_view *view = &gateway->views[PROC_WORKER_SLOT(worker)];
    const struct read_wire wire = {.ask = gateway_send_question,
                                   .await = gateway_send_await,
                                   .report_damage = gateway_send_damage,
                                   .now_ns = gateway_now,
                                   .arg = view};
    *view = (struct gateway_view){gateway, worker};
    gateway->shared.reads[PROC_WORKER_SLOT(worker)] =
        reads_new(gateway->shared.board, folder, kind, worker, &wire);
}

static void gateway_open_views(struct gateway *gateway)
{
    const struct node_paths *paths = &gateway->process.paths;
    map_crashes_watch_reads();
    gateway_open_view(gateway, PROC_STORAGE, MAP_VALUES, paths->values);
    gateway_open_view(gateway, PROC_CACHEQ, MAP_VOLATILE, paths->volatile_map);
    gateway_open_view(gateway, PROC_EVENTS, MAP_EVENTS, paths->events_map);
}

static void gateway_open_tables(struct gateway *gateway)
{
    const struct inflight_wire writes = {.propose = gateway_send_proposal,
                                         .recall = gateway_send_recall,
                                         .now_ns = gateway_now,
                                         .level = gateway_level,
                                         .arg = gateway};
    const struct admin_rpc_wire asks = {.ask_cluster = gateway_send_cluster_ask,
                                        .change = gateway_send_change,
                                        .ask_backup = gateway_send_backup_ask,
                                        .dismiss = gateway_send_dismiss,
                                        .now_ns = gateway_now,
                                        .arg = gateway};
    struct blocking_wire pops = {.writes = writes,
                                 .begin_session = gateway_begin_session,
                                 .unclaimed = gateway_on_unclaimed,
                                 .arg = gateway};
    gateway->shared.inflight = inflight_new(gateway->process.start_id, &writes);
    piece_sender_init(&gateway->shared.pieces, gateway->shared.inflight, &gateway->timers,
                      gateway_count_bulk, gateway);
    for (pops.kind = 0; pops.kind < BLOCKING_KINDS; pops.kind++)
        gateway->shared.pops[pops.kind] = blocking_new(&pops);
    TAILQ_INIT(&gateway->shared.revocations);
    gateway->shared.key_uses.inflight = gateway->shared.inflight;
    gateway->shared.returns.inflight = gateway->shared.inflight;
    gateway->shared.returns.patience_ms = gateway->process.config.limits.request_timeout_ms;
    admin_rpc_init(&gateway->shared.asks, &asks);
    admin_rpc_init(&gateway->shared.dismissals, &asks);
    steps_init(&gateway->shared.steps, &gateway->timers);
    gateway->shared.polls = polls_new(clock_boot_ns);
    gateway_open_views(gateway);
    timer_init(&gateway->writes_timer, &gateway->timers, gateway_on_writes_timer, gateway);
    timer_init(&gateway->reads_timer, &gateway->timers, gateway_on_reads_timer, gateway);
    timer_init(&gateway->admin_rpc_timer, &gateway->timers, gateway_on_asks_timer, gateway);
    timer_init(&gateway->blocking_timer, &gateway->timers, gateway_on_blocking_timer, gateway);
    timer_init(&gateway->polls_timer, &gateway->timers, gateway_on_polls_timer, gateway);
}

static void gateway_start(struct gateway *gateway, int argc, char **argv)
{
    process_start(&gateway->process, PROC_GATEWAY, argc, argv);
    gateway->shared.process = &gateway->process;
    gateway->shared.routes = routes_table;
    const struct process_hooks hooks = {
        .on_stop = gateway_on_stop, .on_reload = gateway_on_reload, .arg = gateway};
    gateway->shared.started_ns = gateway_node_start_ns();
    gateway->loop = h2o_evloop_create();
    gateway_open_timers(gateway);
    buf_init(&gateway->shared.answer, GATEWAY_ANSWER_BYTES);
    gather_buf_init(&gateway->shared.command, LIMIT_COMMAND_BYTES);
    gateway_open_shared(gateway);
    auth_init(&gateway->shared.auth, &gateway->process.config);
    gateway_open_tables(gateway);
    subscriber_sources_open(gateway);
    links_open(gateway);
    gateway_open_http(gateway);
    links_watch_supervisor(gateway);
    process_set_hooks(&gateway->process, &hooks);
    process_ready(&gateway->process);
}

void gateway_run(int argc, char **argv)
{
    struct gateway *gateway = mem_alloc(sizeof(*gateway));
    gateway_start(gateway, argc, argv);
    gateway_end_turn(gateway);
    for (;;) {
        h2o_evloop_run(gateway->loop, INT32_MAX); /* it returns -1 only after a signal */
        gateway_end_turn(gateway);
    }
}
