/* A command that does not keep to its row in ipc/command_list.h is found. */
#include "applying.h"
#include "shm/records/keys.h"

TestSuite(rows, .init = applying_init, .fini = applying_fini, .timeout = 60);

enum deed { ASKS = 1, WRITES = 2, REPORTS = 4, COPIES = 8 };
static unsigned deeds;

static int apply_deeds(void *, const struct apply_context *context, struct command *command,
                       struct worker_result *result)
{
    const struct value_view value = {command->value, context->index};
    if (deeds & ASKS)
        cr_assert_eq(usage_admit_put(context, MAP_VALUES_DB, command, 1, result), 0);
    if (deeds & WRITES)
        cr_assert_eq(value_put(context->txn, map_database(applier.map, MAP_VALUES_DB),
                               &command->scope, command->key, &value, false),
                     0);
    if (deeds & REPORTS)
        cr_assert_eq(apply_report_change(context, &(struct change){.key = command->key}), 0);
    if (deeds & COPIES)
        apply_copies(context, 1);
    return 0;
}

static void run(struct command command)
{
    struct buf bytes;
    buf_init(&bytes, 256);
    cr_assert_eq(command_encode(&bytes, &command), 0);
    cr_assert_eq(apply_bytes(0, 0, 0, buf_slice(&bytes)).error, 0);
    buf_fini(&bytes);
}

static bool breaches(enum command_operation operation, const char *key, unsigned what)
{
    static const struct worker_kind kind = {
        .proc = PROC_STORAGE, .map_kind = MAP_VALUES, .apply = apply_deeds};
    applier.kind = &kind;
    run((struct command){.operation = COMMAND_LEVEL_RAISE, .level = 3});
    applier.effects.breaches = 0;
    deeds = what;
    run((struct command){.operation = operation, .key = slice_text(key)});
    return applier.effects.breaches > 0;
}

Test(rows, usage_grows_only_after_the_quota_was_asked)
{
    cr_assert(!breaches(COMMAND_VALUE_SET, "a", ASKS | WRITES | REPORTS));
    cr_assert(breaches(COMMAND_VALUE_SET, "b", WRITES | REPORTS));
    cr_assert(breaches(COMMAND_VALUE_DELETE, "c", ASKS | WRITES | REPORTS));
}

Test(rows, each_write_is_reported_even_if_it_keeps_the_size)
{
    cr_assert(breaches(COMMAND_VALUE_SET, "a", ASKS | WRITES));
    cr_assert(breaches(COMMAND_VALUE_SET, "a", ASKS | WRITES));
    cr_assert(breaches(COMMAND_VALUE_GET, "a", WRITES | REPORTS));
}

Test(rows, only_a_command_that_declares_it_copies)
{
    cr_assert(!breaches(COMMAND_VALUE_APPEND, "a", COPIES));
    cr_assert(breaches(COMMAND_VALUE_SET, "a", COPIES));
}
