/* sealed.c - the records of the database "journals". */
#include "procs/cacheq/queues/sealed.h"

#include <string.h>

#include "base/check.h"
#include "base/model/journal.h"
#include "base/version.h"
#include "procs/cacheq/queues/queues.h"
#include "shm/map/map_error.h"
#include "shm/map/map_write.h"
#include "shm/records/queue_journals.h"

uint64_t sealed_record_cost(const MDB_val *stored)
{
    return stored->mv_size + QUEUE_JOB_BYTES;
}

static int sealed_put(struct cacheq *cacheq, MDB_txn *txn, MDB_val key, struct slice data)
{
    MDB_val stored = {data.len, (void *)data.data};

    cacheq->used_bytes += sealed_record_cost(&stored);
    return map_put(txn, cacheq->journals, &key, &stored, 0);
}

/* Moves the item's own part of its journal into a record. */
static int sealed_seal(struct cacheq *cacheq, MDB_txn *txn, struct queue_item *item)
{
    uint8_t bytes[QUEUE_JOURNAL_NAME_BYTES];
    struct slice rest = queue_item_journal(item), entry;
    struct journal_size size = {};

    journal_measure(rest, &size);
    int error =
        sealed_put(cacheq, txn, queue_part_key(bytes, item->journal_id, item->sealed_len), rest);
    while (error == 0 && journal_next(&rest, &entry)) {
        const struct slice identity = journal_identity(entry);
        if (identity.len > 0)
            error =
                sealed_put(cacheq, txn, queue_journal_name_key(bytes, item->journal_id, identity),
                           slice_text(""));
    }
    item->sealed_len += item->journal_len;
    item->sealed_steps += size.steps;
    item->sealed_signals += size.signals;
    item->sealed_signal_len += size.signal_bytes;
    item->data.len -= item->journal_len;
    item->journal_len = 0;
    return error;
}

int sealed_add_entry(struct cacheq *cacheq, const struct apply_context *context,
                     const struct scope *scope, struct queue_item *item, struct slice entry)
{
    if (entry.len == 0)
        return 0;
    CHECK(cacheq->item.len == item->data.len);
    CHECK(buf_append(&cacheq->item, entry.data, entry.len) == 0);
    item->data = buf_slice(&cacheq->item);
    item->journal_len += entry.len;
    if (item->journal_len <= SEALED_OWN_BYTES || context->level < LONG_JOURNALS_LEVEL)
        return 0;
    int error =
        item->journal_id == 0 ? queues_new_id(cacheq, context, scope, &item->journal_id) : 0;
    return error != 0 ? error : sealed_seal(cacheq, context->txn, item);
}

int sealed_has_entry(const struct cacheq *cacheq, MDB_txn *txn, const struct queue_item *item,
                     struct slice entry, bool *has_entry)
{
    const struct slice identity = journal_identity(entry);
    uint8_t bytes[QUEUE_JOURNAL_NAME_BYTES];

    *has_entry = journal_has(queue_item_journal(item), entry);
    if (*has_entry || item->journal_id == 0 || identity.len == 0)
        return 0;
    MDB_val key = queue_journal_name_key(bytes, item->journal_id, identity);
    int error = map_error_of(mdb_get(txn, cacheq->journals, &key, &(MDB_val){}));
    *has_entry = error == 0;
    return error == E_NOT_FOUND ? 0 : error;
}

int sealed_unfold(const struct cacheq *cacheq, MDB_txn *txn, const struct queue_item *item,
                  struct buf *out)
{
    struct queue_journal walk = {cacheq->map, txn, .item = item};
    struct slice part;

    if (item->sealed_len == 0)
        return 0;
    uint8_t *end = buf_reserve(out, item->sealed_len);
    CHECK(end != nullptr);
    uint8_t *at = end - item->journal_len;
    memmove(at + item->sealed_len, at, item->journal_len);
    while (walk.offset < item->sealed_len && queue_journal_next_part(&walk, &part)) {
        if (walk.offset > item->sealed_len)
            return E_CORRUPT;
        at = mempcpy(at, part.data, part.len);
    }
    out->len += item->sealed_len;
    return walk.error;
}

int sealed_get_first_value(const struct cacheq *cacheq, MDB_txn *txn, const struct queue_item *item,
                           struct buf *out)
{
    struct slice value = queue_item_value(item);

    int error = queue_journal_get_first(cacheq->map, txn, item, &value);
    CHECK(buf_append(out, value.data, value.len) == 0);
    return error == E_NOT_FOUND ? 0 : error;
}

int sealed_put_first_value(struct cacheq *cacheq, const struct apply_context *context,
                           const struct scope *scope, struct queue_item *item, struct slice value)
{
    uint8_t bytes[QUEUE_JOURNAL_NAME_BYTES];

    int error = queues_new_id(cacheq, context, scope, &item->journal_id);
    return error != 0 ? error
                      : sealed_put(cacheq, context->txn,
                                   queue_journal_first_key(bytes, item->journal_id), value);
}

int sealed_abandon(struct cacheq *cacheq, MDB_txn *txn, const struct queue_item *item)
{
    return item->journal_id != 0 ? queues_abandon(cacheq, txn, item->journal_id, 0, QUEUES_NO_LINE)
                                 : 0;
}

void sealed_forget(struct queue_item *item)
{
    item->journal_id = item->sealed_len = item->sealed_steps = 0;
    item->sealed_signals = item->sealed_signal_len = 0;
}
