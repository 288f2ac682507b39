/* transaction.c - recognizes parts of transactions, and encodes their lists. */
#include "ipc/transaction.h"

#include "base/check.h"

bool transaction_allows(int operation)
{
    const struct command_row *row = command_row(operation);

    return row != NULL && row->runs == COMMAND_RUNS_CALL;
}

bool transaction_calls(struct slice command, struct slice *list)
{
    const int operation = command_operation(command);
    struct command decoded;

    if ((operation != COMMAND_TRANSACTION && operation != COMMAND_EACH) ||
        command_decode(&decoded, command) != 0)
        return false;
    *list = decoded.calls;
    return true;
}

bool transaction_is_possible(struct slice command)
{
    int operation = command_operation(command);

    if (command_is_wrapper(operation))
        return command_operation(command_inner(command)) == COMMAND_TRANSACTION;
    return operation == COMMAND_TRANSACTION || operation == COMMAND_PIECE_RUN;
}

unsigned transaction_workers(const struct entry *entry)
{
    unsigned workers = 0;

    if (entry->part_count == 1)
        return 0;
    for (uint32_t i = 0; i < entry->part_count; i++) {
        if (!transaction_is_possible(entry->parts[i].command))
            return 0;
        workers |= PROC_WORKER_BIT(entry->parts[i].worker);
    }
    return workers;
}

void transaction_pack(struct pack *pack, const struct scope *scope, uint64_t limit_bytes,
                      const struct gather_buf *calls)
{
    pack_array(pack, 4);
    pack_u64(pack, COMMAND_TRANSACTION);
    pack_bytes(pack, slice_of(scope->id, SCOPE_BYTES));
    pack_u64(pack, limit_bytes);
    pack_gather(pack, calls);
}

bool transaction_next(struct slice *list, struct slice *element)
{
    struct unpack unpack;

    if (list->len == 0)
        return false;
    unpack_init(&unpack, *list);
    *element = unpack_bytes(&unpack);
    if (unpack.error != 0)
        return false;
    *list = slice_of(unpack.at, (size_t)(unpack.end - unpack.at));
    return true;
}

void transaction_refusal_encode(struct buf *out, const struct transaction_refusal *refusal)
{
    struct pack pack;

    pack_init(&pack, out);
    pack_u64(&pack, refusal->call);
    pack_bytes(&pack, refusal->detail);
    CHECK(pack_result(&pack) == 0);
}

int transaction_refusal_decode(struct transaction_refusal *refusal, struct slice bytes)
{
    struct unpack unpack;

    unpack_init(&unpack, bytes);
    refusal->call = unpack_u64(&unpack);
    refusal->detail = unpack_bytes(&unpack);
    return unpack_end(&unpack);
}
