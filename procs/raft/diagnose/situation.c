/* situation.c - see situation.h. */
#include "procs/raft/diagnose/situation.h"

#include <string.h>

#include "base/check.h"

static enum situation situation_of_log(const struct situation_facts *facts)
{
    switch (facts->log) {
    case SITUATION_LOG_NONE:
        if (facts->is_restoring)
            return SITUATION_RESTORING;
        return facts->has_maps || facts->misses_log ? SITUATION_ONLY_MAPS : SITUATION_EMPTY;
    case SITUATION_LOG_SHORT:
        return SITUATION_LOST_END;
    case SITUATION_LOG_DAMAGED:
        return SITUATION_DAMAGED;
    case SITUATION_LOG_FOREIGN:
        return SITUATION_FOREIGN;
    case SITUATION_LOG_NEWER:
        return SITUATION_NEWER;
    default:
        break;
    }
    if (facts->misses_log)
        return SITUATION_ONLY_MAPS;
    if (facts->lacks_snapshot)
        return SITUATION_NO_SNAPSHOT;
    if (facts->is_replaced)
        return SITUATION_REPLACED;
    if (facts->is_removed)
        return SITUATION_REMOVED;
    if (facts->is_in_other_cluster)
        return SITUATION_OTHER_CLUSTER;
    if (facts->accepts_loss)
        return SITUATION_LOSS_ACCEPTED;
    return facts->is_rescue ? SITUATION_RESCUE : SITUATION_READY;
}

static enum situation situation_of_marks(const struct situation_facts *facts)
{
    if (facts->log == SITUATION_LOG_UNREADABLE)
        return SITUATION_UNREADABLE;
    if (facts->unfinished != CHOICE_NONE)
        return SITUATION_RESOLVING;
    if (facts->has_new_log)
        return SITUATION_NEW_LOG;
    if (facts->is_sealed)
        return SITUATION_SEALED;
    if (facts->is_halted)
        return facts->is_conflict ? SITUATION_CONFLICT : SITUATION_HALTED;
    if (facts->is_lost)
        return facts->is_outdated ? SITUATION_OUTDATED : SITUATION_LOST_END;
    return facts->has_next ? SITUATION_REJOINING : situation_of_log(facts);
}

enum situation situation_of(const struct situation_facts *facts)
{
    const enum situation situation = situation_of_marks(facts);
    if (!situation_is_clear(situation))
        return situation;
    if (facts->is_unwritable)
        return SITUATION_UNWRITABLE;
    return facts->has_other_root_scope && !facts->is_rescue ? SITUATION_OTHER_PREFIX : situation;
}

bool situation_is_clear(enum situation situation)
{
    return situation == SITUATION_NEW_LOG || situation >= SITUATION_EMPTY;
}

/* A conflict's maps may be the last copy of its writes, so only a recorded loss moves them. */
static bool situation_has_loss(const struct situation_facts *facts)
{
    return facts->is_lost ||
           (facts->log == SITUATION_LOG_SHORT && !(facts->is_halted && facts->is_conflict));
}

bool situation_allows(const struct situation_facts *facts, enum choice choice)
{
    const bool opens = facts->log == SITUATION_LOG_USABLE || facts->log == SITUATION_LOG_SHORT;
    /* The node would ask nobody, and serve beside its cluster. */
    if (facts->has_unlisted_peer && facts->unfinished == CHOICE_NONE &&
        (choice == CHOICE_START_EMPTY || choice == CHOICE_ACCEPT_LOSS))
        return false;
    if (choice == CHOICE_START_EMPTY)
        return facts->has_files || facts->is_restoring || facts->unfinished != CHOICE_NONE;
    if (choice == CHOICE_ALLOW_FOUND && facts->unfinished == CHOICE_NONE)
        return facts->has_found_mark && situation_is_clear(situation_of(facts));
    if (choice == CHOICE_ACCEPT_ROOT_PREFIX)
        return facts->unfinished == CHOICE_NONE ? facts->has_other_root_scope
                                                : facts->unfinished == choice;
    if (choice == CHOICE_NONE || !opens)
        return false;
    if (facts->unfinished != CHOICE_NONE)
        return choice == facts->unfinished;
    if (facts->has_new_log)
        return false;
    if (choice == CHOICE_ACCEPT_LOSS)
        return situation_has_loss(facts);
    if (choice == CHOICE_KEEP_DATA)
        return (facts->is_halted || facts->has_next) && !situation_has_loss(facts);
    return facts->has_founded_anew;
}

bool situation_is_result_of(const struct situation_facts *facts, enum choice choice)
{
    const enum situation situation = situation_of(facts);
    if (choice == CHOICE_START_EMPTY)
        return situation == SITUATION_EMPTY && !facts->has_files;
    return choice == CHOICE_ACCEPT_LOSS && situation == SITUATION_LOSS_ACCEPTED;
}

const char *situation_choice_name(enum choice choice)
{
    static const char *const names[CHOICES] = {[CHOICE_ACCEPT_LOSS] = "accept-loss",
                                               [CHOICE_KEEP_DATA] = "keep-data",
                                               [CHOICE_ALLOW_FOUND] = "allow-found",
                                               [CHOICE_ALLOW_FOUND_ANEW] = "allow-found-anew",
                                               [CHOICE_ACCEPT_ROOT_PREFIX] = "accept-root-prefix",
                                               [CHOICE_START_EMPTY] = "start-empty"};
    CHECK(choice != CHOICE_NONE);
    return names[choice];
}

enum choice situation_find_choice(const char *name)
{
    for (enum choice choice = CHOICE_ACCEPT_LOSS; choice < CHOICES; choice++)
        if (strcmp(name, situation_choice_name(choice)) == 0)
            return choice;
    return CHOICE_NONE;
}
