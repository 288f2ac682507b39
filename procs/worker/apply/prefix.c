/* prefix.c - a step of a deletion by prefix. It seeks the first key each time instead of moving on
 * from a deleted one, where LMDB's cursors have had bugs. */
#include "procs/worker/apply/prefix.h"

#include <string.h>

#include "base/error.h"

struct prefix_first {
    size_t key_len; /* 0: no key has the prefix */
    size_t stored_len;
    uint8_t key[LIMIT_KEY_BYTES];
};

static int prefix_take_first(struct slice key, const MDB_val *stored, void *arg)
{
    struct prefix_first *first = arg;

    if (key.len == 0 || key.len > sizeof(first->key))
        return E_CORRUPT;
    memcpy(first->key, key.data, key.len);
    first->key_len = key.len;
    first->stored_len = stored->mv_size;
    return E_CLOSED;
}

int prefix_delete(const struct apply_context *context, const struct command *command,
                  MDB_dbi database, prefix_remove_fn *remove, void *arg,
                  struct worker_result *result)
{
    uint64_t deleted = 0, removed = 0, bytes = 0;
    struct prefix_first first;

    for (;; removed++) {
        bool counts = true;
        first.key_len = 0;
        int error = key_scan(context->txn, database, &command->scope, command->prefix,
                             slice_of(NULL, 0), prefix_take_first, &first);
        if (error != 0)
            return error;
        if (first.key_len == 0 || removed == PREFIX_STEP_KEYS || bytes >= PREFIX_STEP_BYTES)
            break;
        bytes += first.key_len + first.stored_len;
        apply_copies(context, first.key_len + first.stored_len + PREFIX_KEY_COST_BYTES);
        error = remove(arg, context, command, slice_of(first.key, first.key_len), &counts);
        if (error != 0)
            return error;
        deleted += counts;
    }
    apply_keeps(context, bytes + removed * PREFIX_KEY_COST_BYTES);
    if (first.key_len > 0 && context->is_transaction) {
        result->error = E_TRANSACTION_TOO_LARGE;
        return 0;
    }
    const uint8_t has_more = first.key_len > 0;
    worker_result_add_u64(result, deleted);
    worker_result_add(result, slice_of(&has_more, 1));
    return 0;
}
