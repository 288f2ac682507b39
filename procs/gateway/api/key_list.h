/* key_list.h - puts API keys in the order of their creation, while the map has no index for that.
 *
 * The map has them by hash, so a list is made in three parts: every key is added, then they are put
 * in order, then they are taken from the first on. With a limit only that many are kept, the first
 * ones after the place given. Each part can be done in pieces.
 */
#ifndef INSI_GATEWAY_KEY_LIST_H
#define INSI_GATEWAY_KEY_LIST_H

#include "shm/apikeys.h"

struct key_list {
    struct apikey_place after; /* zero: from the first on */
    unsigned limit;            /* 0: none */
    /* of key_list.c */
    struct apikey_place *places; /* a heap, the last one on top; then in order from `unsorted` on */
    unsigned count, room, unsorted;
    bool is_cut; /* there are more than the limit */
};

void key_list_init(struct key_list *list, const struct apikey_place *after, unsigned limit);
void key_list_fini(struct key_list *list);

void key_list_add(struct key_list *list, const struct apikey_place *place);

/* When all are added: puts some of them in their order. False: there are more to do. */
bool key_list_sort(struct key_list *list);

#endif
