/* transaction.c - see transaction.h. */
#include "ipc/transaction.h"

#include "base/check.h"

bool transaction_allows(int operation)
{
    switch (operation) {
    case COMMAND_VALUE_SET:
    case COMMAND_VALUE_DELETE:
    case COMMAND_VALUE_BATCH_SET:
    case COMMAND_VALUE_BATCH_DELETE:
    case COMMAND_VALUE_SETNX:
    case COMMAND_VALUE_CAS:
    case COMMAND_VALUE_BUMP:
    case COMMAND_VALUE_BUMP_EXACT:
    case COMMAND_VALUE_APPEND:
    case COMMAND_VALUE_GET:
    case COMMAND_VALUE_CHECK:
    case COMMAND_VALUE_MATCH:
    case COMMAND_VALUE_DELETE_PREFIX:
    case COMMAND_CACHE_SET:
    case COMMAND_CACHE_DELETE:
    case COMMAND_CACHE_SETNX:
    case COMMAND_CACHE_CAS:
    case COMMAND_CACHE_BUMP:
    case COMMAND_CACHE_BUMP_EXACT:
    case COMMAND_CACHE_GET:
    case COMMAND_CACHE_CHECK:
    case COMMAND_CACHE_TOUCH:
    case COMMAND_CACHE_DELETE_PREFIX:
    case COMMAND_ATOMIC_NEW:
    case COMMAND_ATOMIC_NEW_AT:
    case COMMAND_ATOMIC_ADD:
    case COMMAND_ATOMIC_ADD_EXACT:
    case COMMAND_ATOMIC_DELETE:
    case COMMAND_ATOMIC_GET:
    case COMMAND_ATOMIC_CHECK:
    case COMMAND_ATOMIC_DELETE_PREFIX:
    case COMMAND_QUEUE_NEW:
    case COMMAND_QUEUE_SET:
    case COMMAND_QUEUE_DELETE:
    case COMMAND_QUEUE_PUSH:
    case COMMAND_QUEUE_DELAY:
    case COMMAND_QUEUE_TAKE:
    case COMMAND_QUEUE_ACK:
    case COMMAND_QUEUE_NACK:
    case COMMAND_QUEUE_NACK_REFUND:
    case COMMAND_QUEUE_EXTEND:
    case COMMAND_QUEUE_LENGTH:
    case COMMAND_QUEUE_PEEK:
    case COMMAND_LOCK_ACQUIRE:
    case COMMAND_LOCK_RENEW:
    case COMMAND_LOCK_RELEASE:
    case COMMAND_LOCK_CHECK:
    case COMMAND_EVENT_PUBLISH:
    case COMMAND_EVENT_PUBLISH_AT:
    case COMMAND_QUOTA_SET:
        return true;
    default:
        return false;
    }
}

bool transaction_is_possible(struct slice command)
{
    int operation = command_operation(command);

    if (operation == COMMAND_KEYED)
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
