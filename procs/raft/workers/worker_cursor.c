/* worker_cursor.c - counts what a state worker was sent and has applied. */
#include "procs/raft/workers/worker_cursor.h"

#include <string.h>

#include "base/check.h"
#include "procs/raft/members/recovery_id.h"

void worker_cursor_init(struct worker_cursor *cursor, uint64_t last_index)
{
    *cursor = (struct worker_cursor){.ceiling = last_index};
}

static void worker_cursor_forget(struct worker_cursor *cursor)
{
    cursor->head = cursor->count = 0;
    cursor->flying_bytes = 0;
    cursor->flying_heavy_bytes = 0;
}

/* Advances an applied index past the entries that are known not to be for the worker. */
static uint64_t worker_cursor_pass(const struct worker_cursor *cursor, uint64_t index)
{
    bool passes = index >= cursor->reported_index && index < cursor->applied_index;
    return passes ? cursor->applied_index : index;
}

/* An empty state belongs to any log. */
static enum worker_verdict worker_cursor_judge(const struct worker_cursor *cursor,
                                               const struct msg_resume *resume,
                                               const uint8_t lineage[RAFT_LINEAGE_BYTES],
                                               uint64_t first_index)
{
    static const uint8_t none[RAFT_LINEAGE_BYTES];
    bool is_empty = resume->applied_index == 0 && memcmp(resume->lineage, none, sizeof(none)) == 0;
    if (first_index > 1 && recovery_id_replaces(lineage, resume->lineage))
        return WORKER_BEHIND; /* the log continues from a snapshot with this worker's state */
    if (!is_empty && memcmp(resume->lineage, lineage, RAFT_LINEAGE_BYTES) != 0)
        return WORKER_FOREIGN;
    if (resume->applied_index > cursor->ceiling)
        return WORKER_FOREIGN;
    return worker_cursor_pass(cursor, resume->applied_index) + 1 >= first_index ? WORKER_FITS
                                                                                : WORKER_BEHIND;
}

enum worker_verdict worker_cursor_resume(struct worker_cursor *cursor,
                                         const struct msg_resume *resume,
                                         const uint8_t lineage[RAFT_LINEAGE_BYTES],
                                         uint64_t first_index, uint64_t now_ns)
{
    worker_cursor_down(cursor);
    enum worker_verdict verdict = worker_cursor_judge(cursor, resume, lineage, first_index);
    if (verdict == WORKER_FOREIGN)
        return verdict;
    cursor->applied_index = worker_cursor_pass(cursor, resume->applied_index);
    cursor->reported_index = cursor->notified_index = resume->applied_index;
    cursor->next_index = cursor->applied_index + 1;
    cursor->is_flowing = verdict == WORKER_FITS;
    cursor->progress_ns = now_ns;
    return verdict;
}

void worker_cursor_install(struct worker_cursor *cursor, uint64_t index)
{
    worker_cursor_down(cursor);
    cursor->ceiling = index;
}

void worker_cursor_load(struct worker_cursor *cursor, uint64_t index)
{
    if (index > cursor->ceiling)
        cursor->ceiling = index;
}

void worker_cursor_down(struct worker_cursor *cursor)
{
    cursor->is_flowing = false;
    worker_cursor_forget(cursor);
}

bool worker_cursor_window_is_open(const struct worker_cursor *cursor)
{
    return cursor->is_flowing && cursor->flying_bytes < RAFT_WORKER_WINDOW_BYTES &&
           cursor->count < WORKER_BATCHES_MAX;
}

/* Everything before the first batch in flight is applied. */
static void worker_cursor_settle(struct worker_cursor *cursor)
{
    uint64_t done_index =
        cursor->count > 0 ? cursor->batches[cursor->head].after_index : cursor->next_index - 1;
    cursor->applied_index =
        done_index > cursor->reported_index ? done_index : cursor->reported_index;
}

void worker_cursor_skipped(struct worker_cursor *cursor, uint64_t last_index)
{
    CHECK(cursor->is_flowing && last_index >= cursor->next_index);
    cursor->next_index = last_index + 1;
    worker_cursor_settle(cursor);
}

void worker_cursor_sent(struct worker_cursor *cursor, const struct worker_batch *batch,
                        uint64_t now_ns)
{
    CHECK(cursor->is_flowing && cursor->count < WORKER_BATCHES_MAX);
    CHECK(batch->last_index + 1 >= cursor->next_index &&
          batch->last_index > cursor->notified_index);
    if (cursor->count == 0)
        cursor->progress_ns = now_ns;
    uint32_t at = (cursor->head + cursor->count++) % WORKER_BATCHES_MAX;
    cursor->batches[at] = *batch;
    cursor->batches[at].after_index = cursor->next_index - 1;
    cursor->flying_bytes += batch->bytes;
    cursor->flying_heavy_bytes += batch->heavy_bytes;
    cursor->next_index = batch->last_index + 1;
    cursor->notified_index = batch->last_index;
    if (batch->last_index > cursor->ceiling)
        cursor->ceiling = batch->last_index;
}

bool worker_cursor_applied(struct worker_cursor *cursor, uint64_t index, uint64_t now_ns)
{
    if (!cursor->is_flowing || index < cursor->reported_index || index > cursor->notified_index)
        return false;
    while (cursor->count > 0 && cursor->batches[cursor->head].last_index <= index) {
        cursor->flying_bytes -= cursor->batches[cursor->head].bytes;
        cursor->flying_heavy_bytes -= cursor->batches[cursor->head].heavy_bytes;
        cursor->head = (cursor->head + 1) % WORKER_BATCHES_MAX;
        cursor->count--;
    }
    cursor->reported_index = index;
    cursor->progress_ns = now_ns;
    worker_cursor_settle(cursor);
    return true;
}

uint64_t worker_cursor_stalls_ns(const struct worker_cursor *cursor, uint64_t limit_ns,
                                 uint64_t copied_bytes)
{
    uint64_t heavy_bytes = cursor->flying_heavy_bytes + copied_bytes;

    return cursor->count > 0
               ? cursor->progress_ns + limit_ns + heavy_bytes * WORKER_HEAVY_NS_PER_BYTE
               : 0;
}
