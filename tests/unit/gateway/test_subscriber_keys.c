/* test_subscriber_keys.c - the API keys that subscribers came with: one for all that share it. */
#include <criterion/criterion.h>
#include <string.h>

#include "procs/gateway/streams/subscriber_keys.h"

TestSuite(subscriber_keys, .timeout = 60);

Test(subscriber_keys, many_keys_are_told_apart_and_forgotten)
{
    struct subscriber_keys keys = {0};
    struct subscriber_key *taken[300];
    uint8_t hash[SHA256_BYTES] = {0};
    for (unsigned i = 0; i < 300; i++) {
        hash[0] = (uint8_t)(i % 7); /* many begin at the same place */
        hash[20] = (uint8_t)i;
        hash[21] = (uint8_t)(i >> 8);
        taken[i] = subscriber_key_take(&keys, hash);
        cr_assert_eq(taken[i], subscriber_key_take(&keys, hash));
        cr_assert_eq(taken[i]->users, 2);
    }
    cr_assert_eq(keys.table.count, 300);
    for (unsigned i = 0; i < 300; i++) {
        unsigned which = i * 7 % 300;
        struct subscriber_key *again = taken[which];
        memcpy(hash, again->hash, sizeof(hash));
        subscriber_key_release(&keys, &again);
        cr_assert_eq(subscriber_key_take(&keys, hash), taken[which]);
        for (unsigned users = 0; users < 2; users++) {
            again = taken[which];
            subscriber_key_release(&keys, &again);
        }
    }
    subscriber_keys_fini(&keys);
}

/* Keys come and go in the middle of a round. */
Test(subscriber_keys, a_round_looks_at_every_key_once)
{
    struct subscriber_keys keys = {0};
    struct subscriber_key *taken[300] = {NULL}, *key;
    unsigned looks[300] = {0};
    uint8_t hash[SHA256_BYTES] = {0};
    for (unsigned i = 0; i < 200; i++) {
        hash[0] = (uint8_t)(i % 7);
        hash[20] = (uint8_t)i;
        taken[i] = subscriber_key_take(&keys, hash);
    }
    subscriber_keys_begin_round(&keys);
    for (unsigned steps = 0; (key = subscriber_keys_next(&keys)) != NULL; steps++) {
        cr_assert(keys.is_looking);
        looks[key->hash[20] + 256 * key->hash[21]]++;
        if (steps >= 100)
            continue;
        subscriber_key_release(&keys, &taken[steps]); /* looked at or not */
        hash[0] = (uint8_t)(steps % 7);
        hash[20] = (uint8_t)(200 + steps);
        hash[21] = (uint8_t)((200 + steps) >> 8);
        taken[200 + steps] = subscriber_key_take(&keys, hash);
    }
    cr_assert_not(keys.is_looking);
    for (unsigned i = 0; i < 300; i++) {
        cr_assert(looks[i] == 1 || (looks[i] == 0 && i < 100), "%u: %u", i, looks[i]);
        subscriber_key_release(&keys, &taken[i]);
    }
    subscriber_keys_fini(&keys);
}
