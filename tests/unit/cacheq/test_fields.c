/* Every optional field of an item, through every state and move. */
#include "base/version.h"
#include "procs/cacheq/queues/items.h"
#include "procs/cacheq/queues/queues.h"
#include "steering.h"

static void fields_init(void)
{
    leasing_init();
    raise_to(INSI_LEVEL);
    cr_assert_eq(queue_set("q", 0, 0, "dead"), 0);
    cr_assert_eq(queue_new("other"), 0);
}

TestSuite(fields, .init = fields_init, .fini = caching_fini, .timeout = 60);

/* What may change a field. Whatever is not named must keep it. */
enum event { POP = 1, FAILURE = 2, NEW_PLACE = 4, NEW_QUEUE = 8, MERGE = 16, SIGNAL = 32 };
enum {
    CHANGES_error = FAILURE | NEW_QUEUE,
    CHANGES_from = NEW_QUEUE,
    CHANGES_unique = POP | NEW_QUEUE,
    CHANGES_order_key = 0,
    CHANGES_consumer = POP | FAILURE | NEW_PLACE,
    CHANGES_streak = FAILURE | NEW_PLACE,
    CHANGES_pardons = NEW_PLACE,
    CHANGES_next_hold_ms = NEW_PLACE,
    CHANGES_expiry_from_ms = POP | NEW_PLACE | MERGE,
    CHANGES_expirations = POP | NEW_QUEUE,
    CHANGES_origin = NEW_QUEUE,
    CHANGES_headers = 0,
    CHANGES_batch = NEW_QUEUE,
    CHANGES_journal_len = 0,
    CHANGES_is_signalled = POP | NEW_PLACE | SIGNAL,
    CHANGES_has_progress = POP | NEW_PLACE,
    CHANGES_is_nacked = POP | NEW_PLACE | FAILURE,
    CHANGES_has_run = NEW_PLACE,
    CHANGES_reads_messages = 0,
    CHANGES_kept_signals = 0,
    CHANGES_journal_id = 0,
    CHANGES_sealed_len = 0,
    CHANGES_sealed_steps = 0,
    CHANGES_sealed_signals = 0,
    CHANGES_sealed_signal_len = 0,
    CHANGES_fair_key = 0,
    CHANGES_children = 0,
    CHANGES_child_of = NEW_QUEUE,
    CHANGES_child_place = NEW_QUEUE,
};

static struct queue_item expected;
static struct job_id job;

#define SAME_TEXT(a, b) slice_equal(a, b)
#define SAME_NUMBER(a, b) ((a) == (b))

static void expect_fields(const struct queue_item *found, unsigned events)
{
#define X(tag, kind, member, most)                                                                 \
    cr_assert((CHANGES_##member & events) != 0 || SAME_##kind(found->member, expected.member),     \
              #member " was lost");
    QUEUE_ITEM_FIELDS(X)
#undef X
    cr_assert(slice_equal(found->data, expected.data) && found->pushed_ms == expected.pushed_ms);
    cr_assert_eq(queue_number_priority(found->number), queue_number_priority(expected.number));
}

/* Each text has its greatest length, and bytes of its own. */
static struct queue_item make_full_item(void)
{
    static struct queue_item_texts texts;
    struct queue_item item = {.number = queue_number_with(0, 3),
                              .index = last_index,
                              .pushed_ms = now_ms - 5,
                              .data = slice_text("data")};
    int mark = 0;

#define FILL_TEXT(member, most) slice_of(memset(texts.member, 'a' + mark, most), most)
#define FILL_NUMBER(member, most) 1
#define X(tag, kind, member, most) item.member = FILL_##kind(member, most), mark++;
    QUEUE_ITEM_FIELDS(X)
#undef X
    return item;
}

/* Only a dead letter has an origin, and it then holds no order key. So this item has none. */
static void push_full_item(void)
{
    expected = make_full_item();
    expected.from = slice_of(NULL, 0);
    expected.origin = 0;
    expected.sealed_len = 0; /* no record has such a part */
    struct command push = command_for(COMMAND_QUEUE_PUSH_OPTIONS, "q");
    push.order_key = expected.order_key;
    push.fair_key = expected.fair_key;
    push.priority = (int)queue_number_priority(expected.number);
    cr_assert_eq(apply(&push), 0);
    (void)pushed_split(buf_slice(&applier.result.detail), &job);

    const struct apply_context context = {applier.txn, .stamp_ms = now_ms, .level = INSI_LEVEL};
    struct queue_view queue;
    struct queue_job plain;
    cr_assert_eq(queue_get(context.txn, cacheq.queues, &scope, push.key, &queue), 0);
    cr_assert_eq(queue_find_job(applier.map, context.txn, &queue, &job, &plain), 0);
    cr_assert_eq(items_drop(&cacheq, &context, &queue, &plain.item), 0);
    expected.number = job.number;
    expected.index = job.index;
    expected.job = job;
    cr_assert_eq(items_put(&cacheq, &context, &queue, &expected), 0);
    cr_assert_eq(queues_put(&cacheq, context.txn, &scope, push.key, &queue), 0);
}

/* Reads the job from a copy of the map, so nothing in memory can stand in for the record. */
static void expect_job(const char *key, enum queue_state state, unsigned events)
{
    struct queue_view queue;
    struct queue_job found;
    caching_commit();
    caching_move();
    MDB_txn *txn = begin_reading(key, &queue);
    cr_assert_eq(queue_find_job(applier.map, txn, &queue, &job, &found), 0);
    cr_assert_eq(found.state, state);
    expect_fields(&found.item, events);
    end_reading();
}

static void expect_popped(struct slice detail)
{
    struct popped popped;
    cr_assert(popped_next(&detail, &popped) && job_id_equal(&popped.job, &job));
    cr_assert(slice_equal(popped.value, queue_item_value(&expected)));
    cr_assert(slice_equal(popped.journal, queue_item_journal(&expected)));
    cr_assert(slice_equal(popped.order_key, expected.order_key));
    cr_assert(slice_equal(popped.fair_key, expected.fair_key));
    cr_assert(slice_equal(popped.headers, expected.headers));
    cr_assert_eq(popped.priority, queue_number_priority(expected.number));
}

Test(fields, each_kind_of_record_holds_all_fields)
{
    static uint8_t record[2 * sizeof(struct queue_item_texts)];
    uint8_t bytes[QUEUE_ITEM_KEY_BYTES];
    expected = make_full_item();
    struct queue_item item;
    struct leased_item leased = {expected, .is_idempotent = true};
    struct queue_timer timer = {QUEUE_TIMER_ITEM, .number = expected.number, .item = expected};

    MDB_val key = queue_item_key(bytes, 1, &expected), stored = {queue_item_len(&expected), record};
    queue_item_write(record, &expected);
    cr_assert_eq(queue_item_read(&key, &stored, &item), 0);
    expect_fields(&item, 0);

    stored.mv_size = blocked_item_len(&expected);
    blocked_item_write(record, &expected, 0);
    cr_assert_eq(blocked_item_read(&key, &stored, &item, &(uint64_t){0}), 0);
    expect_fields(&item, 0);

    stored.mv_size = leased_item_len(&leased);
    leased_item_write(record, &leased);
    cr_assert_eq(leased_item_read(&key, &stored, &leased), 0);
    expect_fields(&leased.item, 0);

    key = queue_timer_key(bytes, 1, QUEUE_LINE_DELAYS, 1, timer.number);
    stored.mv_size = queue_timer_len(&timer);
    queue_timer_write(record, &timer);
    cr_assert_eq(queue_timer_read(&key, &stored, &timer), 0);
    expect_fields(&timer.item, 0);
}

Test(fields, the_bytes_of_a_tail_never_change_and_a_plain_item_has_none)
{
    static const char known[] = "\7\0\0\0\0\0\0\41\11\0\0\0\0\0\1\2\0\54\1\0x";
    struct queue_item item = {.index = 7, .pushed_ms = 9, .ready_ms = 9, .data = slice_text("x")};
    uint8_t bytes[QUEUE_ITEM_KEY_BYTES], record[sizeof(known) - 1];
    cr_assert_eq(queue_item_len(&item), 9);
    item.streak = 300;
    cr_assert_eq(queue_item_len(&item), sizeof(record));
    queue_item_write(record, &item);
    cr_assert_arr_eq(record, known, sizeof(record));

    const MDB_val key = queue_item_key(bytes, 1, &item);
    record[14] = UINT8_MAX; /* a tag that this release does not know */
    cr_assert_eq(queue_item_read(&key, &(MDB_val){sizeof(record), record}, &item), E_CORRUPT);
}

Test(fields, the_tags_of_a_journal_never_change_and_it_lies_within_the_data)
{
    static const char known[] = "\7\0\0\0\0\0\0\41\11\0\0\0\0\0"
                                "\11\1\0\2\12\1\0\1\13\1\0\1\14\1\0\1\0xyz";
    struct queue_item item = {.index = 7, .pushed_ms = 9, .ready_ms = 9, .data = slice_text("xyz")};
    uint8_t bytes[QUEUE_ITEM_KEY_BYTES], record[sizeof(known) - 1];
    item.journal_len = 2;
    item.is_signalled = item.has_progress = item.is_nacked = 1;
    cr_assert_eq(queue_item_len(&item), sizeof(record));
    queue_item_write(record, &item);
    cr_assert_arr_eq(record, known, sizeof(record));

    const MDB_val key = queue_item_key(bytes, 1, &item);
    record[17] = 4;
    cr_assert_eq(queue_item_read(&key, &(MDB_val){sizeof(record), record}, &item), E_CORRUPT);
}

Test(fields, attempts_keep_them)
{
    push_full_item();
    expect_job("q", QUEUE_READY, 0);
    (void)take_once("once", 1, "q", LEASE_MS, 1);
    expect_popped(last_items());
    expect_job("q", QUEUE_LEASED, POP);
    (void)take_once("once", 1, "q", LEASE_MS, 1);
    cr_assert_eq(last_error, E_REPLAYED);
    expect_popped(last_items());
    cr_assert_eq(extend("q", leases[0], LEASE_MS), 0);
    expect_job("q", QUEUE_LEASED, POP);

    elapse(LEASE_MS);
    expect_job("q", QUEUE_READY, POP | FAILURE);
    cr_assert_eq(extend("q", leases[0], LEASE_MS), 0);
    cr_assert_eq(nack("q", leases[0], 100), 0);
    expect_job("q", QUEUE_DELAYED, POP | FAILURE);
    const uint64_t waiter = wait_to_take(SESSION_A, "q", 1000, LEASE_MS);
    elapse(100);
    (void)given();
    (void)recalled(SESSION_A, waiter);
    expect_popped(last_items());
    cr_assert_eq(refund("q", leases[0], 0), 0);
    expect_job("q", QUEUE_READY, POP | FAILURE);
}

Test(fields, a_merged_push_keeps_them)
{
    push_full_item();
    struct command push = command_for(COMMAND_QUEUE_PUSH_JOB, "q");
    push.unique = expected.unique;
    push.priority = LIMIT_QUEUE_PRIORITY;
    cr_assert_eq(apply(&push), 0);
    expected.number = queue_number_with(0, LIMIT_QUEUE_PRIORITY);
    expect_job("q", QUEUE_READY, MERGE);
}

/* Applies a step or a signal whose entry is one letter, after which the item has these data. */
static void add_entry(struct command command, const char *data)
{
    command.journal_entry = slice_text(data + expected.data.len);
    command.lease_ms = LEASE_MS;
    cr_assert_eq(apply(&command), 0);
    expected.data = slice_text(data);
    expected.journal_len++;
}

Test(fields, steps_and_signals_keep_them)
{
    push_full_item();
    struct command signal = remove_command("q", &job, 1);
    signal.operation = COMMAND_QUEUE_SIGNAL;
    add_entry(signal, "data1");
    expect_job("q", QUEUE_READY, SIGNAL);
    (void)take("q", LEASE_MS, 1);
    add_entry(settle_command(COMMAND_QUEUE_STEP, "q", leases, 1), "data12");
    expect_job("q", QUEUE_LEASED, POP);
    cr_assert_eq(refund("q", leases[0], 100), 0);
    add_entry(signal, "data123");
    expect_job("q", QUEUE_READY, POP);
    (void)take("q", LEASE_MS, 1);
    expect_popped(last_items());
    add_entry(signal, "data1234");
    expect_job("q", QUEUE_LEASED, POP);
}

Test(fields, moves_and_dead_letters_keep_them)
{
    const unsigned moved = NEW_PLACE | NEW_QUEUE;
    push_full_item();
    struct command command = command_for(COMMAND_QUEUE_PUSH_OPTIONS, "other");
    command.order_key = expected.order_key;
    cr_assert_eq(apply(&command), 0);
    cr_assert_eq(move_jobs("q", "other", &job, 1), 1);
    expect_job("other", QUEUE_BLOCKED, moved);
    cr_assert_eq(pop("other"), 0);
    expect_job("other", QUEUE_READY, moved);
    cr_assert_eq(move_jobs("other", "q", NULL, 0), 1);

    command = command_for(COMMAND_QUEUE_NEW_OPTIONS, "q");
    command.expire_ms = 1000;
    cr_assert_eq(apply(&command), 0);
    elapse(1000);
    expect_job("dead", QUEUE_READY, moved);
    cr_assert_eq(move_jobs("dead", "", NULL, 0), 1);
    expect_job("q", QUEUE_READY, moved);

    (void)take("q", LEASE_MS, 1);
    cr_assert_eq(move_jobs("q", "q", &job, 1), 1);
    (void)take("q", LEASE_MS, 1);
    command = settle_command(COMMAND_QUEUE_NACK_DEAD, "q", leases, 1);
    cr_assert_eq(apply(&command), 0);
    expect_job("dead", QUEUE_READY, moved);
    cr_assert_eq(purge_scope(&scope, 0), 0);
    sweep_all();
    cr_assert_eq(cacheq.used_bytes + quota_used(), 0);
}

TestSuite(fields_below, .init = leasing_init, .fini = caching_fini, .timeout = 60);

Test(fields_below, a_push_with_headers_is_a_bad_command_below_their_level)
{
    struct command push = command_for(COMMAND_QUEUE_PUSH_OPTIONS, "q");
    push.headers = slice_text("{\"a\":\"b\"}");
    raise_to(HEADERS_LEVEL - 1);
    cr_assert_eq(queue_set("q", 0, 0, "dead"), 0);
    cr_assert_eq(apply(&push), E_BAD_COMMAND);
    raise_to(HEADERS_LEVEL);
    cr_assert_eq(apply(&push), 0);
}
