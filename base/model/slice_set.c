/* slice_set.c - a hash table whose entries are all in one array. */
#include "base/model/slice_set.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/key_hash.h"
#include "base/model/token.h"

struct slice_set_item {
    struct table_entry entry;
    struct slice text;
};

void slice_set_init(struct slice_set *set, unsigned capacity)
{
    CHECK(capacity > 0);
    *set = (struct slice_set){.items = mem_resize(NULL, capacity * sizeof(*set->items)),
                              .capacity = capacity};
}

void slice_set_fini(struct slice_set *set)
{
    table_free(&set->table);
    free(set->items);
}

bool slice_set_add(struct slice_set *set, struct slice text)
{
    static uint64_t seed[2];
    if (seed[0] == 0)
        token_random(seed, sizeof(seed));
    const uint64_t hash = key_hash(seed[0], seed[1], text);
    for (struct table_entry *at = table_first(&set->table, hash); at != NULL; at = table_next(at)) {
        if (slice_equal(((struct slice_set_item *)at)->text, text))
            return false;
    }
    CHECK(set->table.count < set->capacity);
    struct slice_set_item *item = &set->items[set->table.count];
    item->text = text;
    table_add(&set->table, &item->entry, hash);
    return true;
}
