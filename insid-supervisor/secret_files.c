/* secret_files.c - see secret_files.h. */
#include "insid-supervisor/secret_files.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "base/error.h"
#include "base/log.h"

/* Whether all users may pass through the folders that lead to the file. */
static bool secret_files_is_reachable(const char *path)
{
    char real[PATH_MAX];
    struct stat info;
    if (!realpath(path, real))
        return true;
    for (char *slash; (slash = strrchr(real, '/')) != real;) {
        *slash = '\0';
        if (stat(real, &info) == 0 && !(info.st_mode & S_IXOTH))
            return false;
    }
    return true;
}

/* Returns the errno that chmod would give, or 0. */
static int secret_files_predict(const char *path, const struct stat *info)
{
    struct statvfs system;
    if (statvfs(path, &system) == 0 && (system.f_flag & ST_RDONLY))
        return EROFS;
    return geteuid() == 0 || geteuid() == info->st_uid ? 0 : EPERM;
}

static int secret_files_treat(const char *path, bool changes)
{
    struct stat info;
    if (!path || stat(path, &info) != 0 || !S_ISREG(info.st_mode) || !(info.st_mode & S_IROTH))
        return 0;
    int failure = secret_files_predict(path, &info);
    if (changes)
        failure = chmod(path, info.st_mode & ALLPERMS & ~(mode_t)S_IRWXO) == 0 ? 0 : errno;
    if (failure == 0 && changes)
        LOG_WARN("secret_closed", LOG_STR("file", path),
                 LOG_STR("reason", "all users could read this file; now others have no rights"));
    if (failure == 0 || !secret_files_is_reachable(path))
        return 0;
    const bool is_read_only = failure == EROFS;
    fprintf(stderr,
            "insid: %s%s has a secret that all users can read, and user %u cannot change that: "
            "%s; give the file to this user or its group, and run chmod o= on it\n",
            is_read_only ? "warning: " : "", path, geteuid(), strerror(failure));
    return is_read_only ? 0 : E_DENIED;
}

static int secret_files_treat_all(const struct config_file *file, bool changes)
{
    const struct config *config = &file->config;
    const bool has_secrets = config->shows_secrets && !config_has_public_secret(config);
    const char *const paths[] = {has_secrets ? file->path : nullptr,
                                 config->instance_secret_source,
                                 config->root_prefix_source,
                                 config->node_secret_source,
                                 config->tls.key.path,
                                 config->tls.peers.key.path};
    int error = 0;
    for (unsigned i = 0; i < sizeof(paths) / sizeof(paths[0]); i++)
        if (secret_files_treat(paths[i], changes) != 0)
            error = E_DENIED;
    return error;
}

int secret_files_close(const struct config_file *file)
{
    return secret_files_treat_all(file, true);
}

int secret_files_check(const struct config_file *file)
{
    return secret_files_treat_all(file, false);
}
