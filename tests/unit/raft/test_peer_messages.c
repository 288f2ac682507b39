/* test_peer_messages.c - the bytes of every message between nodes, as release 0.1.0 and later
 * releases know them: nodes of different releases work together while a cluster is upgraded. */
#include <criterion/criterion.h>

#include "base/error.h"
#include "ipc/entry.h"
#include "procs/raft/peers/peer_append.h"
#include "tests/unit/lib/hex.h"
#include "tests/unit/raft/log_folder.h"
#include "tests/unit/raft/peer_samples.h"

static struct buf bytes;

static void begin(void)
{
    buf_init(&bytes, 1 << 20);
}

static void end(void)
{
    buf_fini(&bytes);
}

TestSuite(peer_messages, .init = begin, .fini = end);

static const struct {
    enum peer_message number;
    const char *hex;
} frozen[] = {
    {PEER_HELLO,
     "9601c41030313233343536373839616263646566cffedcba9876543210a56e6f646530a3613a31a3623a32"},
    {PEER_WELCOME, "9502cffedcba9876543210a56e6f646530a3613a31a3623a32"},
    {PEER_LOG, "960302cffedcba987654321007cffedcba987654321108"},
    {PEER_VOTE, "990acffedcba9876543210c3c2cffedcba9876543211cffedcba9876543212cffedcba9876543213cf"
                "fedcba9876543214cffedcba9876543215"},
    {PEER_VOTE_REPLY, "950bcffedcba9876543210c3c207"},
    {PEER_APPEND_REPLY, "9a0dcffedcba9876543210c3c2cffedcba9876543211cffedcba9876543212cffedcba9876"
                        "543213cffedcba9876543214cffedcba9876543215cffedcba9876543216"},
    {PEER_TIMEOUT_NOW, "930ecffedcba987654321007"},
    {PEER_READ, "930fcffedcba987654321007"},
    {PEER_READ_REPLY, "9410cffedcba987654321007cffedcba9876543211"},
    {PEER_FORWARD, "9314cffedcba9876543210c411656e74727900776974682061207a65726f"},
    {PEER_FORWARD_REFUSED, "9415cffedcba98765432100714"},
    {PEER_FORWARD_AGAIN, "9117"},
    {PEER_SPACE, "921805"},
    {PEER_LIMITS, "921994cffedcba9876543210ce4000000007cffedcba9876543211"},
    {PEER_JOIN, "921ec3"},
    {PEER_JOIN_ANSWER, "951f02c41030313233343536373839616263646566a56e6f646531a3633a33"},
    {PEER_INVITE, "9120"},
    {PEER_INVITE_ANSWER, "922102"},
    {PEER_ROOT_SCOPE, "9222c41001020000000000000000000000000000"},
    {PEER_STATUS_ASK, "9228cffedcba9876543210"},
    {PEER_STATUS_ANSWER,
     "9529cffedcba9876543210cffedcba9876543211a56e6f6465319297a56e6f646530a3613a31a3623a32c301cffed"
     "cba98765432120097a56e6f646531a3633a33a3643a34c20207cffedcba9876543213"},
    {PEER_CHANGE, "952acffedcba987654321001a56e6f646533b06578616d706c652e6f72673a32323232"},
    {PEER_CHANGE_ANSWER,
     "942bcffedcba987654321002b96e6f6465332069732061206d656d62657220616c7265616479"},
    {PEER_RELEASE, "922ca5312e322e33"},
    {PEER_FIGURES,
     "922d94cffedcba98765432109e05cffedcba9876543210000000000000000000000000079e0001000000000000"
     "000000000000"},
    {PEER_DELAY, "921acffedcba9876543210"},
    {PEER_CONFLICT, "921bcffedcba9876543210"},
    {PEER_RIVAL, "931ccffedcba987654321007"},
    {PEER_CLOCK_ASK, "9232cffedcba9876543210"},
    {PEER_TIME, "9534cffedcba987654321002cffedcba9876543211cffedcba9876543212"},
    {PEER_SNAPSHOT_OFFER, "943ccffedcba9876543210cffedcba9876543211c4086d616e6966657374"},
    {PEER_SNAPSHOT_CHUNK, "943dcffedcba9876543210cffedcba9876543211c4056279746573"},
    {PEER_SNAPSHOT_ACK, "933ecffedcba9876543210cffedcba9876543211"},
    {PEER_SNAPSHOT_ABORT, "933fcffedcba987654321007"},
    {PEER_SNAPSHOT_WANTED, "9240cffedcba9876543210"},
    {PEER_STATE_HASH, "944101cd0800cffedcba9876543210"},
    {PEER_STATE_DIFFERS, "944202cd0400cffedcba9876543210"},
};

Test(peer_messages, every_message_travels_as_it_always_did)
{
    cr_assert_eq(sizeof(frozen) / sizeof(frozen[0]), peer_sample_count);
    for (size_t i = 0; i < peer_sample_count; i++) {
        const struct peer_sample *sample = peer_sample_of(frozen[i].number);
        buf_clear(&bytes);
        peer_sample_pack(&bytes, sample, &sample->message);
        expect_hex(buf_slice(&bytes), frozen[i].hex, peer_message_name((int)frozen[i].number));
    }
}

Test(peer_messages, every_message_of_the_list_but_append_has_a_sample)
{
    size_t listed = 0;
    for (int number = 0; number < 1000; number++)
        listed += peer_message_elements(number) >= 0;
    cr_assert_eq(listed, peer_sample_count + 1);
}

Test(peer_messages, every_message_comes_back_as_it_was_sent)
{
    struct buf again;
    buf_init(&again, 1 << 20);
    for (size_t i = 0; i < peer_sample_count; i++) {
        const struct peer_sample *sample = &peer_samples[i];
        union peer_any got;
        struct unpack body;
        memset(&got, 0, sizeof(got)); /* a node's WELCOME has no nonce */
        buf_clear(&bytes);
        buf_clear(&again);
        peer_sample_pack(&bytes, sample, &sample->message);
        unpack_init(&body, buf_slice(&bytes));
        (void)unpack_array(&body);
        (void)unpack_u64(&body);
        cr_assert_eq(sample->decode(&got, &body), 0, "%s", peer_message_name((int)sample->number));
        peer_sample_pack(&again, sample, &got);
        cr_assert(slice_equal(buf_slice(&bytes), buf_slice(&again)), "%s",
                  peer_message_name((int)sample->number));
    }
    buf_fini(&again);
}

static void add_to_frame(enum peer_message number)
{
    const struct peer_sample *sample = peer_sample_of(number);
    const size_t begin = bytes.len;
    struct pack pack;
    peer_message_begin(&bytes, &pack, number);
    sample->pack(&pack, &sample->message);
    peer_message_end(&bytes, begin);
}

Test(peer_messages, a_process_cannot_hide_its_log)
{
    struct peer_hello hello;
    add_to_frame(PEER_HELLO);
    add_to_frame(PEER_LOG);
    cr_assert_neq(peer_hello_open(&hello, buf_slice(&bytes), PEER_WELCOME), 0);
    cr_assert_eq(peer_hello_open(&hello, buf_slice(&bytes), PEER_HELLO), 0);
    cr_assert_eq(hello.log.end.term, 8);
    for (size_t len = 0; len < bytes.len; len++)
        cr_assert_neq(peer_hello_open(&hello, slice_of(bytes.data, len), PEER_HELLO), 0);
}

/* A release that knows one more figure, and one that knows only the first. */
Test(peer_messages, figures_of_other_releases_are_ignored_or_unknown)
{
    struct peer_figures figures;
    struct unpack body;
    struct pack pack;
    pack_init(&pack, &bytes);
    pack_array(&pack, 4);
    for (unsigned id = 0; id < 2; id++) {
        uint32_t count = id == 0 ? MSG_FIGURES + 1 : 1;
        pack_u64(&pack, id);
        pack_array(&pack, count);
        for (uint32_t i = 0; i < count; i++)
            pack_u64(&pack, 10 + i);
    }
    unpack_init(&body, buf_slice(&bytes));
    cr_assert_eq(peer_figures_decode(&figures, &body), 0);
    cr_assert_eq(figures.count, 2);
    cr_assert_eq(figures.list[0].figures.snapshot_age_seconds, 11);
    cr_assert_eq(figures.list[1].id, 1);
    cr_assert_eq(figures.list[1].figures.data_bytes, 10);
    cr_assert_eq(figures.list[1].figures.snapshot_age_seconds, MSG_FIGURE_UNKNOWN);
}

Test(peer_messages, greetings_and_frames_travel_as_they_always_did)
{
    struct hash_key *key = peer_frame_key("a secret of the cluster");
    const struct peer_head head = {.direction = PEER_SPOKEN,
                                   .cluster = "fedcba9876543210",
                                   .sender = 0xfedcba9876543210,
                                   .receiver = 7,
                                   .nonce = "0123456789abcdef",
                                   .number = 3,
                                   .level = 1};
    uint8_t greeting[PEER_GREETING_BYTES];
    peer_encode_greeting(greeting, head.nonce, 0);
    expect_hex(slice_of(greeting, sizeof(greeting)),
               "494e534950454552010000000000000030313233343536373839616263646566", "greeting");
    peer_encode_greeting(greeting, head.nonce, 8);
    expect_hex(slice_of(greeting, sizeof(greeting)),
               "494e534950454552010000000800000030313233343536373839616263646566", "with a level");
    peer_frame_begin(&bytes);
    cr_assert_eq(buf_append_text(&bytes, "messages"), 0);
    peer_frame_seal(&bytes, key, &head);
    expect_hex(buf_slice(&bytes),
               "7000000096b180dd0100000000000000010000000100000066656463626139383736353433323130103"
               "2547698badcfe07000000000000003031323334353637383961626364656603000000000000006d6573"
               "736167657352e3ca4c1291ebeffd0cde1ce3fffdc8af3a98b926977d20936c73c29704543f",
               "frame");
    hash_key_free(&key);
}

/* `openssl mac` gives the same tag with the key and the IV of docs/internals/peers.md. */
Test(peer_messages, a_gmac_covers_every_bit_of_its_frame)
{
    struct hash_key *key = peer_frame_key("a secret of the cluster");
    struct peer_head head = {
        .direction = PEER_SPOKEN, .nonce = "0123456789abcdef", .number = 3, .has_gmac = true};
    struct slice messages;
    peer_frame_begin(&bytes);
    cr_assert_eq(buf_append_text(&bytes, "messages"), 0);
    peer_frame_seal(&bytes, key, &head);
    expect_hex(slice_of(bytes.data + bytes.len - SHA256_BYTES, SHA256_BYTES),
               "013d27d571e3906c45ffc7eed61c0faa00000000000000000000000000000000", "tag");
    uint8_t *at = bytes.data + PEER_LENGTH_BYTES;
    const struct slice frame = slice_of(at, bytes.len - PEER_LENGTH_BYTES);
    for (size_t bit = 0; bit < 8 * frame.len; bit++) {
        at[bit / 8] ^= (uint8_t)(1u << bit % 8);
        cr_assert_neq(peer_frame_open(frame, key, &head, &messages), 0, "bit %zu", bit);
        at[bit / 8] ^= (uint8_t)(1u << bit % 8);
    }
    cr_assert_eq(peer_frame_open(frame, key, &head, &messages), 0);
    cr_assert(slice_equal(messages, slice_text("messages")));
    at[0] = PEER_VERSION;
    cr_assert_eq(peer_frame_open(frame, key, &head, &messages), E_DENIED);
    hash_key_free(&key);
}

/* ---- APPEND, whose entries come from the log ---- */

static struct log_folder folder;

static void open_log(void)
{
    begin();
    log_folder_init(&folder, false);
    cr_assert_eq(log_open(&folder), 0);
}

static void close_log(void)
{
    log_folder_fini(&folder);
    end();
}

TestSuite(peer_append, .init = open_log, .fini = close_log);

Test(peer_append, entries_travel_as_they_always_did)
{
    const struct raft_message message = {.kind = RAFT_MESSAGE_APPEND,
                                         .term = 9,
                                         .append = {.prev_index = 1,
                                                    .prev_term = 3,
                                                    .last_term = 5,
                                                    .count = 2,
                                                    .commit = 0xfedcba9876543210,
                                                    .match = 1,
                                                    .round = 300,
                                                    .sent_ns = 70000,
                                                    .round_floor = 299}};
    struct peer_append got = {0};
    struct unpack body;
    struct pack pack;
    struct buf entry;
    buf_init(&entry, 4096);
    cr_assert_eq(entry_encode(&entry, &(struct entry){.stamp_ms = 77,
                                                      .session = 1,
                                                      .sequence = 2,
                                                      .floor = 1,
                                                      .part_count = 1,
                                                      .parts = {{PROC_CACHEQ, {"command", 7}}}}),
                 0);
    log_add_kind(&folder, 1, 3, WAL_EMPTY, slice_of(NULL, 0));
    log_add_kind(&folder, 2, 4, WAL_COMMAND, buf_slice(&entry));
    log_add_kind(&folder, 3, 5, WAL_EMPTY, slice_of(NULL, 0));
    pack_init(&pack, &bytes);
    cr_assert_eq(peer_append_pack(&pack, &message, folder.wal), 0);
    expect_hex(buf_slice(&bytes),
               "09010305cffedcba987654321001cd012cce00011170cd012b92930401c41a9601cf000000000000004"
               "d010201919203c407636f6d6d616e64930503c400",
               "APPEND");
    unpack_init(&body, buf_slice(&bytes));
    cr_assert_eq(peer_append_decode(&got, &body), 0);
    cr_assert_eq(got.message.term, 9);
    cr_assert_eq(got.message.append.round_floor, 299);
    cr_assert_eq(got.message.append.count, 2);
    cr_assert_eq(got.last_stamp_ms, 77);
    cr_assert(slice_equal(got.payloads[0].payload, buf_slice(&entry)));
    peer_append_fini(&got);
    buf_fini(&entry);
}
