/* root_scope_file.c - see root_scope_file.h. */
#include "base/node/root_scope_file.h"

#include <errno.h>

#include "base/config/node_paths.h"
#include "base/error.h"
#include "base/hash.h"
#include "base/log.h"
#include "base/os/file.h"

#define ROOT_SCOPE_FILE_TEXT_BYTES (2 * SCOPE_BYTES + 1)

const char *root_scope_file_path(char out[PATH_JOIN_BYTES], const char *node_folder)
{
    return path_join(out, node_folder, PATH_ROOT_SCOPE);
}

static void root_scope_file_report(const char *node_folder)
{
    char path[PATH_JOIN_BYTES];
    LOG_WARN("root_prefix_unchecked", LOG_STR("file", root_scope_file_path(path, node_folder)),
             LOG_ERRNO(errno));
}

void root_scope_file_store(const char *node_folder, const struct scope *scope)
{
    char path[PATH_JOIN_BYTES], text[ROOT_SCOPE_FILE_TEXT_BYTES];
    hash_hex(scope->id, SCOPE_BYTES, text);
    if (file_replace(root_scope_file_path(path, node_folder), slice_text(text)) != 0)
        root_scope_file_report(node_folder);
}

int root_scope_file_compare(const char *node_folder, const char *root_prefix)
{
    char path[PATH_JOIN_BYTES], text[ROOT_SCOPE_FILE_TEXT_BYTES];
    struct scope scope;
    struct buf stored;
    token_root_scope(slice_text(root_prefix), &scope);
    hash_hex(scope.id, SCOPE_BYTES, text);
    buf_init(&stored, 2 * sizeof(text));
    int error = file_read(&stored, root_scope_file_path(path, node_folder));
    if (error != E_IO)
        error = slice_equal(buf_slice(&stored), slice_text(text)) ? 0 : E_CONFLICT;
    else if (errno == ENOENT)
        error = E_NOT_FOUND;
    buf_fini(&stored);
    return error;
}

void root_scope_file_note(const char *node_folder, const char *root_prefix)
{
    struct scope scope;
    token_root_scope(slice_text(root_prefix), &scope);
    const int error = root_scope_file_compare(node_folder, root_prefix);
    if (error == E_NOT_FOUND)
        root_scope_file_store(node_folder, &scope);
    else if (error == E_IO)
        root_scope_file_report(node_folder);
}
