/* root_scope.c - warns if rootPrefix has changed since the data was written. */
#include "insid-supervisor/root_scope.h"

#include <errno.h>
#include <string.h>

#include "base/error.h"
#include "base/log.h"
#include "base/node/root_scope_file.h"

void root_scope_check(const struct node *node)
{
    char path[PATH_JOIN_BYTES];
    struct scope scope;
    token_root_scope(slice_text(node->config->root_prefix), &scope);
    int error = root_scope_file_compare(root_scope_file_path(path, node->paths.data), &scope);
    if (error == E_NOT_FOUND)
        error = root_scope_file_store(path, &scope);
    else if (error == E_CONFLICT)
        LOG_WARN("root_prefix_changed", LOG_STR("file", path),
                 LOG_STR("advice", "rootPrefix is not the one that this node's data was written "
                                   "with, so the root token does not see its keys; put the old "
                                   "one back, or run insid --resolve accept-root-prefix"));
    if (error == E_IO)
        LOG_WARN("root_prefix_unchecked", LOG_STR("file", path), LOG_STR("error", strerror(errno)));
}
