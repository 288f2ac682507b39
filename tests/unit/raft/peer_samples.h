/* peer_samples.h - one sample of every message between nodes but APPEND, with something in each of
 * its elements. Without Criterion, because fuzzers (tests/fuzz) begin with the same samples. */
#ifndef INSI_TESTS_UNIT_RAFT_PEER_SAMPLES_H
#define INSI_TESTS_UNIT_RAFT_PEER_SAMPLES_H

#include "procs/raft/peers/peer_cluster.h"
#include "procs/raft/peers/peer_message.h"
#include "procs/raft/snapshots/peer_snapshot.h"

union peer_any {
    struct raft_message raft;
    struct peer_hello hello;
    struct peer_log log;
    struct wal_entry_id rival;
    struct peer_forward forward;
    struct peer_forward_refused forward_refused;
    uint32_t space;
    struct scope root_scope;
    bool join;
    struct peer_limits limits;
    struct peer_join_answer join_answer;
    enum peer_invited invite_answer;
    uint64_t id;
    struct peer_status status;
    struct msg_change change;
    struct msg_change_answer change_answer;
    struct slice release;
    struct peer_figures figures;
    struct peer_time time;
    struct peer_snapshot_offer snapshot_offer;
    struct peer_snapshot_chunk snapshot_chunk;
    struct peer_snapshot_ack snapshot_ack;
    struct peer_snapshot_abort snapshot_abort;
    uint64_t snapshot_wanted;
    struct peer_state_hash state_hash;
};

struct peer_sample {
    enum peer_message number;
    void (*pack)(struct pack *pack, const union peer_any *message);
    int (*decode)(union peer_any *message, struct unpack *body);
    union peer_any message;
};
extern const struct peer_sample peer_samples[];
extern const size_t peer_sample_count;

const struct peer_sample *peer_sample_of(enum peer_message number); /* NULL: there is none */

/* The message's array, appended to what is in out. */
void peer_sample_pack(struct buf *out, const struct peer_sample *sample,
                      const union peer_any *message);

#endif
