/* links.c - what the gateway sends to raft and the workers, and the dispatch of their messages. */
#include "procs/gateway/links.h"

#include <fcntl.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/error.h"
#include "base/log.h"
#include "ipc/gateway_raft.h"
#include "ipc/worker_gateway.h"
#include "procs/gateway/request/take.h"
#include "procs/gateway/watch/feed.h"
#include "shm/map/map_crashes.h"

static_assert(1 + BLOCKING_WORKERS * BLOCKING_SESSIONS < WORKER_GATEWAY_SESSIONS,
              "a worker keeps the sessions of all writes, pops and acquisitions");

struct link *links_find(const struct links *links, enum proc peer)
{
    return peer == PROC_RAFT ? links->raft.link : links->workers[PROC_WORKER_SLOT(peer)].link;
}

/* ---- the wire of proposals ---- */

static int links_send_proposal(void *arg, struct slice entry)
{
    const struct msg_propose msg = {entry};
    return msg_propose_send(links_find(arg, PROC_RAFT), &msg);
}

static int links_send_recall(void *arg, enum proc worker, uint64_t session, uint64_t sequence)
{
    const struct msg_recall msg = {session, sequence};
    return msg_recall_send(links_find(arg, worker), &msg);
}

static uint32_t links_level(void *arg)
{
    const struct links *links = arg;
    const struct board *board = links->shared->board;
    return board_knows_level(board) ? board_level(board) : INFLIGHT_LEVEL_UNKNOWN;
}

static void links_on_unclaimed(void *arg, const struct command *command,
                               const struct inflight_outcome *outcome)
{
    const struct links *links = arg;
    take_on_unclaimed(links->shared, command, outcome);
}

static void links_report_session_to(const struct link_host *host, uint64_t session)
{
    const struct msg_session msg = {session};
    int error = msg_session_send(host->link, &msg);
    /* E_PEER_DOWN: the worker gets the session when it is connected. E_BUSY: the gateway asks for
     * missing results with RECALL. */
    CHECK(error == 0 || error == E_PEER_DOWN || error == E_BUSY);
}

static void links_report_sessions_to(const struct link_host *host)
{
    const struct request_shared *shared = host->links->shared;
    links_report_session_to(host, inflight_session(shared->inflight));
    for (unsigned kind = 0; kind < BLOCKING_WORKERS; kind++) {
        uint64_t sessions[BLOCKING_SESSIONS];
        unsigned count = blocking_sessions(shared->blocking[kind], sessions);
        for (unsigned i = 0; i < count; i++)
            links_report_session_to(host, sessions[i]);
    }
}

/* Reports all sessions, because a worker remembers only those that were reported last. */
static void links_on_session_begun(void *arg)
{
    const struct links *links = arg;
    for (unsigned i = 0; i < PROC_WORKER_COUNT; i++)
        links_report_sessions_to(&links->workers[i]);
}

static void links_on_session_opened(uint64_t session)
{
    LOG_INFO("session_opened", LOG_U64("session", session));
}

static uint64_t links_count_bulk(void *arg, size_t bytes)
{
    const struct request_shared *shared = arg;
    return rate_count_bulk(shared->rate, shared->process->config.limits.bulk_rate, (uint32_t)bytes,
                           clock_boot_ns());
}

/* ---- the wire of reads; its arg is the worker's host ---- */

/* The reads of each worker number their own questions. Raft needs ids that are unique for all. */
static int links_send_question(void *arg, uint64_t question)
{
    const struct link_host *host = arg;
    const struct msg_read_index msg = {question * PROC_WORKER_COUNT + PROC_WORKER_SLOT(host->peer)};
    return msg_read_index_send(host->links->raft.link, &msg);
}

static int links_send_await(void *arg, uint64_t index)
{
    const struct link_host *host = arg;
    return msg_wait_applied_send(host->link, &(struct msg_wait_applied){index});
}

static int links_send_damage(void *arg, uint64_t generation)
{
    const struct link_host *host = arg;
    return msg_map_damaged_send(host->link, &(struct msg_map_damaged){generation});
}

/* ---- the wire of admin calls ---- */

static int links_send_call(void *arg, const struct admin_call *call, uint64_t id)
{
    struct link *raft = links_find(arg, PROC_RAFT);
    struct msg_change change = call->change;
    switch (call->kind) {
    case ADMIN_CALL_CLUSTER:
        return msg_cluster_ask_send(raft, &(struct msg_cluster_ask){id});
    case ADMIN_CALL_CHANGE:
        change.id = id;
        return msg_change_send(raft, &change);
    case ADMIN_CALL_LOG:
        return msg_log_ask_send(raft, &(struct msg_log_ask){id, call->from, call->index});
    case ADMIN_CALL_BACKUP:
        return msg_backup_ask_send(raft, &(struct msg_backup_ask){id, call->index});
    default:
        CHECK(call->kind == ADMIN_CALL_DISMISS);
        return msg_dismiss_send(links_find(arg, PROC_EVENTS),
                                &(struct msg_dismiss){id, call->owner});
    }
}

/* ---- what raft sends ---- */

/* Nothing else is sent until raft reports whether there is a leader, which it does on every
 * connect. */
static void links_on_raft_up(void *arg, const struct link_peer *peer)
{
    const struct link_host *host = arg;
    LOG_INFO("link_up", LOG_STR("peer", proc_name(peer->proc)));
    admin_rpc_on_up(&host->links->shared->raft_rpc);
}

static void links_on_raft_down(void *arg)
{
    const struct link_host *host = arg;
    struct request_shared *shared = host->links->shared;
    LOG_INFO("link_down", LOG_STR("peer", proc_name(host->peer)));
    inflight_on_raft_down(shared->inflight);
    for (unsigned i = 0; i < BLOCKING_WORKERS; i++)
        blocking_on_raft_down(shared->blocking[i]);
    for (unsigned i = 0; i < PROC_WORKER_COUNT; i++)
        reads_on_raft_down(shared->reads[i]);
    admin_rpc_on_down(&shared->raft_rpc);
}

static void links_on_leader(struct request_shared *shared, struct unpack *body)
{
    struct msg_leader msg;
    if (msg_leader_decode(&msg, body) != 0)
        return;
    inflight_on_leader(shared->inflight, msg.is_known);
    for (unsigned i = 0; i < BLOCKING_WORKERS; i++)
        blocking_on_leader(shared->blocking[i], msg.is_known);
    for (unsigned i = 0; i < PROC_WORKER_COUNT; i++)
        reads_on_leader(shared->reads[i], msg.is_known);
}

static void links_on_refuse(struct request_shared *shared, struct unpack *body)
{
    struct msg_refuse msg;
    if (msg_refuse_decode(&msg, body) != 0)
        return;
    inflight_on_refuse(shared->inflight, msg.session, msg.sequence, (int)msg.error);
    for (unsigned i = 0; i < BLOCKING_WORKERS; i++)
        blocking_on_refuse(shared->blocking[i], msg.session, msg.sequence, (int)msg.error);
}

static void links_on_read_index(struct request_shared *shared, struct unpack *body)
{
    struct msg_read_index_reply msg;
    if (msg_read_index_reply_decode(&msg, body) == 0)
        reads_on_answer(shared->reads[msg.id % PROC_WORKER_COUNT], msg.id / PROC_WORKER_COUNT,
                        (int)msg.error, msg.index);
}

static void links_on_cluster(struct request_shared *shared, struct unpack *body)
{
    struct msg_cluster_answer msg;
    if (msg_cluster_answer_decode(&msg, body) == 0)
        admin_rpc_on_result(&shared->raft_rpc, ADMIN_CALL_CLUSTER, msg.id,
                            &(struct admin_result){.cluster = &msg});
}

static void links_on_change(struct request_shared *shared, struct unpack *body)
{
    struct msg_change_answer msg;
    if (msg_change_answer_decode(&msg, body) == 0)
        admin_rpc_on_result(&shared->raft_rpc, ADMIN_CALL_CHANGE, msg.id,
                            &(struct admin_result){.error = (int)msg.error, .detail = msg.detail});
}

static void links_on_backup(struct request_shared *shared, struct unpack *body)
{
    struct msg_backup_answer msg;
    if (msg_backup_answer_decode(&msg, body) == 0)
        admin_rpc_on_result(&shared->raft_rpc, ADMIN_CALL_BACKUP, msg.id,
                            &(struct admin_result){.error = (int)msg.error, .index = msg.index});
}

static void links_on_log(struct request_shared *shared, struct unpack *body)
{
    struct msg_log_answer msg;
    if (msg_log_answer_decode(&msg, body) == 0)
        admin_rpc_on_result(&shared->raft_rpc, ADMIN_CALL_LOG, msg.id,
                            &(struct admin_result){.error = (int)msg.error, .detail = msg.excerpt});
}

static void links_on_raft_message(void *arg, enum msg type, struct unpack *body)
{
    const struct link_host *host = arg;
    struct request_shared *shared = host->links->shared;
    switch (type) {
    case MSG_LEADER:
        links_on_leader(shared, body);
        break;
    case MSG_REFUSE:
        links_on_refuse(shared, body);
        break;
    case MSG_READ_INDEX_REPLY:
        links_on_read_index(shared, body);
        break;
    case MSG_CLUSTER_ANSWER:
        links_on_cluster(shared, body);
        break;
    case MSG_BACKUP_ANSWER:
        links_on_backup(shared, body);
        break;
    case MSG_LOG_ANSWER:
        links_on_log(shared, body);
        break;
    case MSG_CHANGE_ANSWER:
        links_on_change(shared, body);
        break;
    default:
        unpack_refuse(body);
    }
}

/* ---- what only the events worker sends ---- */

static void links_on_place(struct subscribers *subscribers, struct unpack *body,
                           void (*on_place)(struct subscribers *, const struct msg_event_place *))
{
    struct msg_event_place msg;
    if (msg_event_place_decode(&msg, body) == 0)
        on_place(subscribers, &msg);
}

static void links_on_subscribed(struct subscribers *subscribers, struct unpack *body)
{
    struct msg_subscribed msg;
    if (msg_subscribed_decode(&msg, body) == 0)
        subscribers_on_subscribed(subscribers, &msg);
}

static void links_on_event(struct subscribers *subscribers, struct unpack *body)
{
    struct msg_event msg;
    if (msg_event_decode(&msg, body) == 0)
        subscribers_on_event(subscribers, &msg);
}

static void links_on_gap(struct subscribers *subscribers, struct unpack *body)
{
    struct msg_event_gap msg;
    if (msg_event_gap_decode(&msg, body) == 0)
        subscribers_on_gap(subscribers, &msg);
}

static void links_on_reached(struct subscribers *subscribers, struct unpack *body)
{
    struct msg_event_reached msg;
    if (msg_event_reached_decode(&msg, body) == 0)
        subscribers_on_reached(subscribers, &msg);
}

static void links_on_dismissed(struct request_shared *shared, struct unpack *body)
{
    struct msg_dismiss_answer msg;
    if (msg_dismiss_answer_decode(&msg, body) == 0)
        admin_rpc_on_result(&shared->events_rpc, ADMIN_CALL_DISMISS, msg.id,
                            &(struct admin_result){.count = msg.count});
}

/* False: the message is of another type. */
static bool links_on_events_message(struct request_shared *shared, enum msg type,
                                    struct unpack *body)
{
    struct subscribers *subscribers = request_subscribers(shared, PROC_EVENTS);
    switch (type) {
    case MSG_SUBSCRIBED:
        links_on_subscribed(subscribers, body);
        return true;
    case MSG_EVENT:
        links_on_event(subscribers, body);
        return true;
    case MSG_EVENT_GAP:
        links_on_gap(subscribers, body);
        return true;
    case MSG_EVENT_REACHED:
        links_on_reached(subscribers, body);
        return true;
    case MSG_EVENT_OUTRUN:
        links_on_place(subscribers, body, subscribers_on_outrun);
        return true;
    case MSG_EVENT_CAUGHT_UP:
        links_on_place(subscribers, body, subscribers_on_caught_up);
        return true;
    case MSG_EVENT_BEHIND:
        links_on_place(subscribers, body, subscribers_on_behind);
        return true;
    case MSG_EVENT_DISMISSED:
        links_on_place(subscribers, body, subscribers_on_dismissed);
        return true;
    case MSG_DISMISS_ANSWER:
        links_on_dismissed(shared, body);
        return true;
    default:
        return false;
    }
}

/* ---- what all state workers send ---- */

/* NULL for the events worker. */
static struct feed *links_feed(const struct link_host *host)
{
    return host->links->shared->feeds[PROC_WORKER_SLOT(host->peer)];
}

static void links_on_worker_up(void *arg, const struct link_peer *peer)
{
    const struct link_host *host = arg;
    struct request_shared *shared = host->links->shared;
    LOG_INFO("link_up", LOG_STR("peer", proc_name(peer->proc)));
    links_report_sessions_to(host);
    inflight_on_worker_up(shared->inflight, host->peer);
    for (unsigned i = 0; i < BLOCKING_WORKERS; i++)
        blocking_on_worker_up(shared->blocking[i], host->peer);
    reads_on_worker_up(request_reads(shared, host->peer));
    if (host->peer == PROC_EVENTS) {
        subscribers_on_up(request_subscribers(shared, PROC_EVENTS));
        admin_rpc_on_up(&shared->events_rpc);
    } else {
        feed_on_worker_up(links_feed(host));
    }
}

static void links_on_worker_down(void *arg)
{
    const struct link_host *host = arg;
    struct request_shared *shared = host->links->shared;
    LOG_INFO("link_down", LOG_STR("peer", proc_name(host->peer)));
    reads_on_worker_down(request_reads(shared, host->peer));
    if (host->peer == PROC_EVENTS) {
        subscribers_on_down(request_subscribers(shared, PROC_EVENTS));
        admin_rpc_on_down(&shared->events_rpc);
    }
}

static void links_on_result(struct link_host *host, struct unpack *body)
{
    const struct request_shared *shared = host->links->shared;
    struct msg_result msg;
    if (msg_result_decode(&msg, body) != 0)
        return;
    const struct inflight_outcome outcome = {(int)msg.error, msg.index, msg.detail, NULL};
    inflight_on_result(shared->inflight, host->peer, msg.session, msg.sequence, &outcome);
    for (unsigned i = 0; i < BLOCKING_WORKERS; i++)
        blocking_on_result(shared->blocking[i], host->peer, msg.session, msg.sequence, &outcome);
}

static void links_on_applied(struct link_host *host, struct unpack *body)
{
    struct msg_applied_at msg;
    if (msg_applied_at_decode(&msg, body) != 0)
        return;
    reads_on_applied(request_reads(host->links->shared, host->peer), msg.index);
    if (host->peer != PROC_EVENTS)
        feed_on_applied(links_feed(host));
}

static void links_on_worker_message(void *arg, enum msg type, struct unpack *body)
{
    struct link_host *host = arg;
    switch (type) {
    case MSG_RESULT:
        links_on_result(host, body);
        break;
    case MSG_APPLIED_AT:
        links_on_applied(host, body);
        break;
    default:
        if (host->peer != PROC_EVENTS || !links_on_events_message(host->links->shared, type, body))
            unpack_refuse(body);
    }
}

static void links_on_worker_batch_end(void *arg)
{
    const struct link_host *host = arg;
    if (host->peer == PROC_EVENTS)
        subscribers_on_batch_end(request_subscribers(host->links->shared, PROC_EVENTS));
    else
        feed_wake(links_feed(host));
}

/* ---- the links in the loop ---- */

/* Watches a duplicate, because the loop closes its descriptor, and this one has another owner. */
socket_t *links_watch(evloop_t *loop, int fd, socket_fn *ready, void *data)
{
    int copy = fcntl(fd, F_DUPFD_CLOEXEC, 0);
    CHECK(copy >= 0);
    socket_t *watch = socket_new(loop, copy, data);
    socket_read_start(watch, ready);
    return watch;
}

static bool links_must_pause(const struct link_host *host)
{
    return host->peer == PROC_EVENTS &&
           subscribers_are_behind(request_subscribers(host->links->shared, PROC_EVENTS));
}

static void links_on_ready(socket_t *socket, const char *)
{
    struct link_host *host = socket->data;
    link_drain(host->link);
    host->is_paused = links_must_pause(host);
    if (host->is_paused)
        socket_read_stop(host->watch);
}

void links_resume_events(struct links *links)
{
    struct link_host *host = &links->workers[PROC_WORKER_SLOT(PROC_EVENTS)];
    if (!host->is_paused || links_must_pause(host))
        return;
    host->is_paused = false;
    socket_read_start(host->watch, links_on_ready);
}

void links_flush(struct links *links)
{
    for (unsigned i = 0; i < PROC_WORKER_COUNT; i++)
        reads_flush(links->shared->reads[i]);
    link_flush(links->raft.link);
    for (unsigned i = 0; i < PROC_WORKER_COUNT; i++)
        link_flush(links->workers[i].link);
}

/* ---- start ---- */

static void links_open_one(struct link_host *host, struct process *process, evloop_t *loop)
{
    const enum proc peer = host->peer;
    static const struct link_handlers of_raft = {.on_up = links_on_raft_up,
                                                 .on_down = links_on_raft_down,
                                                 .on_message = links_on_raft_message};
    static const struct link_handlers of_worker = {.on_up = links_on_worker_up,
                                                   .on_down = links_on_worker_down,
                                                   .on_message = links_on_worker_message,
                                                   .on_batch_end = links_on_worker_batch_end};
    const struct link_options options = {.run_dir = process->paths.run,
                                         .node = process->node,
                                         .self = PROC_GATEWAY,
                                         .self_index = process->index,
                                         .peer = peer,
                                         .start_id = process->start_id,
                                         .handlers = peer == PROC_RAFT ? of_raft : of_worker,
                                         .arg = host};
    int error = link_open(&host->link, &options);
    if (error != 0) {
        LOG_ERROR("worker_start_failed", LOG_STR("reason", "link"),
                  LOG_STR("peer", proc_name(peer)), LOG_STR("error", error_text(error)));
        process_exit(process, 1);
    }
    host->watch = links_watch(loop, link_fd(host->link), links_on_ready, host);
}

static void links_open_reads(struct links *links, enum proc worker, enum map_kind kind)
{
    struct request_shared *shared = links->shared;
    const struct node_paths *paths = &shared->process->paths;
    const struct read_wire wire = {.ask = links_send_question,
                                   .await = links_send_await,
                                   .report_damage = links_send_damage,
                                   .arg = &links->workers[PROC_WORKER_SLOT(worker)],
                                   .timers = shared->timers,
                                   .hang_ms = &shared->process->config.limits.request_timeout_ms};
    shared->reads[PROC_WORKER_SLOT(worker)] =
        reads_new(shared->board, path_of_map(paths, worker, false),
                  path_of_map(paths, worker, true), kind, worker, &wire);
}

static void links_open_writes(struct links *links)
{
    struct request_shared *shared = links->shared;
    struct inflight_wire wire = {.propose = links_send_proposal,
                                 .recall = links_send_recall,
                                 .level = links_level,
                                 .session_begun = links_on_session_begun,
                                 .unclaimed = links_on_unclaimed,
                                 .arg = links,
                                 .timers = shared->timers};
    for (unsigned i = 0; i < BLOCKING_WORKERS; i++)
        shared->blocking[i] = blocking_new((enum proc)(PROC_FIRST_WORKER + i), &wire);
    wire.session_opened = links_on_session_opened; /* those of waiters would flood the log */
    shared->inflight = inflight_new(shared->process->start_id, &wire);
    piece_sender_init(&shared->pieces, shared->inflight, shared->timers, links_count_bulk, shared);
}

void links_open(struct links *links, struct request_shared *shared, struct process *process,
                evloop_t *loop)
{
    const struct admin_rpc_wire calls = {links_send_call, links, shared->timers};
    links->shared = shared;
    links->raft = (struct link_host){.links = links, .peer = PROC_RAFT};
    links_open_one(&links->raft, process, loop);
    for (enum proc worker = PROC_FIRST_WORKER; worker <= PROC_LAST_WORKER; worker++) {
        struct link_host *host = &links->workers[PROC_WORKER_SLOT(worker)];
        *host = (struct link_host){.links = links, .peer = worker};
        links_open_one(host, process, loop);
    }
    map_crashes_watch_reads();
    links_open_reads(links, PROC_STORAGE, MAP_VALUES);
    links_open_reads(links, PROC_CACHEQ, MAP_VOLATILE);
    links_open_reads(links, PROC_EVENTS, MAP_EVENTS);
    links_open_writes(links);
    admin_rpc_init(&shared->raft_rpc, &calls);
    admin_rpc_init(&shared->events_rpc, &calls);
}
