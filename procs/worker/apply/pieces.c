/* pieces.c - see pieces.h, whose rules are cited by number. */
#include "procs/worker/apply/pieces.h"

#include <stdlib.h>
#include <string.h>

#include "base/bytes.h"
#include "base/check.h"
#include "base/error.h"
#include "shm/map/map_ahead.h"
#include "shm/map/map_error.h"
#include "shm/map/map_write.h"

#define PIECES_HEAD_KEY_BYTES 8
#define PIECE_KEY_BYTES 16
#define PIECES_HEAD_BYTES 24

/* ---- records ---- */

static MDB_val pieces_key(uint8_t bytes[PIECE_KEY_BYTES], uint64_t id, uint64_t offset)
{
    bytes_put_key_u64(bytes, id);
    bytes_put_key_u64(bytes + PIECES_HEAD_KEY_BYTES, offset);
    return (MDB_val){PIECE_KEY_BYTES, bytes};
}

static int pieces_store_head(const struct pieces *pieces, MDB_txn *txn,
                             const struct pieces_command *command)
{
    uint8_t key_bytes[PIECES_HEAD_KEY_BYTES], bytes[PIECES_HEAD_BYTES];
    MDB_val key = {sizeof(key_bytes), key_bytes}, value = {sizeof(bytes), bytes};
    bytes_put_key_u64(key_bytes, command->id);
    bytes_put_u64(bytes, command->total_bytes);
    bytes_put_u64(bytes + 8, command->received_bytes);
    bytes_put_u64(bytes + 16, command->last_stamp_ms);
    return map_put(txn, pieces->database, &key, &value, 0);
}

static int pieces_load_head(struct pieces *pieces, const MDB_val *key, const MDB_val *value)
{
    const uint8_t *bytes = value->mv_data;
    if (value->mv_size != PIECES_HEAD_BYTES || pieces->count == PIECES_COMMANDS)
        return E_CORRUPT;
    const struct pieces_command command = {.id = bytes_get_key_u64(key->mv_data),
                                           .total_bytes = bytes_get_u64(bytes),
                                           .received_bytes = bytes_get_u64(bytes + 8),
                                           .last_stamp_ms = bytes_get_u64(bytes + 16)};
    pieces->commands[pieces->count++] = command;
    pieces->reserved_bytes += command.total_bytes;
    return 0;
}

int pieces_load(struct pieces *pieces, const struct map *map, MDB_txn *txn)
{
    MDB_cursor *cursor;
    MDB_val key, value;
    *pieces = (struct pieces){.database = map_database(map, MAP_PIECES)};
    int error = map_error_unless_done("cursor", mdb_cursor_open(txn, pieces->database, &cursor));
    if (error != 0)
        return error;
    int found = mdb_cursor_get(cursor, &key, &value, MDB_FIRST);
    while (found == 0 && error == 0) {
        if (key.mv_size == PIECES_HEAD_KEY_BYTES)
            error = pieces_load_head(pieces, &key, &value);
        found = mdb_cursor_get(cursor, &key, &value, MDB_NEXT);
    }
    mdb_cursor_close(cursor);
    if (error == 0 && found != MDB_NOTFOUND)
        error = map_error_unless_done("cursor", found);
    return error;
}

void pieces_free(struct pieces *pieces)
{
    for (unsigned i = 0; i < pieces->count; i++)
        free(pieces->commands[i].gathered);
    pieces->count = 0;
    pieces_release(pieces);
}

/* ---- commands that are not complete ---- */

static struct pieces_command *pieces_find(struct pieces *pieces, uint64_t id)
{
    for (unsigned i = 0; i < pieces->count; i++)
        if (pieces->commands[i].id == id)
            return &pieces->commands[i];
    return NULL;
}

/* Removes the records. Pieces that never arrived have none. */
static int pieces_forget(struct pieces *pieces, MDB_txn *txn, struct pieces_command *command)
{
    uint8_t bytes[PIECE_KEY_BYTES];
    MDB_val head = {PIECES_HEAD_KEY_BYTES, bytes};
    const struct pieces_command gone = *command;
    unsigned at = (unsigned)(command - pieces->commands);
    pieces->reserved_bytes -= gone.total_bytes;
    pieces->gathered_bytes -= gone.gathered != NULL ? gone.total_bytes : 0;
    free(gone.gathered);
    pieces->count--;
    memmove(command, command + 1, (pieces->count - at) * sizeof(*command));
    for (uint64_t offset = 0; offset < gone.total_bytes; offset += COMMAND_PIECE_BYTES) {
        MDB_val key = pieces_key(bytes, gone.id, offset);
        int error = map_delete_any(txn, pieces->database, &key);
        if (error != 0)
            return error;
    }
    bytes_put_key_u64(bytes, gone.id);
    return map_delete(txn, pieces->database, &head);
}

int pieces_drop(struct pieces *pieces, MDB_txn *txn, uint64_t id, uint64_t stamp_ms)
{
    int error = 0;
    for (unsigned i = pieces->count; i-- > 0 && error == 0;) {
        struct pieces_command *command = &pieces->commands[i];
        bool is_idle = stamp_ms >= command->last_stamp_ms + PIECES_IDLE_MS;
        if (id != 0 ? command->id == id : is_idle)
            error = pieces_forget(pieces, txn, command);
    }
    return error;
}

/* worker_may_write needs twice the size of a command free. The missing pieces need their size only
 * once. An eighth more is for other writes that come before the command is applied. */
uint64_t pieces_needed_bytes(const struct pieces *pieces)
{
    uint64_t largest = 0, missing = 0;
    for (unsigned i = 0; i < pieces->count; i++) {
        const struct pieces_command *command = &pieces->commands[i];
        largest = command->total_bytes > largest ? command->total_bytes : largest;
        missing += command->total_bytes - command->received_bytes;
    }
    return largest + largest / 8 + missing / 2;
}

/* ---- pieces ---- */

/* All pieces except the last have the same length, so none overlaps another. */
static bool pieces_is_whole(const struct command *piece)
{
    uint64_t rest = piece->total_bytes - piece->offset;
    return piece->pieces != 0 && piece->offset % COMMAND_PIECE_BYTES == 0 &&
           piece->value.len == (rest < COMMAND_PIECE_BYTES ? rest : COMMAND_PIECE_BYTES);
}

/* Rules 1 and 4. *out is NULL if the command would exceed a bound. */
static int pieces_begin(struct pieces *pieces, MDB_txn *txn, const struct command *piece,
                        uint64_t stamp_ms, struct pieces_command **out)
{
    *out = NULL;
    int error = pieces_drop(pieces, txn, 0, stamp_ms);
    if (error != 0 || pieces->count == PIECES_COMMANDS ||
        pieces->reserved_bytes + piece->total_bytes > PIECES_BYTES)
        return error;
    *out = &pieces->commands[pieces->count++];
    **out = (struct pieces_command){.id = piece->pieces, .total_bytes = piece->total_bytes};
    pieces->reserved_bytes += piece->total_bytes;
    if (pieces->gathered_bytes + piece->total_bytes <= PIECES_GATHERED_BYTES) {
        (*out)->gathered = mem_resize(NULL, piece->total_bytes);
        pieces->gathered_bytes += piece->total_bytes;
    }
    return 0;
}

static int pieces_store(struct pieces *pieces, MDB_txn *txn, const struct command *piece,
                        int *outcome)
{
    uint8_t bytes[PIECE_KEY_BYTES];
    MDB_val key = pieces_key(bytes, piece->pieces, piece->offset);
    MDB_val value = {piece->value.len, (void *)piece->value.data};
    int error = map_put(txn, pieces->database, &key, &value, MDB_NOOVERWRITE);
    if (error != E_EXISTS)
        return error;
    *outcome = E_BAD_COMMAND; /* rule 2 */
    return 0;
}

int pieces_put(struct pieces *pieces, MDB_txn *txn, const struct command *piece, uint64_t stamp_ms,
               int *outcome)
{
    struct pieces_command *command = pieces_find(pieces, piece->pieces);
    int error = 0;
    if (!pieces_is_whole(piece) || (command && command->total_bytes != piece->total_bytes)) {
        *outcome = E_BAD_COMMAND;
        return 0;
    }
    if (!command)
        error = pieces_begin(pieces, txn, piece, stamp_ms, &command);
    if (error != 0 || !command) {
        *outcome = E_BUSY;
        return error;
    }
    error = pieces_store(pieces, txn, piece, outcome);
    if (error != 0 || *outcome != 0)
        return error;
    if (command->gathered != NULL)
        memcpy(command->gathered + piece->offset, piece->value.data, piece->value.len);
    command->received_bytes += piece->value.len;
    command->last_stamp_ms = stamp_ms;
    return pieces_store_head(pieces, txn, command);
}

/* ---- the joined command ---- */

static int pieces_read(struct pieces *pieces, MDB_txn *txn, const struct pieces_command *command,
                       uint8_t *out)
{
    uint8_t bytes[PIECE_KEY_BYTES];
    for (uint64_t offset = 0; offset < command->total_bytes; offset += COMMAND_PIECE_BYTES) {
        MDB_val key = pieces_key(bytes, command->id, offset), value = {0, NULL};
        int error = map_error_unless_done("get", mdb_get(txn, pieces->database, &key, &value));
        if (error != 0)
            return error;
        if (value.mv_size > command->total_bytes - offset)
            return E_CORRUPT;
        map_ahead_value(value.mv_data, value.mv_size);
        memcpy(out + offset, value.mv_data, value.mv_size);
    }
    return 0;
}

void pieces_release(struct pieces *pieces)
{
    free(pieces->joined);
    pieces->joined = NULL;
}

int pieces_join(struct pieces *pieces, MDB_txn *txn, const struct command *run, struct slice *out,
                int *outcome)
{
    struct pieces_command *command = pieces_find(pieces, run->pieces);
    if (!command || command->total_bytes != run->total_bytes ||
        command->received_bytes != command->total_bytes) {
        *outcome = E_PIECES_LOST;
        return 0;
    }
    pieces_release(pieces);
    *out = slice_of(command->gathered, command->total_bytes);
    if (command->gathered == NULL) {
        out->data = pieces->joined = mem_resize(NULL, command->total_bytes);
        int error = pieces_read(pieces, txn, command, pieces->joined);
        if (error != 0)
            return error;
    } else {
        pieces->joined = command->gathered;
        pieces->gathered_bytes -= command->total_bytes;
        command->gathered = NULL;
    }
    return pieces_forget(pieces, txn, command);
}
