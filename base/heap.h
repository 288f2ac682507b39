/* heap.h - a binary heap: finds the item with the lowest key, such as the next deadline.
 *
 * The heap borrows its items. Each item contains a slot, which is zeroed before first use. The heap
 * keeps the item's position there, so it changes or removes any item in logarithmic time.
 */
#ifndef INSI_BASE_HEAP_H
#define INSI_BASE_HEAP_H

#include <stddef.h>
#include <stdint.h>

struct heap_entry {
    uint64_t key;
    void *item;
    unsigned *slot; /* in the item: its position + 1; 0: it is not in the heap */
};

struct heap { /* zeroed before first use */
    struct heap_entry *entries;
    unsigned count, capacity;
};

/* Returns the entry with the lowest key, valid until the next change. NULL: the heap is empty. */
static inline const struct heap_entry *heap_first(const struct heap *heap)
{
    return heap->count > 0 ? &heap->entries[0] : NULL;
}

void heap_set(struct heap *heap, void *item, unsigned *slot, uint64_t key); /* adds or moves it */
void heap_remove(struct heap *heap, unsigned *slot); /* may be called if it is not in the heap */
void heap_free(struct heap *heap);                   /* removes the items, but does not free them */

#endif
