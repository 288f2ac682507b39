/* staging.c - see staging.h. */
#include "insid-supervisor/staging.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/check.h"
#include "base/error.h"
#include "base/os/failpoint.h"
#include "base/os/file.h"
#include "base/os/path.h"

#define STAGING_UNFINISHED ".insid-unfinished"
#define STAGING_FINISHED ".insid-finished"
#define STAGING_SUBFOLDER_MODE 0755 /* it may become /etc/insi, whose ca.crt all users read */

static int staging_refuse(const char *verb, const char *path)
{
    fprintf(stderr, "insid: cannot %s %s: %s\n", verb, path, strerror(errno));
    return E_IO;
}

/* Moves all that is in one folder to the other, and removes the first. A subfolder that exists in
 * both is merged, so that its other files stay. */
static int staging_merge(const char *from, const char *to) // NOLINT(misc-no-recursion)
{
    char source[PATH_JOIN_BYTES], target[PATH_JOIN_BYTES];
    DIR *stream = opendir(from);
    if (!stream)
        return staging_refuse("read", from);
    int error = 0;
    for (struct dirent *entry; error == 0 && (entry = readdir(stream));) {
        struct stat info;
        if (entry->d_name[0] == '.')
            continue;
        path_join(source, from, entry->d_name);
        path_join(target, to, entry->d_name);
        if (stat(target, &info) == 0 && S_ISDIR(info.st_mode))
            error = staging_merge(source, target);
        else if (rename(source, target) != 0)
            error = staging_refuse("replace", target);
        FAILPOINT("staging_moved");
    }
    closedir(stream);
    if (error == 0 && path_sync_folder(to) != 0)
        error = staging_refuse("sync", to);
    return error == 0 && rmdir(from) != 0 ? staging_refuse("remove", from) : error;
}

static int staging_recover(const struct staging *staging)
{
    char path[PATH_JOIN_BYTES];
    if (path_remove_tree(path_join(path, staging->folder, STAGING_UNFINISHED)) != 0)
        return staging_refuse("remove", path);
    if (path_find(path_join(path, staging->folder, STAGING_FINISHED)) != 0)
        return 0;
    int error = staging_merge(path, staging->folder);
    if (error == 0)
        fprintf(stderr, "insid: note: an interrupted run in %s is now complete\n", staging->folder);
    return error;
}

int staging_open(struct staging *staging, const char *folder, bool makes_folder)
{
    *staging = (struct staging){.folder = folder};
    if (strlen(folder) >= PATH_BYTES) {
        errno = ENAMETOOLONG;
        return staging_refuse("open", folder);
    }
    staging->has_made_folder = makes_folder && path_find(folder) != 0;
    if (staging->has_made_folder && path_make_folder(folder) != 0)
        return staging_refuse("create", folder);
    staging->lock = open(folder, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (staging->lock < 0)
        return staging_refuse("open", folder);
    int error = flock(staging->lock, LOCK_EX | LOCK_NB) == 0 ? 0 : E_IO;
    if (error != 0 && errno == EWOULDBLOCK)
        fprintf(stderr, "insid: another insid is writing to %s\n", folder);
    else
        error = error != 0 ? staging_refuse("lock", folder) : staging_recover(staging);
    if (error != 0)
        close(staging->lock);
    return error;
}

static void staging_begin(struct staging *staging)
{
    sigset_t held;
    sigfillset(&held);
    CHECK(sigprocmask(SIG_BLOCK, &held, &staging->signals) == 0);
    staging->has_begun = true;
}

void staging_add(struct staging *staging, const char *subfolder, const char *name, const char *text,
                 mode_t mode)
{
    char top[PATH_JOIN_BYTES], below[PATH_JOIN_BYTES], path[PATH_JOIN_BYTES];
    if (!staging->has_begun)
        staging_begin(staging);
    if (staging->error != 0)
        return;
    path_join(top, staging->folder, STAGING_UNFINISHED);
    const char *folder = subfolder ? path_join(below, top, subfolder) : top;
    path_join(path, folder, name);
    if ((mkdir(top, 0700) != 0 && errno != EEXIST) ||
        (mkdir(folder, 0700) != 0 && errno != EEXIST) ||
        (subfolder && chmod(folder, STAGING_SUBFOLDER_MODE) != 0) ||
        file_replace(path, slice_text(text)) != 0 || chmod(path, mode) != 0)
        staging->error = staging_refuse("write to", staging->folder);
    FAILPOINT("staging_added");
}

int staging_commit(struct staging *staging)
{
    char unfinished[PATH_JOIN_BYTES], finished[PATH_JOIN_BYTES];
    if (staging->error != 0)
        return staging->error;
    path_join(unfinished, staging->folder, STAGING_UNFINISHED);
    path_join(finished, staging->folder, STAGING_FINISHED);
    if (path_sync_folder(unfinished) != 0 || rename(unfinished, finished) != 0)
        return staging_refuse("write to", staging->folder);
    int error = path_sync_folder(staging->folder) != 0 ? staging_refuse("sync", staging->folder)
                                                       : staging_merge(finished, staging->folder);
    if (error != 0)
        fprintf(stderr, "insid: remove the cause, and repeat the command to complete its work\n");
    return error;
}

void staging_close(struct staging *staging)
{
    char path[PATH_JOIN_BYTES];
    (void)path_remove_tree(path_join(path, staging->folder, STAGING_UNFINISHED));
    if (staging->has_made_folder)
        (void)rmdir(staging->folder); /* fails if it has files */
    close(staging->lock);
    if (staging->has_begun)
        CHECK(sigprocmask(SIG_SETMASK, &staging->signals, NULL) == 0);
}
