/* The transitions of a map's health. */
#include <criterion/criterion.h>

#include "procs/worker/health_policy.h"

Test(health_policy, each_event_leads_to_its_state)
{
    const enum board_health trusted = BOARD_MAP_TRUSTED, unverified = BOARD_MAP_UNVERIFIED,
                            damaged = BOARD_MAP_DAMAGED, rebuilt = BOARD_MAP_REBUILT,
                            replaced = BOARD_MAP_REPLACED, adopted = BOARD_MAP_ADOPTED;
    enum { STATES = 6 };
    const enum board_health from[STATES] = {trusted, unverified, damaged,
                                            rebuilt, replaced,   adopted};
    const enum board_health to[][STATES] = {
        [HEALTH_UNCHECKED] = {unverified, unverified, damaged, rebuilt, replaced, unverified},
        [HEALTH_PASSED] = {trusted, trusted, damaged, trusted, trusted, trusted},
        [HEALTH_MISMATCH] = {damaged, damaged, damaged, adopted, damaged, damaged},
        [HEALTH_UNREADABLE] = {damaged, damaged, damaged, damaged, damaged, damaged},
        [HEALTH_VETOED] = {trusted, unverified, damaged, rebuilt, damaged, adopted},
        [HEALTH_DISCARDED] = {replaced, replaced, replaced, replaced, replaced, replaced},
        [HEALTH_DISCARDED_AT_REST] = {rebuilt, rebuilt, rebuilt, rebuilt, rebuilt, rebuilt},
        [HEALTH_NEW_MAP] = {trusted, trusted, rebuilt, rebuilt, replaced, trusted},
    };

    for (unsigned event = 0; event < sizeof(to) / sizeof(to[0]); event++)
        for (unsigned i = 0; i < STATES; i++)
            cr_expect_eq(health_next_state(from[i], (enum health_event)event), to[event][i],
                         "event %u in state %u", event, i);
}
