/* cluster.c - the cluster: who belongs to it, and changes of that. Raft knows and does both; this
 * file puts questions and answers into words. */
#include <inttypes.h>
#include <string.h>

#include "base/error.h"
#include "base/limits.h"
#include "procs/gateway/api/handlers.h"
#include "procs/gateway/http/json.h"
#include "procs/gateway/request/params.h"
#include "shm/standing.h"

/* ---- the cluster ----------------------------------------------------------------------------- */

/* What comes from other nodes is text, but who knows which. */
static void cluster_append_text(struct buf *out, struct slice text)
{
    json_append_string(out, utf8_is_valid(text) ? text : slice_text("?"));
}

static void cluster_append_release(struct buf *out, const struct msg_cluster_release *release)
{
    buf_append_text(out, ",\"level\":");
    if (release->is_known)
        buf_printf(out, "%" PRIu64, release->level);
    else
        buf_append_text(out, "null");
    buf_append_text(out, ",\"version\":");
    if (release->version.len > 0)
        cluster_append_text(out, release->version);
    else
        buf_append_text(out, "null");
}

static void cluster_append_figure(struct buf *out, const char *name, uint64_t figure)
{
    buf_printf(out, ",\"%s\":", name);
    if (figure != MSG_FIGURE_UNKNOWN)
        buf_printf(out, "%" PRIu64, figure);
    else
        buf_append_text(out, "null");
}

static void cluster_append_member(struct buf *out, const struct msg_cluster_member *member,
                                  const struct msg_cluster_release *release,
                                  const struct msg_figures *figures)
{
    static const char *const states[] = {[MSG_MEMBER_FOLLOWER] = "follower",
                                         [MSG_MEMBER_LEADER] = "leader",
                                         [MSG_MEMBER_UNREACHABLE] = "unreachable"};
    buf_append_text(out, "{\"id\":");
    cluster_append_text(out, member->name);
    buf_append_text(out, ",\"raft_address\":");
    cluster_append_text(out, member->raft_address);
    buf_append_text(out, ",\"http_address\":");
    cluster_append_text(out, member->http_address);
    buf_printf(out,
               ",\"role\":\"%s\",\"state\":\"%s\",\"match_index\":%" PRIu64 ",\"lag\":%" PRIu64,
               member->is_voter ? "voter" : "learner", states[member->state], member->match_index,
               member->lag);
    cluster_append_release(out, release);
#define X(name) cluster_append_figure(out, #name, figures->name);
    MSG_FIGURE_LIST(X)
#undef X
    buf_append_byte(out, '}');
}

struct cluster_worker {
    uint64_t applied_index, state_hash;
};

static int cluster_look(struct map *map, MDB_txn *txn, void *arg)
{
    struct cluster_worker *worker = arg;
    int error = map_read_applied(map, txn, &worker->applied_index);
    return error != 0 ? error : map_meta_get(map, txn, MAP_META_STATE_HASH, &worker->state_hash);
}

/* The hash is that of the state in the map. The board may show a higher index: the entries between
 * the two are of other workers, and change nothing. It is read first, so that the state is not
 * older than it. No hash: the map is not there yet. */
static void cluster_append_worker(struct buf *out, const struct request_shared *shared,
                                  enum proc proc)
{
    struct cluster_worker worker = {0};
    uint64_t shown = board_read_applied(shared->board, proc);
    bool is_there =
        read_now(request_reads(shared, proc), READ_AT_INDEX, 0, cluster_look, &worker) == 0;
    uint64_t applied = worker.applied_index > shown ? worker.applied_index : shown;
    buf_printf(out, "\"%s\":{\"applied_index\":%" PRIu64 ",\"state_hash\":\"", proc_name(proc),
               applied);
    if (is_there)
        buf_printf(out, "%016" PRIx64, worker.state_hash);
    buf_append_text(out, "\"}");
}

static void cluster_append_node(struct buf *out, const struct request_shared *shared,
                                uint64_t commit_index)
{
    buf_append_text(out, "{\"id\":");
    json_append_string(out, slice_text(shared->process->node));
    buf_printf(out, ",\"commit_index\":%" PRIu64 ",\"workers\":{", commit_index);
    for (unsigned i = 0; i < PROC_WORKER_COUNT; i++) {
        if (i > 0)
            buf_append_byte(out, ',');
        cluster_append_worker(out, shared, (enum proc)(PROC_FIRST_WORKER + i));
    }
    buf_append_text(out, "}}");
}

void call_cluster_shown(struct request *request, const struct ask_answer *answer)
{
    const struct msg_cluster_answer *cluster = answer->cluster;
    char id[2 * MSG_CLUSTER_ID_BYTES + 1];
    struct buf *out = request_answer(request);
    if (cluster == NULL) {
        request_refuse(request, REPLY_NO_LEADER, "this node's raft process does not answer");
        return;
    }
    hash_hex(cluster->cluster_id.data, cluster->cluster_id.len, id);
    buf_printf(out, "{\"cluster_id\":\"%s\",\"leader\":", id);
    cluster_append_text(out, cluster->leader);
    buf_printf(out, ",\"term\":%" PRIu64 ",\"members\":[", cluster->term);
    for (uint32_t i = 0; i < cluster->member_count; i++) {
        if (i > 0)
            buf_append_byte(out, ',');
        cluster_append_member(out, &cluster->members[i], &cluster->releases[i],
                              &cluster->figures[i]);
    }
    buf_append_text(out, "],\"node\":");
    cluster_append_node(out, request->shared, cluster->commit_index);
    if (board_knows_level(request->shared->board))
        buf_printf(out, ",\"level\":%" PRIu32 "}", board_level(request->shared->board));
    else
        buf_append_text(out, ",\"level\":null}");
    request_reply(request);
}

void call_cluster_show(struct request *request)
{
    request_ask(request);
}

/* ---- changes --------------------------------------------------------------------------------- */

static enum reply_error cluster_error(int error, const char **message)
{
    switch (error) {
    case E_NOT_FOUND:
        *message = "the cluster has no such member";
        return REPLY_NOT_FOUND_KEY;
    case E_CONFLICT:
        *message = "the cluster cannot do this now";
        return REPLY_CONFLICT_CLUSTER;
    case E_BUSY:
        *message = "another change of the cluster is under way";
        return REPLY_CONFLICT_CLUSTER;
    case E_BAD_COMMAND:
        *message = "'raft_address' is not a valid address";
        return REPLY_BAD_REQUEST;
    case E_NO_LEADER:
        *message = "no leader, or the node cannot be reached; nothing was changed";
        return REPLY_NO_LEADER;
    default:
        *message = "the change may or may not have happened";
        return REPLY_OUTCOME_UNKNOWN;
    }
}

/* If it is known which nodes are missing for a leader, builds a refusal that names them. */
static bool cluster_refuse_for_missing(struct request *request)
{
    const struct process *process = request->shared->process;
    const struct board *board = request->shared->board;
    char text[MISSING_TEXT_BYTES];
    struct board_lease lease;
    if (board_read_lease(board, &lease) != 0 ||
        !standing_describe(text, &process->config, process->node, board, &lease))
        return false;
    request_refuse_about(request, REPLY_NO_LEADER, "no leader: this node ", slice_text(text), "");
    return true;
}

void call_cluster_changed(struct request *request, const struct ask_answer *answer)
{
    if (answer->error == 0) {
        buf_append_text(request_answer(request), "{\"status\":\"ok\"}");
        request_reply(request);
        return;
    }
    if (answer->error == E_NO_LEADER && cluster_refuse_for_missing(request))
        return;
    const char *message;
    enum reply_error error = cluster_error(answer->error, &message);
    if (answer->detail.len > 0 && utf8_is_valid(answer->detail))
        request_refuse_about(request, error, "", answer->detail, "");
    else
        request_refuse(request, error, message);
}

static bool cluster_check_text(struct request *request, const char *name, struct slice text,
                               size_t max)
{
    if (text.len > 0 && text.len < max && memchr(text.data, '\0', text.len) == NULL)
        return true;
    request_refuse_about(request, REPLY_BAD_REQUEST, "'", slice_text(name),
                         "' must be a string, not empty, not too long and without NUL");
    return false;
}

/* A text of 1 to max - 1 bytes without NUL, copied to the request's memory. */
static bool cluster_take_text(struct request *request, const struct body_value *body,
                              const char *name, size_t max, struct slice *out)
{
    struct slice text;
    if (!body_text(body_find(body, name), &text))
        text = slice_text("");
    if (!cluster_check_text(request, name, text, max))
        return false;
    char *copy = h2o_mem_alloc_pool(&request->http->pool, text.len);
    memcpy(copy, text.data, text.len);
    *out = slice_of(copy, text.len);
    return true;
}

static void cluster_change(struct request *request, enum msg_change_kind kind)
{
    struct msg_change *change = &request->ask.change;
    const struct body_value *body;
    if (!params_body(request, REPLY_BAD_REQUEST, &body))
        return;
    *change = (struct msg_change){.kind = kind};
    request->ask.kind = ASK_CHANGE;
    if (cluster_take_text(request, body, "id", LIMIT_NODE_ID_BYTES, &change->name) &&
        (kind != MSG_CHANGE_JOIN || cluster_take_text(request, body, "raft_address",
                                                      MSG_ADDRESS_BYTES, &change->raft_address)))
        request_ask(request);
}

void call_cluster_join(struct request *request)
{
    cluster_change(request, MSG_CHANGE_JOIN);
}

static bool cluster_take_parameter(struct request *request, const char *name, size_t max,
                                   struct slice *out)
{
    if (!query_find(&request->query, name, out))
        *out = slice_text("");
    return cluster_check_text(request, name, *out, max);
}

void call_cluster_join_by_query(struct request *request)
{
    struct msg_change *change = &request->ask.change;
    *change = (struct msg_change){.kind = MSG_CHANGE_JOIN};
    request->ask.kind = ASK_CLUSTER;
    if (cluster_take_parameter(request, "followerId", LIMIT_NODE_ID_BYTES, &change->name) &&
        cluster_take_parameter(request, "followerAddr", MSG_ADDRESS_BYTES, &change->raft_address))
        request_ask(request);
}

static bool cluster_has_member(const struct msg_cluster_answer *cluster,
                               const struct msg_change *join)
{
    for (uint32_t i = 0; i < cluster->member_count; i++) {
        const struct msg_cluster_member *member = &cluster->members[i];
        if (member->state != MSG_MEMBER_UNREACHABLE && slice_equal(member->name, join->name) &&
            slice_equal(member->raft_address, join->raft_address))
            return true;
    }
    return false;
}

/* Go clients expect 200 for a node that is a member already, and most nodes join by themselves. So
 * the first question is who the members are. */
void call_cluster_join_if_absent(struct request *request, const struct ask_answer *answer)
{
    if (answer->cluster == NULL || cluster_has_member(answer->cluster, &request->ask.change)) {
        call_cluster_changed(request, answer);
        return;
    }
    request->ask.kind = ASK_CHANGE;
    request_ask(request);
}

void call_cluster_remove(struct request *request)
{
    cluster_change(request, MSG_CHANGE_REMOVE);
}

void call_cluster_transfer(struct request *request)
{
    cluster_change(request, MSG_CHANGE_TRANSFER);
}
