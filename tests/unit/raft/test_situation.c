/* The situation of a node's folder and its choices, over all combinations of facts. */
#include <criterion/criterion.h>

#include "procs/raft/diagnose/situation.h"

#define FLAGS 17
#define COMBINATIONS ((unsigned)(CHOICES * SITUATION_LOGS) << FLAGS)

/* cr_assert is too slow for millions of cases. */
#define REQUIRE(condition)                                                                         \
    do {                                                                                           \
        if (!(condition))                                                                          \
            cr_assert_fail("combination %u: %s", number, #condition);                              \
    } while (0)

static struct situation_facts facts_of(unsigned number)
{
    struct situation_facts facts = {.unfinished = (number >> FLAGS) % CHOICES,
                                    .log = (number >> FLAGS) / CHOICES};
    bool *flags[FLAGS] = {&facts.has_files,      &facts.has_new_log,
                          &facts.is_sealed,      &facts.is_halted,
                          &facts.is_conflict,    &facts.is_lost,
                          &facts.is_outdated,    &facts.has_next,
                          &facts.lacks_snapshot, &facts.is_replaced,
                          &facts.is_restoring,   &facts.accepts_loss,
                          &facts.has_maps,       &facts.is_unwritable,
                          &facts.is_removed,     &facts.is_in_other_cluster,
                          &facts.is_rescue};
    for (unsigned i = 0; i < FLAGS; i++)
        *flags[i] = (number >> i) & 1;
    return facts;
}

static bool has_obstacle(const struct situation_facts *facts)
{
    if (facts->unfinished != CHOICE_NONE || facts->log == SITUATION_LOG_UNREADABLE ||
        facts->is_unwritable)
        return true;
    if (facts->has_new_log)
        return false;
    if (facts->is_sealed || facts->is_halted || facts->is_lost || facts->has_next)
        return true;
    if (facts->log == SITUATION_LOG_NONE)
        return facts->has_maps || facts->is_restoring;
    return facts->log != SITUATION_LOG_USABLE || facts->lacks_snapshot || facts->is_replaced ||
           facts->is_removed || facts->is_in_other_cluster;
}

Test(situation, it_is_clear_exactly_if_nothing_stands_in_the_way)
{
    unsigned seen = 0;
    for (unsigned number = 0; number < COMBINATIONS; number++) {
        const struct situation_facts facts = facts_of(number);
        const enum situation situation = situation_of(&facts);
        REQUIRE(situation_is_clear(situation) == !has_obstacle(&facts));
        seen |= 1u << situation;
    }
    cr_assert_eq(seen, (1u << SITUATIONS) - 1 - (1u << SITUATION_OTHER_PREFIX)); /* see the rows */
}

Test(situation, a_choice_is_allowed_only_where_it_helps)
{
    for (unsigned number = 0; number < COMBINATIONS; number++) {
        struct situation_facts facts = facts_of(number);
        facts.has_founded_anew = facts.has_found_mark = facts.has_other_root_scope = true;
        const bool accepts = situation_allows(&facts, CHOICE_ACCEPT_LOSS);
        const bool keeps = situation_allows(&facts, CHOICE_KEEP_DATA);
        const bool opens = facts.log == SITUATION_LOG_USABLE || facts.log == SITUATION_LOG_SHORT;
        REQUIRE(!facts.has_files || situation_allows(&facts, CHOICE_START_EMPTY));
        REQUIRE(!(accepts && keeps));
        REQUIRE(opens || !(accepts || keeps));
        if (facts.unfinished != CHOICE_NONE) {
            REQUIRE(!opens || situation_allows(&facts, facts.unfinished));
            REQUIRE(!accepts || facts.unfinished == CHOICE_ACCEPT_LOSS);
            REQUIRE(!keeps || facts.unfinished == CHOICE_KEEP_DATA);
            continue;
        }
        const enum situation situation = situation_of(&facts);
        REQUIRE(!situation_is_clear(situation) || !(accepts || keeps));
        REQUIRE(!keeps || !facts.is_lost);
        REQUIRE(!accepts || facts.is_lost || facts.log == SITUATION_LOG_SHORT);
        REQUIRE(!accepts || facts.is_lost || situation != SITUATION_CONFLICT);
        if (opens && situation >= SITUATION_CONFLICT && situation <= SITUATION_REJOINING)
            REQUIRE(accepts || keeps);
    }
}

#define USABLE .log = SITUATION_LOG_USABLE
#define UNLISTED_PEER USABLE, .has_files = true, .has_unlisted_peer = true
#define BIT(choice) (1u << CHOICE_##choice)

/* A choice that counts as done is skipped, so neither set may have one too many. */
Test(situation, a_folder_has_exactly_these_choices_open_and_done)
{
    static const struct {
        struct situation_facts facts;
        enum situation situation;
        unsigned open, done;
    } rows[] = {
        {{.log = SITUATION_LOG_NONE}, SITUATION_EMPTY, 0, BIT(START_EMPTY)},
        {{.has_files = true}, SITUATION_EMPTY, BIT(START_EMPTY), 0},
        {{.is_restoring = true}, SITUATION_RESTORING, BIT(START_EMPTY), 0},
        {{.has_found_mark = true}, SITUATION_EMPTY, BIT(ALLOW_FOUND), BIT(START_EMPTY)},
        {{.has_found_mark = true, .has_maps = true}, SITUATION_ONLY_MAPS, 0, 0},
        {{.misses_log = true, .has_files = true}, SITUATION_ONLY_MAPS, BIT(START_EMPTY), 0},
        {{USABLE, .misses_log = true, .has_files = true}, SITUATION_ONLY_MAPS, BIT(START_EMPTY), 0},
        {{USABLE}, SITUATION_READY, 0, 0},
        {{USABLE, .is_rescue = true}, SITUATION_RESCUE, 0, 0},
        {{USABLE, .accepts_loss = true}, SITUATION_LOSS_ACCEPTED, 0, BIT(ACCEPT_LOSS)},
        {{USABLE, .lacks_snapshot = true, .is_unwritable = true}, SITUATION_NO_SNAPSHOT, 0, 0},
        {{USABLE, .has_founded_anew = true}, SITUATION_READY, BIT(ALLOW_FOUND_ANEW), 0},
        {{USABLE, .has_other_root_scope = true},
         SITUATION_OTHER_PREFIX,
         BIT(ACCEPT_ROOT_PREFIX),
         0},
        {{.has_other_root_scope = true}, SITUATION_OTHER_PREFIX, BIT(ACCEPT_ROOT_PREFIX), 0},
        {{.log = SITUATION_LOG_SHORT, .is_halted = true}, SITUATION_HALTED, BIT(ACCEPT_LOSS), 0},
        {{UNLISTED_PEER, .is_lost = true}, SITUATION_LOST_END, 0, 0},
        {{UNLISTED_PEER, .is_halted = true}, SITUATION_HALTED, BIT(KEEP_DATA), 0},
        {{UNLISTED_PEER, .unfinished = CHOICE_START_EMPTY},
         SITUATION_RESOLVING,
         BIT(START_EMPTY),
         0},
    };
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        unsigned open = 0, done = 0;
        for (enum choice choice = CHOICE_NONE; choice < CHOICES; choice++) {
            open |= (unsigned)situation_allows(&rows[i].facts, choice) << choice;
            done |= (unsigned)situation_is_result_of(&rows[i].facts, choice) << choice;
        }
        cr_expect_eq(situation_of(&rows[i].facts), rows[i].situation, "row %zu", i);
        cr_expect_eq(open, rows[i].open, "row %zu", i);
        cr_expect_eq(done, rows[i].done, "row %zu", i);
    }
}

Test(situation, a_choice_is_found_only_by_its_whole_name)
{
    for (enum choice choice = CHOICE_ACCEPT_LOSS; choice < CHOICES; choice++)
        cr_expect_eq(situation_find_choice(situation_choice_name(choice)), choice);
    cr_expect_eq(situation_find_choice("accept"), CHOICE_NONE);
}

Test(situation, marks_count_in_the_order_of_a_start)
{
    struct situation_facts facts = {.log = SITUATION_LOG_DAMAGED, .is_replaced = true};
    cr_assert_eq(situation_of(&facts), SITUATION_DAMAGED);
    const struct {
        bool *mark;
        enum situation situation;
    } steps[] = {{&facts.has_next, SITUATION_REJOINING},   {&facts.is_lost, SITUATION_LOST_END},
                 {&facts.is_outdated, SITUATION_OUTDATED}, {&facts.is_halted, SITUATION_HALTED},
                 {&facts.is_conflict, SITUATION_CONFLICT}, {&facts.is_sealed, SITUATION_SEALED},
                 {&facts.has_new_log, SITUATION_NEW_LOG}};
    for (unsigned i = 0; i < sizeof(steps) / sizeof(steps[0]); i++) {
        *steps[i].mark = true;
        cr_assert_eq(situation_of(&facts), steps[i].situation, "step %u", i);
    }
}
