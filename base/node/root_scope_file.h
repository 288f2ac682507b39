/* root_scope_file.h - the file in a node's folder that has the scope of the root token, in hex. */
#ifndef INSI_BASE_ROOT_SCOPE_FILE_H
#define INSI_BASE_ROOT_SCOPE_FILE_H

#include "base/model/token.h"
#include "base/os/path.h"

/* Returns out. */
const char *root_scope_file_path(char out[PATH_JOIN_BYTES], const char *node_folder);
/* E_IO with errno. */
int root_scope_file_store(const char *path, const struct scope *scope);
/* E_CONFLICT: the file has another scope. E_NOT_FOUND: there is no file. E_IO with errno. */
int root_scope_file_compare(const char *path, const struct scope *scope);

#endif
