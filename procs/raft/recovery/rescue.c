/* rescue.c - copies a snapshot and the entries after it into a new cluster. */
#include "procs/raft/recovery/rescue.h"

#include <errno.h>
#include <stdlib.h>
#include <sys/param.h>

#include "base/backup/rescue_space.h"
#include "base/check.h"
#include "base/clock.h"
#include "base/error.h"
#include "base/log.h"
#include "base/model/token.h"
#include "base/node/root_scope_file.h"
#include "base/os/file.h"
#include "base/os/spool.h"
#include "ipc/entry.h"
#include "procs/raft/history/rescue_archive.h"
#include "procs/raft/history/rescue_source.h"
#include "procs/raft/members/level.h"
#include "procs/raft/members/recovery_id.h"

#define RESCUE_WRITE_BYTES (2u << 20) /* bytes of entries in one sync */

struct rescue {
    struct rescue_source source;   /* a history, */
    struct rescue_archive archive; /* or an archive */
    struct recovery recovery;
    struct rescue_mark mark;
    struct level level;
    uint64_t term;       /* the highest in the new log, also of overridden entries */
    size_t queued_bytes; /* bytes queued since the last sync */
};

struct rescue_mark rescue_mark_of(const struct snapshot *snapshot)
{
    return (struct rescue_mark){.last = {snapshot->index, snapshot->term},
                                .level = snapshot->level,
                                .time_ms = snapshot->stamp_ms};
}

int rescue_begin(struct recovery *recovery, struct process *process, const struct snapshot *from)
{
    uint8_t cluster[WAL_CLUSTER_BYTES];
    recovery_id_make_rescue(cluster, from->cluster);
    return recovery_begin(recovery, process, from, cluster);
}

int rescue_end(struct recovery *recovery, const struct rescue_mark *mark, int error)
{
    char date[CLOCK_RFC3339_BYTES];
    if (error == 0 && (error = rescue_mark_store(recovery->log, mark)) != 0)
        LOG_ERROR("anew_failed", LOG_STR("path", recovery->log), LOG_ERRNO(errno));
    error = recovery_end(recovery, error);
    error = error != 0 ? error : recovery_finish(&recovery->process->paths);
    clock_format_rfc3339(mark->time_ms + (uint64_t)mark->date_shift_ms, date);
    if (error == 0)
        LOG_INFO("rescue_prepared", LOG_STR("source", recovery->process->founding.rescue),
                 LOG_U64("before", mark->last.index + 1), LOG_STR("date", date),
                 LOG_U64("entries", mark->last.index - recovery->to.index));
    return error;
}

/* ---- a snapshot, and entries ---- */

static int rescue_take_parts(struct rescue *rescue, const int fds[PROC_WORKER_COUNT])
{
    int error = 0;
    for (unsigned i = 0; i < PROC_WORKER_COUNT && error == 0; i++)
        error = recovery_parts_take(&rescue->recovery.parts, SNAPSHOT_PROC(i), fds[i]);
    if (error == E_TRUNCATED || error == E_CORRUPT)
        return rescue_refuse(RESCUE_DAMAGED, rescue->recovery.process->founding.rescue,
                             "the snapshot of index %lu does not match its manifest",
                             rescue->recovery.to.index);
    return error != 0 ? error : recovery_begin_log(&rescue->recovery, rescue->term);
}

/* On a full disk, the log would wait for ever. */
static int rescue_sync(struct rescue *rescue)
{
    struct recovery *recovery = &rescue->recovery;
    const int error =
        spool_check_space(recovery->log, rescue->queued_bytes, recovery->parts.reserve_bytes);
    rescue->queued_bytes = 0;
    if (error != 0)
        LOG_ERROR("anew_failed", LOG_STR("path", recovery->log), LOG_CAUSE(error, errno));
    else
        recovery_sync_log(recovery);
    return error;
}

/* The new cluster has members of its own, so member changes become empty entries. */
static int rescue_append(const struct wal_entry *from, uint64_t stamp_ms, void *arg)
{
    struct rescue *rescue = arg;
    struct wal *wal = rescue->recovery.wal;
    const struct wal_entry empty = {.index = from->index, .term = from->term, .kind = WAL_EMPTY};
    wal_begin_write(wal, ++rescue->recovery.write);
    if (from->term > rescue->term) {
        rescue->term = from->term;
        wal_add_hard_state(wal, from->term, 0);
    }
    wal_add_entry(wal, from->kind == WAL_COMMAND ? from : &empty);
    wal_end_write(wal);
    level_note_end(&rescue->level, from->index - 1);
    if (from->kind == WAL_COMMAND)
        level_note(&rescue->level, from->index, entry_level(from->payload));
    rescue->mark.last = (struct wal_entry_id){from->index, from->term};
    rescue->mark.time_ms = MAX(rescue->mark.time_ms, stamp_ms);
    rescue->queued_bytes += WAL_ENTRY_HEAD_BYTES + from->payload.len;
    return rescue->queued_bytes >= RESCUE_WRITE_BYTES ? rescue_sync(rescue) : 0;
}

static int rescue_begin_at(struct rescue *rescue, struct process *process,
                           const struct snapshot *base, int64_t date_shift_ms)
{
    rescue->mark = rescue_mark_of(base);
    rescue->mark.date_shift_ms = date_shift_ms;
    rescue->term = base->term;
    level_note(&rescue->level, base->index, base->level);
    return rescue_begin(&rescue->recovery, process, base);
}

static int rescue_end_at(struct rescue *rescue, uint64_t before, int error)
{
    error = error != 0 ? error : rescue_sync(rescue);
    CHECK(error != 0 || rescue->mark.last.index == before - 1);
    rescue->mark.level = level_at(&rescue->level, UINT64_MAX);
    return rescue_end(&rescue->recovery, &rescue->mark, error);
}

/* ---- from a history ---- */

/* So that insid warns if rootPrefix is not that of the source. */
static void rescue_copy_root_scope(const struct rescue *rescue)
{
    char path[PATH_JOIN_BYTES];
    struct buf text;
    buf_init(&text, 2 * SCOPE_BYTES + 1);
    if (file_read(&text, root_scope_file_path(path, rescue->source.node_folder)) == 0) {
        root_scope_file_path(path, rescue->recovery.process->paths.data);
        (void)file_replace(path, buf_slice(&text)); /* the warning is no more than a help */
    }
    buf_fini(&text);
}

static int rescue_make(struct rescue *rescue, struct process *process)
{
    struct rescue_source *source = &rescue->source;
    int error = rescue_begin_at(rescue, process, &source->base, source->date_shift_ms);
    error = error != 0 ? error : rescue_take_parts(rescue, source->fds);
    error = error != 0 ? error : rescue_source_read(source, rescue_append, rescue);
    error = rescue_end_at(rescue, source->before, error);
    if (error == 0)
        rescue_copy_root_scope(rescue);
    return error;
}

int rescue_from_history(struct process *process)
{
    struct rescue *rescue = mem_alloc(sizeof(*rescue));
    struct rescue_point point;
    CHECK(rescue_point_parse(&point, process->founding.before) == 0); /* insid has checked it */
    rescue->source.node_folder = process->founding.rescue;
    rescue->source.progress = recovery_progress;
    rescue->source.arg = process;
    int error = rescue_source_open(&rescue->source, &point);
    if (error == 0)
        LOG_INFO("rescue_point_found", LOG_U64("before", rescue->source.before));
    error = error != 0 ? error : rescue_source_check_space(&rescue->source, process->paths.data);
    error = error != 0 ? error : rescue_make(rescue, process);
    rescue_source_close(&rescue->source);
    free(rescue);
    return error;
}

/* ---- from an archive ---- */

static int rescue_make_of_archive(struct rescue *rescue, struct process *process)
{
    struct rescue_archive *source = &rescue->archive;
    const int fds[PROC_WORKER_COUNT] = {source->fd, source->fd, source->fd};
    const uint64_t bytes = snapshot_bytes(&source->base);
    const struct rescue_sizes sizes = {.snapshot_bytes = bytes,
                                       .log_bytes = source->log_bytes,
                                       .data_bytes = bytes + source->log_bytes};
    LOG_INFO("rescue_point_found", LOG_U64("before", source->before));
    int error = rescue_space_check(process->paths.data, process->founding.rescue, sizes);
    if (error != 0)
        return error;
    error = rescue_begin_at(rescue, process, &source->base, source->date_shift_ms);
    recovery_seek_root_scope(&rescue->recovery);
    error = error != 0 ? error : rescue_take_parts(rescue, fds);
    error = error != 0 ? error : rescue_archive_read(source, rescue_append, rescue);
    error = rescue_end_at(rescue, source->before, error);
    if (error == 0)
        recovery_store_root_scope(&rescue->recovery);
    return error;
}

int rescue_from_archive(struct process *process)
{
    struct rescue *rescue = mem_alloc(sizeof(*rescue));
    struct rescue_archive *source = &rescue->archive;
    int error = rescue_archive_open(source, process->founding.rescue);
    error = error != 0 ? error : rescue_archive_find(source, process->founding.before);
    error = error != 0 ? error : rescue_make_of_archive(rescue, process);
    if (source->last_index != 0)
        error = rescue_refuse_late(process->founding.rescue, source->last_index, source->detail);
    else if (source->reason)
        error = rescue_refuse(source->reason, process->founding.rescue, "%s", source->detail);
    rescue_archive_close(source);
    free(rescue);
    return error;
}
