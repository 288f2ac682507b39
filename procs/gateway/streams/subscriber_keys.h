/* subscriber_keys.h - the API keys of all subscribers, each once, so the gateway checks each key
 * and not each subscriber when it looks for deleted ones.
 */
#ifndef INSI_GATEWAY_SUBSCRIBER_KEYS_H
#define INSI_GATEWAY_SUBSCRIBER_KEYS_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/queue.h>

#include "base/hash.h"
#include "base/table.h"

struct subscriber;

struct subscriber_key { /* shared by the subscribers that came with it */
    struct table_entry entry;
    uint8_t hash[SHA256_BYTES];
    unsigned users;
    uint64_t round; /* in which it was checked last */
    TAILQ_ENTRY(subscriber_key) in_order, gone;
    TAILQ_HEAD(, subscriber) subscribers; /* that end when the key is deleted */
    bool is_gone;                         /* the key was deleted */
};

TAILQ_HEAD(subscriber_key_list, subscriber_key);

struct subscriber_keys { /* zeroed before first use */
    struct table table;
    struct subscriber_key_list in_order; /* those that this round has not checked come first */
    struct subscriber_key_list gone;     /* deleted, and there are still subscribers */
    uint64_t round;
    bool is_looking;
};

/* Returns the entry of this hash, and counts one more user. */
struct subscriber_key *subscriber_key_take(struct subscriber_keys *keys,
                                           const uint8_t hash[SHA256_BYTES]);
void subscriber_key_release(struct subscriber_keys *keys,
                            struct subscriber_key **key); /* NULL is fine */
void subscriber_keys_fini(struct subscriber_keys *keys);  /* when no key is in use */

/* A round checks every key once, in as many steps as it takes. Keys may be added and removed
 * meanwhile. next returns a key that this round has not checked yet, and NULL at its end. */
void subscriber_keys_begin_round(struct subscriber_keys *keys);
struct subscriber_key *subscriber_keys_next(struct subscriber_keys *keys);

void subscriber_key_set_gone(struct subscriber_keys *keys, struct subscriber_key *key);

#endif
