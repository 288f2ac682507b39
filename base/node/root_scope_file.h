/* root_scope_file.h - the file in a node's folder that has the scope of the root token, in hex. */
#ifndef INSI_BASE_ROOT_SCOPE_FILE_H
#define INSI_BASE_ROOT_SCOPE_FILE_H

#include "base/model/token.h"
#include "base/os/path.h"

/* Returns out. */
const char *root_scope_file_path(char out[PATH_JOIN_BYTES], const char *node_folder);
/* An error is only logged, because the next start tries again. */
void root_scope_file_store(const char *node_folder, const struct scope *scope);
/* E_CONFLICT: the file has the scope of another prefix. E_NOT_FOUND, E_IO with errno. */
int root_scope_file_compare(const char *node_folder, const char *root_prefix);
/* Stores the scope of this prefix, unless the file exists. Logs a file that is unreadable. */
void root_scope_file_note(const char *node_folder, const char *root_prefix);

#endif
