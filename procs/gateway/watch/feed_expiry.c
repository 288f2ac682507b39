/* feed_expiry.c - see feed_private.h: tells watchers of the cache what has expired, on time.
 *
 * The worker removes expired entries some time after their deadlines, which gives a CHANGE_EXPIRED.
 * Watchers are told at the deadline, so the feed goes through the map's database "deadlines" as
 * time passes. Each reader remembers how far it is there (expired_due). It continues only in a
 * transaction in which it has read all changes. So the client's map is that of the transaction, and
 * the client was told of every entry whose removal it will not see.
 */
#include "procs/gateway/watch/feed_private.h"

#include "base/bytes.h"
#include "base/error.h"
#include "shm/map/map_error.h"
#include "shm/volatile.h"

#define EXPIRY_DUE_BYTES 8
#define EXPIRY_LAST_INDEX UINT16_MAX /* a due has 16 bits of an index */

uint64_t expiry_due_of(uint64_t now_ms)
{
    return now_ms != 0 ? cache_due(now_ms, EXPIRY_LAST_INDEX) : 0;
}

uint64_t expiry_due_now(const struct feed *feed)
{
    return expiry_due_of(feed_cluster_time_ms(feed));
}

bool expiry_was_told(const struct reading *reading, const struct change *change)
{
    const struct reader *reader = reading->reader;
    const bool is_live = reader->kind == READER_LIVE;
    if (change->kind == CHANGE_EXPIRED)
        return is_live && expiry_due_of(change->deadline_ms) <= reader->expired_due;
    return is_live ? cache_due(change->deadline_ms, change->index) <= reader->expired_due
                   : change->deadline_ms <= reading->state->now_ms;
}

/* The next deadline is that of the live watchers. A sweep may learn of an entry first. */
static void expiry_note_next(const struct reading *reading, uint64_t deadline_ms)
{
    if (reading->reader->kind == READER_LIVE)
        reading->feed->next_expiry_ms = deadline_ms;
}

/* A step ends only between different dues, because the reader remembers a due. */
static int expiry_on_record(struct reading *reading, uint64_t until_due, const MDB_val *key)
{
    const uint8_t *bytes = key->mv_data;
    if (key->mv_size <= EXPIRY_DUE_BYTES + SCOPE_BYTES)
        return E_CORRUPT;
    uint64_t due = bytes_get_key_u64(bytes);
    if (due > until_due || (due != reading->expired_due && reading_is_over(reading))) {
        reading->has_expired = due > until_due;
        expiry_note_next(reading, cache_due_deadline_ms(due));
        return E_CLOSED;
    }
    reading->expired_due = due;
    struct change change = {.of = CHANGE_OF_CACHE,
                            .kind = CHANGE_EXPIRED,
                            .key = slice_of(bytes + EXPIRY_DUE_BYTES + SCOPE_BYTES,
                                            key->mv_size - EXPIRY_DUE_BYTES - SCOPE_BYTES),
                            .deadline_ms = cache_due_deadline_ms(due)};
    memcpy(change.scope.id, bytes + EXPIRY_DUE_BYTES, SCOPE_BYTES);
    reading_add(reading, &change);
    return 0;
}

int expiry_read(struct reading *reading)
{
    const struct feed_state *state = reading->state;
    const uint64_t until_due = expiry_due_of(state->now_ms);
    uint8_t start[EXPIRY_DUE_BYTES];
    MDB_val key = {sizeof(start), start}, stored;
    MDB_cursor *cursor;
    reading->index = FEED_NEVER;
    reading->has_expired = true;
    expiry_note_next(reading, FEED_NEVER);
    bytes_put_key_u64(start, reading->expired_due + 1);
    int error = map_error_unless_done(
        "cursor", mdb_cursor_open(state->txn, map_database(state->map, MAP_DEADLINES), &cursor));
    if (error != 0)
        return error;
    int found = mdb_cursor_get(cursor, &key, &stored, MDB_SET_RANGE);
    while (found == 0 && error == 0) {
        error = expiry_on_record(reading, until_due, &key);
        if (error == 0)
            found = mdb_cursor_get(cursor, &key, &stored, MDB_NEXT);
    }
    mdb_cursor_close(cursor);
    if (error == 0 && found != MDB_NOTFOUND)
        error = map_error_unless_done("cursor", found);
    if (error != 0 && error != E_CLOSED)
        return error;
    if (reading->has_expired && reading->expired_due < until_due)
        reading->expired_due = until_due;
    return reading_end_index(reading);
}
