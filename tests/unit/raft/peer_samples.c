/* peer_samples.c - a sample of each message between nodes. */
#include "tests/unit/raft/peer_samples.h"

#include "base/check.h"
#include "base/error.h"

#define BIG 0xfedcba9876543210ull
#define SIXTEEN "0123456789abcdef"
#define BYTES(text) {text, sizeof(text) - 1}

/* messages that are a struct of their own */
#define MESSAGE(name)                                                                              \
    static void pack_##name(struct pack *pack, const union peer_any *message)                      \
    {                                                                                              \
        peer_##name##_pack(pack, &message->name);                                                  \
    }                                                                                              \
    static int decode_##name(union peer_any *message, struct unpack *body)                         \
    {                                                                                              \
        return peer_##name##_decode(&message->name, body);                                         \
    }
/* messages that are one value */
#define VALUE(name)                                                                                \
    static void pack_##name(struct pack *pack, const union peer_any *message)                      \
    {                                                                                              \
        peer_##name##_pack(pack, message->name);                                                   \
    }                                                                                              \
    static int decode_##name(union peer_any *message, struct unpack *body)                         \
    {                                                                                              \
        return peer_##name##_decode(&message->name, body);                                         \
    }
MESSAGE(hello)
MESSAGE(log)
MESSAGE(rival)
MESSAGE(forward)
MESSAGE(forward_refused)
VALUE(space)
MESSAGE(limits)
MESSAGE(root_scope)
VALUE(join)
MESSAGE(join_answer)
VALUE(invite_answer)
VALUE(id)
MESSAGE(status)
MESSAGE(change)
MESSAGE(change_answer)
VALUE(release)
MESSAGE(figures)
MESSAGE(time)
MESSAGE(snapshot_offer)
MESSAGE(snapshot_chunk)
MESSAGE(snapshot_ack)
MESSAGE(snapshot_abort)
VALUE(snapshot_wanted)
MESSAGE(state_hash)

static void pack_welcome(struct pack *pack, const union peer_any *message)
{
    peer_welcome_pack(pack, &message->hello);
}

static int decode_welcome(union peer_any *message, struct unpack *body)
{
    return peer_welcome_decode(&message->hello, body);
}

static void pack_nothing(struct pack *, const union peer_any *)
{
}

static int decode_nothing(union peer_any *, struct unpack *body)
{
    return unpack_end(body);
}

/* the core's messages */
static void pack_raft(struct pack *pack, const union peer_any *message)
{
    peer_raft_pack(pack, &message->raft);
}
#define RAFT(name, number)                                                                         \
    static int decode_##name(union peer_any *message, struct unpack *body)                         \
    {                                                                                              \
        return peer_raft_decode(&message->raft, number, body);                                     \
    }
RAFT(vote, PEER_VOTE)
RAFT(vote_reply, PEER_VOTE_REPLY)
RAFT(append_reply, PEER_APPEND_REPLY)
RAFT(timeout_now, PEER_TIMEOUT_NOW)
RAFT(read, PEER_READ)
RAFT(read_reply, PEER_READ_REPLY)

#define HELLO_SAMPLE {SIXTEEN, BIG, BYTES("node0"), BYTES("a:1"), BYTES("b:2"), {0}}

const struct peer_sample peer_samples[] = {
    {PEER_HELLO, pack_hello, decode_hello, {.hello = HELLO_SAMPLE}},
    {PEER_WELCOME, pack_welcome, decode_welcome, {.hello = HELLO_SAMPLE}},
    {PEER_LOG, pack_log, decode_log, {.log = {PEER_INTENT_ACCEPT_LOSS, {BIG, 7}, {BIG + 1, 8}}}},
    {PEER_VOTE,
     pack_raft,
     decode_vote,
     {.raft = {.kind = RAFT_MESSAGE_VOTE,
               .term = BIG,
               .vote = {true, false, BIG + 1, BIG + 2, BIG + 3, BIG + 4, BIG + 5}}}},
    {PEER_VOTE_REPLY,
     pack_raft,
     decode_vote_reply,
     {.raft = {.kind = RAFT_MESSAGE_VOTE_REPLY, .term = BIG, .vote_reply = {true, false, 7}}}},
    {PEER_APPEND_REPLY,
     pack_raft,
     decode_append_reply,
     {.raft = {.kind = RAFT_MESSAGE_APPEND_REPLY,
               .term = BIG,
               .append_reply = {true, false, BIG + 1, BIG + 2, BIG + 3, BIG + 4, BIG + 5,
                                BIG + 6}}}},
    {PEER_TIMEOUT_NOW,
     pack_raft,
     decode_timeout_now,
     {.raft = {.kind = RAFT_MESSAGE_TIMEOUT_NOW, .term = BIG, .timeout_now = {7}}}},
    {PEER_READ,
     pack_raft,
     decode_read,
     {.raft = {.kind = RAFT_MESSAGE_READ, .term = BIG, .read = {7}}}},
    {PEER_READ_REPLY,
     pack_raft,
     decode_read_reply,
     {.raft = {.kind = RAFT_MESSAGE_READ_REPLY, .term = BIG, .read_reply = {7, BIG + 1}}}},
    {PEER_FORWARD, pack_forward, decode_forward, {.forward = {BIG, BYTES("entry\0with a zero")}}},
    {PEER_FORWARD_REFUSED,
     pack_forward_refused,
     decode_forward_refused,
     {.forward_refused = {BIG, 7, E_NO_LEADER}}},
    {PEER_FORWARD_AGAIN, pack_nothing, decode_nothing, {.id = 0}},
    {PEER_SPACE, pack_space, decode_space, {.space = 5}},
    {PEER_LIMITS, pack_limits, decode_limits, {.limits = {2, {{BIG, 1 << 30}, {7, BIG + 1}}}}},
    {PEER_JOIN, pack_join, decode_join, {.join = true}},
    {PEER_JOIN_ANSWER,
     pack_join_answer,
     decode_join_answer,
     {.join_answer = {PEER_VERDICT_ASK_LEADER, SIXTEEN, BYTES("node1"), BYTES("c:3")}}},
    {PEER_INVITE, pack_nothing, decode_nothing, {.id = 0}},
    {PEER_INVITE_ANSWER,
     pack_invite_answer,
     decode_invite_answer,
     {.invite_answer = PEER_INVITED_MEMBER}},
    {PEER_ROOT_SCOPE, pack_root_scope, decode_root_scope, {.root_scope = {{1, 2}}}},
    {PEER_STATUS_ASK, pack_id, decode_id, {.id = BIG}},
    {PEER_STATUS_ANSWER,
     pack_status,
     decode_status,
     {.status = {BIG,
                 BIG + 1,
                 BYTES("node1"),
                 2,
                 {{BYTES("node0"), BYTES("a:1"), BYTES("b:2"), true, MSG_MEMBER_LEADER, BIG + 2, 0},
                  {BYTES("node1"), BYTES("c:3"), BYTES("d:4"), false, MSG_MEMBER_UNREACHABLE, 7,
                   BIG + 3}}}}},
    {PEER_CHANGE,
     pack_change,
     decode_change,
     {.change = {BIG, MSG_CHANGE_REMOVE, BYTES("node3"), BYTES("example.org:2222")}}},
    {PEER_CHANGE_ANSWER,
     pack_change_answer,
     decode_change_answer,
     {.change_answer = {BIG, E_CONFLICT, BYTES("node3 is a member already")}}},
    {PEER_RELEASE, pack_release, decode_release, {.release = BYTES("1.2.3")}},
    {PEER_FIGURES, pack_figures, decode_figures, {.figures = {2, {{BIG, {5, BIG}}, {7, {0, 1}}}}}},
    {PEER_DELAY, pack_id, decode_id, {.id = BIG}},
    {PEER_CONFLICT, pack_id, decode_id, {.id = BIG}},
    {PEER_RIVAL, pack_rival, decode_rival, {.rival = {BIG, 7}}},
    {PEER_CLOCK_ASK, pack_id, decode_id, {.id = BIG}},
    {PEER_TIME, pack_time, decode_time, {.time = {BIG, CLOCK_FOLLOWED, BIG + 1, BIG + 2}}},
    {PEER_SNAPSHOT_OFFER,
     pack_snapshot_offer,
     decode_snapshot_offer,
     {.snapshot_offer = {BIG, BIG + 1, BYTES("manifest")}}},
    {PEER_SNAPSHOT_CHUNK,
     pack_snapshot_chunk,
     decode_snapshot_chunk,
     {.snapshot_chunk = {BIG, BIG + 1, BYTES("bytes")}}},
    {PEER_SNAPSHOT_ACK, pack_snapshot_ack, decode_snapshot_ack, {.snapshot_ack = {BIG, BIG + 1}}},
    {PEER_SNAPSHOT_ABORT,
     pack_snapshot_abort,
     decode_snapshot_abort,
     {.snapshot_abort = {BIG, E_STORAGE_FULL}}},
    {PEER_SNAPSHOT_WANTED, pack_snapshot_wanted, decode_snapshot_wanted, {.snapshot_wanted = BIG}},
    {PEER_STATE_HASH, pack_state_hash, decode_state_hash, {.state_hash = {PROC_CACHEQ, 2048, BIG}}},
    {PEER_STATE_DIFFERS,
     pack_state_hash,
     decode_state_hash,
     {.state_hash = {PROC_EVENTS, 1024, BIG}}},
};
const size_t peer_sample_count = sizeof(peer_samples) / sizeof(peer_samples[0]);

const struct peer_sample *peer_sample_of(enum peer_message number)
{
    for (size_t i = 0; i < peer_sample_count; i++)
        if (peer_samples[i].number == number)
            return &peer_samples[i];
    return NULL;
}

void peer_sample_pack(struct buf *out, const struct peer_sample *sample,
                      const union peer_any *message)
{
    struct pack pack;
    pack_init(&pack, out);
    pack_array(&pack, 1 + (uint32_t)peer_message_elements((int)sample->number));
    pack_u64(&pack, (uint64_t)sample->number);
    sample->pack(&pack, message);
    CHECK(pack_result(&pack) == 0);
}
