/* reload.h - reloads the configuration on SIGHUP. */
#ifndef INSI_SUPERVISOR_RELOAD_H
#define INSI_SUPERVISOR_RELOAD_H

#include "base/buf.h"
#include "insid-supervisor/config_file.h"

/* Returns the first setting that differs and that a running node cannot change ("dataDir"), or
 * NULL. A restarted worker reads the new text, so a changed dataDir, for example, would leave half
 * of the node in another folder. */
const char *reload_forbids(const struct config *old, const struct config *fresh, const char *node);

/* Reads the file again. Returns 0 if the new text and log level are in use; workers that start
 * later use them too. After logging the error, returns E_INVALID or E_IO, and nothing has
 * changed. Unless it is NULL, errors gets a line for each error. After a success, it may get notes
 * and warnings for the operator instead. */
int reload_file(struct config_file *file, const char *node, struct buf *errors);

#endif
