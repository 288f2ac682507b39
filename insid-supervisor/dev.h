/* dev.h - `insid --host` without a configuration: a single development node with its own secrets,
 * in the working directory. */
#ifndef INSI_SUPERVISOR_DEV_H
#define INSI_SUPERVISOR_DEV_H

#include <stddef.h>

#include "base/config/config.h"

#define DEV_FOLDER "./insi-data" /* the dataDir of CONFIG_TEMPLATE_DEVELOPMENT */
#define DEV_CONFIG DEV_FOLDER "/cluster.yaml"

/* Creates the folder, its .gitignore and the configuration if they do not exist. Returns E_IO after
 * printing the error to stderr. */
int dev_make_config(void);

/* Prints commands for a first try to stdout. Every line works when it is pasted into a shell. */
void dev_print_first_steps(const struct config *config);

/* Writes the text as one shell word, quoted if necessary. Returns false if it does not fit. */
bool dev_quote(char *out, size_t size, const char *text);

#endif
