/* Random events, retained in a map that is copied and compacted meanwhile and in one that is not:
 * both end up the same. */
#include <stdio.h>

#include "base/rng.h"
#include "feeding.h"
#include "tests/unit/lib/rounds.h"
#include "tests/unit/worker/rewriting.h"

#define EVENTS 2000
#define DATA_BYTES 9000 /* some pages */

TestSuite(rewriting, .init = feeding_init, .fini = feeding_fini, .timeout = 120);

static void run(uint64_t seed, struct buf *state)
{
    static uint8_t data[DATA_BYTES];
    uint64_t steps = 0;
    struct rng rng;
    feeding_fini();
    feeding_init();
    events.retention_bytes = 100 << 10;
    rng_init(&rng, seed);
    for (unsigned i = 0; i < EVENTS; i++) {
        uint64_t len = rng_below(&rng, rng_below(&rng, 8) == 0 ? DATA_BYTES : 200);
        const struct scope *where = rng_below(&rng, 4) == 0 ? &other_scope : &scope;
        memset(data, (int)i, sizeof(data));
        if (i > EVENTS / 2 && rng_below(&rng, 50) == 0)
            (void)purge(&other_scope, steps++);
        else
            publish_in(where, "topic", slice_of(data, len));
        rewriting_step(applier.map);
        if (rng_below(&rng, 1 + seed % 7) == 0)
            commit();
        rewriting_step(applier.map);
    }
    commit();
    rewriting_read(applier.map, state);
}

Test(rewriting, a_map_that_is_copied_and_compacted_meanwhile_ends_up_the_same)
{
    rewriting_compare(run, rounds(2, 5));
}
