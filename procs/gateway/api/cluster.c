/* cluster.c - the cluster: lists and changes its members. Raft does the work; this file converts
 * between JSON and raft's messages. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/error.h"
#include "base/limits.h"
#include "base/utf8.h"
#include "procs/gateway/api/api_keys.h"
#include "procs/gateway/api/handlers.h"
#include "procs/gateway/json/write.h"
#include "procs/gateway/request/hold.h"
#include "procs/gateway/request/params.h"
#include "shm/pages/standing.h"

/* ---- the cluster ---- */

/* Other nodes may send any bytes. */
static void cluster_put_text(struct buf *out, const char *name, struct slice text)
{
    json_put_string(out, name, utf8_is_valid(text) ? text : slice_text("?"));
}

static void cluster_put_number(struct buf *out, const char *name, bool is_known, uint64_t number)
{
    if (is_known)
        json_put_uint(out, name, number);
    else
        json_put_null(out, name);
}

static void cluster_put_member(struct buf *out, const struct msg_cluster_member *member,
                               const struct msg_cluster_release *release,
                               const struct msg_figures *figures)
{
    static const char *const states[] = {[MSG_MEMBER_FOLLOWER] = "follower",
                                         [MSG_MEMBER_LEADER] = "leader",
                                         [MSG_MEMBER_UNREACHABLE] = "unreachable"};
    json_open_object(out, NULL);
    cluster_put_text(out, "id", member->name);
    cluster_put_text(out, "raft_address", member->raft_address);
    cluster_put_text(out, "http_address", member->http_address);
    json_put_text(out, "role", member->is_voter ? "voter" : "learner");
    json_put_text(out, "state", states[member->state]);
    json_put_uint(out, "match_index", member->match_index);
    json_put_uint(out, "lag", member->lag);
    cluster_put_number(out, "level", release->is_known, release->level);
    if (release->version.len > 0)
        cluster_put_text(out, "version", release->version);
    else
        json_put_null(out, "version");
#define X(name) cluster_put_number(out, #name, figures->name != MSG_FIGURE_UNKNOWN, figures->name);
    MSG_FIGURE_LIST(X)
#undef X
    json_close_object(out);
}

struct cluster_worker {
    uint64_t applied_index, state_hash;
};

static int cluster_read_state(struct map *map, MDB_txn *txn, void *arg)
{
    struct cluster_worker *worker = arg;
    int error = map_read_applied(map, txn, &worker->applied_index);
    return error != 0 ? error : map_meta_get(map, txn, MAP_META_STATE_HASH, &worker->state_hash);
}

/* The hash is that of the state in the map. The board may show a higher index: the entries between
 * the two are of other workers, and change nothing. That index is read first, so the state is not
 * older. The hash is empty until the map exists. */
static void cluster_put_worker(struct buf *out, const struct request_shared *shared, enum proc proc)
{
    struct cluster_worker worker = {0};
    uint64_t shown = board_read_applied(shared->board, proc);
    bool is_there =
        read_now(request_reads(shared, proc), READ_AT_INDEX, 0, cluster_read_state, &worker) == 0;
    char hash[2 * sizeof(worker.state_hash) + 1];
    snprintf(hash, sizeof(hash), "%016" PRIx64, worker.state_hash);
    json_open_object(out, proc_name(proc));
    json_put_uint(out, "applied_index",
                  worker.applied_index > shown ? worker.applied_index : shown);
    json_put_text(out, "state_hash", is_there ? hash : "");
    json_close_object(out);
}

static void cluster_put_node(struct buf *out, const struct request_shared *shared,
                             uint64_t commit_index)
{
    json_open_object(out, "node");
    json_put_text(out, "id", shared->process->node);
    json_put_uint(out, "commit_index", commit_index);
    json_open_object(out, "workers");
    for (enum proc worker = PROC_FIRST_WORKER; worker <= PROC_LAST_WORKER; worker++)
        cluster_put_worker(out, shared, worker);
    json_close_object(out);
    json_close_object(out);
}

static void cluster_on_members(struct request *request, const struct admin_result *answer)
{
    const struct msg_cluster_answer *cluster = answer->cluster;
    const struct board *board = request->shared->board;
    struct buf *out = response_begin(request);
    if (cluster == NULL) {
        request_refuse(request, REPLY_NO_LEADER, "this node's raft process does not answer");
        return;
    }
    json_begin(out);
    json_put_hex(out, "cluster_id", cluster->cluster_id.data, cluster->cluster_id.len);
    cluster_put_text(out, "leader", cluster->leader);
    json_put_uint(out, "term", cluster->term);
    json_open_array(out, "members");
    for (uint32_t i = 0; i < cluster->member_count; i++)
        cluster_put_member(out, &cluster->members[i], &cluster->releases[i], &cluster->figures[i]);
    json_close_array(out);
    cluster_put_node(out, request->shared, cluster->commit_index);
    const bool knows_level = board_knows_level(board);
    cluster_put_number(out, "level", knows_level, board_level(board));
    if (board_rescue_before(board) != 0) {
        json_open_object(out, "rescue");
        json_put_uint(out, "before", board_rescue_before(board));
        api_keys_put_date(out, "date", board_date_ms(board));
        json_close_object(out);
    }
    json_end(out);
    response_ok(request);
}

void call_cluster_show(struct request *request)
{
    request_rpc(request, &(struct admin_call){.kind = ADMIN_CALL_CLUSTER}, cluster_on_members);
}

/* ---- changes ---- */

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

static void cluster_on_changed(struct request *request, const struct admin_result *answer)
{
    if (answer->error == 0) {
        struct buf *out = response_begin(request);
        json_begin(out);
        json_put_text(out, "status", "ok");
        json_end(out);
        response_ok(request);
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
static bool cluster_take_text(struct request *request, const struct json_value *body,
                              const char *name, size_t max, struct slice *out)
{
    struct slice text;
    if (!json_text(json_find(body, name), &text))
        text = slice_text("");
    if (!cluster_check_text(request, name, text, max))
        return false;
    char *copy = http_alloc(request->http, text.len);
    memcpy(copy, text.data, text.len);
    *out = slice_of(copy, text.len);
    return true;
}

static void cluster_change(struct request *request, enum msg_change_kind kind)
{
    struct admin_call call = {.kind = ADMIN_CALL_CHANGE, .change.kind = kind};
    const struct json_value *body;
    if (params_body(request, REPLY_BAD_REQUEST, &body) &&
        cluster_take_text(request, body, "id", LIMIT_NODE_ID_BYTES, &call.change.name) &&
        (kind != MSG_CHANGE_JOIN ||
         cluster_take_text(request, body, "raft_address", MSG_ADDRESS_BYTES,
                           &call.change.raft_address)))
        request_rpc(request, &call, cluster_on_changed);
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

static void cluster_join_if_absent(struct request *request, const struct admin_result *answer)
{
    const struct admin_call *join = request->own;
    if (answer->cluster == NULL || cluster_has_member(answer->cluster, &join->change))
        cluster_on_changed(request, answer);
    else
        request_rpc(request, join, cluster_on_changed);
}

/* Go clients expect 200 for a node that is a member already, and most nodes join by themselves. So
 * this first asks raft for the members. */
void call_cluster_join_by_query(struct request *request)
{
    struct admin_call *join = http_alloc(request->http, sizeof(*join));
    struct msg_change *change = &join->change;
    *join = (struct admin_call){.kind = ADMIN_CALL_CHANGE, .change.kind = MSG_CHANGE_JOIN};
    request->own = join;
    if (cluster_take_parameter(request, "followerId", LIMIT_NODE_ID_BYTES, &change->name) &&
        cluster_take_parameter(request, "followerAddr", MSG_ADDRESS_BYTES, &change->raft_address))
        request_rpc(request, &(struct admin_call){.kind = ADMIN_CALL_CLUSTER},
                    cluster_join_if_absent);
}

void call_cluster_remove(struct request *request)
{
    cluster_change(request, MSG_CHANGE_REMOVE);
}

void call_cluster_transfer(struct request *request)
{
    cluster_change(request, MSG_CHANGE_TRANSFER);
}
