/* rejoin.c - carries out the steps of rejoin_policy.h. */
#include "procs/raft/rejoin/rejoin.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/error.h"
#include "base/log.h"
#include "base/os/failpoint.h"
#include "procs/raft/members/joining.h"
#include "procs/raft/recovery/join_loop.h"
#include "procs/raft/recovery/survivors.h"
#include "procs/raft/start/damage.h"
#include "procs/raft/wal/wal_meta.h"
#include "shm/pages/metrics.h"

#define REJOIN_READ_NS (5 * NS_PER_S) /* interval between two attempts to read an unreadable log */
#define REJOIN_LOG_NS (60 * NS_PER_S)

struct rejoin {
    struct process *process;
    const struct marks *marks;
    const char *finding;
    bool is_read_error; /* the only finding, so the log is read again */
    bool may_pass;      /* the next process may not meet the reason for a refusal */
    struct wal_identity identity;
    struct rejoin_step step;
    bool has_answer; /* the question that the loop asks was answered */
    uint64_t begin_ns, read_ns, overdue_ns;
    struct join_loop join;
};

/* A new state ends the run of the loop. Later events of that turn are about the old question. */
static void rejoin_note(struct rejoin *rejoin, enum rejoin_event event)
{
    if (rejoin->has_answer)
        return;
    const struct rejoin_step next = rejoin_next_step(rejoin->step.state, event);
    rejoin->has_answer = next.state != rejoin->step.state;
    if (rejoin->has_answer)
        loop_stop(rejoin->join.loop);
    if (rejoin->has_answer || next.reason)
        rejoin->step = next;
}

static void rejoin_read_again(struct rejoin *rejoin)
{
    if (rejoin->is_read_error && !wal_has_bad_sector(rejoin->process->paths.log))
        rejoin_note(rejoin, REJOIN_ON_READ_WORKS);
    rejoin->read_ns = clock_boot_ns() + REJOIN_READ_NS;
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
    if (answer->verdict == PEER_VERDICT_ASK_LEADER)
        joining_meet_leader(rejoin->join.peers, rejoin->process->node, answer);
    if (answer->verdict == PEER_VERDICT_ACCEPTED && rejoin->step.state == REJOIN_ASKING_AS_OLD &&
        !rejoin->has_answer) {
        memcpy(rejoin->identity.cluster, answer->cluster, WAL_CLUSTER_BYTES);
        peers_set_cluster(rejoin->join.peers, answer->cluster);
        (void)peer_send_status_ask(from, 1);
    }
    rejoin_note(rejoin, rejoin_event_of_verdict(answer->verdict));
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
    } else if (number == PEER_STATUS_ANSWER && peer_status_decode(&status, body) == 0) {
        const uint64_t timeout_ns = rejoin->process->config.raft.election_timeout_ms * NS_PER_MS;
        const uint64_t waited_ns = loop_now_ns(rejoin->join.loop) - rejoin->begin_ns;
        const enum rejoin_event event =
            rejoin_event_of_status(status.member_count, waited_ns, timeout_ns);
        if (event == REJOIN_ON_MAJORITY_STAYS)
            rejoin_read_again(rejoin); /* the last chance to keep the log */
        rejoin_note(rejoin, event);
    }
    body->at = body->end;
}

static void rejoin_on_up(void *arg, struct peer *peer)
{
    struct rejoin *rejoin = arg;
    if (peer_info(peer)->calls_copy)
        rejoin_note(rejoin, REJOIN_ON_NOT_REPLACED);
    if (peer_info(peer)->knows_successor)
        rejoin_note(rejoin, REJOIN_ON_NAME_HELD);
}

/* ---- asking ---- */

static void rejoin_on_tick(void *arg)
{
    struct rejoin *rejoin = arg;
    const uint64_t now_ns = loop_now_ns(rejoin->join.loop);
    if (now_ns >= rejoin->read_ns)
        rejoin_read_again(rejoin);
    if (now_ns >= rejoin->overdue_ns && !rejoin->has_answer) {
        rejoin->overdue_ns = now_ns + REJOIN_LOG_NS;
        LOG_WARN("rejoin_waits", LOG_STR("found", rejoin->finding),
                 LOG_STR("reason", rejoin->step.reason), LOG_STR("help", PROC_DIAGNOSE_HELP));
    }
}

static void rejoin_on_reload(void *arg)
{
    const struct rejoin *rejoin = arg;
    (void)peers_reload(rejoin->join.peers, &rejoin->process->config);
}

/* Returns in the next state. */
static void rejoin_ask(struct rejoin *rejoin)
{
    const enum rejoin_state state = rejoin->step.state;
    rejoin->join = (struct join_loop){
        .process = rejoin->process,
        .attached = rejoin->process,
        .raft_id = state == REJOIN_ASKING_LEADER ? join_loop_random_id() : rejoin->identity.raft_id,
        .has_log = state != REJOIN_ASKING_AS_NEW,
        .rejoins = true,
        .up = rejoin_on_up,
        .message = rejoin_on_message,
        .tick = rejoin_on_tick,
        .arg = rejoin};
    memcpy(rejoin->join.cluster, rejoin->identity.cluster, WAL_CLUSTER_BYTES);
    rejoin->has_answer = false;
    rejoin->overdue_ns = clock_boot_ns() + survivors_wait_ns(&rejoin->process->config);
    if (join_loop_run(&rejoin->join) != 0)
        process_exit(rejoin->process, 1);
}

/* ---- the steps ---- */

static struct rejoin_facts rejoin_read_facts(const struct process *process,
                                             const struct marks *marks)
{
    const struct node_paths *paths = &process->paths;
    const bool may_be_revert =
        finding_is_from_peer(marks->finding) || finding_is_from_peer(marks->earlier_loss);
    return (struct rejoin_facts){.is_halted = marks->has[MARK_HALTED],
                                 .has_next = marks->has[MARK_NEXT],
                                 .is_mount_point = !damage_can_set_aside(paths),
                                 .is_second = !may_be_revert && damage_is_recent(paths),
                                 .node_count = process->config.node_count};
}

struct rejoin_step rejoin_predict(const struct process *process, const struct marks *marks,
                                  bool has_identity)
{
    struct rejoin_facts facts = rejoin_read_facts(process, marks);
    facts.has_identity = has_identity || facts.has_next;
    return rejoin_first_step(&facts);
}

static struct rejoin_step rejoin_assess(struct rejoin *rejoin)
{
    const struct process *process = rejoin->process;
    const struct node_paths *paths = &process->paths;
    struct rejoin_facts facts = rejoin_read_facts(process, rejoin->marks);
    const int error = facts.has_next
                          ? damage_load_next(process, &rejoin->identity)
                          : wal_salvage_identity(paths->log, process->node, &rejoin->identity);
    rejoin->may_pass = rejoin->is_read_error || (error == E_IO && !facts.is_halted);
    facts.is_read_error = rejoin->is_read_error;
    facts.has_identity = error == 0;
    facts.is_overruled =
        rejoin->marks->has[MARK_SEALED] ||
        (process->found_anew && !survivors_is_used(rejoin->marks, rejoin->identity.cluster));
    return rejoin_first_step(&facts);
}

/* From here on the node runs, and its gateways explain why they refuse requests. */
static void rejoin_begin(struct rejoin *rejoin, struct board *board)
{
    struct board_lease lease;
    CHECK(board_read_lease(board, &lease) == 0); /* only this process writes it */
    lease.standing = finding_is_outdated(rejoin->marks->finding) ? BOARD_STANDING_OUTDATED
                                                                 : BOARD_STANDING_DAMAGED;
    board_write_lease(board, &lease);
    LOG_WARN("rejoin_begun", LOG_STR("found", rejoin->finding),
             LOG_STR("help", PROC_DIAGNOSE_HELP));
    process_set_hooks(rejoin->process,
                      &(struct process_hooks){.on_reload = rejoin_on_reload, .arg = rejoin});
    process_ready(rejoin->process);
}

/* A restart continues under the new identity. It names the cluster, so the node never founds
 * one. */
static void rejoin_rename(struct rejoin *rejoin)
{
    rejoin->identity.raft_id = join_loop_random_id();
    rejoin->identity.founder = false;
    rejoin->is_read_error = false;
    if (damage_store_next(&rejoin->process->paths, &rejoin->identity) != 0)
        process_exit(rejoin->process, 1);
    FAILPOINT("rejoin_named");
}

/* With status 1, the supervisor restarts the process. */
[[noreturn]] static void rejoin_end(const struct rejoin *rejoin)
{
    struct process *process = rejoin->process;
    if (rejoin->step.state == REJOIN_HALTED)
        rejoin_mark_and_exit(process, MARK_HALTED, "%s; %s", rejoin->finding, rejoin->step.reason);
    if (rejoin->step.state == REJOIN_REFUSED) {
        LOG_ERROR("rejoin_refused", LOG_STR("found", rejoin->finding),
                  LOG_STR("reason", rejoin->step.reason), LOG_STR("help", PROC_DIAGNOSE_HELP));
        process_exit(process, rejoin->may_pass ? 1 : PROC_EXIT_STOP_NODE);
    }
    if (rejoin->step.state == REJOIN_READABLE) {
        LOG_INFO("log_readable_again", LOG_STR("folder", process->paths.log));
        process_exit(process, 1);
    }
    FAILPOINT("rejoin_accepted");
    if (damage_set_aside(&process->paths) == 0)
        metric_add(&metrics->log_repairs_total, 1);
    process_exit(process, 1);
}

[[noreturn]] static void rejoin_run(struct rejoin *rejoin, struct board *board)
{
    rejoin->begin_ns = clock_boot_ns();
    rejoin->read_ns = rejoin->begin_ns + REJOIN_READ_NS;
    rejoin->step = rejoin_assess(rejoin);
    if (!rejoin_state_is_final(rejoin->step.state))
        rejoin_begin(rejoin, board);
    while (!rejoin_state_is_final(rejoin->step.state)) {
        rejoin_ask(rejoin);
        if (rejoin->step.state == REJOIN_ASKING_AS_NEW)
            rejoin_rename(rejoin);
    }
    rejoin_end(rejoin);
}

void rejoin_mark_and_exit(struct process *process, enum mark mark, const char *format, ...)
{
    char finding[FINDING_TEXT_BYTES];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(finding, sizeof(finding), format, arguments);
    va_end(arguments);
    LOG_ERROR("log_damaged", LOG_STR("found", finding), LOG_STR("folder", process->paths.log));
    int error = marks_write(&process->paths, mark, slice_text(finding));
    process_exit(process, error != 0 ? PROC_EXIT_STOP_NODE : 1);
}

void rejoin_if_recorded(struct process *process, const struct marks *marks, struct board *board)
{
    struct rejoin rejoin = {.process = process, .marks = marks, .finding = marks->text};
    if (marks->finding != FINDING_NONE)
        rejoin_run(&rejoin, board);
}

/* Such damage needs no mark, because every start finds it again. So an operator can still put the
 * file back, and a read error can pass. */
void rejoin_if_damaged(struct process *process, const struct marks *marks, struct board *board,
                       int error)
{
    struct rejoin rejoin = {.process = process,
                            .marks = marks,
                            .finding = "a file of the log is damaged; log_refused names it"};
    rejoin.is_read_error = error == E_IO && process->config.node_count >= REJOIN_MEMBERS &&
                           wal_has_bad_sector(process->paths.log);
    if (error == E_CORRUPT || rejoin.is_read_error)
        rejoin_run(&rejoin, board);
}
