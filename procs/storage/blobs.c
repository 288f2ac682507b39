/* blobs.c - the commands of blobs (layout: shm/records/blobs.h).
 *
 * BLOB_BEGIN opens an upload, which its index names. It refuses early what BLOB_PUT would refuse
 * now, and charges the announced length to the scope. BLOB_PIECE adds pieces in any order, and
 * renews the upload's time to live. BLOB_PUT brings the last piece, decides the conditions, and
 * gives the content to the key. A blob of one piece needs only BLOB_PUT.
 *
 * BLOB_BEGIN_HEADERS and BLOB_PUT_HEADERS do the same for a blob with stored headers.
 */
#include "procs/storage/blobs.h"

#include <string.h>

#include "base/error.h"
#include "procs/storage/blobs_loose.h"
#include "shm/map/map_write.h"

#define BLOBS_RECORD_BYTES 160 /* charge for a blob's records; part of the replicated state */

/* Changes what a scope is charged. E_QUOTA_EXCEEDED: nothing was changed. */
static int blobs_charge(const struct apply_context *context, const struct scope *scope,
                        uint64_t old_bytes, uint64_t new_bytes)
{
    uint64_t quota_left;

    if (new_bytes <= old_bytes)
        return usage_refund(context, scope, QUOTA_BLOBS, old_bytes - new_bytes);
    int error = usage_quota_left(context, scope, QUOTA_BLOBS, &quota_left);
    if (error == 0 && new_bytes - old_bytes > quota_left)
        return E_QUOTA_EXCEEDED;
    return error != 0 ? error : usage_charge(context, scope, QUOTA_BLOBS, new_bytes - old_bytes);
}

/* Returns the bytes that a blob counts against its scope's quota. */
static uint64_t blobs_cost(struct slice key, const struct blob_view *blob)
{
    const size_t headers = blob->type.len + blob->disposition.len + blob->cache_control.len;
    return blob->index == 0 ? 0 : BLOBS_RECORD_BYTES + key.len + headers + blob->bytes;
}

/* The blob that the command would store. */
static struct blob_view blobs_describe(const struct apply_context *context,
                                       const struct command *command, uint64_t content)
{
    return (struct blob_view){.index = context->index,
                              .content = content,
                              .bytes = command->blob_bytes,
                              .type = command->content_type,
                              .disposition = command->content_disposition,
                              .cache_control = command->cache_control};
}

/* Finds the blob that the command would replace or delete. E_PRECONDITION. */
static int blobs_find_old(const struct storage *storage, MDB_txn *txn,
                          const struct command *command, struct blob_view *old)
{
    int error = blob_get(storage->map, txn, &command->scope, command->key, old);
    if (error != 0 && error != E_NOT_FOUND)
        return error;
    return blobs_check_tags(command, old->index);
}

int blobs_check_tags(const struct command *command, uint64_t index)
{
    if (command->if_match.len > 0 && !blob_tags_match(command->if_match, index))
        return E_PRECONDITION;
    return blob_tags_match(command->if_none_match, index) ? E_PRECONDITION : 0;
}

/* E_PIECES_LOST: the upload was dropped, or its time is over. */
static int blobs_find_upload(const struct storage *storage, MDB_txn *txn,
                             const struct command *command, struct loose *upload)
{
    *upload = (struct loose){.content = {command->scope, command->pieces}};
    int error = loose_get(storage, txn, upload);
    if (error == E_NOT_FOUND || (error == 0 && upload->state != LOOSE_UPLOAD))
        return E_PIECES_LOST;
    return error;
}

static int blobs_begin(struct storage *storage, const struct apply_context *context,
                       const struct command *command)
{
    const struct blob_view blob = blobs_describe(context, command, context->index);
    const struct loose upload = {.content = {command->scope, context->index},
                                 .state = LOOSE_UPLOAD,
                                 .due_ms = context->stamp_ms + command->ttl_ms,
                                 .charged_bytes = blobs_cost(command->key, &blob)};
    struct blob_view old;

    int error = blobs_find_old(storage, context->txn, command, &old);
    if (error == 0)
        error = blobs_charge(context, &command->scope, 0, upload.charged_bytes);
    return error != 0 ? error : loose_add(storage, context->txn, &upload);
}

static int blobs_add_piece(struct storage *storage, const struct apply_context *context,
                           const struct command *command)
{
    struct loose upload;

    int error = blobs_find_upload(storage, context->txn, command, &upload);
    if (error != 0)
        return error;
    struct loose grown = upload;
    grown.due_ms = context->stamp_ms + command->ttl_ms;
    grown.bytes += command->value.len;
    if (grown.bytes > upload.charged_bytes) {
        grown.charged_bytes = grown.bytes;
        error = blobs_charge(context, &command->scope, upload.charged_bytes, grown.bytes);
    }
    if (error == 0)
        error = blob_piece_put(storage->map, context->txn, &upload.content, command->blob_bytes,
                               command->value);
    if (error == 0)
        error = loose_forget(storage, context->txn, &upload);
    return error != 0 ? error : loose_add(storage, context->txn, &grown);
}

static int blobs_put(struct storage *storage, const struct apply_context *context,
                     const struct command *command)
{
    struct loose upload = {.content = {command->scope, context->index}};
    struct blob_view old;

    int error = blobs_find_old(storage, context->txn, command, &old);
    if (error == 0 && command->pieces != 0)
        error = blobs_find_upload(storage, context->txn, command, &upload);
    if (error != 0)
        return error;
    if (upload.bytes + command->value.len != command->blob_bytes)
        return E_PIECES_LOST;
    const struct blob_view blob = blobs_describe(context, command, upload.content.id);
    const struct blob_content replaced = {command->scope, old.content};
    error = blobs_charge(context, &command->scope,
                         upload.charged_bytes + blobs_cost(command->key, &old),
                         blobs_cost(command->key, &blob));
    if (error == 0)
        error =
            blob_piece_put(storage->map, context->txn, &upload.content, blob.bytes, command->value);
    if (error == 0 && command->pieces != 0)
        error = loose_forget(storage, context->txn, &upload);
    if (error == 0 && old.index != 0)
        error = loose_adopt(storage, context, &replaced, old.bytes, true);
    return error != 0 ? error
                      : blob_put(storage->map, context->txn, &command->scope, command->key, &blob);
}

static int blobs_drop(struct storage *storage, const struct apply_context *context,
                      const struct command *command)
{
    struct loose upload;

    int error = blobs_find_upload(storage, context->txn, command, &upload);
    return error != 0 ? error : loose_discard(storage, context, &upload);
}

static int blobs_delete(struct storage *storage, const struct apply_context *context,
                        const struct command *command)
{
    uint8_t bytes[KEY_SCOPED_BYTES];
    MDB_val key = {key_scoped(bytes, &command->scope, command->key), bytes};
    struct blob_view old;

    int error = blobs_find_old(storage, context->txn, command, &old);
    if (error != 0 || old.index == 0)
        return error;
    const struct blob_content deleted = {command->scope, old.content};
    error = blobs_charge(context, &command->scope, blobs_cost(command->key, &old), 0);
    if (error == 0)
        error = map_delete(context->txn, map_database(storage->map, MAP_BLOBS), &key);
    return error != 0 ? error : loose_adopt(storage, context, &deleted, old.bytes, false);
}

/* Returns the command's outcome, or an error of the map. */
static int blobs_run(struct storage *storage, const struct apply_context *context,
                     const struct command *command)
{
    switch (command->operation) {
    case COMMAND_BLOB_BEGIN:
    case COMMAND_BLOB_BEGIN_HEADERS:
        return blobs_begin(storage, context, command);
    case COMMAND_BLOB_PIECE:
        return blobs_add_piece(storage, context, command);
    case COMMAND_BLOB_PUT:
    case COMMAND_BLOB_PUT_HEADERS:
        return blobs_put(storage, context, command);
    case COMMAND_BLOB_DROP:
        return blobs_drop(storage, context, command);
    case COMMAND_BLOB_DELETE:
        return blobs_delete(storage, context, command);
    default:
        storage->blob_sweeps++;
        return 0;
    }
}

/* Every command also sweeps more than it can add, so garbage cannot pile up under load. */
static int blobs_apply(struct storage *storage, const struct apply_context *context,
                       struct command *command, struct worker_result *result)
{
    int error = blobs_run(storage, context, command);
    if (error == E_IO || error == E_CORRUPT)
        return error;
    result->error = error;
    if (error == E_QUOTA_EXCEEDED)
        usage_refuse(QUOTA_BLOBS, result);
    return loose_sweep(storage, context);
}

const struct storage_command blobs_commands[] = {
    {COMMAND_BLOB_BEGIN, blobs_apply},
    {COMMAND_BLOB_PIECE, blobs_apply},
    {COMMAND_BLOB_PUT, blobs_apply},
    {COMMAND_BLOB_DROP, blobs_apply},
    {COMMAND_BLOB_DELETE, blobs_apply},
    {COMMAND_BLOB_SWEEP, blobs_apply},
    {COMMAND_BLOB_BEGIN_HEADERS, blobs_apply},
    {COMMAND_BLOB_PUT_HEADERS, blobs_apply},
    {0, NULL},
};

int blobs_load(struct storage *storage, const struct map *map, MDB_txn *txn)
{
    storage->map = map;
    storage->blob_loose = map_database(map, MAP_BLOB_LOOSE);
    storage->blob_dues = map_database(map, MAP_BLOB_DUES);
    return loose_find_due(storage, txn);
}

int blobs_remove_some(struct storage *storage, MDB_txn *txn, const struct scope *scope,
                      struct scope_purge *step, bool *is_empty)
{
    uint8_t first[LIMIT_KEY_BYTES];
    int error = 0;

    for (*is_empty = false; error == 0 && !scope_purge_is_over(step); step->removed++) {
        MDB_val key = {SCOPE_BYTES, (void *)scope->id}, stored;
        error = key_seek(txn, map_database(storage->map, MAP_BLOBS), MDB_SET_RANGE, &key, &stored);
        if (error == 0 && (key.mv_size <= SCOPE_BYTES || key.mv_size > KEY_SCOPED_BYTES))
            return E_CORRUPT;
        *is_empty = error != 0 || memcmp(key.mv_data, scope->id, SCOPE_BYTES) != 0;
        if (*is_empty)
            return error == E_NOT_FOUND ? 0 : error;
        const struct command command = {.scope = *scope, .key = {first, key.mv_size - SCOPE_BYTES}};
        memcpy(first, (const uint8_t *)key.mv_data + SCOPE_BYTES, command.key.len);
        error = blobs_delete(storage, storage->purge, &command);
    }
    return error;
}
