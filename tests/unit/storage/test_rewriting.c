/* Random commands, applied to a map that is copied and compacted meanwhile and to one that is not:
 * both end up the same. */
#include <stdio.h>

#include "base/rng.h"
#include "storing.h"
#include "tests/unit/lib/rounds.h"
#include "tests/unit/worker/rewriting.h"

#define COMMANDS 2500
#define SCOPES 3
#define KEYS 60
#define VALUE_BYTES 12000 /* some pages */

TestSuite(rewriting, .init = storing_init, .fini = storing_fini, .timeout = 120);

static struct rng rng;

static const enum command_operation operations[] = {
    COMMAND_VALUE_SET,    COMMAND_VALUE_SET,     COMMAND_VALUE_SET,     COMMAND_VALUE_SET,
    COMMAND_VALUE_DELETE, COMMAND_VALUE_DELETE,  COMMAND_VALUE_SETNX,   COMMAND_VALUE_CAS,
    COMMAND_VALUE_BUMP,   COMMAND_VALUE_APPEND,  COMMAND_VALUE_APPEND,  COMMAND_ATOMIC_NEW,
    COMMAND_ATOMIC_ADD,   COMMAND_ATOMIC_DELETE, COMMAND_APIKEY_CREATE, COMMAND_APIKEY_DELETE,
    COMMAND_SCOPE_PURGE,
};

/* The number of a scope, its key's hash and its name are one letter: deleted ones stay deleted. */
static void apply_some(void)
{
    static uint8_t value[VALUE_BYTES];
    uint8_t hash[32];
    char key[24];
    struct command command = {
        .operation = operations[rng_below(&rng, sizeof(operations) / sizeof(operations[0]))],
        .delta = (int64_t)rng_below(&rng, 100),
        .limit_bytes = 2UL * VALUE_BYTES,
        .created_ms = next_index,
        .step = rng_below(&rng, 3),
        .overwrite = rng_below(&rng, 2) == 0};
    uint8_t letter = (uint8_t)('a' + next_index / (COMMANDS / 10) + rng_below(&rng, SCOPES));

    memset(hash, letter, sizeof(hash));
    memset(value, (int)next_index, sizeof(value));
    if (command.operation != COMMAND_APIKEY_DELETE)
        memset(&command.scope, letter, sizeof(command.scope));
    snprintf(key, sizeof(key), "%u", (unsigned)rng_below(&rng, KEYS));
    command.key = slice_text(key);
    command.value = slice_of(value, rng_below(&rng, rng_below(&rng, 8) == 0 ? VALUE_BYTES : 200));
    command.name = command.key;
    command.apikey_hash = slice_of(hash, sizeof(hash));
    (void)apply(&command);
}

static void run(uint64_t seed, struct buf *state)
{
    storing_fini();
    storing_init();
    rng_init(&rng, seed);
    for (unsigned i = 0; i < COMMANDS; i++) {
        apply_some();
        rewriting_step(applier.map);
        if (rng_below(&rng, 1 + seed % 7) == 0)
            storing_commit();
        if (i % 1000 == 999)
            storing_restart();
        rewriting_step(applier.map);
    }
    storing_commit();
    rewriting_read(applier.map, state);
}

Test(rewriting, a_map_that_is_copied_and_compacted_meanwhile_ends_up_the_same)
{
    rewriting_compare(run, rounds(2, 8));
}
