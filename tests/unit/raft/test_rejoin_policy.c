/* The table of a rejoin: what a start decides, and what each event does in each state. */
#include <criterion/criterion.h>
#include <string.h>

#include "procs/raft/rejoin/rejoin_policy.h"

Test(rejoin_policy, a_start_decides_by_its_facts)
{
    static const struct {
        struct rejoin_facts facts;
        enum rejoin_state state;
        const char *words;
    } rows[] = {
        {{.has_identity = true, .node_count = 3}, REJOIN_ASKING_LEADER, "no leader"},
        {{.has_identity = true, .node_count = 3, .is_read_error = true},
         REJOIN_ASKING_LEADER,
         "no leader"},
        {{.has_identity = true, .node_count = 2}, REJOIN_REFUSED, "fewer than three"},
        {{.node_count = 3}, REJOIN_REFUSED, "no file proves"},
        {{.has_identity = true, .node_count = 3, .is_halted = true}, REJOIN_REFUSED, "operator"},
        {{.has_identity = true, .node_count = 3, .is_overruled = true}, REJOIN_REFUSED, "anew"},
        {{.has_identity = true, .node_count = 3, .is_mount_point = true}, REJOIN_REFUSED, "mount"},
        {{.has_identity = true, .node_count = 3, .is_second = true}, REJOIN_HALTED, "second"},
        {{.has_identity = true, .node_count = 3, .is_second = true, .is_read_error = true},
         REJOIN_REFUSED,
         "second"},
        {{.has_identity = true, .has_next = true, .is_second = true, .is_mount_point = true},
         REJOIN_ASKING_AS_NEW,
         "removed"},
        {{.has_identity = true, .has_next = true, .is_overruled = true}, REJOIN_REFUSED, "anew"},
        {{.has_identity = true, .has_next = true, .is_halted = true}, REJOIN_REFUSED, "operator"},
        {{.has_next = true}, REJOIN_REFUSED, "new identity"},
    };
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        const struct rejoin_step step = rejoin_first_step(&rows[i].facts);
        cr_expect_eq(step.state, rows[i].state, "row %zu", i);
        cr_expect(strstr(step.reason, rows[i].words), "row %zu: %s", i, step.reason);
    }
}

/* A letter for each state, and a column for each event, in the order of their enums. */
Test(rejoin_policy, each_event_in_each_state)
{
    static const char letters[REJOIN_STATES + 1] = "lonARXH";
    static const char table[REJOIN_STATES][REJOIN_EVENTS + 1] = {
        [REJOIN_ASKING_LEADER] = "lRoloollXlll", [REJOIN_ASKING_AS_OLD] = "oRooXXooXono",
        [REJOIN_ASKING_AS_NEW] = "nnnAXnnnXnnn", [REJOIN_ACCEPTED] = "AAAAAAAAAAAA",
        [REJOIN_READABLE] = "RRRRRRRRRRRR",      [REJOIN_REFUSED] = "XXXXXXXXXXXX",
        [REJOIN_HALTED] = "HHHHHHHHHHHH"};
    for (enum rejoin_state state = 0; state < REJOIN_STATES; state++) {
        for (enum rejoin_event event = 0; event < REJOIN_EVENTS; event++) {
            const struct rejoin_step step = rejoin_next_step(state, event);
            const bool is_quiet = step.state == REJOIN_ACCEPTED || step.state == REJOIN_READABLE;
            cr_expect_eq(letters[step.state], table[state][event], "%d, %d", state, event);
            cr_expect(step.state == state || is_quiet || step.reason, "%d, %d", state, event);
        }
    }
}

Test(rejoin_policy, a_leader_must_have_kept_its_majority_without_the_node)
{
    cr_expect_eq(rejoin_event_of_status(3, 1499, 1000), REJOIN_ON_NOTHING);
    cr_expect_eq(rejoin_event_of_status(3, 1500, 1000), REJOIN_ON_MAJORITY_STAYS);
    cr_expect_eq(rejoin_event_of_status(2, 9000, 1000), REJOIN_ON_FEW_MEMBERS);
}

Test(rejoin_policy, only_an_acceptance_gives_up_the_files)
{
    for (enum peer_verdict verdict = 0; verdict < PEER_VERDICTS; verdict++) {
        const enum rejoin_event event = rejoin_event_of_verdict(verdict);
        cr_expect_eq(rejoin_next_step(REJOIN_ASKING_AS_NEW, event).state == REJOIN_ACCEPTED,
                     verdict == PEER_VERDICT_ACCEPTED);
    }
}
