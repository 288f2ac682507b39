/* applier_turn.c - what a command can ask of the applier while it is applied (worker_kind.h). */
#include "base/check.h"
#include "base/error.h"
#include "procs/worker/applier.h"
#include "shm/board.h"

#define APPLIER_FINALS_FIRST 16
#define APPLIER_MISSING_LEVEL 3 /* from which E_KEY_MISSING exists */

bool worker_turn_waits(const struct worker_turn *turn, uint64_t session, uint64_t sequence)
{
    return sessions_wait(turn->applier->sessions, session, sequence);
}

struct session_result applier_shorten(const struct session_result *result, struct slice brief)
{
    return brief.len == 0 ? *result : (struct session_result){result->index, E_BRIEF, brief};
}

static int applier_finish(const struct worker_turn *turn, uint64_t session, uint64_t sequence,
                          int error, struct slice detail, struct slice brief)
{
    const struct session_result result = {.index = turn->index, .error = error, .detail = detail};
    const struct session_result kept = applier_shorten(&result, brief);
    struct applier *applier = turn->applier;

    int failed = sessions_finish(applier->sessions, session, sequence, &kept);
    if (failed != 0)
        return failed;
    if (applier->final_count == applier->final_capacity)
        applier->finals = mem_grow(applier->finals, &applier->final_capacity,
                                   sizeof(applier->finals[0]), APPLIER_FINALS_FIRST);
    applier->finals[applier->final_count++] =
        (struct applier_final){session, sequence, error, applier->final_details.len, detail.len};
    CHECK(buf_append(&applier->final_details, detail.data, detail.len) == 0);
    return 0;
}

int worker_turn_finish(const struct worker_turn *turn, uint64_t session, uint64_t sequence,
                       int error, struct slice detail)
{
    return applier_finish(turn, session, sequence, error, detail, slice_of(NULL, 0));
}

int worker_turn_finish_brief(const struct worker_turn *turn, uint64_t session, uint64_t sequence,
                             struct slice detail, struct slice brief)
{
    return applier_finish(turn, session, sequence, 0, detail, brief);
}

void applier_final(const struct applier *applier, unsigned number, uint64_t *session,
                   uint64_t *sequence, struct session_result *result)
{
    const struct applier_final *final = &applier->finals[number];

    CHECK(number < applier->final_count);
    *session = final->session;
    *sequence = final->sequence;
    *result = (struct session_result){.index = applier->last_index, .error = final->error};
    if (final->detail_len > 0)
        result->detail =
            slice_of(applier->final_details.data + final->detail_at, final->detail_len);
}

int worker_turn_changed(const struct worker_turn *turn, struct change *change)
{
    change->index = turn->index;
    turn->applier->bytes += change->key.len;
    if (change->value.len <= CHANGE_VALUE_BYTES)
        turn->applier->bytes += change->value.len;
    return changes_add(&turn->applier->changes, turn->txn, change);
}

int worker_turn_missing(const struct worker_turn *turn)
{
    return turn->level >= APPLIER_MISSING_LEVEL ? E_KEY_MISSING : E_CONFLICT;
}

void worker_turn_copies(const struct worker_turn *turn, uint64_t bytes)
{
    struct applier *applier = turn->applier;

    applier->copying_bytes += bytes;
    if (applier->board != NULL)
        board_write_copying(applier->board, applier->kind->proc, turn->index,
                            applier->copying_bytes);
}
