/* apikey_refs.c - API keys in a table by their hash, and in a list by their last check. */
#include "procs/gateway/streams/apikey_refs.h"

#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/model/token.h"

static void apikey_refs_note_deadline(struct apikey_refs *keys, const struct apikey_ref *key)
{
    if (key->deadline_ms != 0 && (keys->deadline_ms == 0 || key->deadline_ms < keys->deadline_ms))
        keys->deadline_ms = key->deadline_ms;
}

struct apikey_ref *apikey_ref_take(struct apikey_refs *keys, const uint8_t hash[SHA256_BYTES],
                                   uint64_t deadline_ms)
{
    const uint64_t number = token_hash_number(hash);
    struct table_entry *at = table_first(&keys->table, number);
    while (at != NULL && memcmp(((struct apikey_ref *)at)->hash, hash, SHA256_BYTES) != 0)
        at = table_next(at);
    struct apikey_ref *key = (struct apikey_ref *)at;
    if (keys->table.count == 0) {
        TAILQ_INIT(&keys->in_order);
        TAILQ_INIT(&keys->gone);
    }
    if (key == NULL) {
        key = mem_alloc(sizeof(*key));
        memcpy(key->hash, hash, SHA256_BYTES);
        key->deadline_ms = deadline_ms;
        TAILQ_INIT(&key->subscribers);
        TAILQ_INSERT_HEAD(&keys->in_order, key, in_order);
        table_add(&keys->table, &key->entry, number);
        apikey_refs_note_deadline(keys, key);
    }
    key->users++;
    return key;
}

void apikey_ref_release(struct apikey_refs *keys, struct apikey_ref **key)
{
    struct apikey_ref *old = *key;
    *key = NULL;
    if (old == NULL || --old->users > 0)
        return;
    table_remove(&keys->table, &old->entry);
    TAILQ_REMOVE(&keys->in_order, old, in_order);
    if (old->is_gone)
        TAILQ_REMOVE(&keys->gone, old, gone);
    free(old);
}

void apikey_refs_begin_round(struct apikey_refs *keys)
{
    keys->round++;
    keys->deadline_ms = 0;
    keys->is_in_round = true;
}

struct apikey_ref *apikey_refs_next(struct apikey_refs *keys)
{
    struct apikey_ref *key = TAILQ_FIRST(&keys->in_order);
    keys->is_in_round = key != NULL && key->round != keys->round;
    if (!keys->is_in_round)
        return NULL;
    key->round = keys->round;
    apikey_refs_note_deadline(keys, key);
    TAILQ_REMOVE(&keys->in_order, key, in_order);
    TAILQ_INSERT_TAIL(&keys->in_order, key, in_order);
    return key;
}

void apikey_ref_set_gone(struct apikey_refs *keys, struct apikey_ref *key)
{
    if (key->is_gone)
        return;
    key->is_gone = true;
    TAILQ_INSERT_HEAD(&keys->gone, key, gone);
}

void apikey_refs_fini(struct apikey_refs *keys)
{
    CHECK(keys->table.count == 0);
    table_free(&keys->table);
}
