/* subscriber_keys.c - API keys in a table by their hash, and in a list by their last check. */
#include "procs/gateway/streams/subscriber_keys.h"

#include <stdlib.h>
#include <string.h>

#include "base/bytes.h"
#include "base/check.h"

struct subscriber_key *subscriber_key_take(struct subscriber_keys *keys,
                                           const uint8_t hash[SHA256_BYTES])
{
    struct table_entry *at = table_first(&keys->table, bytes_get_u64(hash));
    while (at != NULL && memcmp(((struct subscriber_key *)at)->hash, hash, SHA256_BYTES) != 0)
        at = table_next(at);
    struct subscriber_key *key = (struct subscriber_key *)at;
    if (keys->table.count == 0) {
        TAILQ_INIT(&keys->in_order);
        TAILQ_INIT(&keys->gone);
    }
    if (key == NULL) {
        key = mem_alloc(sizeof(*key));
        memcpy(key->hash, hash, SHA256_BYTES);
        TAILQ_INIT(&key->subscribers);
        TAILQ_INSERT_HEAD(&keys->in_order, key, in_order);
        table_add(&keys->table, &key->entry, bytes_get_u64(hash));
    }
    key->users++;
    return key;
}

void subscriber_key_release(struct subscriber_keys *keys, struct subscriber_key **key)
{
    struct subscriber_key *old = *key;
    *key = NULL;
    if (old == NULL || --old->users > 0)
        return;
    table_remove(&keys->table, &old->entry);
    TAILQ_REMOVE(&keys->in_order, old, in_order);
    if (old->is_gone)
        TAILQ_REMOVE(&keys->gone, old, gone);
    free(old);
}

void subscriber_keys_begin_round(struct subscriber_keys *keys)
{
    keys->round++;
    keys->is_looking = true;
}

struct subscriber_key *subscriber_keys_next(struct subscriber_keys *keys)
{
    struct subscriber_key *key = TAILQ_FIRST(&keys->in_order);
    keys->is_looking = key != NULL && key->round != keys->round;
    if (!keys->is_looking)
        return NULL;
    key->round = keys->round;
    TAILQ_REMOVE(&keys->in_order, key, in_order);
    TAILQ_INSERT_TAIL(&keys->in_order, key, in_order);
    return key;
}

void subscriber_key_set_gone(struct subscriber_keys *keys, struct subscriber_key *key)
{
    if (key->is_gone)
        return;
    key->is_gone = true;
    TAILQ_INSERT_HEAD(&keys->gone, key, gone);
}

void subscriber_keys_fini(struct subscriber_keys *keys)
{
    CHECK(keys->table.count == 0);
    table_free(&keys->table);
}
