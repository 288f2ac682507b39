/* peer_cluster.h - messages about the cluster: forwarded proposals, joining, requests of operators,
 * and cluster time.
 *
 * Each message has pack, decode and peer_send_<message>, which sends it. That sends the whole
 * message or nothing: E_PEER_DOWN (also if the peer is NULL, which means unknown), E_BUSY.
 */
#ifndef INSI_RAFT_PEER_CLUSTER_H
#define INSI_RAFT_PEER_CLUSTER_H

#include "base/model/token.h"
#include "ipc/gateway_raft.h"
#include "procs/raft/peers/peer_message.h"

struct peer; /* peers.h */

/* ---- proposals of a follower's gateways ---- */

struct peer_forward {
    uint64_t term;      /* term of the leader that the proposal is meant for (M6) */
    struct slice entry; /* ipc/entry.h, encoded */
};
void peer_forward_pack(struct pack *pack, const struct peer_forward *forward);
int peer_forward_decode(struct peer_forward *forward, struct unpack *body);
int peer_send_forward(struct peer *peer, const struct peer_forward *forward);

struct peer_forward_refused { /* like REFUSE in gateway_raft.h */
    uint64_t session, sequence, error;
};
void peer_forward_refused_pack(struct pack *pack, const struct peer_forward_refused *refused);
int peer_forward_refused_decode(struct peer_forward_refused *refused, struct unpack *body);
int peer_send_forward_refused(struct peer *peer, const struct peer_forward_refused *refused);

/* FORWARD_AGAIN has no elements. The leader refused proposals for a handover, but still leads. */
int peer_send_forward_again(struct peer *peer);

/* What a follower has no space for (enum space_lack of cluster_space.h). The leader refuses that in
 * the meantime. */
void peer_space_pack(struct pack *pack, uint32_t lacks);
int peer_space_decode(uint32_t *lacks, struct unpack *body);
int peer_send_space(struct peer *peer, uint32_t lacks);

/* The limit of cache and queues for each member (cache_limits.h). */
struct peer_limits {
    uint32_t count;
    struct peer_limit {
        uint64_t id; /* raft id */
        uint64_t bytes;
    } list[RAFT_MEMBERS_MAX];
};
void peer_limits_pack(struct pack *pack, const struct peer_limits *limits);
int peer_limits_decode(struct peer_limits *limits, struct unpack *body);
int peer_send_limits(struct peer *peer, const struct peer_limits *limits);

/* DELAY has only a follower's delay (members/slowness.h): peer_id_pack, peer_id_decode. */
int peer_send_delay(struct peer *peer, uint64_t delay_ns);
/* CONFLICT has only the index up to which the sender's log is committed: peer_id_pack. */
int peer_send_conflict(struct peer *peer, uint64_t index);

/* RIVAL: where the log of a second process of the leader ended at its start (members/records.h). */
void peer_rival_pack(struct pack *pack, const struct wal_entry_id *start);
int peer_rival_decode(struct wal_entry_id *start, struct unpack *body);
int peer_send_rival(struct peer *peer, const struct wal_entry_id *start);

/* ---- joining ---- */

/* The scope that the sender's rootPrefix gives the root token. It precedes every other message
 * about joining, from ROOT_SCOPE_LEVEL on. */
constexpr uint32_t ROOT_SCOPE_LEVEL = 13;
void peer_root_scope_pack(struct pack *pack, const struct scope *scope);
int peer_root_scope_decode(struct scope *scope, struct unpack *body);
int peer_send_root_scope(struct peer *peer, const struct scope *scope);

/* JOIN asks for the sender's standing. It has no cluster, or it has a log but no leader. */
void peer_join_pack(struct pack *pack, bool has_log);
int peer_join_decode(bool *has_log, struct unpack *body);
int peer_send_join(struct peer *peer, bool has_log);

enum peer_verdict {
    /* I belong to none either. leader: the node that should found one, or "". */
    PEER_VERDICT_NO_CLUSTER,
    PEER_VERDICT_NO_LEADER,  /* ask again */
    PEER_VERDICT_ASK_LEADER, /* its name is in the answer */
    /* The leader is taking care of it: ask again. Without a cluster: I am founding one. */
    PEER_VERDICT_WAIT,
    PEER_VERDICT_ACCEPTED,   /* you are a member, or about to become one */
    PEER_VERDICT_REMOVED,    /* you were one; only an operator can add you again */
    PEER_VERDICT_FOREIGN,    /* you belong to another cluster */
    PEER_VERDICT_NAME_TAKEN, /* another running node has your name */
    PEER_VERDICT_FULL,       /* the cluster has as many members as possible */
    PEER_VERDICT_OLD         /* your release does not know the cluster's level */
};
#define PEER_VERDICTS 10

struct peer_join_answer {
    enum peer_verdict verdict;
    uint8_t cluster[WAL_CLUSTER_BYTES];  /* cluster id of the node that answers; zeros: none */
    struct slice leader, leader_address; /* empty when unknown */
};
void peer_join_answer_pack(struct pack *pack, const struct peer_join_answer *answer);
int peer_join_answer_decode(struct peer_join_answer *answer, struct unpack *body);
int peer_send_join_answer(struct peer *peer, const struct peer_join_answer *answer);

/* INVITE has no elements. An operator wants the node to join. */
int peer_send_invite(struct peer *peer);

enum peer_invited {
    PEER_INVITED_COMES,  /* it asks to join, now */
    PEER_INVITED_STARTS, /* it discards its old log and restarts: invite it again */
    PEER_INVITED_MEMBER, /* it believes it is a member, and will learn that it is not */
    PEER_INVITED_FOREIGN /* it belongs to another cluster */
};
#define PEER_INVITED_ANSWERS 4

void peer_invite_answer_pack(struct pack *pack, enum peer_invited answer);
int peer_invite_answer_decode(enum peer_invited *answer, struct unpack *body);
int peer_send_invite_answer(struct peer *peer, enum peer_invited answer);

/* ---- requests of operators that arrived at a follower ---- */

void peer_id_pack(struct pack *pack, uint64_t id); /* STATUS_ASK */
int peer_id_decode(uint64_t *id, struct unpack *body);
int peer_send_status_ask(struct peer *peer, uint64_t id);

struct peer_status { /* what the leader knows of the members */
    uint64_t id;
    uint64_t term;
    struct slice leader; /* name */
    uint32_t member_count;
    struct msg_cluster_member members[MSG_CLUSTER_MEMBERS];
};
void peer_status_pack(struct pack *pack, const struct peer_status *status);
int peer_status_decode(struct peer_status *status, struct unpack *body);
int peer_send_status_answer(struct peer *peer, const struct peer_status *status);

void peer_change_pack(struct pack *pack, const struct msg_change *change);
int peer_change_decode(struct msg_change *change, struct unpack *body);
int peer_send_change(struct peer *peer, const struct msg_change *change);
void peer_change_answer_pack(struct pack *pack, const struct msg_change_answer *answer);
int peer_change_answer_decode(struct msg_change_answer *answer, struct unpack *body);
int peer_send_change_answer(struct peer *peer, const struct msg_change_answer *answer);

/* The release that a node runs. Sent when it has connected to a peer. */
void peer_release_pack(struct pack *pack, struct slice release);
int peer_release_decode(struct slice *release, struct unpack *body);
int peer_send_release(struct peer *peer, struct slice release);

/* Figures of members: a follower sends the leader its own, and the leader sends all that it knows
 * before a STATUS_ANSWER (figures.h). */
struct peer_figures {
    uint32_t count;
    struct peer_figures_of {
        uint64_t id; /* raft id */
        struct msg_figures figures;
    } list[RAFT_MEMBERS_MAX];
};
void peer_figures_pack(struct pack *pack, const struct peer_figures *figures);
int peer_figures_decode(struct peer_figures *figures, struct unpack *body);
int peer_send_figures(struct peer *peer, const struct peer_figures *figures);

/* ---- the cluster clock ---- */

/* CLOCK_ASK has only the boot time of the node that asks: peer_id_pack. The answer is TIME. */
int peer_send_clock_ask(struct peer *peer, uint64_t asked_ns);

/* How well a node knows cluster time, in ascending order. The numbers travel between nodes. */
enum clock_source { CLOCK_GUESSED, CLOCK_REMEMBERED, CLOCK_FOLLOWED };
#define CLOCK_SOURCES 3

/* What a node knows of the time. Followers also send it to their leader without a request. */
struct peer_time {
    uint64_t asked_ns; /* copied from the CLOCK_ASK; 0: there was none */
    enum clock_source source;
    uint64_t cluster_ns; /* cluster time, as that source gives it */
    /* From the leader: the cluster's date, 0 if unknown. From others: wall time. */
    uint64_t date_ms;
};
void peer_time_pack(struct pack *pack, const struct peer_time *time);
int peer_time_decode(struct peer_time *time, struct unpack *body);
int peer_send_time(struct peer *peer, const struct peer_time *time);

#endif
