/* rescue_scan.c - see rescue_scan.h, whose rules are cited by number. */
#include "procs/raft/history/rescue_scan.h"

#include <stdlib.h>
#include <sys/param.h>

#include "ipc/merged.h"

int rescue_scan_compare(const void *a, const void *b)
{
    const struct wal_entry_id *left = a, *right = b;
    return left->index < right->index ? -1 : left->index > right->index;
}

/* Rule 3. */
static bool rescue_scan_contradicts(const struct rescue_scan *scan, const struct wal_entry *entry)
{
    const struct wal_entry_id id = {.index = entry->index};
    const struct wal_entry_id *proof =
        bsearch(&id, scan->proofs, scan->proof_count, sizeof(id), rescue_scan_compare);
    return proof && proof->term != entry->term;
}

/* Rules 2 and 5. */
static bool rescue_scan_proves(const struct rescue_scan *scan, const struct wal_entry *entry)
{
    for (size_t i = 0; i < scan->proof_count; i++) {
        const struct wal_entry_id *proof = &scan->proofs[i];
        if (proof->term == entry->term && (entry->kind == WAL_EMPTY ? proof->index == entry->index
                                                                    : proof->index >= entry->index))
            return true;
    }
    return false;
}

bool rescue_scan_take(struct rescue_scan *scan, const struct wal_entry *entry, uint64_t stamp_ms)
{
    if (entry->index - 1 > MAX(scan->last_index, scan->base_index) ||
        entry->index > scan->limit_index)
        return false;
    scan->last_index = entry->index - 1;
    scan->proven_index = MIN(scan->proven_index, entry->index - 1);
    if (scan->time_ms != 0 && entry->index <= scan->before)
        scan->before = 0;
    if (entry->index <= scan->base_index || rescue_scan_contradicts(scan, entry))
        return false;
    scan->last_index = entry->index;
    if (scan->time_ms != 0 && scan->before == 0 && stamp_ms >= scan->time_ms) {
        scan->before = entry->index;
        scan->fillers = merged_fillers(entry->payload);
    }
    const bool matters = entry->index == scan->limit_index ||
                         (scan->before != 0 && entry->index >= scan->before - 1);
    if (matters && rescue_scan_proves(scan, entry))
        scan->proven_index = entry->index;
    return true;
}

bool rescue_scan_is_done(const struct rescue_scan *scan)
{
    const uint64_t needed = scan->time_ms != 0 ? scan->before : scan->before - 1; /* rule 4 */
    return scan->before != 0 && MAX(scan->proven_index, scan->base_index) >= needed;
}
