/* history_policy.c - compares the history with its bounds. */
#include "procs/raft/history/history_policy.h"

#define HISTORY_PARTS 4

bool history_policy_has_space(const struct history_facts *facts)
{
    return facts->free_bytes >=
           2 * facts->reserve_bytes + 2 * facts->snapshot_bytes + facts->needed_bytes;
}

bool history_policy_is_urgent(const struct history_facts *facts)
{
    return facts->free_bytes < facts->reserve_bytes + facts->needed_bytes;
}

static bool history_policy_has_passed_part(const struct history_facts *facts)
{
    return facts->newest_age_ms >= facts->candidate_age_ms + facts->max_age_ms / HISTORY_PARTS ||
           facts->log_bytes >= facts->max_bytes / HISTORY_PARTS;
}

enum history_step history_policy_step(const struct history_facts *facts)
{
    const bool is_too_large = facts->bytes > facts->max_bytes || !history_policy_has_space(facts);
    if (facts->whole_count > 1 && (is_too_large || facts->second_age_ms > facts->max_age_ms))
        return HISTORY_DROP_OLDEST;
    /* A single whole snapshot can be dropped only when it has a successor. */
    if (facts->has_candidate &&
        (facts->whole_count == 0 || is_too_large || facts->candidate_age_ms > facts->max_age_ms ||
         history_policy_has_passed_part(facts)))
        return HISTORY_TAKE_CANDIDATE;
    return HISTORY_KEEP;
}
