/* test_visitors.c - scopes share the table of visitors, and visitors share nothing. */
#include <criterion/criterion.h>
#include <stdatomic.h>

#include "base/rng.h"
#include "shm/pages/visitors.h"
#include "tests/unit/lib/rounds.h"

#define CELLS (VISITORS_BUCKETS * VISITORS_BUCKET_CELLS)
#define SCOPES 8
#define VISITORS 100 /* visitors per scope */

static struct visitors table;

static struct scope scope_of(unsigned number)
{
    return (struct scope){{(uint8_t)(number + 1)}};
}

/* Returns how many of these new visitors get a cell. */
static unsigned arrive(struct rng *rng, unsigned scope_number, unsigned count)
{
    const struct scope scope = scope_of(scope_number);
    unsigned counted = 0;
    for (unsigned i = 0; i < count; i++) {
        _Atomic uint64_t *number = visitors_claim(&table, &scope, rng_next(rng) | 1, 0);
        if (number != NULL)
            counted += atomic_fetch_add(number, 1) == 0;
    }
    return counted;
}

Test(visitors, one_scope_may_fill_the_table_and_another_still_gets_half)
{
    struct rng rng;
    rng_init(&rng, 1);
    cr_expect_eq(arrive(&rng, 0, 2 * CELLS), CELLS);
    cr_expect_eq(arrive(&rng, 1, CELLS), CELLS / 2);
    cr_expect_eq(arrive(&rng, 0, 1000) + arrive(&rng, 1, 1000), 0);
    cr_expect_eq(arrive(&rng, 2, 1000), 1000);
}

Test(visitors, a_cell_is_free_when_its_number_has_passed)
{
    const struct scope scope = scope_of(0);
    for (uint64_t id = 1; id <= VISITORS_BUCKET_CELLS; id++)
        atomic_store(visitors_claim(&table, &scope, id, 0), 100 + id);
    cr_expect_null(visitors_claim(&table, &scope, 1000, 100));
    cr_expect_eq(atomic_load(visitors_claim(&table, &scope, 1000, 105)), 0);
    cr_expect_null(visitors_find(&table, &scope, 1));
    cr_expect_eq(atomic_load(visitors_find(&table, &scope, 2)), 102);
}

/* Small ids share one bucket, and all scopes use the same ones. */
Test(visitors, a_scope_within_its_share_is_counted_exactly_and_nobody_for_another)
{
    static uint64_t used[SCOPES][VISITORS];
    struct rng rng;
    unsigned uncounted = 0;
    rng_init(&rng, 2);
    for (unsigned round = 0; round < rounds(20000, 2000000); round++) {
        const unsigned of = (unsigned)rng_below(&rng, SCOPES);
        const bool is_modest = of % 2 == 0;
        const uint64_t i = rng_below(&rng, is_modest ? VISITORS_BUCKET_CELLS / SCOPES : VISITORS);
        const struct scope scope = scope_of(of);
        const bool leaves = used[of][i] > 0 && rng_below(&rng, 5) < 3;
        _Atomic uint64_t *number = leaves ? visitors_find(&table, &scope, i + 1)
                                          : visitors_claim(&table, &scope, i + 1, 0);
        const uint64_t count = number != NULL ? atomic_load(number) : 0;
        if (count > used[of][i] || (is_modest && (number == NULL || count != used[of][i])))
            cr_assert_fail("round %u", round);
        uncounted += number == NULL;
        used[of][i] = leaves ? used[of][i] - 1 : used[of][i] + 1;
        if (number != NULL && (!leaves || count > 0))
            atomic_store(number, leaves ? count - 1 : count + 1);
    }
    cr_expect_gt(uncounted, 1000);
}
