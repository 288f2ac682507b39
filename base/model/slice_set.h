/* slice_set.h - finds duplicates in a series of texts, in constant time for each. The hash has a
 * random seed, so that clients cannot choose texts that collide. For one thread of a process. */
#ifndef INSI_BASE_SLICE_SET_H
#define INSI_BASE_SLICE_SET_H

#include "base/slice.h"
#include "base/table.h"

struct slice_set {
    struct table table;
    struct slice_set_item *items;
    unsigned capacity;
};

void slice_set_init(struct slice_set *set, unsigned capacity); /* for at most this many texts */
void slice_set_fini(struct slice_set *set);

/* Borrows the text until slice_set_fini. False: the set has it already. */
bool slice_set_add(struct slice_set *set, struct slice text);

#endif
