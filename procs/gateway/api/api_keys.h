/* api_keys.h - the parts of api_keys.c that other calls use, and the sorting of its list. */
#ifndef INSI_GATEWAY_API_API_KEYS_H
#define INSI_GATEWAY_API_API_KEYS_H

#include "procs/gateway/request/request.h"
#include "shm/records/apikeys.h"

/* Take the fields "rights" and "prefix" into the request's memory. The prefix must be within the
 * caller's. False: they have built a refusal. */
bool api_keys_take_rights(struct request *request, const struct json_value *body,
                          uint64_t *withheld);
bool api_keys_take_prefix(struct request *request, const struct json_value *body,
                          struct slice *prefix);

void api_keys_put_date(struct buf *out, const char *name, uint64_t date_ms);      /* null for 0 */
void api_keys_put_aliases(struct buf *out, const struct apikey_aliases *aliases); /* "aliases" */

/* Puts API keys in the order of their creation, while the map has no index for that.
 *
 * The map has them by hash, so a list is made in three phases: add every key, sort, and take them
 * in order. With a limit, only the first keys after `after` are kept. Each phase can be done in
 * steps.
 */
struct apikey_sort {
    struct apikey_place after; /* zero: start at the first key */
    unsigned limit;            /* 0: none */
    /* private */
    struct apikey_place *places; /* a heap, the last one on top; then in order from `unsorted` on */
    unsigned count, capacity, unsorted;
    bool is_cut; /* there are more than the limit */
};

void apikey_sort_init(struct apikey_sort *list, const struct apikey_place *after, unsigned limit);
void apikey_sort_fini(struct apikey_sort *list);

void apikey_sort_add(struct apikey_sort *list, const struct apikey_place *place);

/* Call after all keys were added: sorts some of them. False: call it again. */
bool apikey_sort_continue(struct apikey_sort *list);

#endif
