/* visitors.c - see visitors.h. */
#include "shm/pages/visitors.h"

#include <stdatomic.h>

#include "base/bytes.h"

#define VISITORS_ID_BITS 40 /* the bits of an id in a tag; the others choose its bucket */

static struct visitors_cell *visitors_bucket(struct visitors *table, uint64_t id)
{
    return table->cells[(id >> VISITORS_ID_BITS) % VISITORS_BUCKETS];
}

static uint64_t visitors_tag(const struct scope *scope, uint64_t id)
{
    return bytes_get_u64(scope->id) << VISITORS_ID_BITS | id % (1ull << VISITORS_ID_BITS);
}

_Atomic uint64_t *visitors_find(struct visitors *table, const struct scope *scope, uint64_t id)
{
    struct visitors_cell *bucket = visitors_bucket(table, id);
    const uint64_t tag = visitors_tag(scope, id);

    for (unsigned i = 0; i < VISITORS_BUCKET_CELLS; i++) {
        if (atomic_load(&bucket[i].tag) == tag)
            return &bucket[i].number;
    }
    return NULL;
}

/* Prefers the lowest number: another process is least likely to be using that cell right now. */
static struct visitors_cell *visitors_find_free(struct visitors_cell *bucket, uint64_t free_up_to)
{
    struct visitors_cell *lowest = bucket;

    for (unsigned i = 1; i < VISITORS_BUCKET_CELLS; i++) {
        if (atomic_load(&bucket[i].number) < atomic_load(&lowest->number))
            lowest = &bucket[i];
    }
    return atomic_load(&lowest->number) <= free_up_to ? lowest : NULL;
}

static bool visitors_are_of_one_scope(uint64_t tag, uint64_t other)
{
    return tag >> VISITORS_ID_BITS == other >> VISITORS_ID_BITS;
}

/* Counts the cells that the scope of this tag has. */
static unsigned visitors_count_held(const struct visitors_cell *bucket, uint64_t tag)
{
    unsigned count = 0;

    for (unsigned i = 0; i < VISITORS_BUCKET_CELLS; i++)
        count += visitors_are_of_one_scope(atomic_load(&bucket[i].tag), tag);
    return count;
}

/* Finds a cell of the scope that is furthest above the share of this tag's scope, or NULL. */
static struct visitors_cell *visitors_find_excess(struct visitors_cell *bucket, uint64_t tag)
{
    struct visitors_cell *found = NULL;
    unsigned most = visitors_count_held(bucket, tag) + 1;

    for (unsigned i = 0; i < VISITORS_BUCKET_CELLS && 2 * most <= VISITORS_BUCKET_CELLS; i++) {
        const unsigned held = visitors_count_held(bucket, atomic_load(&bucket[i].tag));
        if (held > most) {
            most = held;
            found = &bucket[i];
        }
    }
    return found;
}

/* If two processes give a visitor two cells at once, both use the first one from then on. */
_Atomic uint64_t *visitors_claim(struct visitors *table, const struct scope *scope, uint64_t id,
                                 uint64_t free_up_to)
{
    _Atomic uint64_t *number = visitors_find(table, scope, id);
    if (number != NULL)
        return number;
    struct visitors_cell *bucket = visitors_bucket(table, id);
    const uint64_t tag = visitors_tag(scope, id);
    struct visitors_cell *cell = visitors_find_free(bucket, free_up_to);
    if (cell == NULL)
        cell = visitors_find_excess(bucket, tag);
    if (cell == NULL)
        return NULL;
    atomic_store(&cell->tag, tag);
    atomic_store(&cell->number, 0);
    return &cell->number;
}
