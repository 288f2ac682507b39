/* floors.c - see floors.h, whose rules are cited by number. */
#include "procs/raft/members/floors.h"

#include <sys/param.h>

#include "procs/raft/core/mutation.h"

static struct wal_entry_id floors_entry(const struct raft *core, uint64_t index)
{
    return (struct wal_entry_id){index, raft_term_at(core, index)};
}

struct wal_entry_id floors_log_end(const struct raft *core)
{
    return floors_entry(core, raft_last_index(core));
}

bool floors_has_caught_up(const struct raft *core, uint64_t leader, uint64_t term)
{
    const uint64_t index = MIN(raft_committed_index(core), raft_durable_index(core));
    return RAFT_MUTANT(LOSS_ACCEPTED_ONCE) ||
           (leader != RAFT_NONE && index >= raft_base_index(core) &&
            raft_term_at(core, index) == term);
}

void floors_note_entry(struct floors *floors, uint64_t index, bool is_command)
{
    const bool overrides = index <= floors->command_index;
    if (is_command || overrides || RAFT_MUTANT(FLOOR_RESTLESS))
        floors->command_index = index;
}

void floors_tick(struct floors *floors, const struct raft *core, uint64_t now_ns, uint64_t age_ns)
{
    if (now_ns < floors->due_ns || RAFT_MUTANT(FLOOR_NOT_AGED))
        return;
    const uint64_t index = MIN(floors->command_index, raft_committed_index(core));
    floors->aged = floors->sampled;
    /* Rule 5. A cut alone is no news, or the entry that records a floor could lead to the next. */
    if (floors->sampled.index == 0 || index > floors->sampled.index)
        floors->sampled = floors_entry(core, MAX(index, raft_base_index(core)));
    floors->due_ns = now_ns + age_ns;
}

/* Rule 3: raises the floor to the first entry after start, if there is one up to the limit. Returns
 * whether the log must grow for that. An uncommitted tail may have a higher index than that entry,
 * so this searches. */
static bool floors_pass(const struct raft *core, struct wal_entry_id start, uint64_t limit,
                        struct wal_entry_id *floor)
{
    const struct wal_entry_id end = floors_log_end(core);
    uint64_t low = raft_base_index(core), high = limit;
    if (wal_entry_id_is_before(start, *floor) || high < low)
        return false;
    if (!wal_entry_id_is_before(start, floors_entry(core, limit)))
        return start.index == end.index && start.term == end.term;
    while (low < high) {
        const uint64_t middle = low + (high - low) / 2;
        if (wal_entry_id_is_before(start, floors_entry(core, middle)))
            high = middle;
        else
            low = middle + 1;
    }
    *floor = floors_entry(core, high);
    return false;
}

bool floors_renew(const struct floors *floors, const struct raft *core,
                  const struct floors_process *process, struct member_record *record)
{
    const struct member_record old = *record;
    uint64_t limit = raft_committed_index(core);
    bool must_grow = false;
    if (process->match_index == 0)
        return false; /* it may have followed in an earlier term, and been succeeded since */
    if (!RAFT_MUTANT(FLOOR_UNACKNOWLEDGED))
        limit = MIN(limit, process->match_index);
    record->run = process->start_id;
    if (floors->aged.index <= limit && wal_entry_id_is_before(record->floor, floors->aged))
        record->floor = floors->aged;
    if (!RAFT_MUTANT(FLOOR_BELOW_START))
        must_grow |= floors_pass(core, process->start, limit, &record->floor);
    if (process->waiting_start.index != 0 && !RAFT_MUTANT(FLOOR_BELOW_RIVAL))
        must_grow |= floors_pass(core, process->waiting_start, limit, &record->floor);
    return must_grow || record->run != old.run || wal_entry_id_is_before(old.floor, record->floor);
}
