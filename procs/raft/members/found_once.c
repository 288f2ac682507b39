/* found_once.c - remembers that --found was used. */
#include "procs/raft/members/found_once.h"

#include <errno.h>
#include <libgen.h>
#include <stdio.h>
#include <string.h>
#include <sys/xattr.h>

#include "base/error.h"
#include "base/log.h"
#include "base/os/path.h"

#define FOUND_ONCE_NAME_BYTES (LIMIT_NODE_ID_BYTES + 32)
#define FOUND_ONCE_VALUE_BYTES 64

static void found_once_name(char out[FOUND_ONCE_NAME_BYTES], const struct process *process)
{
    snprintf(out, FOUND_ONCE_NAME_BYTES, "user.insi.founded.%s", process->node);
}

/* paths.data is <dataDir>/<node>. */
static const char *found_once_data_dir(char copy[PATH_BYTES], const struct process *process)
{
    snprintf(copy, PATH_BYTES, "%s", process->paths.data);
    return dirname(copy);
}

/* Whether this error of getxattr proves that there is no mark. */
static bool found_once_is_absent(int cause)
{
    return cause == ENODATA || cause == ENOENT || cause == ENOTSUP || cause == ENOSYS;
}

static bool found_once_is_marked(const char *path, const char *name)
{
    char cluster[FOUND_ONCE_VALUE_BYTES];
    ssize_t len = getxattr(path, name, cluster, sizeof(cluster) - 1);
    if (len < 0 && found_once_is_absent(errno))
        return false;
    if (len < 0) {
        LOG_WARN("found_ignored", LOG_STR("marked", path), LOG_STR("mark", name), LOG_ERRNO(errno),
                 LOG_STR("reason", "cannot read whether this node has founded a cluster before"));
        return true;
    }
    cluster[len] = '\0';
    LOG_WARN("found_ignored", LOG_STR("cluster", cluster), LOG_STR("marked", path),
             LOG_STR("mark", name),
             LOG_STR("reason", "this node has founded a cluster by --found before; start the other "
                               "nodes. To found another cluster, first run insid --resolve "
                               "allow-found"));
    return true;
}

bool found_once_is_over(const struct process *process)
{
    char name[FOUND_ONCE_NAME_BYTES], copy[PATH_BYTES];
    found_once_name(name, process);
    return found_once_is_marked(process->config_name, name) ||
           found_once_is_marked(found_once_data_dir(copy, process), name);
}

void found_once_mark(const struct process *process, const char *cluster)
{
    char name[FOUND_ONCE_NAME_BYTES], copy[PATH_BYTES];
    found_once_name(name, process);
    (void)setxattr(found_once_data_dir(copy, process), name, cluster, strlen(cluster), 0);
    if (setxattr(process->config_name, name, cluster, strlen(cluster), 0) != 0)
        LOG_WARN("found_not_marked", LOG_STR("file", process->config_name), LOG_ERRNO(errno),
                 LOG_STR("reason", "start this node without --found from now on: if it lost its "
                                   "data, it could found a second cluster"));
}

/* A read-only file refuses the removal even if it has no mark. */
static int found_once_remove(const char *path, const char *name)
{
    if ((getxattr(path, name, NULL, 0) < 0 && found_once_is_absent(errno)) ||
        removexattr(path, name) == 0)
        return 0;
    LOG_ERROR("resolve_failed", LOG_STR("path", path), LOG_ERRNO(errno));
    return E_IO;
}

int found_once_unmark(const struct process *process)
{
    char name[FOUND_ONCE_NAME_BYTES], copy[PATH_BYTES];
    found_once_name(name, process);
    const int error = found_once_remove(process->config_name, name);
    return error != 0 ? error : found_once_remove(found_once_data_dir(copy, process), name);
}
