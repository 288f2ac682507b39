/* prefix.h - deletes the keys with a prefix, as many as one entry may.
 *
 * The limits are a part of the log's format, because they decide what a command deletes. A step
 * counts the bytes of values too: a snapshot in progress copies each record that changes.
 */
#ifndef INSI_PROCS_WORKER_APPLY_PREFIX_H
#define INSI_PROCS_WORKER_APPLY_PREFIX_H

#include "procs/worker/apply/apply.h"

#define PREFIX_STEP_KEYS 5000
#define PREFIX_STEP_BYTES (8u << 20) /* key and value bytes; the last value may exceed it */
#define PREFIX_KEY_COST_BYTES 256    /* overhead of a key in kept_bytes, besides its record */

/* Removes the record of a key of the command's scope, and reports the change. *counts is false if
 * clients no longer saw the key. */
typedef int prefix_remove_fn(void *arg, const struct apply_context *context,
                             const struct command *command, struct slice key, bool *counts);

/* Applies a ..._DELETE_PREFIX to a database. A call of
 * a transaction that would leave keys results in E_TRANSACTION_TOO_LARGE. E_IO, E_CORRUPT. */
int prefix_delete(const struct apply_context *context, const struct command *command,
                  MDB_dbi database, prefix_remove_fn *remove, void *arg,
                  struct worker_result *result);

#endif
