/* worker_streams_snapshot.c - snapshots in the streams: asks workers for their parts, and has
 * workers load a snapshot when they lack entries that the log no longer holds. */
#include <string.h>

#include "base/check.h"
#include "base/error.h"
#include "base/log.h"
#include "procs/raft/workers/worker_streams.h"

/* ---- making snapshots -------------------------------------------------------------------------
 */

/* A worker gets no entry above the snapshot's index before it was asked for its part. */
uint64_t worker_stream_limit(const struct worker_stream *stream)
{
    const struct worker_streams *streams = stream->owner;
    bool waits = stream->part == WORKER_PART_DUE && streams->snapshot.index < streams->commit_index;
    return waits ? streams->snapshot.index : streams->commit_index;
}

void worker_stream_ask_part(struct worker_stream *stream)
{
    const struct worker_streams *streams = stream->owner;
    const struct worker_cursor *cursor = &stream->cursor;
    if (stream->part != WORKER_PART_DUE || cursor->next_index <= streams->snapshot.index ||
        !worker_cursor_has_room(cursor))
        return;
    worker_stream_tell(stream); /* the part is of exactly this index */
    const char *path = streams->snapshot.paths[PROC_WORKER_SLOT(stream->worker)];
    const struct msg_snapshot_make make = {.index = streams->snapshot.index,
                                           .reserve_bytes = streams->snapshot.reserve_bytes,
                                           .path = slice_text(path)};
    worker_stream_check_sent(msg_snapshot_make_send(stream->link, &make));
    stream->part = WORKER_PART_ASKED;
}

bool worker_streams_begin_snapshot(struct worker_streams *streams,
                                   const struct worker_streams_snapshot *snapshot)
{
    const uint64_t index = snapshot->index;
    CHECK(streams->snapshot.index == 0 && index > 0 && index <= streams->commit_index);
    /* Workers may have applied more than this node knows to be committed, until a new leader has
     * announced as much as the last one. */
    for (unsigned i = 0; i < PROC_WORKER_COUNT; i++)
        if (!streams->list[i].cursor.is_flowing || streams->list[i].cursor.next_index > index + 1)
            return false;
    streams->snapshot = *snapshot;
    for (unsigned i = 0; i < PROC_WORKER_COUNT; i++)
        streams->list[i].part = WORKER_PART_DUE;
    loop_run_again(streams->loop);
    return true;
}

static void worker_stream_end_part(struct worker_stream *stream,
                                   const struct msg_snapshot_made *made)
{
    struct worker_streams *streams = stream->owner;
    stream->part = WORKER_PART_NONE;
    streams->hooks.part_made(streams->hooks.arg, stream->worker, made);
}

void worker_stream_lose_part(struct worker_stream *stream)
{
    const struct msg_snapshot_made lost = {.index = stream->owner->snapshot.index,
                                           .error = E_PEER_DOWN};
    if (stream->part != WORKER_PART_NONE)
        worker_stream_end_part(stream, &lost);
}

void worker_stream_on_made(struct worker_stream *stream, struct unpack *body)
{
    struct msg_snapshot_made made;
    if (msg_snapshot_made_decode(&made, body) != 0)
        return;
    if (stream->part == WORKER_PART_ASKED && made.index == stream->owner->snapshot.index)
        worker_stream_end_part(stream, &made); /* otherwise it was dropped before */
}

void worker_streams_end_snapshot(struct worker_streams *streams)
{
    const struct msg_snapshot_drop drop = {streams->snapshot.index};
    for (unsigned i = 0; i < PROC_WORKER_COUNT; i++) {
        struct worker_stream *stream = &streams->list[i];
        if (stream->part == WORKER_PART_ASKED)
            worker_stream_check_sent(msg_snapshot_drop_send(stream->link, &drop));
        stream->part = WORKER_PART_NONE;
    }
    streams->snapshot.index = 0;
}

/* ---- loading snapshots ------------------------------------------------------------------------
 */

void worker_stream_load(struct worker_stream *stream)
{
    struct worker_streams *streams = stream->owner;
    uint64_t applied_index = stream->cursor.applied_index;
    struct msg_snapshot_load load;
    worker_cursor_down(&stream->cursor);
    worker_stream_lose_part(stream);
    stream->lacks_snapshot =
        !streams->hooks.choose(streams->hooks.arg, stream->worker, applied_index, &load);
    if (stream->lacks_snapshot || stream->loads_index == load.index)
        return;
    stream->loads_index = load.index;
    worker_cursor_load(&stream->cursor, load.index);
    LOG_INFO("worker_sent_to_load", LOG_STR("worker", proc_name(stream->worker)),
             LOG_U64("applied_index", applied_index), LOG_U64("snapshot_index", load.index));
    worker_stream_check_sent(msg_snapshot_load_send(stream->link, &load));
}

void worker_stream_on_loaded(struct worker_stream *stream, struct unpack *body)
{
    struct worker_streams *streams = stream->owner;
    struct msg_snapshot_loaded loaded;
    if (msg_snapshot_loaded_decode(&loaded, body) != 0 || loaded.index != stream->loads_index)
        return; /* of a snapshot that is no longer wanted */
    stream->loads_index = 0;
    stream->lacks_snapshot = loaded.error != 0;
    streams->hooks.loaded(streams->hooks.arg, stream->worker, loaded.index, (int)loaded.error);
}

void worker_streams_offer_snapshot(struct worker_streams *streams)
{
    for (unsigned i = 0; i < PROC_WORKER_COUNT; i++)
        if (streams->list[i].lacks_snapshot)
            worker_stream_load(&streams->list[i]);
}

bool worker_streams_lacks_snapshot(const struct worker_streams *streams)
{
    bool lacks = false;
    for (unsigned i = 0; i < PROC_WORKER_COUNT; i++)
        lacks |= streams->list[i].lacks_snapshot;
    return lacks;
}

bool worker_streams_rebuild(struct worker_streams *streams, enum proc worker,
                            uint64_t checkpoint_index)
{
    struct worker_stream *stream = &streams->list[PROC_WORKER_SLOT(worker)];
    if (!stream->cursor.is_flowing || stream->checkpoint_index < checkpoint_index)
        return false;
    /* Its siblings may have stored a wrong outcome because of it, and it would copy that again. */
    const bool shares = board_read_shared(streams->board, worker) != 0;
    for (unsigned i = 0; i < PROC_WORKER_COUNT; i++) {
        struct worker_stream *each = &streams->list[i];
        bool has_state = each->cursor.is_flowing && each->cursor.reported_index > 0;
        if (each != stream && !(shares && has_state))
            continue;
        worker_stream_check_sent(msg_rebuild_send(each->link));
        worker_cursor_down(&each->cursor);
        worker_stream_lose_part(each);
    }
    worker_streams_judge(streams);
    return true;
}

/* A worker that is down finds out when it resumes that its state ends before the log. A worker that
 * came while the log was being reset has found out already. */
void worker_streams_install(struct worker_streams *streams, uint64_t index)
{
    for (unsigned i = 0; i < PROC_WORKER_COUNT; i++) {
        struct worker_stream *stream = &streams->list[i];
        struct worker_cursor *cursor = &stream->cursor;
        bool has_it = cursor->is_flowing && cursor->applied_index >= index;
        bool is_there = cursor->is_flowing || stream->lacks_snapshot || stream->loads_index != 0;
        if (has_it)
            continue;
        worker_cursor_install(cursor, index);
        if (is_there)
            worker_stream_load(stream);
    }
    worker_streams_judge(streams);
}

/* ---- status -----------------------------------------------------------------------------------
 */

struct worker_streams_status worker_streams_status(const struct worker_streams *streams,
                                                   enum proc worker)
{
    const struct worker_stream *stream = &streams->list[PROC_WORKER_SLOT(worker)];
    return (struct worker_streams_status){.applied_index = stream->cursor.applied_index,
                                          .state_hash = stream->state_hash,
                                          .is_known = stream->cursor.next_index > 0};
}
