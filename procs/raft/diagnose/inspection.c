/* inspection.c - collects the facts of situation.h. */
#include "procs/raft/diagnose/inspection.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <unistd.h>

#include "base/error.h"
#include "base/node/root_scope_file.h"
#include "ipc/entry.h"
#include "procs/raft/diagnose/aside.h"
#include "procs/raft/history/history_folder.h"
#include "procs/raft/members/found_once.h"
#include "procs/raft/members/group.h"
#include "procs/raft/members/recovery_id.h"
#include "procs/raft/recovery/survivors.h"
#include "procs/raft/rejoin/rejoin.h"
#include "procs/raft/snapshots/snapshot_store.h"
#include "procs/raft/start/rescue_mark.h"
#include "procs/raft/wal/wal_cursor.h"
#include "procs/raft/wal/wal_meta.h"
#include "procs/raft/wal/wal_salvage.h"
#include "procs/raft/wal/wal_segment.h"
#include "shm/pages/board.h"

static void inspection_drop_line(enum log_level, const char *, void *)
{
}

/* ---- a running node ---- */

/* An insid that starts at this moment waits for the lock. */
static bool inspection_is_locked(const struct node_paths *paths)
{
    char path[PATH_JOIN_BYTES];
    const int fd = open(path_join(path, paths->data, "lock"), O_RDONLY | O_CLOEXEC);
    if (fd < 0)
        return false;
    const bool is_locked = flock(fd, LOCK_SH | LOCK_NB) != 0 && errno == EWOULDBLOCK;
    close(fd);
    return is_locked;
}

static void inspection_read_board(struct inspection *out, const struct node_paths *paths)
{
    struct board_lease lease;
    struct board *board;
    out->node = INSPECTION_RUNS_UNSEEN;
    if (board_open(&board, paths->board, false) != 0)
        return;
    if (board_read_lease(board, &lease) == 0) {
        const bool waits = lease.role == BOARD_ROLE_STARTING ||
                           lease.standing == BOARD_STANDING_DAMAGED ||
                           lease.standing == BOARD_STANDING_OUTDATED;
        out->node = waits ? INSPECTION_WAITS : INSPECTION_RUNS;
        out->facts.is_removed = lease.standing == BOARD_STANDING_REMOVED;
        out->facts.is_in_other_cluster = lease.standing == BOARD_STANDING_FOREIGN;
    }
    board_close(&board);
}

/* A log that grows and is cut meanwhile would seem damaged. */
static int inspection_read_open_log(struct wal_state *log, const struct wal_options *options)
{
    struct wal_end_record record;
    struct wal_floor floor;
    int error = wal_read_identity(options->folder, options->node, &log->identity);
    error = error != 0 ? error : wal_load_floor(options->folder, log->identity.raft_id, &floor);
    if (error != 0)
        return error;
    (void)wal_end_record_load(options->end_path, log->identity.raft_id, &record);
    log->base_index = floor.base_index;
    log->last_index = record.last.index;
    log->term = record.term;
    log->is_end_deleted = wal_end_record_is_deleted(options->end_path, log->identity.raft_id);
    return 0;
}

/* ---- log and snapshots ---- */

/* As in opening.c, the newest intact snapshot decides. */
static bool inspection_is_covered(const struct wal_options *options,
                                  const struct snapshot_reading *reading,
                                  const struct snapshot_list *list)
{
    struct wal_identity identity;
    if (wal_read_identity(options->folder, options->node, &identity) != 0)
        return false;
    for (size_t i = 0; i < list->count; i++) {
        const struct snapshot *snapshot = list->items[i];
        if (snapshot_store_verify(reading, snapshot->index, NULL) == 0)
            return wal_salvage_check(options, &identity, snapshot->index, snapshot->term) == 0;
    }
    return false;
}

/* *newer: the first entry so far that needs a later release, or 0. */
static void inspection_note_levels(const struct wal_span *span, uint64_t *newer)
{
    for (size_t i = 0; i < span->count; i++) {
        const struct wal_entry *entry = &span->entries[i];
        uint64_t stamp_ms;
        if (entry->index <= *newer) /* the newer entry was overridden */
            *newer = 0;
        if (*newer == 0 && entry->kind == WAL_COMMAND &&
            entry_stamp(entry->payload, &stamp_ms) == E_VERSION)
            *newer = entry->index;
    }
}

/* wal_inspect does not decode commands. It has succeeded, so an error here is a torn tail. */
static bool inspection_has_newer_entry(const char *folder)
{
    uint64_t *sequences, newer = 0;
    size_t count;
    (void)wal_list_segments(folder, &sequences, &count);
    for (size_t i = 0; i < count; i++) {
        struct wal_cursor cursor;
        if (wal_cursor_open(&cursor, folder, sequences[i]) == 0)
            while (wal_cursor_next(&cursor) == 0)
                inspection_note_levels(&cursor.span, &newer);
        wal_cursor_close(&cursor);
    }
    free(sequences);
    return newer != 0;
}

static enum situation_log inspection_log_of_error(int error)
{
    switch (error) {
    case 0:
        return SITUATION_LOG_USABLE;
    case E_NOT_FOUND:
        return SITUATION_LOG_NONE;
    case E_CORRUPT:
        return SITUATION_LOG_DAMAGED;
    case E_FOREIGN:
        return SITUATION_LOG_FOREIGN;
    case E_VERSION:
        return SITUATION_LOG_NEWER;
    default:
        return SITUATION_LOG_UNREADABLE;
    }
}

static void inspection_note_snapshots(struct inspection *out, const struct snapshot_list *list)
{
    out->snapshot_count = list->count;
    out->damaged_snapshot_count = list->damaged;
    if (list->count == 0)
        return;
    out->snapshot_index = list->items[0]->index;
    out->snapshot_ms = list->items[0]->since_ms;
}

static void inspection_read_data(struct inspection *out, const struct process *process)
{
    const struct node_paths *paths = &process->paths;
    const struct wal_options options = {
        .folder = paths->log, .end_path = paths->log_end, .node = process->node};
    const struct snapshot_reading reading = {.folder = paths->snapshots, .is_read_only = true};
    struct snapshot_list list = {0};
    struct wal_state *log = &out->log;
    int error = out->node == INSPECTION_RUNS ? inspection_read_open_log(log, &options)
                                             : wal_inspect(&options, log);
    out->has_log_range = error == 0 && log->last_index >= log->base_index;
    if (error == E_IO && wal_has_bad_sector(paths->log))
        error = E_CORRUPT;
    if (error == E_CORRUPT)
        (void)wal_salvage_identity(paths->log, process->node, &log->identity);
    const int snapshot_error = snapshot_store_open(&reading, log->identity.cluster, &list);
    inspection_note_snapshots(out, &list);
    out->is_covered = error == E_CORRUPT && inspection_is_covered(&options, &reading, &list);
    snapshot_list_fini(&list);
    if (out->is_covered)
        error = 0;
    if (snapshot_error != 0 && (error == 0 || error == E_NOT_FOUND))
        error = snapshot_error;
    out->facts.log = inspection_log_of_error(error);
    if (error != 0 && error != E_NOT_FOUND)
        snprintf(out->finding, sizeof(out->finding), "%s", log_first_error());
    if (error == 0 && wal_has_lost_end(log, out->snapshot_index))
        out->facts.log = SITUATION_LOG_SHORT;
    if (error == 0 && out->node == INSPECTION_STOPPED && inspection_has_newer_entry(paths->log))
        out->facts.log = SITUATION_LOG_NEWER;
    out->facts.lacks_snapshot = process->config.node_count == 1 && out->node != INSPECTION_RUNS &&
                                log->base_index > out->snapshot_index;
    out->facts.accepts_loss = log->is_end_deleted;
}

static void inspection_read_history(struct inspection *out, const struct node_paths *paths)
{
    char folder[PATH_JOIN_BYTES];
    struct history_list list = {0};
    path_join(folder, paths->log, HISTORY_FOLDER);
    if (history_list_read(&list, folder) == 0)
        out->history_index = history_whole_after(&list, 0);
    history_list_fini(&list);
}

/* ---- marks ---- */

static void inspection_read_rescue_mark(struct inspection *out, const struct node_paths *paths)
{
    struct rescue_mark mark;
    int error = rescue_mark_load(paths, &mark);
    if (error == E_NOT_FOUND || out->finding[0])
        return;
    if (error == 0 && out->node == INSPECTION_STOPPED && out->has_log_range &&
        mark.last.index > out->log.last_index)
        error = E_CORRUPT;
    if (error != 0) {
        snprintf(out->finding, sizeof(out->finding), "the mark of a rescue node is unusable: %s",
                 log_cause_text(error, errno));
        out->facts.log = inspection_log_of_error(error);
        return;
    }
    out->facts.is_rescue = true;
    out->rescue_before = mark.last.index + 1;
}

static void inspection_read_marks(struct inspection *out, const struct process *process)
{
    const struct node_paths *paths = &process->paths;
    const uint8_t *cluster = out->log.identity.cluster;
    struct situation_facts *facts = &out->facts;
    struct marks marks;
    if (marks_read(&marks, paths) != 0 || marks.finding == FINDING_UNREADABLE)
        facts->log = SITUATION_LOG_UNREADABLE;
    facts->has_new_log = marks_have_new_log(&marks, paths);
    facts->is_sealed = marks.has[MARK_SEALED];
    facts->is_halted = marks.has[MARK_HALTED];
    facts->is_lost = marks.has[MARK_LOST] || marks.has[MARK_COPY];
    facts->has_next = marks.has[MARK_NEXT];
    facts->is_replaced = recovery_id_replaces(marks.replaced_by, cluster);
    facts->is_restoring = marks.has[MARK_RESTORING];
    facts->misses_log =
        marks_prove_missing_log(paths) || (marks.has[MARK_OLD_MAPS] && !group_is_cluster(cluster));
    facts->has_founded_anew = survivors_is_used(&marks, cluster);
    facts->has_found_mark = !group_is_cluster(cluster) && found_once_is_over(process);
    facts->has_other_root_scope =
        root_scope_file_compare(paths->data, process->config.root_prefix) == E_CONFLICT;
    facts->is_conflict = marks.finding == FINDING_CONFLICT;
    facts->is_outdated = finding_is_outdated(marks.finding);
    facts->was_alone = marks.finding == FINDING_ALONE;
    facts->has_unlisted_peer = process->config.node_count == 1 &&
                               (finding_is_from_peer(marks.finding) || facts->is_replaced);
    const size_t len = strlen(out->finding);
    snprintf(out->finding + len, sizeof(out->finding) - len, "%s%s",
             len > 0 && marks.text[0] ? "; " : "", marks.text);
    out->rejoin = rejoin_predict(process, &marks, out->log.identity.raft_id != 0);
}

/* ---- the folders ---- */

static void inspection_check_writable(struct inspection *out, const char *folder)
{
    if (access(folder, W_OK) == 0 || errno == ENOENT)
        return;
    out->facts.is_unwritable = true;
    if (!out->finding[0])
        snprintf(out->finding, sizeof(out->finding), "%s: %s", folder, log_errno_text(errno));
}

static void inspection_read_folders(struct inspection *out, const struct node_paths *paths)
{
    inspection_check_writable(out, paths->data);
    inspection_check_writable(out, paths->log);
    inspection_check_writable(out, paths->snapshots);
    for (enum proc worker = PROC_FIRST_WORKER; worker <= PROC_LAST_WORKER; worker++)
        out->map_bytes += path_taken(path_of_map(paths, worker, true));
    out->facts.has_maps = out->map_bytes > 0;
}

static bool inspection_can_list(struct inspection *out, const char *folder)
{
    if (access(folder, R_OK | X_OK) == 0 || errno == ENOENT)
        return true;
    snprintf(out->finding, sizeof(out->finding), "%s: %s", folder, log_errno_text(errno));
    out->facts.log = SITUATION_LOG_UNREADABLE;
    return false;
}

void inspection_run(struct inspection *out, const struct process *process)
{
    const struct node_paths *paths = &process->paths;
    *out = (struct inspection){0};
    if (!inspection_can_list(out, paths->data))
        return;
    log_set_hook(inspection_drop_line, NULL);
    if (process->founding.is_read_only && inspection_is_locked(paths))
        inspection_read_board(out, paths);
    out->facts.unfinished = aside_find_unfinished(paths);
    out->facts.has_files = path_has_data(paths->data);
    if (inspection_can_list(out, paths->log)) {
        inspection_read_data(out, process);
        inspection_read_history(out, paths);
        inspection_read_rescue_mark(out, paths);
        inspection_read_marks(out, process);
        inspection_read_folders(out, paths);
    }
    log_set_hook(NULL, NULL);
}
