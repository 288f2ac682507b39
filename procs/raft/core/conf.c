/* conf.c - the configs in the log (thesis 4).
 *
 * A config is in effect as soon as it is in the log, committed or not, until it is truncated away
 * (4.1; M2). So all configs after the base are kept, with their index. change.c ensures that at
 * most one change of the members is not committed.
 */
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "procs/raft/core/mutation.h"
#include "procs/raft/core/state.h"

#define CONF_CAPACITY_MIN 4

const struct raft_conf *raft_conf(const struct raft *raft)
{
    return &raft->confs[raft->conf_count - 1];
}

bool raft_conf_is_committed(const struct raft *raft)
{
    return raft_conf(raft)->index <= raft->commit_index;
}

const struct raft_member *raft_conf_find(const struct raft_config *config, uint64_t id)
{
    for (uint32_t i = 0; i < config->count; i++)
        if (config->members[i].id == id)
            return &config->members[i];
    return NULL;
}

bool raft_conf_is_voter(const struct raft *raft, uint64_t id)
{
    const struct raft_member *member = raft_conf_find(raft_conf(raft)->config, id);
    return member && member->voter;
}

/* Voters may stand for election. So may a former voter that the newest config leaves out, until
 * that config is committed: its log may be the only one that has the config, and then nobody else
 * can win (thesis 4.2.2). Its own vote does not count. */
bool raft_conf_may_stand(const struct raft *raft)
{
    if (raft_conf_is_voter(raft, raft->self))
        return true;
    if (raft_conf_is_committed(raft) || raft->conf_count < 2 || RAFT_MUTANT(REMOVED_GIVES_UP))
        return false;
    const struct raft_config *before = raft->confs[raft->conf_count - 2].config;
    const struct raft_member *member = raft_conf_find(before, raft->self);
    return member && member->voter;
}

uint32_t raft_conf_voters(const struct raft_config *config)
{
    uint32_t voters = 0;
    for (uint32_t i = 0; i < config->count; i++)
        voters += config->members[i].voter;
    return voters;
}

bool raft_conf_is_sole_voter(const struct raft *raft)
{
    return raft_conf_voters(raft_conf(raft)->config) == 1 && raft_conf_is_voter(raft, raft->self);
}

/* Ids are ascending and not 0, so none appears twice. There is at least one voter. */
bool raft_conf_is_valid(const struct raft_config *config)
{
    if (config->count == 0 || config->count > RAFT_MEMBERS_MAX)
        return false;
    for (uint32_t i = 0; i < config->count; i++)
        if (config->members[i].id <= (i > 0 ? config->members[i - 1].id : RAFT_NONE))
            return false;
    return raft_conf_voters(config) > 0;
}

static bool raft_conf_is_equal(const struct raft_config *a, const struct raft_config *b)
{
    bool is_equal = a->count == b->count;
    for (uint32_t i = 0; i < a->count && is_equal; i++)
        is_equal =
            a->members[i].id == b->members[i].id && a->members[i].voter == b->members[i].voter;
    return is_equal;
}

static void raft_conf_drop_last(struct raft *raft)
{
    struct raft_config *config = raft->confs[--raft->conf_count].config;
    if (raft->conf_count == 0 || raft_conf(raft)->config != config)
        free(config);
}

void raft_conf_append(struct raft *raft, uint64_t index, const struct raft_config *config)
{
    CHECK(raft->conf_count == 0 || index > raft_conf(raft)->index);
    if (raft->conf_count == raft->conf_capacity)
        raft->confs =
            mem_grow(raft->confs, &raft->conf_capacity, sizeof(raft->confs[0]), CONF_CAPACITY_MIN);
    struct raft_config *kept = raft->conf_count > 0 ? raft_conf(raft)->config : NULL;
    if (!kept || !raft_conf_is_equal(kept, config))
        kept = mem_copy(config, sizeof(*config));
    raft->confs[raft->conf_count++] = (struct raft_conf){index, kept};
    raft->conf_changes++;
}

void raft_conf_truncate(struct raft *raft, uint64_t from)
{
    if (RAFT_MUTANT(CONF_KEPT)) {
        for (uint32_t i = 1; i < raft->conf_count; i++)
            if (raft->confs[i].index >= from)
                raft->confs[i].index = from - 1; /* still in effect, although its entry was cut */
        return;
    }
    while (raft->conf_count > 1 && raft_conf(raft)->index >= from) {
        raft_conf_drop_last(raft);
        raft->conf_changes++;
    }
}

void raft_conf_compact(struct raft *raft, uint64_t base)
{
    uint32_t keep = 0; /* the last one at or below the base */
    for (; keep + 1 < raft->conf_count && raft->confs[keep + 1].index <= base; keep++)
        if (raft->confs[keep].config != raft->confs[keep + 1].config)
            free(raft->confs[keep].config);
    raft->conf_count -= keep;
    memmove(raft->confs, raft->confs + keep, raft->conf_count * sizeof(raft->confs[0]));
}

void raft_conf_forget_all(struct raft *raft)
{
    while (raft->conf_count > 0)
        raft_conf_drop_last(raft);
}

void raft_conf_reset(struct raft *raft, uint64_t index, const struct raft_config *config)
{
    struct raft_config copy = *config; /* config may point into the list that is about to change */
    raft_conf_forget_all(raft);
    raft_conf_append(raft, index, &copy);
}

const struct raft_conf *raft_conf_as_of(const struct raft *raft, uint64_t index)
{
    uint32_t at = raft->conf_count - 1;
    while (at > 0 && raft->confs[at].index > index)
        at--;
    return &raft->confs[at];
}
