/* config_fill.h - replaces the variables in a setting, and reads secrets from their files. */
#ifndef INSI_BASE_CONFIG_CONFIG_FILL_H
#define INSI_BASE_CONFIG_CONFIG_FILL_H

#include "base/config/config_reader.h"

/* Returns the text of a setting with its variables replaced, which the caller frees. Returns NULL
 * after reporting an error. */
char *config_fill(struct config_reader *reader, const struct setting *setting, unsigned line,
                  const char *path, const char *text);

/* Reads the secret from its file. Returns false after reporting an error. */
bool config_load_secret(struct config_reader *reader, char **secret, char **file, unsigned line,
                        const char *path);

#endif
