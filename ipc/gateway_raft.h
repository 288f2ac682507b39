/* gateway_raft.h - the messages between a gateway and its node's raft process.
 *
 * PROPOSE brings an entry, whose session is one of the gateway's. Raft answers only if it refuses
 * the entry; the result of an accepted entry comes from the state worker (worker_gateway.h). After
 * a reconnect, the gateway proposes all open entries again. Workers apply each (session, sequence)
 * once. A REFUSE is about one copy of a proposal, and others may be in flight.
 *
 * LEADER comes after every connect, and whenever the leader or the term changes. With is_known, the
 * gateway has to propose all open entries again, also those that got E_NO_LEADER, until the
 * client's time is over. LEADER also comes when the link to the leader was lost and is back,
 * because forwarded entries may be lost with it. Before that comes a LEADER without is_known.
 *
 * READ_INDEX asks for an index at which a read is linearizable, as it is at any later one.
 *
 * CLUSTER_ASK and CHANGE serve /admin/cluster. Raft answers each once, unless the connection is
 * lost. It answers CLUSTER_ASK within RAFT_CLUSTER_WAIT_MS with what the leader knows or, if it
 * cannot ask the leader, with what this node knows. It answers CHANGE when the change is done or
 * abandoned. The gateway's own time limit may be over before that; then the outcome is unknown.
 *
 * BACKUP_ASK asks for a snapshot of this node with everything that raft has committed by then, and
 * with everything that the gateway knows of: a raft process that has just started knows less. Raft
 * answers when the snapshot is on the disk, which can take minutes.
 *
 * LOG_ASK asks for committed entries, for an archive.
 *
 * Every msg_*_send returns 0, E_PEER_DOWN or E_BUSY (ipc/link.h), or E_TOO_LARGE if a field exceeds
 * its limit. After an error nothing was queued. Every msg_*_decode returns E_INVALID for a message
 * that exceeds a limit, ends early or is too long. Decoded fields are borrowed from the message.
 */
#ifndef INSI_IPC_GATEWAY_RAFT_H
#define INSI_IPC_GATEWAY_RAFT_H

#include "base/model/proc.h"
#include "ipc/fields.h"
#include "ipc/link.h"

#define RAFT_CLUSTER_WAIT_MS 1000
#define RAFT_CHANGE_WAIT_MS 30000
#define MSG_CLUSTER_MEMBERS 64      /* at most */
#define MSG_CLUSTER_ID_BYTES 16     /* shown as hex */
#define MSG_STATE_HASH_BYTES 32     /* at most; shown as hex */
#define MSG_RELEASE_BYTES 32        /* size of a version string, with its NUL */
#define MSG_ADDRESS_BYTES 272       /* size of "host:port", with a NUL */
#define MSG_CHANGE_DETAIL_BYTES 512 /* at most */

struct msg_propose {
    struct slice entry; /* ipc/entry.h, encoded */
};
int msg_propose_send(struct link *link, const struct msg_propose *msg);
int msg_propose_decode(struct msg_propose *msg, struct unpack *body);

struct msg_refuse { /* this copy was not applied, and never will be */
    uint64_t session, sequence;
    uint64_t error; /* E_NO_LEADER, E_STORAGE_FULL, E_BUSY, E_BAD_COMMAND */
};
int msg_refuse_send(struct link *link, const struct msg_refuse *msg);
int msg_refuse_decode(struct msg_refuse *msg, struct unpack *body);

struct msg_leader {
    uint64_t term;
    bool is_known; /* there is a leader, and proposals reach it */
};
int msg_leader_send(struct link *link, const struct msg_leader *msg);
int msg_leader_decode(struct msg_leader *msg, struct unpack *body);

struct msg_read_index {
    uint64_t id; /* fresh per question */
};
int msg_read_index_send(struct link *link, const struct msg_read_index *msg);
int msg_read_index_decode(struct msg_read_index *msg, struct unpack *body);

struct msg_read_index_reply {
    uint64_t id;
    uint64_t error; /* 0 or E_NO_LEADER */
    uint64_t index; /* read when the worker's applied index has reached it */
};
int msg_read_index_reply_send(struct link *link, const struct msg_read_index_reply *msg);
int msg_read_index_reply_decode(struct msg_read_index_reply *msg, struct unpack *body);

struct msg_cluster_ask {
    uint64_t id; /* fresh per question */
};
int msg_cluster_ask_send(struct link *link, const struct msg_cluster_ask *msg);
int msg_cluster_ask_decode(struct msg_cluster_ask *msg, struct unpack *body);

enum msg_member_state {
    MSG_MEMBER_FOLLOWER = 0,
    MSG_MEMBER_LEADER = 1,
    MSG_MEMBER_UNREACHABLE = 2, /* the leader, or this node, has had no contact lately */
};
#define MSG_MEMBER_STATES 3

struct msg_cluster_member {
    struct slice name; /* node id of the configuration */
    struct slice raft_address, http_address;
    bool is_voter;
    enum msg_member_state state;
    uint64_t match_index; /* up to here its log agrees with the leader's; 0: leader not asked */
    uint64_t lag;         /* entries it lacks */
};

/* The fields of one member, also in messages between nodes. */
void msg_cluster_member_fields(const struct fields *fields, struct msg_cluster_member *member);

struct msg_cluster_release { /* the release that a member runs, as reported to this node */
    bool is_known;
    uint64_t level;       /* the highest that it knows (docs/internals/architecture.md) */
    struct slice version; /* empty: unknown; releases of level 0 do not report it */
};

/* Figures of a member, as reported to the leader. They travel in this order, also between nodes. A
 * new one goes to the end, because nodes ignore those that they do not know. /admin/cluster shows
 * each by its name. */
#define MSG_FIGURE_LIST(X)                                                                         \
    X(data_bytes)           /* size of the node's data in its state workers */                     \
    X(snapshot_age_seconds) /* age of the newest one made or received */                           \
    X(memory_bytes)         /* this and the next six: shm/pages/load.h */                          \
    X(reads_per_second)                                                                            \
    X(read_p50_us)                                                                                 \
    X(read_p99_us)                                                                                 \
    X(writes_per_second)                                                                           \
    X(write_p50_us)                                                                                \
    X(write_p99_us)                                                                                \
    X(storage_on_disk) /* 1 while that worker's map is on the disk, else 0 */                      \
    X(cacheq_on_disk)                                                                              \
    X(events_on_disk)                                                                              \
    X(history_seconds)     /* how far back its history reaches; unknown if it has none */          \
    X(archive_age_seconds) /* age of the date in base/backup/archive/archive_mark.h */

struct msg_figures {
#define X(name) uint64_t name;
    MSG_FIGURE_LIST(X)
#undef X
};
#define MSG_FIGURES (sizeof(struct msg_figures) / sizeof(uint64_t))
#define MSG_FIGURES_MAX 64 /* upper bound for all releases */
#define MSG_FIGURE_UNKNOWN UINT64_MAX
void msg_figures_set_unknown(struct msg_figures *figures); /* all of them */
void msg_figures_fields(const struct fields *fields, struct msg_figures *figures);

struct msg_cluster_worker { /* a state worker of this node */
    uint64_t applied_index;
    uint64_t hash_index;     /* log index of the state hash; 0: none is known yet */
    struct slice state_hash; /* at most MSG_STATE_HASH_BYTES; empty: none */
};

struct msg_cluster_answer { /* slices are borrowed */
    uint64_t id;
    struct slice cluster_id; /* MSG_CLUSTER_ID_BYTES, or empty: this node is in no cluster yet */
    struct slice leader;     /* name, "" when unknown */
    uint64_t term;
    bool is_of_leader; /* the members are as the leader sees them, else as this node does */
    uint32_t member_count;
    struct msg_cluster_member members[MSG_CLUSTER_MEMBERS];
    struct msg_cluster_release releases[MSG_CLUSTER_MEMBERS]; /* one per member */
    struct msg_figures figures[MSG_CLUSTER_MEMBERS];          /* one per member */
    uint64_t commit_index;                                    /* this node's commit index */
    struct msg_cluster_worker workers[PROC_WORKER_COUNT];     /* by PROC_WORKER_SLOT */
};
int msg_cluster_answer_send(struct link *link, const struct msg_cluster_answer *msg);
int msg_cluster_answer_decode(struct msg_cluster_answer *msg, struct unpack *body);

enum msg_change_kind {
    MSG_CHANGE_JOIN = 0,   /* name and raft_address: ask that node to join; done when it is added */
    MSG_CHANGE_REMOVE = 1, /* name; done when committed */
    MSG_CHANGE_TRANSFER = 2 /* name; done when that node leads */
};
#define MSG_CHANGE_KINDS 3

struct msg_change {
    uint64_t id; /* fresh per question */
    enum msg_change_kind kind;
    struct slice name;         /* node id: 1 to LIMIT_NODE_ID_BYTES - 1 bytes, no NUL */
    struct slice raft_address; /* "host:port"; only for JOIN, else empty */
};
void msg_change_fields(const struct fields *fields, struct msg_change *msg);
int msg_change_send(struct link *link, const struct msg_change *msg);
int msg_change_decode(struct msg_change *msg, struct unpack *body);

struct msg_change_answer {
    uint64_t id;
    /* 0. E_NOT_FOUND: there is no member of that name. E_CONFLICT: the node is already a member,
     * belongs to another cluster, is a learner or too far behind, or the voters that answer would
     * not be a majority. E_BAD_COMMAND: the address cannot be used. E_NO_LEADER: nobody leads, or
     * the node cannot be reached, and nothing was done. E_BUSY: another change is in progress.
     * E_OUTCOME_UNKNOWN. */
    uint64_t error;
    struct slice detail; /* for people: a sentence without a full stop; may be empty */
};
void msg_change_answer_fields(const struct fields *fields, struct msg_change_answer *msg);
int msg_change_answer_send(struct link *link, const struct msg_change_answer *msg);
int msg_change_answer_decode(struct msg_change_answer *msg, struct unpack *body);

struct msg_backup_ask {
    uint64_t id;    /* fresh per question */
    uint64_t index; /* the snapshot has to contain this entry */
};
int msg_backup_ask_send(struct link *link, const struct msg_backup_ask *msg);
int msg_backup_ask_decode(struct msg_backup_ask *msg, struct unpack *body);

struct msg_backup_answer {
    uint64_t id;
    /* 0. E_STORAGE_FULL: the disk has no space for a snapshot. E_BUSY: too many wait for one. */
    uint64_t error;
    uint64_t index; /* index of the snapshot, which may be removed once two newer ones exist */
};
int msg_backup_answer_send(struct link *link, const struct msg_backup_answer *msg);
int msg_backup_answer_decode(struct msg_backup_answer *msg, struct unpack *body);

struct msg_log_ask {
    uint64_t id;        /* fresh per question */
    uint64_t from;      /* the first entry that is wanted */
    uint64_t committed; /* an entry that the gateway knows to be committed */
};
int msg_log_ask_send(struct link *link, const struct msg_log_ask *msg);
int msg_log_ask_decode(struct msg_log_ask *msg, struct unpack *body);

struct msg_log_answer {
    uint64_t id;
    /* 0. E_NO_LEADER: raft is not up to date yet. E_BUSY: another request waits. E_IO. */
    uint64_t error;
    struct slice excerpt; /* base/backup/archive/archive_format.h */
};
int msg_log_answer_send(struct link *link, const struct msg_log_answer *msg);
int msg_log_answer_decode(struct msg_log_answer *msg, struct unpack *body);

#endif
