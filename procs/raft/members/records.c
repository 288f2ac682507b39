/* records.c - see records.h, whose rules are cited by number. */
#include "procs/raft/members/records.h"

#include <sys/param.h>

#include "procs/raft/core/mutation.h"

static struct wal_entry_id records_entry(const struct raft *core, uint64_t index)
{
    return (struct wal_entry_id){index, raft_term_at(core, index)};
}

struct wal_entry_id records_log_end(const struct raft *core)
{
    return records_entry(core, raft_last_index(core));
}

bool records_has_caught_up(const struct raft *core, uint64_t leader, uint64_t term)
{
    const uint64_t index = MIN(raft_committed_index(core), raft_durable_index(core));
    return RAFT_MUTANT(LOSS_ACCEPTED_ONCE) ||
           (leader != RAFT_NONE && raft_term_at(core, index) == term);
}

void records_note_entry(struct records *records, uint64_t index, bool is_command)
{
    const bool overrides = index <= records->command_index;
    if (is_command || overrides || RAFT_MUTANT(MIN_END_RESTLESS))
        records->command_index = index;
}

void records_tick(struct records *records, const struct raft *core, uint64_t now_ns,
                  uint64_t age_ns)
{
    if (now_ns < records->due_ns || RAFT_MUTANT(MIN_END_NOT_AGED))
        return;
    const uint64_t index = MIN(records->command_index, raft_committed_index(core));
    records->aged = records->sampled;
    /* Rule 5. A cut alone is no news, or the entry with one record could lead to the next. */
    if (records->sampled.index == 0 || index > records->sampled.index)
        records->sampled = records_entry(core, MAX(index, raft_base_index(core)));
    records->due_ns = now_ns + age_ns;
}

/* Rule 3: raises min_log_end to the first entry after start, if there is one up to the limit.
 * Returns whether the log must grow for that. An uncommitted tail may have a higher index than that
 * entry, so this searches. */
static bool records_pass(const struct raft *core, struct wal_entry_id start, uint64_t limit,
                         struct wal_entry_id *min_log_end)
{
    const struct wal_entry_id end = records_log_end(core);
    uint64_t low = raft_base_index(core), high = limit;
    if (wal_entry_id_is_before(start, *min_log_end) || high < low)
        return false;
    if (!wal_entry_id_is_before(start, records_entry(core, limit)))
        return start.index == end.index && start.term == end.term;
    while (low < high) {
        const uint64_t middle = low + (high - low) / 2;
        if (wal_entry_id_is_before(start, records_entry(core, middle)))
            high = middle;
        else
            low = middle + 1;
    }
    *min_log_end = records_entry(core, high);
    return false;
}

bool records_renew(const struct records *records, const struct raft *core,
                   const struct records_process *process, struct member_record *record)
{
    const struct member_record old = *record;
    uint64_t limit = raft_committed_index(core);
    bool must_grow = false;
    /* The process may have followed in an earlier term, and been succeeded since. */
    if (process->match_index == 0)
        return false;
    if (!RAFT_MUTANT(MIN_END_UNACKNOWLEDGED))
        limit = MIN(limit, process->match_index);
    record->run = process->start_id;
    if (records->aged.index <= limit && wal_entry_id_is_before(record->min_log_end, records->aged))
        record->min_log_end = records->aged;
    if (!RAFT_MUTANT(MIN_END_BELOW_START))
        must_grow |= records_pass(core, process->start, limit, &record->min_log_end);
    if (process->waiting_start.index != 0 && !RAFT_MUTANT(MIN_END_BELOW_RIVAL))
        must_grow |= records_pass(core, process->waiting_start, limit, &record->min_log_end);
    return must_grow || record->run != old.run ||
           wal_entry_id_is_before(old.min_log_end, record->min_log_end);
}
