/* Which entries are refused first when space is short. */
#include <criterion/criterion.h>

#include "ipc/command.h"
#include "ipc/entry.h"
#include "ipc/growth.h"

static struct buf commands[LIMIT_ENTRY_PARTS], out;
static struct entry entry;

static void growth_open(void)
{
    buf_init(&out, LIMIT_ENTRY_BYTES);
    entry = (struct entry){.session = 1, .sequence = 1};
}

static void growth_close(void)
{
    buf_fini(&out);
    for (unsigned i = 0; i < LIMIT_ENTRY_PARTS; i++)
        buf_fini(&commands[i]);
}

TestSuite(growth, .init = growth_open, .fini = growth_close);

static void growth_add(enum proc worker, const struct command *command)
{
    struct buf *bytes = &commands[entry.part_count];
    buf_init(bytes, 1000);
    cr_assert_eq(command_encode(bytes, command), 0);
    entry.parts[entry.part_count++] = (struct entry_part){worker, buf_slice(bytes)};
}

static uint32_t growth_found(void)
{
    buf_clear(&out);
    cr_assert_eq(entry_encode(&out, &entry), 0);
    return growth_of_entry(buf_slice(&out));
}

Test(growth, a_set_grows_and_a_delete_does_not)
{
    growth_add(PROC_STORAGE,
               &(struct command){.operation = COMMAND_VALUE_DELETE, .key = slice_text("k")});
    cr_assert_eq(growth_found(), 0);
    entry.part_count = 0;
    buf_fini(&commands[0]);
    growth_add(PROC_STORAGE,
               &(struct command){.operation = COMMAND_VALUE_SET, .key = slice_text("k")});
    cr_assert_eq(growth_found(), GROWTH_OF(PROC_STORAGE));
}

Test(growth, a_delete_with_a_key_does_not_grow_either)
{
    const struct command keyed = {.operation = COMMAND_IDEMPOTENT,
                                  .idempotency_hash = slice_text("key of 16 bytes!")};
    growth_add(PROC_STORAGE, &keyed);
    cr_assert_eq(command_encode(&commands[0], &(struct command){.operation = COMMAND_VALUE_DELETE,
                                                                .key = slice_text("k")}),
                 0);
    entry.parts[0].command = buf_slice(&commands[0]);
    cr_assert_eq(growth_found(), 0);
}

Test(growth, an_entry_grows_what_any_of_its_parts_grows)
{
    growth_add(PROC_STORAGE,
               &(struct command){.operation = COMMAND_VALUE_DELETE, .key = slice_text("k")});
    growth_add(PROC_CACHEQ,
               &(struct command){.operation = COMMAND_QUEUE_PUSH, .key = slice_text("q")});
    growth_add(PROC_EVENTS,
               &(struct command){.operation = COMMAND_EVENT_PUBLISH, .key = slice_text("t")});
    cr_assert_eq(growth_found(), GROWTH_OF(PROC_CACHEQ) | GROWTH_OF(PROC_EVENTS));
}

/* While there is any space, commands that keep an earlier promise or free space are accepted. */
Test(growth, only_these_commands_grow)
{
    static const enum command_operation growing[] = {
        COMMAND_VALUE_SET,  COMMAND_VALUE_BATCH_SET, COMMAND_VALUE_SETNX,      COMMAND_VALUE_CAS,
        COMMAND_VALUE_BUMP, COMMAND_APIKEY_CREATE,   COMMAND_CACHE_SET,        COMMAND_CACHE_SETNX,
        COMMAND_CACHE_CAS,  COMMAND_QUEUE_NEW,       COMMAND_QUEUE_PUSH,       COMMAND_ATOMIC_NEW,
        COMMAND_ATOMIC_ADD, COMMAND_EVENT_PUBLISH,   COMMAND_EVENT_PUBLISH_AT, COMMAND_QUEUE_MOVE,
    };
    static const enum command_operation keeping[] = {
        COMMAND_SESSION_OPEN,    COMMAND_VALUE_DELETE,     COMMAND_VALUE_BATCH_DELETE,
        COMMAND_APIKEY_DELETE,   COMMAND_SCOPE_PURGE,      COMMAND_CACHE_DELETE,
        COMMAND_CACHE_EXPIRE,    COMMAND_QUEUE_DELETE,     COMMAND_QUEUE_POP,
        COMMAND_QUEUE_SWEEP,     COMMAND_QUEUE_POP_CANCEL, COMMAND_QUEUE_WAIT_RENEW,
        COMMAND_ATOMIC_DELETE,   COMMAND_QUEUE_REMOVE,     COMMAND_QUEUE_PURGE,
        COMMAND_QUEUE_CONFIGURE,
    };
    for (size_t i = 0; i < sizeof(growing) / sizeof(growing[0]); i++)
        cr_assert_eq(command_growth(growing[i]), COMMAND_GROWS, "%s", command_name(growing[i]));
    for (size_t i = 0; i < sizeof(keeping) / sizeof(keeping[0]); i++)
        cr_assert_eq(command_growth(keeping[i]), COMMAND_KEEPS, "%s", command_name(keeping[i]));
}

/* It may come from a node of a later release. */
Test(growth, what_is_not_understood_counts_as_growing)
{
    cr_assert_eq(growth_of_entry(slice_text("no entry")), GROWTH_ALL);
    entry.parts[entry.part_count++] = (struct entry_part){PROC_EVENTS, slice_text("no command")};
    cr_assert_eq(growth_found(), GROWTH_OF(PROC_EVENTS));
    cr_assert_eq(command_operation(slice_text("\x92\xcd\x7f\xff")), 0, "an unknown number");
}
