/* root_scope.c - warns if rootPrefix has changed since the data was written. */
#include "insid-supervisor/root_scope.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "base/error.h"
#include "base/file.h"
#include "base/log.h"
#include "base/token.h"

void root_scope_check(const struct node *node)
{
    char path[PATH_BYTES + sizeof(PATH_ROOT_SCOPE)], text[2 * SCOPE_BYTES + 1];
    struct scope scope;
    struct buf stored;
    snprintf(path, sizeof(path), "%s/" PATH_ROOT_SCOPE, node->paths.data);
    token_root_scope(slice_text(node->config->root_prefix), &scope);
    hash_hex(scope.id, sizeof(scope.id), text);
    buf_init(&stored, 2 * sizeof(text));
    int error = file_read(&stored, path);
    if (error == E_IO && errno == ENOENT)
        error = file_replace(path, slice_text(text));
    else if (error != E_IO && !slice_equal(buf_slice(&stored), slice_text(text)))
        LOG_WARN("root_prefix_changed", LOG_STR("file", path),
                 LOG_STR("advice", "rootPrefix is not the one that this node's data was written "
                                   "with, so the root token does not see its keys; put the old "
                                   "one back, or delete the file to accept the new one"));
    if (error == E_IO)
        LOG_WARN("root_prefix_unchecked", LOG_STR("file", path), LOG_STR("error", strerror(errno)));
    buf_fini(&stored);
}
