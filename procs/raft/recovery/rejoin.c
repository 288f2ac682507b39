/* rejoin.c - see rejoin.h, whose questions are cited by number. */
#include "procs/raft/recovery/rejoin.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/error.h"
#include "base/failpoint.h"
#include "base/log.h"
#include "base/token.h"
#include "base/version.h"
#include "procs/raft/members/joining.h"
#include "procs/raft/recovery/damage.h"
#include "procs/raft/recovery/seal.h"
#include "procs/raft/recovery/survivors.h"
#include "procs/raft/wal/wal_meta.h"
#include "shm/metrics.h"

#define REJOIN_ASK_NS (NS_PER_S / 10)
#define REJOIN_LOG_NS (60 * NS_PER_S)

enum rejoin_question { REJOIN_LEADER, REJOIN_OLD_MEMBER, REJOIN_NEW_MEMBER };

struct rejoin {
    struct process *process;
    const char *finding;
    bool may_pass; /* a read error, which the next process may not meet */
    struct wal_identity identity;
    uint64_t confirmed_ns; /* by then, a leader that needs this node has stepped down (E7) */
    /* the current question */
    enum rejoin_question question;
    const char *obstacle; /* why it is still open */
    uint64_t overdue_ns;
    struct loop *loop;
    struct peers *peers;
    struct loop_timer timer;
};

/* Stops the node. After a read error the supervisor tries again, because a disk may come back. */
static _Noreturn void rejoin_refuse(const struct rejoin *rejoin, const char *reason)
{
    LOG_ERROR("rejoin_refused", LOG_STR("found", rejoin->finding), LOG_STR("reason", reason),
              LOG_STR("help", "see 'A damaged log' in the runbook"));
    process_exit(rejoin->process, rejoin->may_pass ? 1 : PROC_EXIT_STOP_NODE);
}

/* ---- messages ---- */

/* A peer with --found-anew waits until each node of its cluster has named the end of its log in a
 * pre-vote (survivors.h). This one names an empty log. */
static void rejoin_on_join(const struct rejoin *rejoin, struct peer *from)
{
    const struct raft_message vote = {.kind = RAFT_MESSAGE_VOTE,
                                      .vote = {.pre = true, .asked_term = 1}};
    struct peer_join_answer answer = {.verdict = PEER_VERDICT_NO_LEADER,
                                      .leader = slice_text(""),
                                      .leader_address = slice_text("")};
    struct pack *pack;
    if (!group_is_cluster(rejoin->identity.cluster))
        return; /* an answer without a cluster would let the peer found one */
    memcpy(answer.cluster, rejoin->identity.cluster, WAL_CLUSTER_BYTES);
    (void)peer_send_join_answer(from, &answer);
    if (memcmp(peer_info(from)->cluster, answer.cluster, WAL_CLUSTER_BYTES) != 0 ||
        peer_begin(from, PEER_VOTE, &pack) != 0)
        return;
    peer_raft_pack(pack, &vote);
    CHECK(peer_end(from) == 0);
}

static void rejoin_on_answer(struct rejoin *rejoin, struct peer *from,
                             const struct peer_join_answer *answer)
{
    const enum peer_verdict verdict = answer->verdict;
    if (verdict == PEER_VERDICT_OLD) {
        rejoin_refuse(rejoin, "this release is too old for the cluster");
    } else if (verdict == PEER_VERDICT_FOREIGN) {
        rejoin->obstacle = "a peer belongs to another cluster, which may have replaced this one";
    } else if (rejoin->question == REJOIN_LEADER) {
        if (verdict == PEER_VERDICT_ASK_LEADER || verdict == PEER_VERDICT_REMOVED)
            loop_stop(rejoin->loop);
    } else if (verdict == PEER_VERDICT_ASK_LEADER) {
        joining_meet_leader(rejoin->peers, rejoin->process->node, answer);
    } else if (verdict == PEER_VERDICT_REMOVED) {
        rejoin_refuse(rejoin, "this node is not a member of its peers' cluster");
    } else if (verdict == PEER_VERDICT_ACCEPTED && rejoin->question == REJOIN_OLD_MEMBER) {
        memcpy(rejoin->identity.cluster, answer->cluster, WAL_CLUSTER_BYTES);
        peers_set_cluster(rejoin->peers, answer->cluster);
        (void)peer_send_status_ask(from, 1);
    } else if (verdict == PEER_VERDICT_ACCEPTED) {
        loop_stop(rejoin->loop);
    }
}

static void rejoin_on_message(void *arg, struct peer *from, enum peer_message number,
                              struct unpack *body)
{
    struct rejoin *rejoin = arg;
    struct peer_join_answer answer;
    struct peer_status status;
    if (number == PEER_JOIN) {
        rejoin_on_join(rejoin, from);
    } else if (number == PEER_JOIN_ANSWER && peer_join_answer_decode(&answer, body) == 0) {
        rejoin_on_answer(rejoin, from, &answer);
    } else if (number == PEER_STATUS_ANSWER && rejoin->question == REJOIN_OLD_MEMBER &&
               peer_status_decode(&status, body) == 0) {
        if (status.member_count < REJOIN_MEMBERS)
            rejoin->obstacle = "the cluster has fewer than three members";
        else if (loop_now_ns(rejoin->loop) >= rejoin->confirmed_ns)
            loop_stop(rejoin->loop);
    }
    body->at = body->end;
}

static void rejoin_on_peer(void *arg, struct peer *peer)
{
    const struct rejoin *rejoin = arg;
    if (rejoin->question == REJOIN_OLD_MEMBER && peer_info(peer)->knows_successor)
        rejoin_refuse(rejoin, "another node has taken this node's place");
}

/* ---- asking ---- */

static void rejoin_on_timer(void *arg)
{
    struct rejoin *rejoin = arg;
    const uint64_t now_ns = loop_now_ns(rejoin->loop);
    if (now_ns >= rejoin->overdue_ns) {
        rejoin->overdue_ns = now_ns + REJOIN_LOG_NS;
        LOG_WARN("rejoin_waits", LOG_STR("found", rejoin->finding),
                 LOG_STR("reason", rejoin->obstacle));
        if (rejoin->may_pass) /* the next process reads the log again */
            process_exit(rejoin->process, 1);
    }
    for (struct peer *peer = NULL; (peer = peers_next(rejoin->peers, peer));)
        (void)peer_send_join(peer, rejoin->question != REJOIN_NEW_MEMBER);
    loop_timer_set(rejoin->loop, &rejoin->timer, now_ns + REJOIN_ASK_NS);
}

static void rejoin_on_turn_end(void *arg)
{
    peers_flush(arg);
}

static void rejoin_on_reload(void *arg)
{
    const struct rejoin *rejoin = arg;
    (void)peers_reload(rejoin->peers, &rejoin->process->config);
}

/* Returns when the answer is yes. */
static void rejoin_ask(struct rejoin *rejoin, enum rejoin_question question, uint64_t raft_id)
{
    struct process *process = rejoin->process;
    struct peers_options options = {.config = &process->config,
                                    .node = process->node,
                                    .raft_id = raft_id,
                                    .start_id = process->start_id,
                                    .level = INSI_LEVEL,
                                    .hooks = {.up = rejoin_on_peer,
                                              .heard = rejoin_on_peer,
                                              .message = rejoin_on_message,
                                              .arg = rejoin}};
    memcpy(options.cluster, rejoin->identity.cluster, WAL_CLUSTER_BYTES);
    rejoin->question = question;
    rejoin->obstacle = question == REJOIN_NEW_MEMBER
                           ? "no leader has removed this node's old raft id yet"
                           : "no leader of this node's cluster answers; start the other nodes";
    rejoin->overdue_ns = clock_boot_ns() + survivors_wait_ns(&process->config);
    rejoin->loop = loop_new();
    if (peers_new(&rejoin->peers, &options, rejoin->loop) != 0)
        process_exit(process, 1);
    peers_listen(rejoin->peers);
    peers_seek(rejoin->peers, true);
    process_attach(process, rejoin->loop);
    CHECK(loop_add_runner(rejoin->loop, rejoin_on_turn_end, rejoin->peers) == 0);
    rejoin->timer = (struct loop_timer){.fire = rejoin_on_timer, .arg = rejoin};
    loop_timer_set(rejoin->loop, &rejoin->timer, clock_boot_ns());
    loop_run(rejoin->loop);
    loop_timer_clear(rejoin->loop, &rejoin->timer);
    peers_free(&rejoin->peers);
    loop_free(&rejoin->loop);
}

/* ---- the steps ---- */

/* Whether the operator wants a new cluster with this node's data. A rejoin does the opposite. */
static bool rejoin_is_overruled(const struct rejoin *rejoin)
{
    const struct process *process = rejoin->process;
    return seal_exists(&process->paths) ||
           (process->found_anew && !survivors_is_used(process, rejoin->identity.cluster));
}

/* From here on the node runs, and its gateways explain why they refuse requests. */
static void rejoin_begin(struct rejoin *rejoin, struct board *board)
{
    struct board_lease lease;
    if (rejoin_is_overruled(rejoin))
        rejoin_refuse(rejoin, "--found-anew needs an intact log");
    CHECK(board_read_lease(board, &lease) == 0); /* only this process writes it */
    lease.standing = BOARD_STANDING_DAMAGED;
    board_write_lease(board, &lease);
    LOG_WARN("rejoin_begun", LOG_STR("found", rejoin->finding));
    process_set_hooks(rejoin->process,
                      &(struct process_hooks){.on_reload = rejoin_on_reload, .arg = rejoin});
    process_ready(rejoin->process);
}

/* Question 3. */
static _Noreturn void rejoin_finish(struct rejoin *rejoin)
{
    rejoin_ask(rejoin, REJOIN_NEW_MEMBER, rejoin->identity.raft_id);
    FAILPOINT("rejoin_accepted");
    if (damage_set_aside(&rejoin->process->paths) == 0)
        metric_add(&metrics->log_repairs_total, 1);
    process_exit(rejoin->process, 1); /* the supervisor restarts it */
}

static _Noreturn void rejoin_run(struct rejoin *rejoin, struct board *board)
{
    struct process *process = rejoin->process;
    uint64_t new_id = RAFT_NONE;
    if (process->config.node_count < REJOIN_MEMBERS)
        rejoin_refuse(rejoin, "with fewer than three nodes, its data may be the only good copy");
    if (!damage_can_set_aside(&process->paths))
        rejoin_refuse(rejoin, "log/ or snapshots/ is a mount point, and cannot be set aside");
    const bool is_second = damage_is_recent(&process->paths);
    if (is_second && rejoin->may_pass)
        rejoin_refuse(rejoin, "this is the second damage within a day");
    if (is_second)
        rejoin_record(process, DAMAGE_HALTED, "%s; this is the second damage within a day",
                      rejoin->finding);
    const int error = wal_salvage_identity(process->paths.log, process->node, &rejoin->identity);
    rejoin->may_pass |= error == E_IO;
    if (error != 0)
        rejoin_refuse(rejoin, "no file proves that the log belongs to this node");
    while (new_id == RAFT_NONE)
        token_random(&new_id, sizeof(new_id));
    rejoin->confirmed_ns =
        clock_boot_ns() + process->config.raft.election_timeout_ms * NS_PER_MS * 3 / 2;
    rejoin_begin(rejoin, board);
    rejoin_ask(rejoin, REJOIN_LEADER, new_id);
    rejoin_ask(rejoin, REJOIN_OLD_MEMBER, rejoin->identity.raft_id);
    rejoin->identity.raft_id = new_id;
    rejoin->identity.founder = false;
    if (damage_store_next(&process->paths, &rejoin->identity) != 0)
        process_exit(process, 1);
    FAILPOINT("rejoin_named");
    rejoin_finish(rejoin);
}

void rejoin_record(struct process *process, const char *mark, const char *format, ...)
{
    char finding[DAMAGE_TEXT_BYTES];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(finding, sizeof(finding), format, arguments);
    va_end(arguments);
    LOG_ERROR("log_damaged", LOG_STR("found", finding), LOG_STR("folder", process->paths.log));
    int error = damage_mark(&process->paths, mark, finding);
    process_exit(process, error != 0 ? PROC_EXIT_STOP_NODE : 1);
}

void rejoin_if_recorded(struct process *process, struct board *board)
{
    const struct node_paths *paths = &process->paths;
    char finding[DAMAGE_TEXT_BYTES] = "an interrupted rejoin";
    struct rejoin rejoin = {.process = process, .finding = finding};
    if (damage_is_marked(paths, DAMAGE_HALTED)) {
        damage_read_mark(paths, DAMAGE_HALTED, finding);
        rejoin_refuse(&rejoin, "the operator has to decide what happens to this node's data");
    }
    if (damage_is_marked(paths, DAMAGE_NEXT)) {
        const int error = damage_load_next(process, &rejoin.identity);
        rejoin.may_pass = error == E_IO;
        if (error != 0)
            rejoin_refuse(&rejoin, "cannot read the new identity");
        rejoin_begin(&rejoin, board);
        rejoin_finish(&rejoin);
    }
    if (damage_is_marked(paths, DAMAGE_LOST)) {
        damage_read_mark(paths, DAMAGE_LOST, finding);
        rejoin_run(&rejoin, board);
    }
}

/* Such damage needs no mark, because every start finds it again. So an operator can still put the
 * file back, and a read error can pass. */
void rejoin_if_damaged(struct process *process, struct board *board, int error)
{
    struct rejoin rejoin = {.process = process,
                            .finding = "a file of the log is damaged; log_refused names it"};
    rejoin.may_pass = error == E_IO && process->config.node_count >= REJOIN_MEMBERS &&
                      wal_has_bad_sector(process->paths.log);
    if (error == E_CORRUPT || rejoin.may_pass)
        rejoin_run(&rejoin, board);
}
