/* metrics.c - GET /metrics: what all processes of the node have counted (shm/metrics.h), what the
 * board shows, and sizes that are known without a walk. It asks no other process, so it works
 * without a leader, and never waits. */
#include <stdio.h>

#include "base/version.h"
#include "procs/gateway/api/handlers.h"
#include "procs/gateway/api/metrics_print.h"
#include "procs/gateway/api/metrics_text.h"

/* ---- the board --------------------------------------------------------------------------------
 */

static void metrics_print_info(struct buf *out, const struct request_shared *shared)
{
    char labels[METRICS_LABELS_BYTES];
    snprintf(labels, sizeof(labels), "node=\"%s\",version=\"%s\"", shared->process->node,
             INSI_VERSION);
    metrics_text_family(out, "node_info", "gauge", "Always 1. The labels describe the node.");
    metrics_text_line(out, "node_info", labels, 1);
    if (board_knows_level(shared->board))
        metrics_text_gauge(out, "cluster_level", "Level of the cluster's log.",
                           board_level(shared->board));
}

static void metrics_print_raft(struct buf *out, const struct board_lease *lease)
{
    metrics_text_gauge(out, "raft_term", "Current term.", lease->term);
    metrics_text_gauge(out, "raft_is_leader", "1 if this node leads the cluster.",
                       lease->role == BOARD_ROLE_LEADER);
    metrics_text_gauge(out, "raft_has_leader", "1 if this node knows a leader.",
                       lease->leader[0] != '\0');
}

static void metrics_worker_label(char out[METRICS_LABELS_BYTES], unsigned slot)
{
    snprintf(out, METRICS_LABELS_BYTES, "worker=\"%s\"",
             proc_name((enum proc)(PROC_FIRST_WORKER + slot)));
}

static void metrics_print_workers(struct buf *out, const struct board *board, uint64_t commit_index)
{
    uint64_t applied[PROC_WORKER_COUNT];
    char labels[METRICS_LABELS_BYTES];
    for (unsigned i = 0; i < PROC_WORKER_COUNT; i++)
        applied[i] = board_read_applied(board, (enum proc)(PROC_FIRST_WORKER + i));
    metrics_text_family(out, "worker_applied_index", "gauge",
                        "Last log index that the worker's data includes.");
    for (unsigned i = 0; i < PROC_WORKER_COUNT; i++) {
        metrics_worker_label(labels, i);
        metrics_text_line(out, "worker_applied_index", labels, applied[i]);
    }
    metrics_text_family(out, "worker_lag_entries", "gauge",
                        "Committed log entries that the worker's data lacks.");
    for (unsigned i = 0; i < PROC_WORKER_COUNT; i++) {
        metrics_worker_label(labels, i);
        metrics_text_line(out, "worker_lag_entries", labels,
                          commit_index > applied[i] ? commit_index - applied[i] : 0);
    }
}

/* ---- peers ------------------------------------------------------------------------------------
 */

static void metrics_peer_label(char out[METRICS_LABELS_BYTES], const struct metrics_peer *peer)
{
    snprintf(out, METRICS_LABELS_BYTES, "peer=\"%.*s\"", LIMIT_NODE_ID_BYTES - 1, peer->name);
}

static void metrics_print_peers(struct buf *out, const struct metrics_page *page)
{
    struct metrics_peer peers[LIMIT_NODES];
    char labels[METRICS_LABELS_BYTES];
    unsigned count = metrics_peers(page, peers);
    metrics_text_family(out, "peer_is_up", "gauge", "1 if this other member answers the node.");
    for (unsigned i = 0; i < count; i++) {
        metrics_peer_label(labels, &peers[i]);
        metrics_text_line(out, "peer_is_up", labels, peers[i].is_up);
    }
    metrics_text_family(out, "peer_lag_entries", "gauge",
                        "Log entries that this other member lacks. Only the leader knows.");
    for (unsigned i = 0; i < count; i++) {
        metrics_peer_label(labels, &peers[i]);
        if (peers[i].lag_entries != UINT64_MAX)
            metrics_text_line(out, "peer_lag_entries", labels, peers[i].lag_entries);
    }
}

/* ---- the call ---------------------------------------------------------------------------------
 */

void call_metrics(struct request *request)
{
    const struct request_shared *shared = request->shared;
    struct metrics_page *page = metrics_page();
    const struct metrics *raft = metrics_of(page, PROC_RAFT, 0);
    struct buf *out = request_answer(request);
    struct board_lease lease = {0};
    metrics_print_info(out, shared);
    if (board_read_lease(shared->board, &lease) == 0)
        metrics_print_raft(out, &lease);
    metrics_print_workers(out, shared->board, metric_get(&raft->raft_commit_index.value));
    metrics_print_peers(out, page);
    metrics_text_list(out, page);
    metrics_print_data(out, shared);
    metrics_print_requests(out, page);
    metrics_print_scopes(out, page, &shared->auth);
    request_reply(request);
    request->reply.type = METRICS_TEXT_TYPE;
}
