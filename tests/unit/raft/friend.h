/* friend.h - node1 of the rig's configuration, played by the test: it speaks to the real insi-raft
 * over a real connection, as whatever the test wants it to be. */
#ifndef INSI_TESTS_UNIT_RAFT_FRIEND_H
#define INSI_TESTS_UNIT_RAFT_FRIEND_H

#include "ipc/entry.h"
#include "procs/raft/peers/peer_cluster.h"
#include "procs/raft/peers/peers.h"
#include "tests/unit/lib/pace.h"
#include "tests/unit/raft/rig.h"

#define FRIEND_ID 1001 /* raft id */

struct friend
{
    struct loop *loop;
    struct peers *peers;
    struct peer *node; /* node0, once it was met */
    bool is_old;       /* it knows only INSI_LOWEST_LEVEL; set before friend_open */
    /* What it has received. */
    unsigned joins, invites, forwards, clock_asks, status_asks, changes, space_reports, votes;
    unsigned replies, appends, timeouts, join_answers;
    bool has_log; /* the flag in the last JOIN */
    enum peer_verdict verdict;
    enum peer_invited invited;
    uint64_t forward_term, forward_sequence;
    unsigned reads, forwards_refused, agains;
    uint64_t refused_error;
    uint32_t lacks;              /* the value in the last SPACE */
    struct peer_limits limits;   /* the last LIMITS */
    struct peer_figures figures; /* the last FIGURES */
    unsigned snapshots_wanted;
    uint64_t wanted_index; /* the last one */
    unsigned times;        /* TIME messages of node0 that answer a request */
    struct peer_time time; /* the last one */
    uint64_t status_id, change_id, asked_ns, read_id;
    struct raft_message reply, append; /* the last ones; append without entries */
    uint64_t last_index;               /* node0's last index as a follower, from its last reply */
    uint64_t log_index, log_term;      /* the last entry that it was sent */
    /* What it answers automatically. */
    bool answers_joins;
    struct peer_join_answer join_answer;
    bool answers_appends; /* acknowledges all entries */
    bool grants_votes;
    bool answers_clocks; /* with its boot clock plus the offset */
    enum clock_source clock_source;
    int64_t clock_offset_ms;
};

extern struct friend friend_node;

/* cluster: a byte that fills its id; 0: of none. */
void friend_open(uint8_t cluster);
void friend_open_as(uint8_t cluster, uint64_t raft_id);
void friend_close(void);
void friend_set_cluster(const uint8_t cluster[WAL_CLUSTER_BYTES]);
void friend_turn(void);
void friend_turn_for(int ms); /* the rig's links wait meanwhile */
bool friend_is_up(void);      /* it can speak to node0 */

/* Starts a message to node0, which must be up. */
struct pack *friend_begin(enum peer_message number);
void friend_end(void);

void friend_send_join(bool has_log);
/* Sends JOIN until node0 answers. At first node0 may not be able to reach the friend. */
void friend_join(bool has_log);
/* As the leader of this term: a heartbeat that announces commit. */
void friend_lead(uint64_t term, uint64_t commit);
/* The same, with one more entry. */
void friend_append(uint64_t term, enum wal_entry_kind kind, struct slice payload, uint64_t commit);
void friend_answer_read(uint64_t term, uint64_t index); /* the last READ */
/* An entry that says that node0 (with its id) and this node are the voters; without: only this. */
void friend_append_config(uint64_t term, bool with_node0);
/* A command for storage, of the rig's session. */
void friend_append_command(uint64_t term, uint64_t sequence, uint64_t stamp_ms, uint64_t commit);
void friend_append_bytes(uint64_t term, uint64_t sequence, uint64_t stamp_ms, uint64_t commit,
                         struct slice command);

#define FRIEND_WAIT(condition)                                                                     \
    do {                                                                                           \
        const uint64_t begin_ms_ = clock_boot_ms();                                                \
        while (!(condition)) {                                                                     \
            cr_assert_lt(clock_boot_ms(), begin_ms_ + 30000, "waited in vain: %s", #condition);    \
            friend_turn_for(pace_ms(begin_ms_));                                                   \
        }                                                                                          \
    } while (0)

#endif
