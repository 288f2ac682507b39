/* applier_rollback.c - applies entries so that a refused part leaves no trace.
 *
 * LMDB can only abort a whole transaction. It restores the map, and what the worker keeps in memory
 * is loaded from there, as after a restart. Then the earlier entries of the batch are applied
 * again, from copies. A commit follows before the next part, so no entry is redone twice. */
#include "base/check.h"
#include "ipc/transaction.h"
#include "procs/worker/applier.h"

bool applier_can_rehearse(struct slice command)
{
    const struct command_row *row = command_row(command_operation(command_inner(command)));

    return row != NULL && (row->runs == COMMAND_RUNS_CALL || row->runs == COMMAND_RUNS_ALONE);
}

static int applier_rewind(struct applier *applier, MDB_txn *txn)
{
    const struct worker_kind *kind = applier->kind;

    usage_rewind(&applier->usage);
    idempotency_rewind(&applier->keyed, applier->last_index);
    int error = sessions_rewind(applier->sessions, txn);
    if (error == 0 && applier->pieces.count != applier->began.piece_commands) {
        pieces_free(&applier->pieces);
        error = pieces_load(&applier->pieces, applier->map, txn);
    }
    if (error == 0 && applier_has_changes(applier))
        error = changes_load(&applier->changes, applier->map, txn);
    if (error == 0 && kind->rewind != NULL)
        error = kind->rewind(kind->arg, applier->map, txn);
    return error;
}

int applier_roll_back(struct applier *applier)
{
    const struct applier_mark *began = &applier->began;
    MDB_txn *txn;

    CHECK(applier->txn != NULL);
    map_write_abort(applier->map);
    applier->txn = NULL;
    applier->entries = 0;
    applier->bytes = 0;
    applier->last_index = began->last_index;
    applier->last_stamp_ms = began->last_stamp_ms;
    applier->state_hash = began->state_hash;
    applier->checkpoint_index = began->checkpoint_index;
    applier->checkpoint_hash = began->checkpoint_hash;
    int error = map_write_begin(applier->map, &txn);
    if (error != 0)
        return error;
    error = applier_rewind(applier, txn);
    map_write_abort(applier->map);
    return error;
}

/* ---- applying ---- */

static int applier_note_outcome(struct applier *applier, const struct msg_apply *entry)
{
    if (entry->workers == 0)
        return 0;
    return outcomes_add(&applier->outcomes, applier->txn, applier_siblings(applier, entry),
                        entry->index, applier->part.state == PART_ACCEPTED);
}

/* Takes back the last entry, whose part was refused. The caller already has the results of the
 * others, and they come out the same (I2). */
static int applier_undo(struct applier *applier)
{
    const unsigned earlier_entries = applier->entries - 1;
    const struct part refused = applier->part;

    part_init(&applier->part);
    int error = applier_roll_back(applier);
    for (; error == 0 && applier->redo.first != NULL; backlog_pop(&applier->redo)) {
        error = applier_rehearse(applier, &applier->redo.first->apply);
        if (error == 0)
            error = applier_note_outcome(applier, &applier->redo.first->apply);
    }
    CHECK(error != 0 || applier->entries == earlier_entries);
    part_free(&applier->part);
    applier->part = refused;
    applier->part.state = PART_ROLLED_BACK;
    return error;
}

/* Only a transaction that began with a part keeps copies, so plain writes alone pay nothing. */
static void applier_keep_copy(struct applier *applier, const struct msg_apply *entry)
{
    const bool begins = applier->entries == 1 && applier->part.state == PART_ACCEPTED;

    if ((begins || applier->redo.first != NULL) && applier_can_rehearse(entry->command))
        backlog_push(&applier->redo, &(struct backlog_item){.type = MSG_APPLY, .apply = *entry});
    else
        backlog_clear(&applier->redo);
}

bool applier_must_commit(const struct applier *applier, struct slice command)
{
    return applier->txn != NULL && applier->redo.first == NULL && transaction_is_possible(command);
}

static int applier_conclude(struct applier *applier, const struct msg_apply *entry, bool is_vetoed,
                            struct session_result *result)
{
    part_reset(&applier->part);
    int error = applier_try(applier, entry, result);
    if (is_vetoed)
        part_veto(&applier->part);
    if (error == 0 && applier->part.state == PART_REFUSED) {
        error = applier_undo(applier);
        if (error == 0)
            error = applier_try(applier, entry, result);
    }
    if (error != 0 || result->index == 0)
        return error;
    applier_keep_copy(applier, entry);
    return applier_note_outcome(applier, entry);
}

int applier_apply(struct applier *applier, const struct msg_apply *entry,
                  struct session_result *result)
{
    return applier_conclude(applier, entry, false, result);
}

int applier_veto(struct applier *applier, const struct msg_apply *entry,
                 struct session_result *result)
{
    return applier_conclude(applier, entry, true, result);
}

unsigned applier_siblings(const struct applier *applier, const struct msg_apply *entry)
{
    return entry->workers & ~PROC_WORKER_BIT(applier->kind->proc);
}

int applier_rehearse(struct applier *applier, const struct msg_apply *entry)
{
    struct session_result result;

    part_reset(&applier->part);
    return applier_try(applier, entry, &result);
}
