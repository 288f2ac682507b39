/* aside.c - see aside.h, whose rules are cited by number. */
#include "procs/raft/diagnose/aside.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/amount.h"
#include "base/check.h"
#include "base/clock.h"
#include "base/error.h"
#include "base/log.h"
#include "base/os/ballast.h"
#include "base/os/failpoint.h"
#include "base/os/file.h"
#include "procs/raft/history/history_folder.h"
#include "procs/raft/wal/wal_end_record.h"

#define ASIDE_NAME_BYTES 64

struct aside {
    const struct node_paths *paths;
    char pending[ASIDE_NAME_BYTES]; /* rule 1 */
    char place[ASIDE_NAME_BYTES];   /* rule 3 */
    struct buf *report;
};

typedef int aside_visit_fn(const struct aside *aside, const char *folder, const char *name);

static int aside_failed(const char *path)
{
    LOG_ERROR("resolve_failed", LOG_STR("path", path), LOG_ERRNO(errno));
    return E_IO;
}

/* ---- reading ---- */

static void aside_name_pending(char out[ASIDE_NAME_BYTES], enum choice choice)
{
    snprintf(out, ASIDE_NAME_BYTES, PATH_RESOLVING "%s", situation_choice_name(choice));
}

/* CHOICE_START_EMPTY may follow any other unfinished one, so it comes first. */
enum choice aside_find_unfinished(const struct node_paths *paths)
{
    char name[ASIDE_NAME_BYTES], path[PATH_JOIN_BYTES];
    enum choice choice = CHOICE_START_EMPTY;
    for (; choice != CHOICE_NONE; choice--) {
        aside_name_pending(name, choice);
        if (access(path_join(path, paths->data, name), F_OK) == 0)
            break;
    }
    return choice;
}

static int aside_is_data(const struct dirent *entry)
{
    return path_is_data(entry->d_name);
}

/* Stops at the first error of `visit`. */
static int aside_visit(const struct aside *aside, const char *folder, aside_visit_fn *visit)
{
    struct dirent **entries;
    const int count = scandir(folder, &entries, aside_is_data, alphasort);
    int error = 0;
    if (count < 0)
        return errno == ENOENT ? 0 : aside_failed(folder);
    for (int i = 0; i < count; i++) {
        if (error == 0 && strcmp(entries[i]->d_name, aside->pending) != 0)
            error = visit(aside, folder, entries[i]->d_name);
        free(entries[i]);
    }
    free(entries);
    return error;
}

/* ---- moving ---- */

static int aside_make_folder(char out[PATH_JOIN_BYTES], const char *parent, const char *name)
{
    path_join(out, parent, name);
    while (path_make_folder(out) != 0)
        if (!ballast_helps(out))
            return aside_failed(out);
    return path_sync_folder(parent) == 0 ? 0 : aside_failed(parent);
}

/* Each step is durable before the next, which keeps the order of rule 2 in a power cut. */
static int aside_rename(const char *folder, const char *name, const char *into, const char *as)
{
    char from[PATH_JOIN_BYTES], to[PATH_JOIN_BYTES];
    path_join(from, folder, name);
    path_join(to, into, as);
    while (rename(from, to) != 0)
        if (!ballast_helps(to))
            return E_IO;
    return path_sync_folder(into) == 0 ? path_sync_folder(folder) : E_IO;
}

/* A missing file needs no move. */
// NOLINTNEXTLINE(misc-no-recursion): through aside_visit, for each level of mount points
static int aside_take(const struct aside *aside, const char *folder, const char *name)
{
    char path[PATH_JOIN_BYTES], into[PATH_JOIN_BYTES];
    if (faccessat(AT_FDCWD, path_join(path, folder, name), F_OK, AT_SYMLINK_NOFOLLOW) != 0)
        return errno == ENOENT ? 0 : aside_failed(path);
    int error =
        aside_rename(folder, name, path_join(into, aside->paths->data, aside->pending), name);
    if (error != 0 && errno == EXDEV) {
        if (aside_make_folder(into, folder, aside->pending) != 0)
            return E_IO;
        error = aside_rename(folder, name, into, name);
    }
    if (error != 0)
        return errno == EBUSY ? aside_visit(aside, path, aside_take) : aside_failed(path);
    FAILPOINT_OF("resolve_moved", name);
    return 0;
}

static int aside_take_all(const struct aside *aside, const char *folder, const char *const *names)
{
    int error = 0;
    for (; *names && error == 0; names++)
        error = aside_take(aside, folder, *names);
    return error;
}

/* The node neither trims that history nor frees its space any more. */
static void aside_report_history(const struct aside *aside, const char *parent)
{
    char place[PATH_JOIN_BYTES], path[PATH_JOIN_BYTES], size[AMOUNT_BYTES];
    path_join(path, path_join(place, parent, aside->place), "log/" HISTORY_FOLDER);
    const uint64_t bytes = path_taken(path);
    amount_print_size(size, bytes);
    if (bytes > 0)
        buf_printf(aside->report,
                   "They include a history of %s, which --rescue can read. It takes that space "
                   "until you delete it.\n",
                   size);
}

/* Rule 3, if this folder has received anything. */
static int aside_finish(const struct aside *aside, const char *folder)
{
    char path[PATH_JOIN_BYTES];
    if (access(path_join(path, folder, aside->pending), F_OK) != 0)
        return 0;
    if (aside_make_folder(path, folder, PATH_ASIDE) != 0)
        return E_IO;
    if (aside_rename(folder, aside->pending, path, aside->place) != 0)
        return aside_failed(path);
    buf_printf(aside->report, "The old files are in %s/%s\n", path, aside->place);
    aside_report_history(aside, path);
    return 0;
}

static int aside_finish_inner(const struct aside *aside, const char *folder, const char *name)
{
    char path[PATH_JOIN_BYTES];
    return aside_finish(aside, path_join(path, folder, name));
}

/* The original goes only when the copy is durable. */
static int aside_fetch_map(const struct node_paths *paths, enum proc worker)
{
    char name[ASIDE_NAME_BYTES], from[PATH_JOIN_BYTES], to[PATH_JOIN_BYTES];
    const char *folder = path_of_map(paths, worker, false), *map = strrchr(folder, '/') + 1;
    snprintf(name, sizeof(name), "%s.mdb", map);
    if (access(path_join(from, folder, name), F_OK) != 0)
        return errno == ENOENT ? 0 : aside_failed(from);
    snprintf(name, sizeof(name), "%s.memory", map);
    if (file_copy(from, path_join(to, paths->data, name)) != 0 ||
        path_sync_folder(paths->data) != 0)
        return aside_failed(to);
    return path_remove_tree(folder) == 0 ? 0 : aside_failed(folder);
}

/* A node that was killed has left its maps on the tmpfs, and its next start would delete them. If
 * that folder is locked, it belongs to a running node of another container. */
static int aside_fetch_maps(const struct node_paths *paths)
{
    const int fd = open(paths->shm, O_RDONLY | O_DIRECTORY | O_CLOEXEC | O_NOFOLLOW);
    if (fd < 0)
        return errno == ENOENT ? 0 : aside_failed(paths->shm);
    int error = 0;
    if (flock(fd, LOCK_EX | LOCK_NB) == 0)
        for (enum proc worker = PROC_FIRST_WORKER; worker <= PROC_LAST_WORKER && error == 0;
             worker++)
            error = aside_fetch_map(paths, worker);
    close(fd);
    return error;
}

/* ---- the choices ---- */

/* The maps are ahead of the log, and would prove the loss again. */
static int aside_accept_loss(const struct aside *aside, uint64_t raft_id)
{
    static const char *const proofs[] = {"values", "volatile", "events", "log-end", NULL};
    static const char *const marks[] = {"next", "halted", "copy", "lost", NULL};
    const struct node_paths *paths = aside->paths;
    if (aside_take_all(aside, paths->data, proofs) != 0)
        return E_IO;
    if (wal_end_record_leave_twin(paths->log_end, raft_id) != 0)
        return aside_failed(paths->data);
    return aside_take_all(aside, paths->log, marks);
}

static int aside_carry_out(const struct aside *aside, enum choice choice, uint64_t raft_id)
{
    static const char *const first[] = {"log", "restoring", NULL};
    static const char *const stops[] = {"next", "halted", NULL};
    const struct node_paths *paths = aside->paths;
    if (choice == CHOICE_ACCEPT_LOSS)
        return aside_accept_loss(aside, raft_id);
    if (choice == CHOICE_KEEP_DATA)
        return aside_take_all(aside, paths->log, stops);
    if (choice == CHOICE_ALLOW_FOUND_ANEW)
        return aside_take(aside, paths->data, "found-anew-used");
    if (choice == CHOICE_ACCEPT_ROOT_PREFIX)
        return aside_take(aside, paths->data, PATH_ROOT_SCOPE);
    CHECK(choice == CHOICE_START_EMPTY);
    int error = aside_fetch_maps(paths);
    error = error != 0 ? error : aside_take_all(aside, paths->data, first);
    return error != 0 ? error : aside_visit(aside, paths->data, aside_take);
}

/* Some tools take a colon in a path for the end of a host's name. */
static void aside_name_place(char out[ASIDE_NAME_BYTES], const char *what)
{
    char time[CLOCK_RFC3339_BYTES];
    clock_format_rfc3339(clock_wall_ms(), time);
    for (char *colon; (colon = strchr(time, ':'));)
        *colon = '-';
    snprintf(out, ASIDE_NAME_BYTES, "%s-%s", time, what);
}

int aside_move(const struct node_paths *paths, enum choice choice, uint64_t raft_id,
               struct buf *report)
{
    struct aside aside = {.paths = paths, .report = report};
    char path[PATH_JOIN_BYTES];
    aside_name_pending(aside.pending, choice);
    aside_name_place(aside.place, situation_choice_name(choice));
    int error = aside_make_folder(path, paths->data, aside.pending);
    FAILPOINT("resolve_begun");
    error = error != 0 ? error : aside_carry_out(&aside, choice, raft_id);
    error = error != 0 ? error : aside_visit(&aside, paths->data, aside_finish_inner);
    return error != 0 ? error : aside_finish(&aside, paths->data);
}

static bool aside_has_content(const char *path)
{
    struct stat info;
    if (lstat(path, &info) != 0)
        return errno != ENOENT;
    return !S_ISDIR(info.st_mode) || path_has_data(path);
}

/* After a crash in between, the next call moves the rest to another folder. */
int aside_move_maps(const struct node_paths *paths)
{
    static const char *const names[] = {"values",         "volatile",         "events",
                                        "values.damaged", "volatile.damaged", "events.damaged",
                                        "values.memory",  "volatile.memory",  "events.memory"};
    char place[ASIDE_NAME_BYTES], parent[PATH_JOIN_BYTES], path[PATH_JOIN_BYTES];
    char into[PATH_JOIN_BYTES] = "";
    aside_name_place(place, "maps");
    if (aside_fetch_maps(paths) != 0)
        return E_IO;
    for (unsigned i = 0; i < sizeof(names) / sizeof(names[0]); i++) {
        if (!aside_has_content(path_join(path, paths->data, names[i])))
            continue;
        if (!into[0] && (aside_make_folder(parent, paths->data, PATH_ASIDE) != 0 ||
                         aside_make_folder(into, parent, place) != 0))
            return E_IO;
        if (aside_rename(paths->data, names[i], into, names[i]) != 0)
            return aside_failed(path);
    }
    if (into[0])
        LOG_WARN("maps_set_aside", LOG_STR("folder", into),
                 LOG_STR("reason", "the log is missing, so they may be the last copy of the data"));
    return 0;
}
