/* subscriber_keys.c - see subscriber_keys.h. The table uses open addressing and is at most half
 * full. The keys are hashes, so their first bytes choose the place. */
#include "procs/gateway/streams/subscriber_keys.h"

#include <stdlib.h>
#include <string.h>

#include "base/bytes.h"
#include "base/check.h"

#define SUBSCRIBER_KEYS_FIRST_ROOM 16

static unsigned subscriber_keys_find(const struct subscriber_keys *keys, const uint8_t *hash)
{
    unsigned place = (unsigned)bytes_get_u64(hash) & (keys->room - 1);
    while (keys->keys[place] != NULL && memcmp(keys->keys[place]->hash, hash, SHA256_BYTES) != 0)
        place = (place + 1) & (keys->room - 1);
    return place;
}

static void subscriber_keys_put(struct subscriber_keys *keys, struct subscriber_key *key)
{
    key->place = subscriber_keys_find(keys, key->hash);
    keys->keys[key->place] = key;
}

static void subscriber_keys_grow(struct subscriber_keys *keys)
{
    keys->at = 0; /* because all places change */
    struct subscriber_key **old = keys->keys;
    unsigned old_room = keys->room;
    keys->room = old_room > 0 ? 2 * old_room : SUBSCRIBER_KEYS_FIRST_ROOM;
    keys->keys = mem_alloc(keys->room * sizeof(struct subscriber_key *));
    for (unsigned i = 0; i < old_room; i++) {
        if (old[i] != NULL)
            subscriber_keys_put(keys, old[i]);
    }
    free(old);
}

struct subscriber_key *subscriber_key_take(struct subscriber_keys *keys,
                                           const uint8_t hash[SHA256_BYTES])
{
    if (2 * keys->count >= keys->room)
        subscriber_keys_grow(keys);
    unsigned place = subscriber_keys_find(keys, hash);
    struct subscriber_key *key = keys->keys[place];
    if (key == NULL) {
        key = mem_alloc(sizeof(*key));
        memcpy(key->hash, hash, SHA256_BYTES);
        subscriber_keys_put(keys, key);
        keys->count++;
    }
    key->users++;
    return key;
}

/* Moves the keys after a place that became free, so that a search still finds them. */
static void subscriber_keys_close_up(struct subscriber_keys *keys, unsigned place)
{
    keys->at = 0; /* a key may move to a place that this round has passed */
    for (;;) {
        place = (place + 1) & (keys->room - 1);
        struct subscriber_key *key = keys->keys[place];
        if (key == NULL)
            return;
        keys->keys[place] = NULL;
        subscriber_keys_put(keys, key);
    }
}

void subscriber_key_release(struct subscriber_keys *keys, struct subscriber_key **key)
{
    struct subscriber_key *old = *key;
    *key = NULL;
    if (old == NULL || --old->users > 0)
        return;
    keys->keys[old->place] = NULL;
    keys->count--;
    subscriber_keys_close_up(keys, old->place);
    if (old->is_gone)
        LIST_REMOVE(old, gone);
    free(old);
}

void subscriber_keys_begin_round(struct subscriber_keys *keys)
{
    keys->round++;
    keys->at = 0;
    keys->is_looking = true;
}

struct subscriber_key *subscriber_keys_next(struct subscriber_keys *keys)
{
    for (; keys->at < keys->room; keys->at++) {
        struct subscriber_key *key = keys->keys[keys->at];
        if (key == NULL || key->round == keys->round)
            continue;
        key->round = keys->round;
        return key;
    }
    keys->is_looking = false;
    return NULL;
}

void subscriber_key_set_gone(struct subscriber_keys *keys, struct subscriber_key *key)
{
    if (key->is_gone)
        return;
    key->is_gone = true;
    LIST_INSERT_HEAD(&keys->gone, key, gone);
}

void subscriber_keys_fini(struct subscriber_keys *keys)
{
    CHECK(keys->count == 0);
    free(keys->keys);
    *keys = (struct subscriber_keys){0};
}
