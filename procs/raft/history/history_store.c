/* history_store.c - changes the folder of the history. */
#include "procs/raft/history/history_store.h"

#include <dirent.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/check.h"
#include "base/config/node_paths.h"
#include "base/error.h"
#include "base/os/duty_cycle.h"
#include "base/os/failpoint.h"
#include "base/os/file.h"
#include "procs/raft/wal/wal.h"
#include "procs/raft/wal/wal_segment.h"

#define HISTORY_WORK_NS NS_PER_S

/* The settings limit dataDir, so the names fit. */
void history_store_init(struct history_store *store, const struct node_paths *paths)
{
    *store = (struct history_store){.paths = paths};
    path_join(store->folder, paths->log, HISTORY_FOLDER);
    path_join(store->dropped, paths->log, HISTORY_FOLDER ".dropped");
}

void history_store_fini(struct history_store *store)
{
    history_list_fini(&store->list);
}

/* ---- deleting ---- */

/* Deletes a file at the pace of duty_cycle_free_pause_ns. E_BUSY: the time is up. E_IO. */
static int history_store_remove(struct history_store *store, const char *path, uint64_t until_ns)
{
    struct stat info;
    for (;;) {
        if (atomic_load(&store->hurries) || clock_boot_ns() >= until_ns)
            return E_BUSY;
        if (lstat(path, &info) != 0)
            return errno == ENOENT ? 0 : E_IO;
        if (!file_shrink_unused(path, WAL_SEGMENT_BYTES))
            break;
        duty_cycle_sleep(duty_cycle_free_pause_ns(WAL_SEGMENT_BYTES));
    }
    if (path_remove_tree(path) != 0)
        return E_IO;
    FAILPOINT("history_file_removed");
    if (info.st_nlink == 1)
        duty_cycle_sleep(duty_cycle_free_pause_ns((uint64_t)info.st_size));
    return 0;
}

int history_store_drop(struct history_store *store)
{
    history_list_fini(&store->list);
    store->bytes = store->oldest_ms = 0;
    store->is_current = store->has_garbage = false;
    store->trimmed_for = NULL;
    if (access(store->folder, F_OK) != 0 && errno == ENOENT)
        return E_NOT_FOUND;
    /* On a full disk, even a rename may fail. */
    if (path_remove_tree(store->dropped) != 0 || rename(store->folder, store->dropped) != 0)
        return path_remove_tree(store->folder);
    return path_sync_folder(store->paths->log);
}

bool history_store_free(struct history_store *store, bool is_urgent)
{
    const uint64_t until_ns = clock_boot_ns() + HISTORY_WORK_NS;
    char path[PATH_JOIN_BYTES];
    int error = 0;
    DIR *stream = opendir(store->dropped);
    if (!stream && errno == ENOENT)
        return false;
    for (const struct dirent *entry;
         stream && !is_urgent && error == 0 && (entry = readdir(stream));) {
        path_join(path, store->dropped, entry->d_name);
        if (entry->d_name[0] != '.')
            error = history_store_remove(store, path, until_ns);
    }
    if (stream)
        closedir(stream);
    if (error == E_BUSY)
        return true;
    (void)path_remove_tree(store->dropped);    /* the next call tries again */
    (void)path_sync_folder(store->paths->log); /* a journal frees the blocks when it commits */
    return false;
}

/* Deletes what precedes the oldest whole snapshot. The log's own segments would free nothing. */
static int history_store_collect(struct history_store *store, uint64_t until_ns)
{
    const struct history_list *list = &store->list;
    const uint64_t oldest = history_whole_after(list, 0);
    const size_t needed =
        oldest != 0 ? history_find_segment(list, store->folder, oldest) : list->segment_count;
    char path[PATH_JOIN_BYTES];
    int error = 0;
    for (size_t i = 0; i < list->snapshot_count && list->snapshots[i].index < oldest; i++) {
        for (unsigned file = 0; file < BACKUP_FILES && error == 0; file++) {
            history_file_path(path, store->folder, list->snapshots[i].index, file);
            error = history_store_remove(store, path, until_ns);
            store->is_current = false;
        }
    }
    for (size_t i = 0; i < needed && list->segments[i] < store->first_sequence && error == 0; i++) {
        wal_segment_name(path, store->folder, list->segments[i]);
        error = history_store_remove(store, path, until_ns);
        store->is_current = false;
    }
    return error;
}

/* ---- linking ---- */

static int history_store_link_file(const struct history_store *store, uint64_t index, unsigned file)
{
    char name[BACKUP_NAME_BYTES], from[PATH_JOIN_BYTES], to[PATH_JOIN_BYTES];
    backup_file_name(name, file);
    snprintf(from, sizeof(from), "%s/%lu/%s", store->paths->snapshots, index, name);
    history_file_path(to, store->folder, index, file);
    return file_link(from, to);
}

int history_store_link_whole(const struct history_store *store, uint64_t index)
{
    int error = 0;
    for (unsigned file = BACKUP_FILES; file > 0 && error == 0; file--)
        error = history_store_link_file(store, index, file - 1);
    return error;
}

/* The node may have removed the file meanwhile, and the history can do without it. */
static int history_store_unless_removed(int error)
{
    return error != 0 && errno == ENOENT ? 0 : error;
}

/* The writer links a segment before a floor names it. If the log's first segment is not linked, the
 * log may have been reset to a snapshot that the history has missed. */
static int history_store_link_segments(const struct history_store *store)
{
    const struct history_list *list = &store->list;
    uint64_t next = list->segment_count > 0 ? list->segments[0] : UINT64_MAX;
    const bool has_older = next < store->first_sequence;
    int error = 0;
    for (size_t i = 0; i < list->segment_count && list->segments[i] == next; i++)
        next++;
    if (has_older && next <= store->first_sequence)
        return E_TRUNCATED;
    /* From the end, because the node may be removing the beginning. */
    for (uint64_t at = store->last_sequence; at >= store->first_sequence && error == 0; at--)
        error = wal_share_segment(store->paths->log, store->folder, at);
    return history_store_unless_removed(error);
}

/* A snapshot that this process finds at its first update may have been installed. */
static int history_store_link_snapshots(const struct history_store *store,
                                        const struct history_live *live, bool is_first)
{
    uint64_t known = 0;
    int error = 0;
    for (size_t i = 0; i < store->list.snapshot_count; i++)
        if ((store->list.snapshots[i].files & 1u << HISTORY_MANIFEST) != 0)
            known = store->list.snapshots[i].index;
    for (unsigned i = 0; i < live->count && error == 0; i++) {
        if (live->indexes[i] <= known)
            continue;
        error = history_store_unless_removed(
            is_first ? history_store_link_whole(store, live->indexes[i])
                     : history_store_link_file(store, live->indexes[i], HISTORY_MANIFEST));
    }
    /* An idle node replaces a damaged snapshot with one of the same index. */
    if (error == 0 && live->follows_damage && live->count > 0 &&
        store->newest_index >= history_whole_before(&store->list, UINT64_MAX))
        error = history_store_unless_removed(history_store_link_whole(store, store->newest_index));
    return error;
}

static int history_store_link_new(struct history_store *store, const struct history_live *live)
{
    const bool is_first = store->list.segment_count == 0;
    uint64_t *sequences;
    size_t count;
    int error = wal_list_segments(store->paths->log, &sequences, &count);
    const uint64_t first = count > 0 ? sequences[0] : 0,
                   last = count > 0 ? sequences[count - 1] : 0;
    const uint64_t newest = live->count > 0 ? live->indexes[live->count - 1] : 0;
    free(sequences);
    if (error != 0 || first == 0)
        return E_IO;
    if (!is_first && !live->follows_damage && first == store->first_sequence &&
        last == store->last_sequence && newest == store->newest_index &&
        access(store->folder, F_OK) == 0)
        return 0;
    store->first_sequence = first;
    store->last_sequence = last;
    store->newest_index = newest;
    store->is_current = false;
    error = path_make_folder(store->folder);
    error = error != 0 ? error : history_list_read(&store->list, store->folder);
    error = error != 0 ? error : history_store_link_snapshots(store, live, is_first);
    return error != 0 ? error : history_store_link_segments(store);
}

/* ---- the update ---- */

static int history_store_read_stamp(const struct history_store *store, uint64_t index,
                                    uint64_t *out)
{
    struct snapshot *snapshot = mem_alloc(sizeof(*snapshot));
    const int error = index != 0 ? history_read_manifest(snapshot, store->folder, index) : 0;
    *out = snapshot->stamp_ms;
    free(snapshot);
    return error != 0 ? E_CORRUPT : 0;
}

static int history_store_measure(struct history_store *store)
{
    const struct history_list *list = &store->list;
    int error = history_list_read(&store->list, store->folder);
    const uint64_t oldest = history_whole_after(list, 0);
    const uint64_t newest = history_whole_before(list, UINT64_MAX);
    store->bytes = path_taken(store->folder);
    store->log_bytes = (uint64_t)WAL_SEGMENT_BYTES *
                       (list->segment_count - history_find_segment(list, store->folder, newest));
    store->log_bytes -= store->log_bytes > 0 ? WAL_SEGMENT_BYTES : 0; /* two of them are partial */
    store->is_current = true;
    error = error != 0 ? error : history_store_read_stamp(store, oldest, &store->oldest_ms);
    error = error != 0 ? error : history_store_read_stamp(store, newest, &store->newest_ms);
    return error != 0 ? error
                      : history_store_read_stamp(store, history_whole_after(list, oldest),
                                                 &store->second_ms);
}

static uint64_t history_store_age_ms(uint64_t stamp_ms, uint64_t now_ms)
{
    return now_ms > stamp_ms ? now_ms - stamp_ms : 0;
}

static int history_store_step(struct history_store *store, const struct history_live *live,
                              struct history_facts facts, uint64_t now_ms)
{
    const struct history_list *list = &store->list;
    char path[PATH_JOIN_BYTES];
    for (size_t i = 0; i < list->snapshot_count; i++)
        facts.whole_count += list->snapshots[i].files == HISTORY_WHOLE;
    facts.bytes = store->bytes;
    facts.log_bytes = store->log_bytes;
    facts.second_age_ms = history_store_age_ms(store->second_ms, now_ms);
    facts.newest_age_ms = history_store_age_ms(store->newest_ms, now_ms);
    facts.has_candidate = store->newest_index > history_whole_before(list, UINT64_MAX);
    facts.candidate_age_ms = history_store_age_ms(live->stamp_ms, now_ms);
    const enum history_step step = history_policy_step(&facts);
    if (step == HISTORY_KEEP)
        return 0;
    store->is_current = false;
    if (step == HISTORY_TAKE_CANDIDATE)
        return history_store_unless_removed(history_store_link_whole(store, store->newest_index));
    history_file_path(path, store->folder, history_whole_after(list, 0), HISTORY_MANIFEST);
    store->has_garbage = true;
    if (facts.second_age_ms <= facts.max_age_ms)
        store->trimmed_for = facts.bytes > facts.max_bytes ? "maxBytes" : "space";
    /* Durable before the snapshot's other files shrink. */
    const int error = path_remove_tree(path) != 0 ? E_IO : path_sync_folder(store->folder);
    FAILPOINT("history_trim_begun");
    return error;
}

int history_store_update(struct history_store *store, const struct history_live *live,
                         struct history_facts facts, uint64_t now_ms)
{
    int error = history_store_link_new(store, live);
    const bool collects = store->has_garbage || !store->is_current;
    if (error == 0 && !store->is_current)
        error = history_store_measure(store);
    if (error == 0 && collects)
        error = history_store_collect(store, clock_boot_ns() + HISTORY_WORK_NS);
    /* After a deletion, the facts about the disk are outdated until the next update. */
    store->has_garbage = !store->is_current;
    if (error == 0 && store->is_current)
        error = history_store_step(store, live, facts, now_ms);
    if (error != 0 && error != E_BUSY)
        return error;
    return store->is_current ? 0 : history_store_measure(store);
}
