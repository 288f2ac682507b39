/* config_store.h - gives one setting its value. */
#ifndef INSI_BASE_CONFIG_CONFIG_STORE_H
#define INSI_BASE_CONFIG_CONFIG_STORE_H

#include "base/config/config_reader.h"

/* Parses a value from the file, or a default, into the struct at base. Returns false after
 * reporting an error. */
bool config_store(struct config_reader *reader, const struct setting *setting, void *base,
                  const char *path, const yaml_node_t *node, const char *text);

#endif
