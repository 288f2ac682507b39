/* init.h - what a container creates at its first start: the configuration of a single node
 * (`insid --init`), or the secrets of a cluster (`insid --new-secrets`).
 *
 * Files that exist stay as they are. A new one has mode 0600, and is complete or missing after a
 * crash. Functions that fail print the error to stderr, and return E_IO.
 */
#ifndef INSI_SUPERVISOR_INIT_H
#define INSI_SUPERVISOR_INIT_H

/* Creates the configuration of a node that keeps its data in the working directory. Fails if the
 * data of that node exists, because new secrets would hide the root token's keys. */
int init_make_config(const char *path);

/* Creates the folder, and in it the files for instanceSecretFile and rootPrefixFile. */
int init_make_secrets(const char *folder);

/* Prints to stdout how to get a token. */
void init_print_first_steps(const char *config, const char *host_name);

#endif
