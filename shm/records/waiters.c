/* waiters.c - decodes a waiter, and walks the live waiters of a line. */
#include "shm/records/waiters.h"

#include "base/bytes.h"
#include "base/error.h"
#include "shm/map/map_error.h"

int waiter_view_of(const MDB_val *key, const MDB_val *stored, struct waiter_view *out)
{
    const uint8_t *place = key->mv_data, *record = stored->mv_data;

    if (key->mv_size != WAITER_KEY_BYTES || stored->mv_size < WAITER_HEAD_BYTES)
        return E_CORRUPT;
    *out = (struct waiter_view){
        .line = bytes_get_key_u64(place),
        .number = bytes_get_key_u64(place + 8),
        .session = bytes_get_u64(record),
        .sequence = bytes_get_u64(record + 8),
        .deadline_ms = bytes_get_u64(record + 16),
        .params = slice_of(record + WAITER_HEAD_BYTES, stored->mv_size - WAITER_HEAD_BYTES)};
    return 0;
}

/* A session keeps its record for as long as it has a waiter. */
static int waiters_check_live(const struct waiters_reader *reader, const struct waiter_view *waiter,
                              bool *is_live)
{
    uint8_t bytes[8];
    MDB_val key = {sizeof(bytes), bytes}, stored;

    bytes_put_key_u64(bytes, waiter->session);
    int error = map_error_of(mdb_get(reader->txn, reader->waiting, &key, &stored));
    if (error == E_NOT_FOUND || (error == 0 && stored.mv_size != 8))
        return E_CORRUPT;
    *is_live = error == 0 && waiter->deadline_ms > reader->now_ms &&
               bytes_get_u64(stored.mv_data) + reader->lease_ms > reader->now_ms;
    return error;
}

int waiters_scan(const struct waiters_reader *reader, uint64_t line, waiter_visit_fn *visit,
                 void *arg)
{
    uint8_t bytes[8];
    MDB_val key = {sizeof(bytes), bytes}, stored;
    MDB_cursor *cursor;

    bytes_put_key_u64(bytes, line);
    int error = map_error_of(mdb_cursor_open(reader->txn, reader->waiters, &cursor));
    if (error != 0)
        return error;
    for (MDB_cursor_op move = MDB_SET_RANGE; error == 0; move = MDB_NEXT) {
        struct waiter_view waiter;
        bool is_live = false;
        error = map_error_of(mdb_cursor_get(cursor, &key, &stored, move));
        if (error != 0 || key.mv_size < sizeof(bytes) || bytes_get_key_u64(key.mv_data) != line)
            break;
        error = waiter_view_of(&key, &stored, &waiter);
        if (error == 0)
            error = waiters_check_live(reader, &waiter, &is_live);
        if (is_live)
            visit(&waiter, arg);
    }
    mdb_cursor_close(cursor);
    return error == E_NOT_FOUND ? 0 : error;
}
