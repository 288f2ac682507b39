/* peer_message.c - encodes and decodes greetings and the core's messages. */
#include "procs/raft/peers/peer_message.h"

#include "base/bytes.h"
#include "base/check.h"

#define MESSAGE_BIN 0xc6 /* msgpack bin with a length of four bytes */
#define MESSAGE_BIN_BYTES 5

const char *peer_message_name(int number)
{
    switch (number) {
#define X(name, value, elements, who)                                                              \
    case value:                                                                                    \
        return #name;
        PEER_MESSAGE_LIST(X)
#undef X
    default:
        return "?";
    }
}

int peer_message_elements(int number)
{
    switch (number) {
#define X(name, value, elements, who)                                                              \
    case value:                                                                                    \
        return elements;
        PEER_MESSAGE_LIST(X)
#undef X
    default:
        return -1;
    }
}

bool peer_message_is_for_members(int number)
{
    enum { PEER_WHO_ANYBODY, PEER_WHO_MEMBER };
    switch (number) {
#define X(name, value, elements, who)                                                              \
    case value:                                                                                    \
        return PEER_WHO_##who == PEER_WHO_MEMBER;
        PEER_MESSAGE_LIST(X)
#undef X
    default:
        return true;
    }
}

/* ---- in a frame ---- */

void peer_message_begin(struct buf *out, struct pack *pack, enum peer_message number)
{
    static const uint8_t bin[MESSAGE_BIN_BYTES] = {MESSAGE_BIN};
    CHECK(buf_append(out, bin, sizeof(bin)) == 0);
    pack_init(pack, out);
    pack_array(pack, 1 + (uint32_t)peer_message_elements((int)number));
    pack_u64(pack, (uint64_t)number);
}

void peer_message_end(struct buf *out, size_t begin)
{
    size_t bytes = out->len - begin - MESSAGE_BIN_BYTES;
    bytes_put_big_u32(out->data + begin + 1, (uint32_t)bytes);
}

/* Opens the next message of a frame. The body is at its first element, or has an error. */
static void peer_message_take(struct unpack *frame, enum peer_message number, struct unpack *body)
{
    unpack_init(body, unpack_bytes(frame));
    unpack_array_of(body, 1 + (uint32_t)peer_message_elements((int)number));
    if (unpack_u64(body) != (uint64_t)number)
        unpack_refuse(body);
}

/* ---- connections ---- */

static void peer_welcome_fields(const struct fields *fields, struct peer_hello *hello)
{
    field_u64(fields, &hello->start_id);
    field_text(fields, &hello->name, 1, LIMIT_NODE_ID_BYTES - 1);
    field_text(fields, &hello->raft_address, 1, MEMBER_ADDRESS_BYTES - 1);
    field_text(fields, &hello->http_address, 1, MEMBER_ADDRESS_BYTES - 1);
}
FIELDS_BOTH_WAYS(peer_welcome, struct peer_hello, hello)

static void peer_hello_fields(const struct fields *fields, struct peer_hello *hello)
{
    field_fixed(fields, hello->nonce, PEER_NONCE_BYTES);
    peer_welcome_fields(fields, hello);
}
FIELDS_BOTH_WAYS(peer_hello, struct peer_hello, hello)

static void peer_log_fields(const struct fields *fields, struct peer_log *log)
{
    field_enum(fields, &log->intent, PEER_INTENTS);
    fields_refuse_unless(fields, log->intent != PEER_INTENT_NONE);
    field_u64(fields, &log->start.index);
    field_u64(fields, &log->start.term);
    field_u64(fields, &log->end.index);
    field_u64(fields, &log->end.term);
}
FIELDS_BOTH_WAYS(peer_log, struct peer_log, log)

void peer_hello_append(struct buf *out, const struct peer_hello *hello, enum peer_message number)
{
    struct pack pack;
    size_t begin = out->len;
    peer_message_begin(out, &pack, number);
    (number == PEER_HELLO ? peer_hello_pack : peer_welcome_pack)(&pack, hello);
    CHECK(pack_result(&pack) == 0);
    peer_message_end(out, begin);
    begin = out->len;
    peer_message_begin(out, &pack, PEER_LOG);
    peer_log_pack(&pack, &hello->log);
    CHECK(pack_result(&pack) == 0);
    peer_message_end(out, begin);
}

int peer_hello_open(struct peer_hello *hello, struct slice messages, enum peer_message number)
{
    struct unpack frame, body;
    *hello = (struct peer_hello){0};
    unpack_init(&frame, messages);
    peer_message_take(&frame, number, &body);
    int error =
        number == PEER_HELLO ? peer_hello_decode(hello, &body) : peer_welcome_decode(hello, &body);
    if (error == 0) {
        peer_message_take(&frame, PEER_LOG, &body);
        error = peer_log_decode(&hello->log, &body);
    }
    return error != 0 ? error : unpack_end(&frame);
}

/* ---- the core's messages ---- */

static const enum peer_message peer_raft_numbers[RAFT_MESSAGE_KINDS] = {
    [RAFT_MESSAGE_VOTE] = PEER_VOTE,
    [RAFT_MESSAGE_VOTE_REPLY] = PEER_VOTE_REPLY,
    [RAFT_MESSAGE_APPEND] = PEER_APPEND,
    [RAFT_MESSAGE_APPEND_REPLY] = PEER_APPEND_REPLY,
    [RAFT_MESSAGE_TIMEOUT_NOW] = PEER_TIMEOUT_NOW,
    [RAFT_MESSAGE_READ] = PEER_READ,
    [RAFT_MESSAGE_READ_REPLY] = PEER_READ_REPLY};

enum peer_message peer_raft_number(enum raft_message_kind kind)
{
    CHECK((unsigned)kind < RAFT_MESSAGE_KINDS);
    return peer_raft_numbers[kind];
}

static void peer_vote_fields(const struct fields *fields, struct raft_message *message)
{
    field_bool(fields, &message->vote.pre);
    field_bool(fields, &message->vote.transfer);
    field_u64(fields, &message->vote.transfer_term);
    field_u64(fields, &message->vote.transfer_round);
    field_u64(fields, &message->vote.asked_term);
    field_u64(fields, &message->vote.last_index);
    field_u64(fields, &message->vote.last_term);
}

static void peer_append_reply_fields(const struct fields *fields, struct raft_message *message)
{
    field_bool(fields, &message->append_reply.ok);
    field_bool(fields, &message->append_reply.busy);
    field_u64(fields, &message->append_reply.match);
    field_u64(fields, &message->append_reply.prev_index);
    field_u64(fields, &message->append_reply.hint_index);
    field_u64(fields, &message->append_reply.hint_term);
    field_u64(fields, &message->append_reply.round);
    field_u64(fields, &message->append_reply.sent_ns);
}

static void peer_raft_fields(const struct fields *fields, struct raft_message *message)
{
    field_u64(fields, &message->term);
    switch (message->kind) {
    case RAFT_MESSAGE_VOTE:
        peer_vote_fields(fields, message);
        return;
    case RAFT_MESSAGE_VOTE_REPLY:
        field_bool(fields, &message->vote_reply.pre);
        field_bool(fields, &message->vote_reply.granted);
        field_u64(fields, &message->vote_reply.asked_term);
        return;
    case RAFT_MESSAGE_APPEND_REPLY:
        peer_append_reply_fields(fields, message);
        return;
    case RAFT_MESSAGE_TIMEOUT_NOW:
        field_u64(fields, &message->timeout_now.round);
        return;
    case RAFT_MESSAGE_READ:
        field_u64(fields, &message->read.id);
        return;
    case RAFT_MESSAGE_READ_REPLY:
        field_u64(fields, &message->read_reply.id);
        field_u64(fields, &message->read_reply.index);
        return;
    case RAFT_MESSAGE_APPEND:
        break;
    }
    CHECK(!"peer_append.h has its fields");
}

void peer_raft_pack(struct pack *pack, const struct raft_message *message)
{
    const struct fields fields = {.is_packing = true, .pack = pack};
    peer_raft_fields(&fields, (struct raft_message *)message);
}

int peer_raft_decode(struct raft_message *message, enum peer_message number, struct unpack *body)
{
    const struct fields fields = {.is_packing = false, .body = body};
    unsigned kind = 0;
    while (kind < RAFT_MESSAGE_KINDS && peer_raft_numbers[kind] != number)
        kind++;
    CHECK(kind < RAFT_MESSAGE_KINDS);
    *message = (struct raft_message){.kind = (enum raft_message_kind)kind};
    peer_raft_fields(&fields, message);
    return unpack_end(body);
}
