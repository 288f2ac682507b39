/* test_apikey_sort.c - lists of API keys, against qsort. */
#include <criterion/criterion.h>
#include <stdlib.h>

#include "base/rng.h"
#include "procs/gateway/api/api_keys.h"

#define KEYS_MAX 500

static struct apikey_place places[KEYS_MAX];

static int order(const void *left, const void *right)
{
    const struct apikey_place *a = left, *b = right;
    if (a->created_ms != b->created_ms)
        return a->created_ms < b->created_ms ? -1 : 1;
    return memcmp(a->scope.id, b->scope.id, SCOPE_BYTES);
}

static void check(const struct apikey_sort *list, const struct apikey_place *expected,
                  unsigned count)
{
    cr_assert_eq(list->count, count);
    for (unsigned i = 0; i < count; i++)
        cr_assert_eq(order(&list->places[i], &expected[i]), 0);
}

Test(apikey_sort, pages_are_the_whole_in_order_whatever_their_size)
{
    for (uint64_t seed = 1; seed <= 500; seed++) {
        struct rng rng;
        rng_init(&rng, seed);
        unsigned count = (unsigned)rng_below(&rng, KEYS_MAX), limit = (unsigned)rng_below(&rng, 60);
        for (unsigned i = 0; i < count; i++)
            places[i] = (struct apikey_place){.created_ms = rng_below(&rng, 20) + 1,
                                              .scope.id = {(uint8_t)(i >> 8), (uint8_t)i}};
        for (unsigned i = count; i > 1; i--) {
            struct apikey_place *other = &places[rng_below(&rng, i)], kept = *other;
            *other = places[i - 1];
            places[i - 1] = kept;
        }
        struct apikey_place sorted[KEYS_MAX], after = {0};
        memcpy(sorted, places, sizeof(sorted));
        qsort(sorted, count, sizeof(sorted[0]), order);
        for (unsigned at = 0; at <= count;) {
            struct apikey_sort list;
            apikey_sort_init(&list, &after, limit);
            for (unsigned i = 0; i < count; i++)
                apikey_sort_add(&list, &places[i]);
            while (!apikey_sort_continue(&list))
                continue;
            bool is_cut = limit > 0 && count - at > limit;
            check(&list, sorted + at, is_cut ? limit : count - at);
            cr_assert_eq(list.is_cut, is_cut);
            at = is_cut ? at + limit : count + 1;
            if (is_cut)
                after = list.places[limit - 1];
            apikey_sort_fini(&list);
        }
    }
}
