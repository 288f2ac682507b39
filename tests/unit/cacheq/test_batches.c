/* The bounds of batches. test_promises.c checks their counts on random workloads. */
#include "base/version.h"
#include "shm/records/queue_batches.h"
#include "steering.h"

static struct command batch_command(enum command_operation operation)
{
    return (struct command){operation,
                            scope,
                            .batch = slice_text("b"),
                            .then = slice_text("then"),
                            .seal_ms = 60000,
                            .limit_bytes = LIMIT_NONE};
}

static int apply_to_batch(enum command_operation operation)
{
    const struct command command = batch_command(operation);
    return apply(&command);
}

static struct command part_command(const char *value)
{
    struct command push = command_for(COMMAND_QUEUE_PUSH_OPTIONS, "q");
    push.value = slice_text(value);
    push.batch = slice_text("b");
    return push;
}

static void push_parts(unsigned count, const char *value)
{
    const struct command push = part_command(value);
    for (unsigned i = 0; i < count; i++)
        cr_assert_eq(apply(&push), 0);
}

static struct batch_view read_batch(void)
{
    struct batch_view batch;
    cr_assert_eq(batch_get(applier.map, begin_reading(NULL, NULL), &scope, slice_text("b"), &batch),
                 0);
    end_reading();
    return batch;
}

static void start(void)
{
    steering_init();
    raise_to(BATCHES_LEVEL);
    cr_assert_eq(apply_to_batch(COMMAND_BATCH_NEW), 0);
}

TestSuite(batches_below_their_level, .init = steering_init, .fini = caching_fini, .timeout = 60);
TestSuite(batches, .init = start, .fini = caching_fini, .timeout = 60);

Test(batches_below_their_level, a_batch_and_a_part_are_refused)
{
    const struct command push = part_command("v");
    raise_to(BATCHES_LEVEL - 1);
    cr_assert_eq(apply_to_batch(COMMAND_BATCH_NEW), E_BAD_COMMAND);
    cr_assert_eq(apply(&push), E_BAD_COMMAND);
}

Test(batches, a_cancel_takes_turns_with_queues_and_keeps_only_the_first_failures)
{
    const unsigned parts = LIMIT_BATCH_FAILURES + 5;
    push_parts(parts, "v");
    cr_assert(queue_new("other") == 0 && push_later("other", "due", 1) == 0);
    cr_assert_eq(apply_to_batch(COMMAND_BATCH_CANCEL), 0);
    now_ms += 2;
    cr_assert_eq(wake(), WAKE_STEP_PARTS);
    cr_assert_eq(length("other"), 1);
    cr_assert_eq(read_batch().failed, WAKE_STEP_PARTS - 1);
    elapse(0);
    cr_assert(read_batch().failed == parts && length("q") == 0 && length("then") == 1);
    cr_assert_eq(count(cacheq.failures), LIMIT_BATCH_FAILURES);

    cr_assert_eq(apply_to_batch(COMMAND_BATCH_DELETE), 0);
    cr_assert_eq(count(cacheq.failures), LIMIT_BATCH_FAILURES - SWEEP_STEP_PARTS);
    sweep_all();
    cr_assert(queue_delete("q") == 0 && queue_delete("other") == 0 && queue_delete("then") == 0);
    cr_assert_eq(cacheq.used_bytes + quota_used(), 0);
}

/* Deletes the batch after the first step of its cancel, and begins another one of its name. */
static void replace_during_cancel(void)
{
    const struct command calls[] = {batch_command(COMMAND_BATCH_DELETE),
                                    batch_command(COMMAND_BATCH_NEW), part_command("new")};
    push_parts(3 * WAKE_STEP_PARTS, "old");
    cr_assert_eq(apply_to_batch(COMMAND_BATCH_CANCEL), 0);
    cr_assert_eq(wake(), WAKE_STEP_PARTS);
    raise_to(CANCELS_LEVEL);
    cr_assert_eq(apply_together(calls, 3), 0);
}

Test(batches, a_cancel_survives_the_delete_of_its_batch_and_a_restart)
{
    replace_during_cancel();
    caching_commit();
    caching_restart();
    cr_assert_eq(wake(), WAKE_STEP_PARTS);
    cr_assert_eq(count(cacheq.failures), WAKE_STEP_PARTS, "nobody could read further ones");
    elapse(0);
    sweep_all();
    cr_assert(length("q") == 1 && length("then") == 0 && read_batch().open == 1);
    cr_assert(count(cacheq.batches) == 1 && count(cacheq.failures) == 0);
}

Test(batches, a_deleted_tenant_leaves_no_hidden_batch)
{
    replace_during_cancel();
    cr_assert_eq(purge_scope(&scope, 0), 0);
    sweep_all();
    cr_assert_eq(count(cacheq.batches) + count(cacheq.parts) + count(cacheq.wakes), 0);
    cr_assert_eq(cacheq.used_bytes + quota_used(), 0);
}

Test(batches, a_cancel_gives_the_place_of_a_leased_part_to_a_waiter)
{
    struct command limit = command_for(COMMAND_QUEUE_NEW_OPTIONS, "q");
    limit.max_leased = 1;
    cr_assert_eq(apply(&limit), 0);
    push_parts(1, "part");
    cr_assert_str_eq(take("q", LEASE_MS, 1), "part/1");
    cr_assert_eq(push("q", "plain"), 0);
    (void)wait_to_take(SESSION_A, "q", 1000, LEASE_MS);
    cr_assert_eq(length("q"), 1);
    cr_assert_eq(apply_to_batch(COMMAND_BATCH_CANCEL), 0);
    elapse(0);
    cr_assert_eq(length("q"), 0);
}

Test(batches, a_purge_frees_memory_even_of_the_smallest_parts)
{
    static char value[LIMIT_BATCH_BULK_VALUE_BYTES + 1];
    for (size_t len = 0; len < sizeof(value); len += sizeof(value) - 1) {
        push_parts(10, memset(value, 'v', len));
        const uint64_t used = cacheq.used_bytes, quota = quota_used();
        purge("q");
        cr_assert(cacheq.used_bytes < used && quota_used() < quota);
    }
}

Test(batches, a_part_can_be_passed_on_when_all_is_full)
{
    push_parts(1, "v");
    set_quota(1);
    for (unsigned i = 0; i < 300; i++) {
        cr_assert_str_eq(take("q", LEASE_MS, 1), "v/1");
        struct command calls[] = {part_command("longer"),
                                  settle_command(COMMAND_QUEUE_ACK, "q", leases, 1)};
        calls[0].limit_bytes = 1;
        cr_assert_eq(apply_together(calls, 2), E_QUOTA_EXCEEDED);
        calls[0].value = slice_text("v");
        cr_assert_eq(apply_together(calls, 2), 0);
    }
    cr_assert(read_batch().succeeded == 300 && read_batch().open == 1);
}

Test(batches, a_repeated_or_recalled_pop_shows_the_batch)
{
    struct popped popped;
    push_parts(1, "v");
    (void)take_once("once", 1, "q", LEASE_MS, 1);
    (void)take_once("once", 1, "q", LEASE_MS, 1);
    struct slice detail = last_items();
    cr_assert(last_error == E_REPLAYED && popped_next(&detail, &popped));
    cr_assert(slice_equal(popped.batch, slice_text("b")));
    const uint64_t waiter = wait_to_take(SESSION_A, "q", 1000, LEASE_MS);
    push_parts(1, "v");
    (void)recalled(SESSION_A, waiter);
    detail = last_items();
    cr_assert(popped_next(&detail, &popped) && slice_equal(popped.batch, slice_text("b")));
}

Test(batches, a_commit_has_the_changes_of_all_batches_and_a_rollback_none)
{
    struct command other = batch_command(COMMAND_BATCH_NEW);
    struct command calls[] = {part_command("v"), batch_command(COMMAND_BATCH_SEAL), other};
    other.batch = slice_text("other");
    push_parts(1, "v");
    cr_assert_eq(apply(&other), 0);
    push_parts(1, "v");
    cr_assert_eq(apply_together(calls, 3), E_CONFLICT);
    cr_assert_eq(pop("q"), 0);
    caching_commit();
    push_parts(1, "v");
    caching_restart();
    const struct batch_view batch = read_batch();
    cr_assert(batch.open == 1 && batch.succeeded == 1 && batch.state == BATCH_FILLING);
}

/* Each command follows one of the other tenant, whose batch the worker then has in memory. */
Test(batches, two_tenants_with_the_same_name_share_no_batch)
{
    struct command create = batch_command(COMMAND_BATCH_NEW), push = part_command("v");
    struct command cancel = batch_command(COMMAND_BATCH_CANCEL);
    struct command queue = command_for(COMMAND_QUEUE_NEW, "q");
    create.scope = push.scope = cancel.scope = queue.scope = other_scope;
    cr_assert_eq(apply(&queue), 0);
    push_parts(1, "v");
    cr_assert_eq(apply(&cancel), E_NOT_FOUND);
    push_parts(1, "v");
    cr_assert_eq(apply(&create), 0);
    push_parts(1, "v");
    cr_assert_eq(apply(&push), 0);
    push_parts(1, "v");
    cr_assert_eq(apply(&cancel), 0);
    const struct batch_view batch = read_batch();
    cr_assert(batch.open == 4 && batch.state == BATCH_FILLING);
}
