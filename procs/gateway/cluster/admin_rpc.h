/* admin_rpc.h - open calls to raft about the cluster itself: who its members are (CLUSTER_ASK),
 * changes of the members (CHANGE), snapshots for backups (BACKUP_ASK), and entries (LOG_ASK).
 *
 * Raft answers each call once, unless the connection to it is lost. When raft is back, the gateway
 * repeats each call that only reads. It does not repeat a CHANGE, whose outcome is then
 * unknown (E_OUTCOME_UNKNOWN). A call that could not be sent yet waits for raft. At its deadline, a
 * call ends with E_NO_LEADER, or with E_OUTCOME_UNKNOWN if it is a change that was sent. Only the
 * loop's thread uses this module. It knows neither HTTP nor links.
 *
 * A second table has the calls to the events worker (DISMISS), which the gateway repeats, too. Any
 * client may make those, so they must not take the places of an operator's calls.
 */
#ifndef INSI_GATEWAY_ADMIN_RPC_H
#define INSI_GATEWAY_ADMIN_RPC_H

#include "ipc/events_gateway.h"
#include "ipc/gateway_raft.h"
#include "procs/gateway/loop/wait.h"

#define ADMIN_RPC_MAX 64       /* open at a time; above that: E_BUSY */
#define ADMIN_RPC_RETRY_MS 100 /* retry delay while the link is full */
/* At its deadline, a backup gets another period of this length if a snapshot has made progress. */
#define ADMIN_RPC_BACKUP_MS (30ull * 60 * 1000)
/* Snapshots that keep failing make progress too, so it ends after this many periods with one. */
#define ADMIN_RPC_BACKUP_FAILURES 3

enum admin_call_kind {
    ADMIN_CALL_CLUSTER,
    ADMIN_CALL_CHANGE,
    ADMIN_CALL_BACKUP,
    ADMIN_CALL_LOG,
    ADMIN_CALL_DISMISS
};

struct admin_call {
    enum admin_call_kind kind;
    struct msg_change change; /* without an id; its strings are borrowed until the call has ended */
    uint64_t index;           /* a backup, or the committed log, has to contain this entry */
    uint64_t from;            /* the first entry of an excerpt */
    uint64_t owner;           /* the owner whose subscribers to dismiss */
};

struct admin_result { /* borrowed during the callback */
    /* 0, an error of raft's answer, E_NO_LEADER or E_OUTCOME_UNKNOWN */
    int error;
    const struct msg_cluster_answer *cluster; /* the answer to a CLUSTER_ASK, or NULL */
    struct slice detail; /* an excerpt, or a change's result in words, if any */
    uint64_t index;      /* log index of the snapshot for a backup */
    uint64_t count;      /* subscribers that were dismissed */
};

/* Called once, unless the wait is cancelled first, but never from within admin_rpc_begin. */
typedef void admin_done_fn(void *arg, const struct admin_result *result);

struct admin_rpc_wire {
    /* Sends the call with this id: 0, E_PEER_DOWN, E_BUSY. */
    int (*send)(void *arg, const struct admin_call *call, uint64_t id);
    void *arg;
    struct timers *timers;
};

struct admin_rpc {
    struct admin_rpc_wire wire;
    TAILQ_HEAD(, admin_open_call) calls; /* in order of arrival */
    unsigned count;
    uint64_t last_id;
    struct timer retry_timer;
};

void admin_rpc_init(struct admin_rpc *rpc, const struct admin_rpc_wire *wire);

/* Copies the call, and sets *out to its wait. E_BUSY. */
int admin_rpc_begin(struct admin_rpc *rpc, const struct admin_call *call, uint64_t deadline_ns,
                    admin_done_fn *done, void *arg, struct wait **out);

void admin_rpc_on_up(struct admin_rpc *rpc);
void admin_rpc_on_down(struct admin_rpc *rpc);
void admin_rpc_on_result(struct admin_rpc *rpc, enum admin_call_kind kind, uint64_t id,
                         const struct admin_result *result);

#endif
