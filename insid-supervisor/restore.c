/* restore.c - the steps before a start with --restore, --rescue or --found-anew. */
#include "insid-supervisor/restore.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/backup/archive/archive.h"
#include "base/error.h"
#include "base/log.h"
#include "base/node/spawn.h"
#include "base/os/file.h"
#include "insid-supervisor/child.h"

/* ---- the folder ---- */

/* Files that insid makes before the node has data. */
static const char *const restore_own_files[] = {"lock", "lock.workers", PATH_FILLED_IN, NULL};

/* An attempt that was interrupted leaves files, but no log. Its mark distinguishes it from a
 * damaged node, whose maps may be all that is left of its data. */
bool restore_folder_is_free(const struct node_paths *paths)
{
    bool has_begun = access(paths->restoring, F_OK) == 0 && !path_has_data(paths->log) &&
                     !path_has_data(paths->snapshots);
    return has_begun || !path_has_data(paths->data);
}

static int restore_refuse_folder(const struct node_paths *paths,
                                 const struct insid_options *options)
{
    fprintf(stderr, "insid: %s %s\n", paths->data,
            options->rescues ? "is not empty, and --rescue never overwrites data. Start a prepared "
                               "rescue node without --rescue; for a new one, set another dataDir"
                             : PROC_NOT_EMPTY);
    return E_EXISTS;
}

/* If no restore has begun, leaves the folder as it was found. */
static void restore_tidy(const struct node_paths *paths, bool has_existed)
{
    char path[PATH_JOIN_BYTES];
    if (path_has_data(paths->data) || access(paths->restoring, F_OK) == 0)
        return;
    for (const char *const *name = restore_own_files; *name; name++) {
        path_join(path, paths->data, *name);
        (void)unlink(path);
    }
    if (!has_existed)
        (void)rmdir(paths->data);
}

/* ---- insi-raft ---- */

static void restore_set_arguments(struct node *node, const struct insid_options *options)
{
    static char prepare[] = "--prepare", restore[] = "--restore", replace[] = "--replace-cluster",
                if_new[] = "--if-new", exits[] = "--exit", read_only[] = "--read-only",
                rescue[] = "--rescue", before[] = "--before", input[] = "standard input",
                archive[] = "--archive", insid[PATH_BYTES];
    char *source = options->rescues ? options->rescues : options->restores;
    char **next = node->founding;
    *next++ = prepare;
    if (source) {
        *next++ = options->rescues ? rescue : restore;
        *next++ = strcmp(source, "-") == 0 ? input : source;
    }
    if (source && node->backup_fd < 0 && archive_exists(source)) {
        spawn_find_self(insid);
        *next++ = archive;
        *next++ = insid;
    }
    if (options->before) {
        *next++ = before;
        *next++ = options->before;
    }
    if (options->replaces_cluster)
        *next++ = replace;
    else if (options->only_if_new)
        *next++ = if_new;
    if (options->exits)
        *next++ = exits;
    if (node->lock_fd < 0)
        *next = read_only;
}

/* The worker logs why it fails. */
static int restore_run_raft(struct node *node, const struct config_file *file,
                            const struct insid_options *options, const char *workers)
{
    restore_set_arguments(node, options);
    return child_run_raft(node, file, workers) == 0 ? 0 : E_IO;
}

/* Like restore_run_raft, with the locks of the node's folder, so that the worker may write
 * there. */
static int restore_run_locked(struct node *node, const struct config_file *file,
                              const struct insid_options *options, const char *workers)
{
    bool has_existed = access(node->paths.data, F_OK) == 0;
    int backup_fd = node->backup_fd;
    int error = node_lock(node, &file->config, options->node);
    if (error != 0)
        return error;
    node->backup_fd = backup_fd;
    /* Another insid may have filled the folder before the lock was free. */
    if ((options->restores || options->rescues) && !restore_folder_is_free(&node->paths))
        error = restore_refuse_folder(&node->paths, options);
    error = error != 0 ? error : node_prepare_folder(node);
    error = error != 0 ? error : restore_run_raft(node, file, options, workers);
    restore_tidy(&node->paths, has_existed);
    node_unlock(node);
    return error;
}

/* ---- the backup ---- */

static int restore_open_backup(const char *option, const char *name, int *out)
{
    int fd = file_open_input(name);
    if (fd < 0) {
        if (errno == EACCES)
            fprintf(stderr, "insid: cannot read %s: %s; pipe it from a user who can, with %s -\n",
                    name, strerror(errno), option);
        else
            fprintf(stderr, "insid: cannot read %s: %s\n", name, strerror(errno));
        return E_IO;
    }
    if (isatty(fd)) {
        fprintf(stderr, "insid: %s %s: this is a terminal; give a file or a pipe\n", option, name);
        close(fd);
        return E_INVALID;
    }
    *out = fd;
    return 0;
}

/* Leaves *out as it is for an archive, whose files raft opens. */
static int restore_open_source(const struct insid_options *options, int *out)
{
    const char *name = options->restores;
    struct stat info;
    if (archive_exists(name))
        return 0;
    int error = restore_open_backup("--restore", name, out);
    if (error != 0)
        return error;
    const bool is_folder = fstat(*out, &info) == 0 && S_ISDIR(info.st_mode);
    if (!is_folder && !options->before)
        return 0;
    fprintf(stderr, "insid: --restore %s: %s\n", name,
            is_folder ? "this directory is not an archive; give one that 'insic archive' has "
                        "written, or a backup"
                      : "a backup holds only one state; --before requires an archive");
    close(*out);
    return E_INVALID;
}

/* The mark of an interrupted attempt would keep the node from joining. */
static int restore_unmark(struct node *node)
{
    if (access(node->paths.restoring, F_OK) != 0)
        return 0;
    int error = node_lock(node, node->config, node->self->id);
    if (error != 0)
        return error;
    if (unlink(node->paths.restoring) != 0 && errno != ENOENT) {
        fprintf(stderr, "insid: cannot remove %s: %s\n", node->paths.restoring, strerror(errno));
        error = E_IO;
    }
    node_unlock(node);
    return error;
}

static int restore_skip(struct node *node, const struct insid_options *options, bool is_free)
{
    const int error = is_free ? restore_unmark(node) : 0;
    if (error == 0)
        LOG_INFO("restore_skipped", LOG_STR("file", options->restores),
                 LOG_STR("reason", is_free ? "only defaultLeader restores, and this node joins it"
                                           : "the node's folder has data"));
    return error;
}

static int restore_from_backup(struct node *node, const struct config_file *file,
                               const struct insid_options *options, const char *workers)
{
    bool is_free = restore_folder_is_free(&node->paths);
    if (access(node->paths.data, R_OK) != 0 && errno != ENOENT) {
        fprintf(stderr, "insid: cannot read %s: %s\n", node->paths.data, strerror(errno));
        return E_IO;
    }
    bool is_founder = strcmp(file->config.default_leader, options->node) == 0;
    if (options->only_if_new && (!is_free || !is_founder)) /* the backup may be gone by now */
        return restore_skip(node, options, is_free);
    if (!is_free && !options->exits)
        return restore_refuse_folder(&node->paths, options);
    int error = restore_open_source(options, &node->backup_fd);
    if (error != 0)
        return error;
    int fd = node->backup_fd;
    error = is_free ? restore_run_locked(node, file, options, workers)
                    : restore_run_raft(node, file, options, workers);
    if (fd >= 0)
        close(fd);
    return error;
}

static int restore_for_rescue(struct node *node, const struct config_file *file,
                              const struct insid_options *options, const char *workers)
{
    int error =
        restore_folder_is_free(&node->paths) ? 0 : restore_refuse_folder(&node->paths, options);
    if (error == 0 && !options->before && !archive_exists(options->rescues))
        error = restore_open_backup("--rescue", options->rescues, &node->backup_fd);
    const int fd = node->backup_fd;
    error = error != 0 ? error : restore_run_locked(node, file, options, workers);
    if (fd >= 0)
        close(fd);
    return error;
}

int restore_prepare(const struct config_file *file, const struct insid_options *options,
                    const char *workers)
{
    struct node node;
    node_init(&node, &file->config, options->node);
    if (options->rescues)
        return restore_for_rescue(&node, file, options, workers);
    if (options->restores)
        return restore_from_backup(&node, file, options, workers);
    return options->replaces_cluster ? restore_run_locked(&node, file, options, workers)
                                     : restore_run_raft(&node, file, options, workers);
}

/* The maps of a killed node stay on the tmpfs, even if its whole folder is missing. */
static bool restore_may_have_maps(const struct node_paths *paths)
{
    bool may_have = path_has_data(paths->data);
    for (enum proc worker = PROC_FIRST_WORKER; worker <= PROC_LAST_WORKER; worker++)
        may_have |= path_has_data(path_of_map(paths, worker, false));
    return may_have;
}

int restore_keep_maps(const struct node *node, const struct config_file *file, const char *workers)
{
    static char prepare[] = "--prepare", keep_maps[] = "--keep-maps";
    if (path_has_data(node->paths.log) || !restore_may_have_maps(&node->paths))
        return 0;
    struct node alone = *node;
    alone.founding[0] = prepare;
    alone.founding[1] = keep_maps;
    return node_prepare_folder(node) == 0 && child_run_raft(&alone, file, workers) == 0 ? 0 : E_IO;
}
