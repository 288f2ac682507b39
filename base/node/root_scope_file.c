/* root_scope_file.c - see root_scope_file.h. */
#include "base/node/root_scope_file.h"

#include <errno.h>

#include "base/config/node_paths.h"
#include "base/error.h"
#include "base/hash.h"
#include "base/os/file.h"

#define ROOT_SCOPE_FILE_TEXT_BYTES (2 * SCOPE_BYTES + 1)

const char *root_scope_file_path(char out[PATH_JOIN_BYTES], const char *node_folder)
{
    return path_join(out, node_folder, PATH_ROOT_SCOPE);
}

int root_scope_file_store(const char *path, const struct scope *scope)
{
    char text[ROOT_SCOPE_FILE_TEXT_BYTES];
    hash_hex(scope->id, SCOPE_BYTES, text);
    return file_replace(path, slice_text(text));
}

int root_scope_file_compare(const char *path, const struct scope *scope)
{
    char text[ROOT_SCOPE_FILE_TEXT_BYTES];
    struct buf stored;
    hash_hex(scope->id, SCOPE_BYTES, text);
    buf_init(&stored, 2 * sizeof(text));
    int error = file_read(&stored, path);
    if (error != E_IO)
        error = slice_equal(buf_slice(&stored), slice_text(text)) ? 0 : E_CONFLICT;
    else if (errno == ENOENT)
        error = E_NOT_FOUND;
    buf_fini(&stored);
    return error;
}
