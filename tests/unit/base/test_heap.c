/* test_heap.c - a heap, compared with a search through all items. */
#include <criterion/criterion.h>

#include "base/heap.h"
#include "base/rng.h"

#define ITEMS 100

struct item {
    uint64_t key; /* UINT64_MAX: it is not in the heap */
    unsigned slot;
};

Test(heap, has_the_lowest_key_first_after_any_change)
{
    struct item items[ITEMS];
    struct heap heap = {0};
    struct rng rng;
    rng_init(&rng, 1);
    for (unsigned i = 0; i < ITEMS; i++)
        items[i] = (struct item){.key = UINT64_MAX};
    cr_assert_null(heap_first(&heap));
    for (unsigned step = 0; step < 20000; step++) {
        const struct heap_entry *first = heap_first(&heap);
        struct item *item = first && step % 4 == 0 ? first->item : &items[rng_below(&rng, ITEMS)];
        item->key = rng_below(&rng, 3) == 0 ? UINT64_MAX : rng_below(&rng, 500);
        if (item->key == UINT64_MAX)
            heap_remove(&heap, &item->slot);
        else
            heap_set(&heap, item, &item->slot, item->key);
        uint64_t lowest = UINT64_MAX;
        for (unsigned i = 0; i < ITEMS; i++)
            lowest = items[i].key < lowest ? items[i].key : lowest;
        first = heap_first(&heap);
        if (lowest != (first ? ((struct item *)first->item)->key : UINT64_MAX))
            cr_assert_fail("the wrong item is first after step %u", step);
    }
    heap_free(&heap);
    for (unsigned i = 0; i < ITEMS; i++)
        cr_assert_eq(items[i].slot, 0);
}
