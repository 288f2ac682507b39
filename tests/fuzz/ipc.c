/* ipc.c - messages within a node, log entries, commands and their results. */
#include <stdlib.h>

#include "ipc/command.h"
#include "ipc/entry.h"
#include "ipc/hello.h"
#include "ipc/merged.h"
#include "ipc/popped.h"
#include "tests/fuzz/fuzz.h"
#include "tests/unit/ipc/message_samples.h"

/* ---- messages ---- */

/* What the link does with a frame, and then the decoder of its type. */
static const struct sample *decode_message(union message *message, struct slice frame)
{
    struct unpack body;
    unpack_init(&body, frame);
    uint32_t elements = unpack_array(&body);
    uint64_t type = unpack_u64(&body);
    if (body.error != 0 || type > INT32_MAX || elements != 1 + (uint32_t)msg_elements((int)type))
        return NULL;
    const struct sample *sample = sample_of((enum msg)type);
    return sample != NULL && sample->decode(message, &body) == 0 ? sample : NULL;
}

static void try_message(struct slice frame)
{
    static union message message;
    const struct sample *sample = decode_message(&message, frame);
    if (sample == NULL)
        return;
    open_link();
    const struct slice sent = send_message(sample, &message);
    uint8_t *first = mem_copy(sent.data, sent.len);
    CHECK(decode_message(&message, slice_of(first, sent.len)) == sample);
    CHECK(slice_equal(send_message(sample, &message), slice_of(first, sent.len)));
    free(first);
    close_link();
}

static void give_messages(void (*add)(struct slice seed))
{
    open_link();
    for (size_t i = 0; i < sample_count; i++)
        add(send_message(&samples[i], &samples[i].message));
    close_link();
}

/* ---- hello ---- */

static void try_hello(struct slice input)
{
    struct hello hello;
    struct buf first, second;
    struct pack pack;
    if (hello_decode(&hello, input) != 0)
        return;
    buf_init(&first, 4096);
    buf_init(&second, 4096);
    pack_init(&pack, &first);
    hello_pack(&pack, &hello);
    CHECK(hello_decode(&hello, buf_slice(&first)) == 0);
    pack_init(&pack, &second);
    hello_pack(&pack, &hello);
    CHECK(slice_equal(buf_slice(&first), buf_slice(&second)));
    buf_fini(&first);
    buf_fini(&second);
}

static void give_hello(void (*add)(struct slice seed))
{
    const struct hello hello = {.version = LINK_PROTOCOL_VERSION,
                                .proc = PROC_GATEWAY,
                                .index = 3,
                                .node = slice_text("node0"),
                                .start_id = 0xfedcba9876543210};
    struct buf bytes;
    struct pack pack;
    buf_init(&bytes, 4096);
    pack_init(&pack, &bytes);
    hello_pack(&pack, &hello);
    add(buf_slice(&bytes));
    buf_fini(&bytes);
}

/* ---- commands ---- */

static void encode_command(struct buf *out, struct command *command)
{
    struct slice key, value;
    struct pack pack;
    if (!command_is_batch((int)command->operation)) {
        CHECK(command_encode(out, command) == 0);
        return;
    }
    pack_init(&pack, out);
    command_batch_begin(&pack, command->operation, &command->scope, command->item_count);
    while (command_item(command, &key, &value))
        command_batch_item(&pack, command->operation, key, value);
    CHECK(pack_result(&pack) == 0);
}

static void try_command(struct slice input)
{
    struct command command;
    struct buf first, second;
    const struct slice inner = command_inner(input);
    (void)command_weight(input);
    if (command_decode(&command, input) != 0)
        return;
    CHECK(command_operation(input) == (int)command.operation);
    CHECK(slice_equal(inner, command_is_wrapper((int)command.operation) ? command.inner : input));
    buf_init(&first, LIMIT_ENTRY_BYTES);
    buf_init(&second, LIMIT_ENTRY_BYTES);
    encode_command(&first, &command);
    CHECK(command_decode(&command, buf_slice(&first)) == 0);
    encode_command(&second, &command);
    CHECK(slice_equal(buf_slice(&first), buf_slice(&second)));
    buf_fini(&first);
    buf_fini(&second);
}

/* Seeds every command with and without a scope, because some take none. */
static void give_commands(void (*add)(struct slice seed))
{
    static const enum command_operation operations[] = {
#define X(name, ...) COMMAND_##name,
        COMMAND_LIST(X)
#undef X
    };
    static const uint8_t limits[COMMAND_LIMITS_BYTES];
    struct command command = {.key = slice_text("a key"),
                              .value = slice_text("a value"),
                              .name = slice_text("a name"),
                              .apikey_hash = slice_text("a value as long as a SHA-256 sum"),
                              .limits = slice_of(limits, sizeof(limits)),
                              .owner = slice_text("an owner"),
                              .calls = slice_text("\xc4\x01x"),
                              .expected = slice_text("old"),
                              .idempotency_hash = slice_text("a hash, 16 bytes"),
                              .slot_number = 1,
                              .fence = 4711,
                              .conditions = 1,
                              .content_type = slice_text("text/plain"),
                              .delta = -1234567,
                              .created_ms = 1800000000000,
                              .step = 1,
                              .ttl_ms = 60000,
                              .limit_bytes = 1ull << 40,
                              .wait_ms = 1000,
                              .lease_ms = 60000,
                              .leases = slice_text("20 bytes, 20 bytes, 20 bytes, 20 bytes, "),
                              .count = 2,
                              .delay_ms = 5000,
                              .max_attempts = 5,
                              .dead = slice_text("dead"),
                              .no_dead = true,
                              .rate_limit = 10,
                              .rate_ms = 60000,
                              .keep_runs_ms = 3600000,
                              .batch = slice_text("a batch"),
                              .then = slice_text("then"),
                              .seal_ms = 3600000,
                              .headers = slice_text("{\"a\":\"b\"}"),
                              .journal_entry = slice_text("{}\n"),
                              .journal_len = 3,
                              .renews = true,
                              .sequence = 1ull << 50,
                              .level = 1,
                              .pieces = 0xfedcba9876543210,
                              .total_bytes = 1 << 20,
                              .offset = 256 << 10};
    struct buf bytes;
    buf_init(&bytes, 1 << 16);
    for (size_t i = 0; i < 2 * sizeof(operations) / sizeof(operations[0]); i++) {
        struct pack pack;
        command.operation = operations[i / 2];
        memset(command.scope.id, i % 2 ? 's' : 0, SCOPE_BYTES);
        buf_clear(&bytes);
        pack_init(&pack, &bytes);
        if (command_is_batch((int)command.operation)) {
            command_batch_begin(&pack, command.operation, &command.scope, 2);
            command_batch_item(&pack, command.operation, command.key, command.value);
            command_batch_item(&pack, command.operation, command.value, command.key);
        } else {
            CHECK(command_pack(&pack, &command) == 0);
        }
        add(buf_slice(&bytes));
    }
    buf_fini(&bytes);
}

/* ---- entries ---- */

static void try_entry(struct slice input)
{
    struct entry entry;
    struct buf first, second;
    uint64_t stamp_ms;
    bool has_stamp = entry_stamp(input, &stamp_ms) == 0;
    if (entry_decode(&entry, input) != 0)
        return;
    CHECK(has_stamp && stamp_ms == entry.stamp_ms && entry_level(input) == entry.level);
    buf_init(&first, LIMIT_ENTRY_BYTES);
    buf_init(&second, LIMIT_ENTRY_BYTES);
    CHECK(entry_encode(&first, &entry) == 0);
    CHECK(entry_decode(&entry, buf_slice(&first)) == 0);
    CHECK(entry_encode(&second, &entry) == 0);
    CHECK(slice_equal(buf_slice(&first), buf_slice(&second)));
    buf_fini(&first);
    buf_fini(&second);
}

static void give_entries(void (*add)(struct slice seed))
{
    const struct entry entry = {.stamp_ms = 1800000000000,
                                .session = 0xfedcba9876543210,
                                .sequence = 300,
                                .floor = 299,
                                .part_count = 2,
                                .parts = {{PROC_STORAGE, slice_text("a command")},
                                          {PROC_EVENTS, slice_text("another one")}}};
    struct buf bytes;
    buf_init(&bytes, 4096);
    CHECK(entry_encode(&bytes, &entry) == 0);
    add(buf_slice(&bytes));
    buf_clear(&bytes);
    entry_encode_raise(&bytes, 1);
    add(buf_slice(&bytes));
    buf_fini(&bytes);
}

/* ---- merged pipelines ---- */

/* Takes the input as an entry, and as the detail of its result. */
static void try_merged(struct slice input)
{
    const uint32_t fillers = merged_fillers(input);
    struct merged_reader reader;
    struct merged_result result;
    struct buf cut;
    buf_init(&cut, LIMIT_ENTRY_BYTES);
    CHECK(merged_cut(&cut, input, MERGED_CALLS, MERGED_CALLS) == (fillers > 0));
    CHECK(fillers == 0 || merged_fillers(buf_slice(&cut)) == fillers - 1);
    buf_fini(&cut);
    merged_read(&reader, input, MERGED_CALLS);
    while (merged_next(&reader, &result))
        CHECK(result.place < MERGED_CALLS && result.detail.len < input.len);
}

static void give_merged(void (*add)(struct slice seed))
{
    const struct command wrapper = {COMMAND_IDEMPOTENT_KEY,
                                    .idempotency_hash = slice_text("key of 16 bytes!")};
    const struct command each = {COMMAND_EACH, .places = slice_text("\x01\x02\x05"),
                                 .calls = slice_text("\xc4\x03one\xc4\x03two\xc4\x05three")};
    struct buf command, bytes;
    struct pack pack;
    buf_init(&command, 4096);
    buf_init(&bytes, 4096);
    CHECK(command_encode(&command, &wrapper) == 0 && command_encode(&command, &each) == 0);
    const struct entry entry = {.part_count = 1, .parts = {{PROC_CACHEQ, buf_slice(&command)}}};
    CHECK(entry_encode(&bytes, &entry) == 0);
    add(buf_slice(&bytes));
    buf_clear(&bytes);
    pack_init(&pack, &bytes);
    pack_u64(&pack, 1);
    merged_pack_result(&pack, &(struct merged_result){.place = 200, .detail = slice_text("12")});
    add(buf_slice(&bytes));
    buf_fini(&command);
    buf_fini(&bytes);
}

/* ---- the results of pops and peeks ---- */

static void encode_popped(struct buf *out, const struct popped *popped)
{
    size_t place;
    buf_init(out, LIMIT_ENTRY_BYTES);
    CHECK(popped_begin(out, &place) == 0 &&
          buf_append(out, popped->value.data, popped->value.len) == 0 &&
          buf_append(out, popped->journal.data, popped->journal.len) == 0 &&
          popped_end(out, place, popped) == 0);
}

/* peeked_split aborts on damage, so it gets only what the encoder makes of an item. */
static void check_peeked(const struct popped *item)
{
    static const uint8_t index[sizeof(uint64_t)] = {7};
    struct slice value, headers;
    struct buf detail;
    buf_init(&detail, LIMIT_ENTRY_BYTES);
    CHECK(buf_append(&detail, index, sizeof(index)) == 0 &&
          buf_append(&detail, item->value.data, item->value.len) == 0 &&
          peeked_add_headers(&detail, item->headers) == 0);
    CHECK(peeked_split(buf_slice(&detail), &value, &headers) == index[0]);
    CHECK(slice_equal(value, item->value) && slice_equal(headers, item->headers));
    buf_fini(&detail);
}

static void try_popped(struct slice input)
{
    struct popped popped;
    struct buf first, second;
    if (!popped_next(&input, &popped))
        return;
    check_peeked(&popped);
    encode_popped(&first, &popped);
    struct slice rest = buf_slice(&first);
    CHECK(popped_next(&rest, &popped) && rest.len == 0);
    encode_popped(&second, &popped);
    CHECK(slice_equal(buf_slice(&first), buf_slice(&second)));
    buf_fini(&first);
    buf_fini(&second);
}

static void give_popped(void (*add)(struct slice seed))
{
    const struct popped popped = {.job = {1, 2, 3, 4},
                                  .order_key = slice_text("a key"),
                                  .headers = slice_text("{\"a\":\"b\"}"),
                                  .value = slice_text("a value"),
                                  .journal = slice_text("{}\n"),
                                  .is_crowded = true};
    struct buf bytes;
    encode_popped(&bytes, &popped);
    add(buf_slice(&bytes));
    buf_fini(&bytes);
}

const struct fuzz_target fuzz_targets[] = {{"message", try_message, give_messages},
                                           {"hello", try_hello, give_hello},
                                           {"command", try_command, give_commands},
                                           {"entry", try_entry, give_entries},
                                           {"popped", try_popped, give_popped},
                                           {"merged", try_merged, give_merged},
                                           {NULL, NULL, NULL}};
