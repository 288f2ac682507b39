/* The bytes of each command in the log. Releases have written these, so a row never changes. */
#include <criterion/criterion.h>

#include "base/error.h"
#include "ipc/command.h"
#include "tests/unit/lib/hex.h"

#define SCOPE "c41000000000000000000000000000000000"

static const struct {
    enum command_operation operation;
    uint32_t level;
    const char *hex;
} rows[] = {
    {COMMAND_SESSION_OPEN, 0, "9201" SCOPE},
    {COMMAND_LEVEL_RAISE, 1, "9302" SCOPE "0e"},
    {COMMAND_PIECE_PUT, 1, "9603" SCOPE "101211c40176"},
    {COMMAND_PIECE_RUN, 1, "9404" SCOPE "1012"},
    {COMMAND_PIECE_DROP, 1, "9305" SCOPE "10"},
    {COMMAND_IDEMPOTENT, 1, "9606" SCOPE "c41068617368206f662031362062797465731314"},
    {COMMAND_TRANSACTION, 2, "9407" SCOPE "04c40563616c6c73"},
    {COMMAND_EACH, 12, "94ccb8" SCOPE "c4020007c40563616c6c73"},
    {COMMAND_IDEMPOTENT_KEY, 4, "9708" SCOPE "c41068617368206f66203136206279746573131404"},
    {COMMAND_IDEMPOTENT_SLOT, 4, "9809" SCOPE "c41068617368206f662031362062797465732a131404"},
    {COMMAND_IDEMPOTENT_LINKED, 13,
     "9a17" SCOPE "c41068617368206f662031362062797465732a131404c400c418"
     "323420627974657320666f72206f6e652077726974652e2e"},
    {COMMAND_SLOTS_EXPIRE, 4, "92cc82" SCOPE},
    {COMMAND_VALUE_SET, 0, "940a" SCOPE "c4016bc40176"},
    {COMMAND_VALUE_DELETE, 0, "930b" SCOPE "c4016b"},
    {COMMAND_VALUE_BATCH_SET, 0, "930c" SCOPE "92c4016bc40176"},
    {COMMAND_VALUE_BATCH_DELETE, 0, "930d" SCOPE "91c4016b"},
    {COMMAND_VALUE_SETNX, 0, "940e" SCOPE "c4016bc40176"},
    {COMMAND_VALUE_CAS, 0, "950f" SCOPE "c4016bc40176c4036f6c64"},
    {COMMAND_VALUE_BUMP, 0, "9410" SCOPE "c4016bfb"},
    {COMMAND_VALUE_APPEND, 1, "9511" SCOPE "c4016bc4017604"},
    {COMMAND_VALUE_GET, 2, "9312" SCOPE "c4016b"},
    {COMMAND_VALUE_CHECK, 2, "9613" SCOPE "c4016b0c0dc4036f6c64"},
    {COMMAND_VALUE_MATCH, 3, "9514" SCOPE "c4016bc4083820627974657321c408616e6f746865722e"},
    {COMMAND_VALUE_BUMP_EXACT, 3, "9415" SCOPE "c4016bfb"},
    {COMMAND_VALUE_DELETE_PREFIX, 3, "9316" SCOPE "c402702f"},
    {COMMAND_APIKEY_CREATE, 0,
     "951e" SCOPE "c42033322062797465732c206173206c6f6e672061732061205348412d3235362e2ec404"
     "6e616d6501"},
    {COMMAND_APIKEY_DELETE, 0,
     "931f" SCOPE "c42033322062797465732c206173206c6f6e672061732061205348412d3235362e2e"},
    {COMMAND_SCOPE_PURGE, 0, "9320" SCOPE "02"},
    {COMMAND_APIKEY_ADD, 2,
     "9921" SCOPE "c42033322062797465732c206173206c6f6e672061732061205348412d3235362e2ec404"
     "6e616d65010fc402702f16c406746172676574"},
    {COMMAND_SCOPE_CREATE, 7,
     "9867" SCOPE "c42033322062797465732c206173206c6f6e672061732061205348412d3235362e2ec404"
     "6e616d65010fc402702f16"},
    {COMMAND_APIKEY_ALIAS, 2,
     "9522" SCOPE "c42033322062797465732c206173206c6f6e672061732061205348412d3235362e2e01c4"
     "06746172676574"},
    {COMMAND_APIKEY_REVOKE, 2, "9423" SCOPE "c406746172676574c406706172656e74"},
    {COMMAND_APIKEY_REMOVE, 2, "9424" SCOPE "c406746172676574c3"},
    {COMMAND_APIKEY_USED, 2, "9425" SCOPE "c40369647301"},
    {COMMAND_APIKEY_INDEX, 2,
     "9326" SCOPE "c42033322062797465732c206173206c6f6e672061732061205348412d3235362e2e"},
    {COMMAND_APIKEY_EXPIRE, 2, "9227" SCOPE},
    {COMMAND_CACHE_SET, 0, "9628" SCOPE "c4016bc401760304"},
    {COMMAND_CACHE_DELETE, 0, "9329" SCOPE "c4016b"},
    {COMMAND_CACHE_SETNX, 0, "962a" SCOPE "c4016bc401760304"},
    {COMMAND_CACHE_CAS, 0, "972b" SCOPE "c4016bc40176c4036f6c640304"},
    {COMMAND_CACHE_EXPIRE, 0, "922c" SCOPE},
    {COMMAND_CACHE_BUMP, 1, "962d" SCOPE "c4016bfb0304"},
    {COMMAND_CACHE_GET, 2, "932e" SCOPE "c4016b"},
    {COMMAND_CACHE_CHECK, 2, "952f" SCOPE "c4016b0cc4036f6c64"},
    {COMMAND_CACHE_BUMP_EXACT, 3, "9630" SCOPE "c4016bfb0304"},
    {COMMAND_CACHE_TOUCH, 3, "9431" SCOPE "c4016b03"},
    {COMMAND_CACHE_DELETE_PREFIX, 3, "9378" SCOPE "c402702f"},
    {COMMAND_CACHE_SET_EVICTABLE, 4, "9679" SCOPE "c4016bc401760304"},
    {COMMAND_CACHE_SETNX_EVICTABLE, 4, "967a" SCOPE "c4016bc401760304"},
    {COMMAND_CACHE_SET_OPTIONS, 13, "967b" SCOPE "c4016bc4017604980103020c03c4036f6c6404c3"},
    {COMMAND_QUEUE_NEW, 0, "9432" SCOPE "c4016b04"},
    {COMMAND_QUEUE_DELETE, 0, "9333" SCOPE "c4016b"},
    {COMMAND_QUEUE_PUSH, 0, "9534" SCOPE "c4016bc4017604"},
    {COMMAND_QUEUE_POP, 0, "9435" SCOPE "c4016b05"},
    {COMMAND_QUEUE_POP_CANCEL, 0, "9336" SCOPE "0a"},
    {COMMAND_QUEUE_WAIT_CARRY, 4, "93cc96" SCOPE "0a"},
    {COMMAND_QUEUE_WAIT_RENEW, 0, "9237" SCOPE},
    {COMMAND_QUEUE_SWEEP, 0, "9238" SCOPE},
    {COMMAND_QUEUE_LENGTH, 2, "9339" SCOPE "c4016b"},
    {COMMAND_QUEUE_PEEK, 2, "933a" SCOPE "c4016b"},
    {COMMAND_ATOMIC_NEW, 0, "943c" SCOPE "c4016bc3"},
    {COMMAND_ATOMIC_ADD, 0, "943d" SCOPE "c4016bfb"},
    {COMMAND_ATOMIC_DELETE, 0, "933e" SCOPE "c4016b"},
    {COMMAND_ATOMIC_ADD_EXACT, 1, "943f" SCOPE "c4016bfb"},
    {COMMAND_ATOMIC_GET, 2, "9340" SCOPE "c4016b"},
    {COMMAND_ATOMIC_CHECK, 2, "9641" SCOPE "c4016b0c0dc4036f6c64"},
    {COMMAND_ATOMIC_NEW_AT, 3, "9542" SCOPE "c4016bc3fb"},
    {COMMAND_ATOMIC_DELETE_PREFIX, 3, "9343" SCOPE "c402702f"},
    {COMMAND_EVENT_PUBLISH, 0, "9446" SCOPE "c4016bc40176"},
    {COMMAND_EVENT_PUBLISH_AT, 1, "9547" SCOPE "c4016bc4017601"},
    {COMMAND_GROUP_SET, 4, "95ccaa" SCOPE "c4016bc403742a0004"},
    {COMMAND_GROUP_CHANGE, 13, "96ccb0" SCOPE "c4016bc403742a00c402720004"},
    {COMMAND_GROUP_DELETE, 4, "93ccab" SCOPE "c4016b"},
    {COMMAND_GROUP_PUBLISH, 4, "95ccac" SCOPE "c4016bc4017601"},
    {COMMAND_GROUP_PUSH, 4, "95ccad" SCOPE "c4016bc4017604"},
    {COMMAND_QUEUE_SET, 1, "9750" SCOPE "c4016b0609c4046465616404"},
    {COMMAND_QUEUE_DELAY, 1, "9651" SCOPE "c4016bc401760804"},
    {COMMAND_QUEUE_TAKE, 1, "9652" SCOPE "c4016b050607"},
    {COMMAND_QUEUE_ACK, 1, "9453" SCOPE "c4016bc414616e20696420776974682032302062797465732e"},
    {COMMAND_QUEUE_NACK, 1, "9654" SCOPE "c4016bc414616e20696420776974682032302062797465732e08c3"},
    {COMMAND_QUEUE_EXTEND, 1, "9555" SCOPE "c4016bc414616e20696420776974682032302062797465732e06"},
    {COMMAND_QUEUE_WAKE, 1, "9256" SCOPE},
    {COMMAND_QUEUE_TAKE_IDEMPOTENT, 1,
     "9857" SCOPE "c4016b050607c41068617368206f6620313620627974657313"},
    {COMMAND_QUEUE_NACK_REFUND, 3,
     "9558" SCOPE "c4016bc414616e20696420776974682032302062797465732e08"},
    {COMMAND_QUEUE_NACK_ERROR, 3,
     "9859" SCOPE "c4016bc414616e20696420776974682032302062797465732e08c3c40377687904"},
    {COMMAND_QUEUE_PURGE, 3, "933b" SCOPE "c4016b"},
    {COMMAND_QUEUE_CONFIGURE, 3, "997c" SCOPE "c4016b0609c404646561640402c3"},
    {COMMAND_QUEUE_MOVE, 3, "967d" SCOPE "c4016bc402746fc4051110120715c402702f"},
    {COMMAND_QUEUE_REMOVE, 3, "947e" SCOPE "c4016bc4051110120715"},
    {COMMAND_QUEUE_COMPLETE, 9, "94cca7" SCOPE "c4016bc4051110120715"},
    {COMMAND_RUNS_SWEEP, 11, "92cca8" SCOPE},
    {COMMAND_QUEUE_STEP, 12,
     "98ccbb" SCOPE "c4016bc414616e20696420776974682032302062797465732e06c4037b7d0ac304"},
    {COMMAND_QUEUE_SIGNAL, 12, "96ccbc" SCOPE "c4016bc4051110120715c4037b7d0a04"},
    {COMMAND_QUEUE_SIGNAL_OPTIONS, 13,
     "97ccbd" SCOPE "c4016bc4017600049601c405111012071502c4016f06fd"},
    {COMMAND_QUEUE_ACK_OPTIONS, 13,
     "96ccbe" SCOPE "c4016bc414616e20696420776974682032302062797465732e049204c40176"},
    {COMMAND_BATCH_NEW, 10, "97ccb4" SCOPE "c40162c4047468656e1e049401c402702f02c3"},
    {COMMAND_BATCH_SEAL, 10, "94ccb5" SCOPE "c40162c402702f"},
    {COMMAND_BATCH_CANCEL, 10, "94ccb6" SCOPE "c40162c402702f"},
    {COMMAND_BATCH_DELETE, 10, "94ccb7" SCOPE "c40162c402702f"},
    {COMMAND_QUEUE_PUSH_JOB, 4, "98cca0" SCOPE "c4016bc4017608fdc4017504"},
    {COMMAND_QUEUE_NACK_DEAD, 4,
     "96cca1" SCOPE "c4016bc414616e20696420776974682032302062797465732ec40377687904"},
    {COMMAND_QUEUE_PUSH_FOLLOW_UP, 5, "98cca2" SCOPE "c4016bc4017608fdc4017504"},
    {COMMAND_QUEUE_NEW_FOLLOW_UP, 5, "98cca3" SCOPE "c4016b0609c404646561640402"},
    {COMMAND_GROUP_PUSH_FOLLOW_UP, 5, "95ccae" SCOPE "c4016bc4017604"},
    {COMMAND_GROUP_PUSH_OPTIONS, 8, "96ccaf" SCOPE "c4016bc40176049201c3"},
    {COMMAND_QUEUE_PUSH_OPTIONS, 6, "96cca4" SCOPE "c4016bc40176049a010802fd03c4017504c305c4016f"},
    {COMMAND_QUEUE_NEW_OPTIONS, 6,
     "97cca5" SCOPE "c4016b0609049c01c40464656164020203c304c305170601"},
    {COMMAND_QUEUE_TAKE_OPTIONS, 7,
     "97cca6" SCOPE "c4016b0506079601c41068617368206f66203136206279746573021303c40163"},
    {COMMAND_LOCK_ACQUIRE, 1, "975a" SCOPE "c4016b030507c4056f776e6572"},
    {COMMAND_LOCK_RENEW, 1, "955b" SCOPE "c4016b0b03"},
    {COMMAND_LOCK_RELEASE, 1, "945c" SCOPE "c4016b0b"},
    {COMMAND_LOCK_CANCEL, 1, "935d" SCOPE "0a"},
    {COMMAND_LOCK_WAIT_CARRY, 4, "93cc97" SCOPE "0a"},
    {COMMAND_LOCK_WAIT_RENEW, 1, "925e" SCOPE},
    {COMMAND_LOCK_WAKE, 1, "925f" SCOPE},
    {COMMAND_LOCK_ACQUIRE_IDEMPOTENT, 1,
     "9960" SCOPE "c4016b030507c4056f776e6572c41068617368206f6620313620627974657313"},
    {COMMAND_LOCK_CHECK, 2, "9461" SCOPE "c4016b0b"},
    {COMMAND_LOCK_GIVE_BACK, 7, "9462" SCOPE "c4016b0b"},
    {COMMAND_QUOTA_SET, 2,
     "9364" SCOPE "c43835362062797465733a20656967687420666f722065616368206f6620746865207365"
     "76656e206c696d697473206f6620612073636f70652e"},
    {COMMAND_QUOTA_COUNT, 2, "9265" SCOPE},
    {COMMAND_BLOB_BEGIN, 2,
     "986e" SCOPE "c4016bc4083820627974657321c408616e6f746865722ec403612f621503"},
    {COMMAND_BLOB_PIECE, 2, "966f" SCOPE "1015c4017603"},
    {COMMAND_BLOB_PUT, 2,
     "9970" SCOPE "c4016bc4083820627974657321c408616e6f746865722ec403612f621015c40176"},
    {COMMAND_BLOB_DROP, 2, "9371" SCOPE "10"},
    {COMMAND_BLOB_DELETE, 2, "9572" SCOPE "c4016bc4083820627974657321c408616e6f746865722e"},
    {COMMAND_BLOB_SWEEP, 2, "9273" SCOPE},
    {COMMAND_BLOB_BEGIN_HEADERS, 3,
     "9a74" SCOPE "c4016bc4083820627974657321c408616e6f746865722ec403612f621503c406696e6c69"
     "6e65c4067075626c6963"},
    {COMMAND_BLOB_PUT_HEADERS, 3,
     "9b75" SCOPE "c4016bc4083820627974657321c408616e6f746865722ec403612f621015c40176c40669"
     "6e6c696e65c4067075626c6963"},
};

/* No two operands are equal, except flags. A push has only the options of its own level. */
static struct command sample(enum command_operation operation)
{
    const bool is_push = operation == COMMAND_QUEUE_PUSH_OPTIONS;
    return (struct command){
        .operation = operation,
        .key = slice_text("k"),
        .value = slice_text("v"),
        .expected = slice_text("old"),
        .delta = -5,
        .created_ms = 1,
        .step = 2,
        .ttl_ms = 3,
        .limit_bytes = 4,
        .wait_ms = 5,
        .lease_ms = 6,
        .leases = slice_text("an id with 20 bytes."),
        .idempotency_hash = slice_text("hash of 16 bytes"),
        .count = 7,
        .delay_ms = 8,
        .priority = -3,
        .unique = slice_text("u"),
        .order_key = slice_text("o"),
        .consumer = slice_text("c"),
        .order_by_topic = COMMAND_SWITCH_ON,
        .max_leased = 23,
        .follows_up = true,
        .max_attempts = 9,
        .dead = slice_text("dead"),
        .sequence = 10,
        .fence = 11,
        .conditions = 12,
        .index = 13,
        .level = 14,
        .withheld = 15,
        .pieces = 16,
        .offset = 17,
        .total_bytes = 18,
        .body_hash = 19,
        .max_idempotency_keys = 20,
        .slot_number = 42,
        .ends = slice_text("24 bytes for one write.."),
        .blob_bytes = 21,
        .lifetime_ms = 22,
        .target = slice_text("target"),
        .prefix = slice_text(is_push ? "" : "p/"),
        .batch = slice_text(is_push ? "" : "b"),
        .then = slice_text("then"),
        .seal_ms = 30,
        .journal_entry = slice_text("{}\n"),
        .renews = true,
        .is_forced = true,
        .overwrite = true,
        .uncounted = true,
        .refunds = true,
        .must_exist = true,
        .pause = COMMAND_RESUME,
        .error = slice_text("why"),
        .jobs = slice_text(operation == COMMAND_BATCH_NEW ? "" : "\x11\x10\x12\x07\x15"),
        .to = slice_text("to"),
        .topics = slice_of("t*", 3),
        .removed_topics = slice_of("r", 2),
        .if_match = slice_text("8 bytes!"),
        .if_none_match = slice_text("another."),
        .content_type = slice_text("a/b"),
        .content_disposition = slice_text("inline"),
        .cache_control = slice_text("public"),
        .apikey_hash = slice_text("32 bytes, as long as a SHA-256.."),
        .name = slice_text("name"),
        .owner = slice_text("owner"),
        .calls = slice_text("calls"),
        .places = slice_of("\x00\x07", 2),
        .limits = slice_text("56 bytes: eight for each of the seven limits of a scope."),
        .apikey_ids = slice_text("ids"),
        .parent = slice_text("parent")};
}

/* A batch gets the command's key and value as its only item. */
static void encode(struct buf *out, const struct command *command)
{
    struct pack pack;
    buf_init(out, 1024);
    if (!command_is_batch((int)command->operation)) {
        cr_assert_eq(command_encode(out, command), 0);
        return;
    }
    pack_init(&pack, out);
    command_batch_begin(&pack, command->operation, &command->scope, 1);
    command_batch_item(&pack, command->operation, command->key, command->value);
    cr_assert_eq(pack_result(&pack), 0);
}

Test(command_bytes, every_command_has_its_level_and_bytes_and_is_decoded_from_them)
{
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        const int operation = (int)rows[i].operation;
        struct command command = sample(rows[i].operation);
        struct buf first, second;
        cr_assert_eq(command_level(operation), rows[i].level, "%s", command_name(operation));
        encode(&first, &command);
        expect_hex(buf_slice(&first), rows[i].hex, command_name(operation));
        cr_assert_eq(command_decode(&command, buf_slice(&first)), 0);
        cr_assert_eq(command_item(&command, &command.key, &command.value),
                     command_is_batch(operation));
        encode(&second, &command);
        expect_hex(buf_slice(&second), rows[i].hex, command_name(operation));
        buf_fini(&first);
        buf_fini(&second);
    }
}

Test(command_bytes, options_are_omitted_if_unset_and_need_known_tags_that_ascend)
{
    static const char *const wrong[] = {
        "\x92\x08\x01", "\x91\x01", "\x94\x01\x01\x01\x01", "\x94\x02\x01\x01\x01", "\x92\x02\x0a",
        "\x92\x05\x01", ""};
    struct command command = {COMMAND_QUEUE_PUSH_OPTIONS, .key = slice_text("k")};
    struct buf bytes;
    encode(&bytes, &command);
    expect_hex(buf_slice(&bytes), "96cca4" SCOPE "c4016bc4000090", "no options");
    cr_assert_eq(command_decode(&command, buf_slice(&bytes)), 0);
    const size_t options_at = bytes.len - 1;
    for (size_t i = 0; i < sizeof(wrong) / sizeof(wrong[0]); i++) {
        bytes.len = options_at;
        cr_assert_eq(buf_append(&bytes, wrong[i], strlen(wrong[i])), 0);
        cr_assert_eq(command_decode(&command, buf_slice(&bytes)), E_BAD_COMMAND, "%zu", i);
    }
    buf_fini(&bytes);
}

Test(command_bytes, each_later_option_has_its_tag_and_its_level)
{
#define NEW(...)                                                                                   \
    {COMMAND_QUEUE_NEW_OPTIONS, .key = {"k", 1}, __VA_ARGS__}, "97cca5" SCOPE "c4016b000000"
#define PUSH(...)                                                                                  \
    {COMMAND_QUEUE_PUSH_OPTIONS, .key = {"k", 1}, __VA_ARGS__}, "96cca4" SCOPE "c4016bc40000"
#define TAKE(...)                                                                                  \
    {COMMAND_QUEUE_TAKE_OPTIONS, .key = {"k", 1}, .count = 1, __VA_ARGS__},                        \
        "97cca6" SCOPE "c4016b000001"
#define BATCH(...)                                                                                 \
    {COMMAND_BATCH_NEW, .batch = {"b", 1}, .then = {"t", 1}, .seal_ms = 1, __VA_ARGS__},           \
        "97ccb4" SCOPE "c40162c401740100"
    static const struct {
        uint32_t level;
        struct command command;
        const char *hex;
    } options[] = {
        {7, NEW(.max_length = 24, .expire_ms = 25) "9407180819"},
        {8, NEW(.no_dead = true) "9209c3"},
        {10, NEW(.rate_limit = 27, .rate_ms = 28, .pause_ms = 29) "960a1b0b1c0c1d"},
        {11, NEW(.keep_runs_ms = 31) "920d1f"},
        {8, PUSH(.headers = {"{}", 2}) "9206c4027b7d"},
        {9, PUSH(.expiry_delay_ms = 26) "92071a"},
        {10, PUSH(.batch = {"b", 1}, .prefix = {"p", 1}) "9408c4016209c40170"},
        {8,
         {COMMAND_GROUP_PUSH_OPTIONS, .key = {"k", 1}, .headers = {"{}", 2}},
         "96ccaf" SCOPE "c4016bc400009202c4027b7d"},
        {13, TAKE(.needs_lease = true) "9204c3"},
        {13, BATCH(.always = true) "9203c3"},
        {13, BATCH(.jobs = {"\x11\x10\x12\x07\x15", 5}) "9204c4051110120715"},
        {13, PUSH(.fair_key = {"f", 1}) "920bc40166"},
        {13, NEW(.fair_max_leased = 1, .fair_rate_limit = 2, .fair_rate_ms = 3) "960e010f021003"},
        {13,
         {COMMAND_QUEUE_SIGNAL_OPTIONS, .key = {"k", 1}, .is_optional = true,
          .removes_unstarted = true, .starts = true, .headers = {"{}", 2}, .fair_key = {"f", 1}},
         "97ccbd" SCOPE "c4016bc40000009a03c304c305c307c4027b7d08c40166"},
        {13,
         {COMMAND_QUEUE_ACK_OPTIONS, .key = {"k", 1}, .leases = {"an id with 20 bytes.", 20},
          .taken = {"t", 1}, .all_read = true, .restarts = true, .result = {"r", 1},
          .removes = true},
         "96ccbe" SCOPE
         "c4016bc414616e20696420776974682032302062797465732e009a01c4017402c303c305c4017206c3"},
    };
    for (size_t i = 0; i < sizeof(options) / sizeof(options[0]); i++) {
        struct buf bytes;
        encode(&bytes, &options[i].command);
        expect_hex(buf_slice(&bytes), options[i].hex, options[i].hex);
        cr_assert_eq(command_needed_level(&options[i].command), options[i].level, "%s",
                     options[i].hex);
        buf_fini(&bytes);
    }
}

Test(command_bytes, the_length_of_a_journal_follows_the_prefix_and_lies_within_the_value)
{
    struct command command = {COMMAND_QUEUE_PUSH_OPTIONS, .key = slice_text("k"),
                              .value = slice_text("v"), .journal_len = 1};
    struct buf bytes;
    encode(&bytes, &command);
    expect_hex(buf_slice(&bytes), "96cca4" SCOPE "c4016bc4017600920a01", "a journal");
    cr_assert_eq(command_decode(&command, buf_slice(&bytes)), 0);
    bytes.data[bytes.len - 1]++;
    cr_assert_eq(command_decode(&command, buf_slice(&bytes)), E_BAD_COMMAND);
    buf_fini(&bytes);
}

Test(command_bytes, no_command_lacks_a_row_here)
{
    size_t known = 0;
    for (int operation = -1; operation <= UINT8_MAX; operation++)
        known += command_row(operation) != NULL;
    cr_assert_eq(known, sizeof(rows) / sizeof(rows[0]));
}
