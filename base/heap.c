/* heap.c - sifts the items of a binary heap up and down. */
#include "base/heap.h"

#include <stdlib.h>

#include "base/check.h"

#define HEAP_FIRST_CAPACITY 16

static void heap_put(struct heap *heap, unsigned at, struct heap_entry entry)
{
    heap->entries[at] = entry;
    *entry.slot = at + 1;
}

/* Moves the free position `at` up or down to where the entry belongs, and puts the entry there. */
static void heap_sift(struct heap *heap, unsigned at, struct heap_entry entry)
{
    const struct heap_entry *entries = heap->entries;
    while (at > 0 && entries[(at - 1) / 2].key > entry.key) {
        heap_put(heap, at, entries[(at - 1) / 2]);
        at = (at - 1) / 2;
    }
    for (unsigned child; (child = 2 * at + 1) < heap->count; at = child) {
        if (child + 1 < heap->count && entries[child + 1].key < entries[child].key)
            child++;
        if (entries[child].key >= entry.key)
            break;
        heap_put(heap, at, entries[child]);
    }
    heap_put(heap, at, entry);
}

void heap_set(struct heap *heap, void *item, unsigned *slot, uint64_t key)
{
    if (*slot == 0) {
        if (heap->count == heap->capacity)
            heap->entries = mem_grow(heap->entries, &heap->capacity, sizeof(heap->entries[0]),
                                     HEAP_FIRST_CAPACITY);
        *slot = ++heap->count;
    }
    heap_sift(heap, *slot - 1, (struct heap_entry){key, item, slot});
}

void heap_remove(struct heap *heap, unsigned *slot)
{
    if (*slot == 0)
        return;
    unsigned at = *slot - 1;
    CHECK(at < heap->count && heap->entries[at].slot == slot);
    *slot = 0;
    if (at < --heap->count)
        heap_sift(heap, at, heap->entries[heap->count]);
}

void heap_free(struct heap *heap)
{
    for (unsigned i = 0; i < heap->count; i++)
        *heap->entries[i].slot = 0;
    free(heap->entries);
    *heap = (struct heap){0};
}
