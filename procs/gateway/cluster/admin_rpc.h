/* admin_rpc.h - open questions to raft about the cluster itself: who its members are (CLUSTER_ASK),
 * changes of the members (CHANGE), and snapshots for backups (BACKUP_ASK).
 *
 * Raft answers each question once, unless the connection to it is lost. When raft is back, the
 * gateway repeats each CLUSTER_ASK and BACKUP_ASK. It does not repeat a CHANGE, whose outcome is
 * then unknown (E_OUTCOME_UNKNOWN). A question that could not be sent yet waits for raft. At its
 * deadline, a question ends with E_NO_LEADER, or with E_OUTCOME_UNKNOWN if it is a change that was
 * sent. Only the loop's thread uses this module. It knows neither HTTP nor links.
 *
 * A second table has the questions to the events worker (DISMISS), which the gateway repeats, too.
 * Any client may ask those, so they must not take the places of an operator's questions.
 */
#ifndef INSI_GATEWAY_ADMIN_RPC_H
#define INSI_GATEWAY_ADMIN_RPC_H

#include <stdbool.h>
#include <stdint.h>

#include "ipc/events_gateway.h"
#include "ipc/gateway_raft.h"

#define ADMIN_RPC_MAX 64       /* open at a time; above that: E_BUSY */
#define ADMIN_RPC_RETRY_MS 100 /* after the link accepted no more */

enum admin_call_kind {
    ADMIN_CALL_CLUSTER,
    ADMIN_CALL_CHANGE,
    ADMIN_CALL_BACKUP,
    ADMIN_CALL_DISMISS
};

struct admin_result { /* borrowed during the call */
    /* 0, an error of msg_change_answer or msg_backup_answer, E_NO_LEADER or E_OUTCOME_UNKNOWN */
    int error;
    const struct msg_cluster_answer *cluster; /* the answer to a CLUSTER_ASK, or NULL */
    struct slice detail;                      /* of a change: a text for people; may be empty */
    uint64_t index;                           /* of the snapshot for a backup */
    uint64_t count;                           /* subscribers that were dismissed */
};

/* Called once, unless ask_end comes first, but never from within ask_begin. */
typedef void ask_done_fn(void *arg, const struct admin_result *answer);

struct admin_call { /* embedded by its owner, zeroed before first use */
    /* set by the owner; the strings of the change must stay until the question has ended */
    enum admin_call_kind kind;
    struct msg_change change; /* ask_begin sets its id */
    uint64_t index;           /* the snapshot for a backup has to contain this entry */
    uint64_t owner;           /* whose subscribers to dismiss */
    uint64_t deadline_ns;
    ask_done_fn *done;
    void *arg;
    /* of admin_rpc.c */
    struct admin_call *next;
    uint64_t id;
    bool is_open, is_sent;
};

struct admin_rpc_wire { /* each returns 0, E_PEER_DOWN, E_BUSY */
    int (*ask_cluster)(void *arg, const struct msg_cluster_ask *msg);
    int (*change)(void *arg, const struct msg_change *msg);
    int (*ask_backup)(void *arg, const struct msg_backup_ask *msg);
    int (*dismiss)(void *arg, const struct msg_dismiss *msg);
    uint64_t (*now_ns)(void *arg);
    void *arg;
};

struct admin_rpc {
    struct admin_rpc_wire wire;
    struct admin_call *first; /* in order of arrival */
    unsigned count;
    uint64_t ids;
    uint64_t retry_ns; /* 0: nothing to repeat */
};

void admin_rpc_init(struct admin_rpc *asks, const struct admin_rpc_wire *wire);

int ask_begin(struct admin_rpc *asks, struct admin_call *ask);
void ask_end(struct admin_rpc *asks, struct admin_call *ask); /* may be called if it is not open */

void admin_rpc_on_up(struct admin_rpc *asks);
void admin_rpc_on_down(struct admin_rpc *asks);
void admin_rpc_on_cluster(struct admin_rpc *asks, const struct msg_cluster_answer *msg);
void admin_rpc_on_change(struct admin_rpc *asks, const struct msg_change_answer *msg);
void admin_rpc_on_backup(struct admin_rpc *asks, const struct msg_backup_answer *msg);
void admin_rpc_on_dismissed(struct admin_rpc *asks, const struct msg_dismiss_answer *msg);

void admin_rpc_tick(struct admin_rpc *asks);
uint64_t admin_rpc_due_ns(const struct admin_rpc *asks); /* when to tick next; UINT64_MAX: never */

#endif
