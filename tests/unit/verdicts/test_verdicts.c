/* What verdicts cost, how long outcomes are kept, and the bounds of a part. */
#include "ipc/transaction.h"
#include "shm/pages/board.h"
#include "trio.h"

TestSuite(verdicts, .init = trio_init, .fini = trio_fini);

/* Storage refuses them if delta is negative. */
static void add_shared(unsigned count, int64_t delta)
{
    for (; count > 0; count--)
        trio_transaction((struct command[]){call_add(delta), call_push()}, 2);
}

static unsigned count_messages(void)
{
    trio.message_count = 0;
    cr_assert(trio_settle());
    return trio.message_count;
}

Test(verdicts, entries_of_one_worker_need_no_message)
{
    cr_assert(trio_settle());
    trio_write(call_push());
    trio_transaction((struct command[]){call_add(2), call_add(-1)}, 2);
    trio_transaction((struct command[]){call_add(2), call_add(-9)}, 2);
    cr_assert_eq(count_messages(), 0);
    cr_assert_eq(trio_counter(), 1);
}

Test(verdicts, one_exchange_serves_a_run_with_plain_writes_in_it)
{
    add_shared(100, 1);
    cr_assert(trio_settle());
    for (unsigned i = 0; i < 64; i++) {
        add_shared(1, -1);
        trio_write(call_add(1));
        trio_write(call_take());
    }
    cr_assert_eq(count_messages(), 2);
    cr_assert_eq(trio_counter(), 100);
}

Test(verdicts, a_worker_replays_more_refusals_than_a_message_holds)
{
    add_shared(4 * VERDICTS_REFUSED_MAX, -1);
    add_shared(1, 1);
    cr_assert(trio_settle());
    trio_kill(CACHEQ, true);
    cr_assert_lt(count_messages(), 20);
    cr_assert_eq(trio_records(CACHEQ, MAP_ITEMS), 1);
    cr_assert_eq(trio.log[10].errors[STORAGE], E_CONFLICT);
    cr_assert_eq(trio.log[10].errors[CACHEQ], E_ABORTED);
}

Test(verdicts, refusals_are_kept_until_the_log_is_cut_and_never_guessed)
{
    add_shared(200, -1);
    cr_assert(trio_settle());
    cr_assert_eq(trio_records(STORAGE, MAP_REFUSALS), 4);
    board_write_log_start(trio.board, 191);
    add_shared(1, 1);
    cr_assert(trio_settle());
    cr_assert_eq(trio_records(STORAGE, MAP_REFUSALS), 2);
    trio_kill(STORAGE, false);
    trio_kill(CACHEQ, true);
    cr_assert_not(trio_settle());
    cr_assert_eq(trio.workers[CACHEQ].step, VERDICTS_FORGOTTEN);
}

Test(verdicts, a_session_that_one_worker_lacks_refuses_all_parts)
{
    trio_write((struct command){.operation = COMMAND_SESSION_OPEN})->session = 3;
    add_shared(1, 1);
    trio.log[trio.last_index].session = 3;
    cr_assert(trio_settle());
    cr_assert_eq(trio.log[trio.last_index].errors[CACHEQ], E_SESSION_EXPIRED);
    cr_assert_eq(trio.log[trio.last_index].errors[STORAGE], E_ABORTED);
    cr_assert_eq(trio_counter(), 0);
}

Test(verdicts, readers_wait_only_for_applied_entries_of_their_worker)
{
    add_shared(1, 1);
    add_shared(1, -5);
    cr_assert(trio_settle());
    cr_assert_eq(board_read_shared(trio.board, PROC_STORAGE), trio.last_index - 1);
    cr_assert_eq(board_read_shared(trio.board, PROC_CACHEQ), trio.last_index - 1);
    cr_assert_eq(board_read_shared(trio.board, PROC_EVENTS), 0);
}

Test(verdicts, a_part_refuses_calls_that_do_not_belong_in_it)
{
    struct command wrong[] = {call_take(), call_push(), {.operation = COMMAND_QUEUE_SWEEP}};

    wrong[0].wait_ms = 1;
    wrong[1].scope.id[0] = 1;
    for (unsigned i = 0; i < 3; i++) {
        const struct trio_entry *entry =
            trio_transaction((struct command[]){call_push(), wrong[i]}, 2);
        cr_assert(trio_settle());
        cr_assert_eq(entry->errors[CACHEQ], E_BAD_COMMAND);
    }
    cr_assert_eq(trio_records(CACHEQ, MAP_ITEMS), 0);
}

static int read_mebibytes(unsigned count)
{
    struct command calls[32];

    for (unsigned i = 0; i < count; i++)
        calls[i] = (struct command){COMMAND_VALUE_GET, .key = slice_text("k")};
    struct trio_entry *entry = trio_transaction(calls, count);
    trio_add_key(entry, trio.last_index);
    cr_assert(trio_settle());
    return entry->errors[STORAGE];
}

Test(verdicts, results_are_bounded_and_so_are_all_remembered_ones)
{
    static const char value[1 << 20];

    trio_write((struct command){COMMAND_VALUE_SET, .key = slice_text("k"),
                                .value = {value, sizeof(value)}});
    cr_assert_eq(read_mebibytes(17), E_TRANSACTION_TOO_LARGE);
    cr_assert_eq(read_mebibytes(9), E_TRANSACTION_TOO_LARGE);
    cr_assert_eq(read_mebibytes(8), 0);
    const struct trio_entry *copy = trio_repeat(&trio.log[trio.last_index]);
    cr_assert(trio_settle());
    cr_assert_eq(copy->errors[STORAGE], E_OUTCOME_UNKNOWN);
    cr_assert_eq(read_mebibytes(1), E_KEYS_FULL);
    trio_kill(STORAGE, false);
    cr_assert_eq(read_mebibytes(1), E_KEYS_FULL);
}

static struct command call_cache(const char *key)
{
    return (struct command){COMMAND_CACHE_SETNX_EVICTABLE, .key = slice_text(key), .ttl_ms = 60000,
                            .limit_bytes = 300}; /* for the queue and one entry */
}

Test(verdicts, neither_a_refusal_nor_a_rehearsal_evicts)
{
    trio_write(call_cache("a"));
    cr_assert(trio_settle());
    trio_transaction((struct command[]){call_cache("b"), call_take()}, 2);
    trio_transaction((struct command[]){call_cache("b"), call_add(-1)}, 2);
    /* Each of these succeeds only because the one before it has evicted its key. */
    for (unsigned i = 0; i < 6; i++)
        trio_transaction((struct command[]){call_cache(i % 2 == 0 ? "b" : "a"), call_add(1)}, 2);
    trio_stream(CACHEQ, 8);
    trio_apply(CACHEQ, 8);
    cr_assert(trio_settle());
    cr_assert_eq(trio_counter(), 6);
    cr_assert_eq(trio.undone_evictions + trio.disagreements, 0);
}

Test(verdicts, a_run_does_not_read_what_its_earlier_entries_evict)
{
    const struct command check = {COMMAND_CACHE_CHECK, .key = slice_text("a"),
                                  .conditions = COMMAND_IF_PRESENT};
    trio_write(call_cache("a"));
    cr_assert(trio_settle());
    trio_transaction((struct command[]){call_cache("b"), call_add(1)}, 2);
    trio_transaction((struct command[]){check, call_add(1)}, 2);
    trio_stream(CACHEQ, 2);
    trio_apply(CACHEQ, 2);
    cr_assert_eq(trio.workers[CACHEQ].verdicts.accepted_index, trio.last_index - 1);
    cr_assert(trio_settle());
    cr_assert(trio_counter() == 1 && trio.disagreements == 0);
}
