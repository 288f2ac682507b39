/* apikey_refs.h - the API keys of long-lived clients, such as subscribers. Each key is stored once,
 * so a search for deleted keys checks each key, not each client. A short-lived token counts as a
 * key of its own. */
#ifndef INSI_GATEWAY_STREAMS_APIKEY_REFS_H
#define INSI_GATEWAY_STREAMS_APIKEY_REFS_H

#include <stdint.h>
#include <sys/queue.h>

#include "base/hash.h"
#include "base/table.h"

#define APIKEY_REFS_CHECK_MS 200 /* interval between two checks for deleted API keys */

struct subscriber;

struct apikey_ref { /* shared by the subscribers that came with it */
    struct table_entry entry;
    uint8_t hash[SHA256_BYTES];
    uint64_t deadline_ms; /* expiry of a short-lived token, in cluster time; 0 for an API key */
    unsigned users;
    uint64_t round; /* the round in which it was last checked */
    TAILQ_ENTRY(apikey_ref) in_order, gone;
    TAILQ_HEAD(, subscriber) subscribers; /* they are closed when the key is deleted */
    bool is_gone;                         /* the key was deleted */
};

TAILQ_HEAD(apikey_ref_list, apikey_ref);

struct apikey_refs { /* zeroed before first use */
    struct table table;
    struct apikey_ref_list in_order; /* keys that this round has not checked come first */
    struct apikey_ref_list gone;     /* deleted, and there are still subscribers */
    uint64_t round;
    uint64_t deadline_ms; /* no token that the last round left alive ends before it; 0: none */
    bool is_in_round;
};

/* Returns the entry of this hash, and counts one more user. */
struct apikey_ref *apikey_ref_take(struct apikey_refs *keys, const uint8_t hash[SHA256_BYTES],
                                   uint64_t deadline_ms);
void apikey_ref_release(struct apikey_refs *keys, struct apikey_ref **key); /* NULL is fine */
void apikey_refs_fini(struct apikey_refs *keys); /* when no key is in use */

/* A round checks every key once, in as many steps as it takes. Keys may be added and removed
 * meanwhile. next returns a key that this round has not checked yet, and NULL at its end. */
void apikey_refs_begin_round(struct apikey_refs *keys);
struct apikey_ref *apikey_refs_next(struct apikey_refs *keys);

void apikey_ref_set_gone(struct apikey_refs *keys, struct apikey_ref *key);

#endif
