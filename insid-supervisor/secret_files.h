/* secret_files.h - keeps other users from reading the files that have a node's secrets.
 *
 * These are the configuration if it has a secret, the files of secrets that it names, and the TLS
 * keys. The rights of a file's group stay. A file on a read-only file system, such as a secret that
 * a container has mounted, only causes a warning.
 */
#ifndef INSI_SUPERVISOR_SECRET_FILES_H
#define INSI_SUPERVISOR_SECRET_FILES_H

#include "insid-supervisor/config_file.h"

/* Takes all rights of others away, and logs that. Returns E_DENIED after printing the error. */
[[nodiscard]] int secret_files_close(const struct config_file *file);
/* Changes nothing. Prints the errors that secret_files_close would, and returns its result. */
[[nodiscard]] int secret_files_check(const struct config_file *file);

#endif
