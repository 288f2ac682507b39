/* rescue_guard.c - checks the configuration and the source of a rescue node. */
#include "insid-supervisor/rescue_guard.h"

#include <arpa/inet.h>
#include <errno.h>
#include <libgen.h>
#include <limits.h>
#include <netdb.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/backup/archive/archive.h"
#include "base/backup/rescue.h"
#include "base/error.h"
#include "base/os/loopback.h"
#include "insid-supervisor/node.h"

bool rescue_guard_is_marked(const struct node_paths *paths)
{
    char path[PATH_JOIN_BYTES];
    return access(path_join(path, paths->log, RESCUE_MARK), F_OK) == 0;
}

/* ---- the network ---- */

static int rescue_guard_check_binding(const struct config_address *binding, const char *key,
                                      const char *source)
{
    const struct addrinfo hints = {.ai_socktype = SOCK_STREAM, .ai_flags = AI_PASSIVE};
    struct addrinfo *found = NULL;
    if (!binding->host)
        return 0;
    bool is_local = getaddrinfo(binding->host, NULL, &hints, &found) == 0;
    for (const struct addrinfo *at = found; at; at = at->ai_next)
        is_local &= loopback_is(at->ai_addr);
    if (found)
        freeaddrinfo(found);
    return is_local ? 0
                    : rescue_refuse(RESCUE_NOT_ALONE, source,
                                    "%s is %s, but a rescue node listens only on the loopback, "
                                    "such as 127.0.0.1",
                                    key, binding->host);
}

static int rescue_guard_check_alone(const struct node *node, const struct insid_options *options)
{
    const char *source = options->rescues ? options->rescues : node->paths.data;
    if (node->config->node_count != 1)
        return rescue_refuse(RESCUE_NOT_ALONE, source,
                             "%s has %u nodes, but a rescue node needs a file of its own",
                             options->config, node->config->node_count);
    if (options->founds || options->founds_anew)
        return rescue_refuse(RESCUE_NOT_ALONE, source,
                             "a rescue node cannot found a cluster; restore a backup of it");
    const int error = rescue_guard_check_binding(&node->self->http, "httpBinding", source);
    return error != 0 ? error
                      : rescue_guard_check_binding(&node->self->admin, "adminBinding", source);
}

/* ---- the source ---- */

/* Compares inodes, so that links and bind mounts do not hide it. The path need not exist yet. */
static bool rescue_guard_is_inside(const char *path, const struct stat *folder)
{
    char given[PATH_BYTES], resolved[PATH_MAX];
    struct stat info;
    char *at = given;
    snprintf(given, sizeof(given), "%s", path);
    while (!realpath(at, resolved)) {
        if (strlen(at) <= 1)
            return false;
        at = dirname(at);
    }
    for (at = resolved; stat(at, &info) == 0; at = dirname(at)) {
        if (info.st_dev == folder->st_dev && info.st_ino == folder->st_ino)
            return true;
        if (strlen(at) <= 1)
            break;
    }
    return false;
}

static int rescue_guard_check_source(const struct node *node, const struct insid_options *options)
{
    const char *source = options->rescues, *fault = NULL;
    struct stat info = {0};
    if (strcmp(source, "-") != 0 && stat(source, &info) != 0)
        return rescue_refuse(RESCUE_NO_HISTORY, source, "cannot read it: %s", strerror(errno));
    if (archive_exists(source))
        return 0;
    if (S_ISDIR(info.st_mode) != (options->before != NULL))
        fault = options->before ? "this is not a folder; a backup opens without --before"
                                : "a node's folder requires --before INDEX or --before TIME";
    else if (options->before && (rescue_guard_is_inside(node->paths.data, &info) ||
                                 rescue_guard_is_inside(node->paths.run, &info)))
        fault = "the rescue node's own folder would be in there; give the folder "
                "<dataDir>/<node> of the source, and the rescue node another dataDir";
    if (fault)
        fprintf(stderr, "insid: --rescue %s: %s\n", source, fault);
    return fault ? E_INVALID : 0;
}

int rescue_guard_check(const struct config *config, const struct insid_options *options)
{
    struct node node;
    node_init(&node, config, options->node);
    if (!options->rescues && !rescue_guard_is_marked(&node.paths))
        return 0;
    const int error = rescue_guard_check_alone(&node, options);
    return error != 0 || !options->rescues ? error : rescue_guard_check_source(&node, options);
}
