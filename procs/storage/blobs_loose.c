/* blobs_loose.c - the records of loose contents, and the sweep that removes their pieces. */
#include "procs/storage/blobs_loose.h"

#include <string.h>
#include <sys/param.h>

#include "base/bytes.h"
#include "base/error.h"
#include "base/model/share.h"
#include "base/version.h"
#include "shm/map/map_error.h"
#include "shm/map/map_write.h"

#define LOOSE_RECORD_BYTES 32
#define LOOSE_DUE_KEY_BYTES (8 + BLOB_CONTENT_KEY_BYTES)
#define LOOSE_META_KEPT "blob_kept_bytes"

struct loose_keys {
    uint8_t bytes[LOOSE_DUE_KEY_BYTES];
    MDB_val due, record;
};

static void loose_keys_init(struct loose_keys *keys, const struct loose *loose)
{
    bytes_put_key_u64(keys->bytes, loose->due_ms);
    blob_content_key(keys->bytes + 8, &loose->content);
    keys->due = (MDB_val){LOOSE_DUE_KEY_BYTES, keys->bytes};
    keys->record = (MDB_val){BLOB_CONTENT_KEY_BYTES, keys->bytes + 8};
}

int loose_get(const struct storage *storage, MDB_txn *txn, struct loose *loose)
{
    struct loose_keys keys;
    MDB_val stored;

    loose_keys_init(&keys, loose);
    int error = map_error_of(mdb_get(txn, storage->blob_loose, &keys.record, &stored));
    if (error != 0)
        return error;
    if (stored.mv_size != LOOSE_RECORD_BYTES)
        return E_CORRUPT;
    const uint8_t *record = stored.mv_data;
    loose->due_ms = bytes_get_u64(record);
    loose->state = (enum loose_state)bytes_get_u64(record + 8);
    loose->bytes = bytes_get_u64(record + 16);
    loose->charged_bytes = bytes_get_u64(record + 24);
    return 0;
}

/* Finds the content that is due first. Without one, out->due_ms is UINT64_MAX. */
static int loose_first(const struct storage *storage, MDB_txn *txn, struct loose *out)
{
    MDB_val key, stored;

    *out = (struct loose){.due_ms = UINT64_MAX};
    int error = key_seek(txn, storage->blob_dues, MDB_FIRST, &key, &stored);
    if (error != 0)
        return error == E_NOT_FOUND ? 0 : error;
    if (key.mv_size != LOOSE_DUE_KEY_BYTES)
        return E_CORRUPT;
    const uint8_t *content = (const uint8_t *)key.mv_data + 8;
    memcpy(out->content.scope.id, content, SCOPE_BYTES);
    out->content.id = bytes_get_key_u64(content + SCOPE_BYTES);
    error = loose_get(storage, txn, out);
    return error == E_NOT_FOUND ? E_CORRUPT : error;
}

int loose_find_due(struct storage *storage, MDB_txn *txn)
{
    struct loose first;

    int error = loose_first(storage, txn, &first);
    storage->blob_due_ms = first.due_ms;
    return error;
}

int loose_add(struct storage *storage, MDB_txn *txn, const struct loose *loose)
{
    uint8_t record[LOOSE_RECORD_BYTES];
    MDB_val stored = {sizeof(record), record}, nothing = {0, record};
    struct loose_keys keys;

    loose_keys_init(&keys, loose);
    bytes_put_u64(record, loose->due_ms);
    bytes_put_u64(record + 8, loose->state);
    bytes_put_u64(record + 16, loose->bytes);
    bytes_put_u64(record + 24, loose->charged_bytes);
    int error = map_put(txn, storage->blob_loose, &keys.record, &stored, 0);
    if (error == 0)
        error = map_put(txn, storage->blob_dues, &keys.due, &nothing, 0);
    return error != 0 ? error : loose_find_due(storage, txn);
}

int loose_forget(struct storage *storage, MDB_txn *txn, const struct loose *loose)
{
    struct loose_keys keys;

    loose_keys_init(&keys, loose);
    int error = map_delete(txn, storage->blob_loose, &keys.record);
    if (error == 0)
        error = map_delete(txn, storage->blob_dues, &keys.due);
    return error != 0 ? error : loose_find_due(storage, txn);
}

/* Refunds the quota that a content was charged. */
static int loose_refund(const struct storage *storage, const struct apply_context *context,
                        const struct loose *loose)
{
    uint64_t kept_bytes;

    if (loose->state == LOOSE_UPLOAD)
        return usage_refund(context, &loose->content.scope, QUOTA_BLOBS, loose->charged_bytes);
    int error = map_meta_get(storage->map, context->txn, LOOSE_META_KEPT, &kept_bytes);
    if (error != 0)
        return error;
    return map_meta_put(storage->map, context->txn, LOOSE_META_KEPT, kept_bytes - loose->bytes);
}

int loose_discard(struct storage *storage, const struct apply_context *context, struct loose *loose)
{
    int error = loose_refund(storage, context, loose);
    if (error == 0)
        error = loose_forget(storage, context->txn, loose);
    *loose = (struct loose){.content = loose->content, .state = LOOSE_GARBAGE};
    return error != 0 ? error : loose_add(storage, context->txn, loose);
}

/* E_NOT_FOUND: the content has no more pieces. */
static int loose_remove_pieces(const struct storage *storage, MDB_txn *txn,
                               const struct blob_content *content, struct scope_purge *step)
{
    int error = 0;

    while (error == 0 && !scope_purge_is_over(step)) {
        size_t bytes = 0;
        error = blob_piece_remove(storage->map, txn, content, &bytes);
        step->removed++;
        step->bytes += bytes;
    }
    return error;
}

/* Adds the size of the scope's loose contents to *bytes, until that exceeds most_bytes. A content
 * counts as at least one piece, so that this reads few records. */
static int loose_count_scope(const struct storage *storage, MDB_txn *txn, const struct scope *scope,
                             uint64_t most_bytes, uint64_t *bytes)
{
    struct loose loose = {.content.scope = *scope};

    for (; *bytes <= most_bytes; loose.content.id++) {
        struct loose_keys keys;
        MDB_val stored;
        loose_keys_init(&keys, &loose);
        int error = key_seek(txn, storage->blob_loose, MDB_SET_RANGE, &keys.record, &stored);
        if (error != 0 || memcmp(keys.record.mv_data, scope->id, SCOPE_BYTES) != 0)
            return error == E_NOT_FOUND ? 0 : error;
        loose.content.id = bytes_get_key_u64((const uint8_t *)keys.record.mv_data + SCOPE_BYTES);
        error = loose_get(storage, txn, &loose);
        if (error != 0)
            return error;
        *bytes += MAX(loose.bytes, BLOB_READ_BYTES);
    }
    return 0;
}

int loose_adopt(struct storage *storage, const struct apply_context *context,
                const struct blob_content *content, uint64_t bytes, bool is_replaced)
{
    struct loose loose = {.content = *content, .state = LOOSE_GARBAGE, .bytes = bytes};
    const struct share share = context->level >= LOOSE_SHARE_LEVEL
                                   ? share_of(LOOSE_KEPT_BYTES)
                                   : (struct share){.limit = LOOSE_KEPT_BYTES};
    const bool is_wanted = is_replaced && bytes > BLOB_READ_BYTES;
    uint64_t kept_bytes, scope_bytes = bytes;

    int error = map_meta_get(storage->map, context->txn, LOOSE_META_KEPT, &kept_bytes);
    if (error == 0 && is_wanted && kept_bytes + bytes > share.limit)
        error =
            loose_count_scope(storage, context->txn, &content->scope, share.little, &scope_bytes);
    if (error == 0 && is_wanted && share_admits(share, kept_bytes + bytes, scope_bytes)) {
        loose.state = LOOSE_KEPT;
        loose.due_ms = context->stamp_ms + LOOSE_KEPT_MS;
        error = map_meta_put(storage->map, context->txn, LOOSE_META_KEPT, kept_bytes + bytes);
    }
    return error != 0 ? error : loose_add(storage, context->txn, &loose);
}

int loose_sweep(struct storage *storage, const struct apply_context *context)
{
    struct scope_purge step = {0};
    struct loose loose;
    int error = 0;

    while (error == 0 && storage->blob_due_ms <= context->stamp_ms && !scope_purge_is_over(&step)) {
        error = loose_first(storage, context->txn, &loose);
        if (error == 0 && loose.state != LOOSE_GARBAGE)
            error = loose_discard(storage, context, &loose);
        if (error == 0)
            error = loose_remove_pieces(storage, context->txn, &loose.content, &step);
        if (error == E_NOT_FOUND)
            error = loose_forget(storage, context->txn, &loose);
    }
    return error;
}
