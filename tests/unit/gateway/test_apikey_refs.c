/* test_apikey_refs.c - the API keys that subscribers came with: one for all that share it. */
#include <criterion/criterion.h>
#include <string.h>

#include "procs/gateway/streams/apikey_refs.h"

TestSuite(apikey_refs, .timeout = 60);

Test(apikey_refs, many_keys_are_distinguished_and_forgotten)
{
    struct apikey_refs keys = {0};
    struct apikey_ref *taken[300];
    uint8_t hash[SHA256_BYTES] = {0};
    for (unsigned i = 0; i < 300; i++) {
        hash[0] = (uint8_t)(i % 7); /* many begin at the same place */
        hash[20] = (uint8_t)i;
        hash[21] = (uint8_t)(i >> 8);
        taken[i] = apikey_ref_take(&keys, hash, 0);
        cr_assert_eq(taken[i], apikey_ref_take(&keys, hash, 0));
        cr_assert_eq(taken[i]->users, 2);
    }
    cr_assert_eq(keys.table.count, 300);
    for (unsigned i = 0; i < 300; i++) {
        unsigned which = i * 7 % 300;
        struct apikey_ref *again = taken[which];
        memcpy(hash, again->hash, sizeof(hash));
        apikey_ref_release(&keys, &again);
        cr_assert_eq(apikey_ref_take(&keys, hash, 0), taken[which]);
        for (unsigned users = 0; users < 2; users++) {
            again = taken[which];
            apikey_ref_release(&keys, &again);
        }
    }
    apikey_refs_fini(&keys);
}

/* Keys come and go in the middle of a round. */
Test(apikey_refs, a_round_visits_every_key_once)
{
    struct apikey_refs keys = {0};
    struct apikey_ref *taken[300] = {NULL}, *key;
    unsigned checks[300] = {0};
    uint8_t hash[SHA256_BYTES] = {0};
    for (unsigned i = 0; i < 200; i++) {
        hash[0] = (uint8_t)(i % 7);
        hash[20] = (uint8_t)i;
        taken[i] = apikey_ref_take(&keys, hash, 0);
    }
    apikey_refs_begin_round(&keys);
    for (unsigned steps = 0; (key = apikey_refs_next(&keys)) != NULL; steps++) {
        cr_assert(keys.is_in_round);
        checks[key->hash[20] + 256 * key->hash[21]]++;
        if (steps >= 100)
            continue;
        apikey_ref_release(&keys, &taken[steps]); /* checked or not */
        hash[0] = (uint8_t)(steps % 7);
        hash[20] = (uint8_t)(200 + steps);
        hash[21] = (uint8_t)((200 + steps) >> 8);
        taken[200 + steps] = apikey_ref_take(&keys, hash, 0);
    }
    cr_assert_not(keys.is_in_round);
    for (unsigned i = 0; i < 300; i++) {
        cr_assert(checks[i] == 1 || (checks[i] == 0 && i < 100), "%u: %u", i, checks[i]);
        apikey_ref_release(&keys, &taken[i]);
    }
    apikey_refs_fini(&keys);
}
