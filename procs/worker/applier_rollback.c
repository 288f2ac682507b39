/* applier_rollback.c - takes back the open transaction. LMDB restores the map, and what the worker
 * keeps in memory is loaded from there, as after a restart. */
#include "base/check.h"
#include "ipc/transaction.h"
#include "procs/worker/applier.h"

bool applier_can_rehearse(struct slice command)
{
    const int operation = command_operation(command_inner(command));

    return operation == COMMAND_TRANSACTION || transaction_allows(operation) ||
           operation == COMMAND_QUEUE_POP || operation == COMMAND_QUEUE_TAKE_ONCE ||
           operation == COMMAND_LOCK_ACQUIRE_ONCE;
}

static int applier_rewind(struct applier *applier, MDB_txn *txn)
{
    const struct worker_kind *kind = applier->kind;

    keyed_rewind(&applier->keyed, applier->last_index);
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
