/* offline.c - runs insi-raft for --diagnose and --resolve, as the node's user. */
#include "insid-supervisor/offline.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/error.h"
#include "base/os/user.h"
#include "insid-supervisor/child.h"
#include "insid-supervisor/rescue_guard.h"

/* Runs as the folder's owner, so that the node can use what --resolve creates, and --diagnose meets
 * the node's own permissions. */
static int offline_become_owner(const struct stat *folder)
{
    if (geteuid() != 0 || folder->st_uid == 0 || user_become_owner(folder) == 0)
        return 0;
    fprintf(stderr, "insid: cannot become user %u, who owns the node's folder: %s\n",
            (unsigned)folder->st_uid, strerror(errno));
    return E_IO;
}

int offline_run(const struct config_file *file, const struct insid_options *options,
                const char *workers)
{
    static char prepare[] = "--prepare", diagnose[] = "--diagnose", resolve[] = "--resolve",
                read_only[] = "--read-only";
    struct node node;
    struct stat folder;
    node_init(&node, &file->config, options->node);
    const bool exists = stat(node.paths.data, &folder) == 0;
    if (exists && offline_become_owner(&folder) != 0)
        return 1;
    const bool locks = options->resolves && exists;
    const int error = locks ? node_lock(&node, &file->config, options->node) : 0;
    if (error == E_BUSY)
        fprintf(stderr, "insid: --resolve has changed nothing; stop the node first\n");
    if (error != 0)
        return 1;
    char **next = node.founding;
    *next++ = prepare;
    *next++ = options->resolves ? resolve : diagnose;
    if (options->resolves)
        *next++ = options->resolves;
    if (!locks)
        *next = read_only;
    node.backup_fd = STDOUT_FILENO; /* PROC_FD_REPORT */
    const int status = child_run_raft(&node, file, workers);
    node_unlock(&node);
    /* A rescue node with the wrong configuration does not start, whatever its folder holds. */
    return options->diagnoses && rescue_guard_check(&file->config, options) != 0 ? 1 : status;
}
