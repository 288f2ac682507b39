/* config_edit.h - adds a node to the text of a configuration, and keeps all other lines. */
#ifndef INSI_SUPERVISOR_CONFIG_EDIT_H
#define INSI_SUPERVISOR_CONFIG_EDIT_H

#include "base/config/config.h"

/* Reads the nodes of a text. It needs no secret, file or certificate that the text names. Returns
 * E_INVALID after printing the errors. name is the file's name in those. */
int config_edit_parse(struct config *config, const char *text, const char *name);

/* Returns the text with the machine's section after the last node; the caller frees it. Returns
 * NULL after printing the error, if the result would not be a valid configuration. */
char *config_edit_add_node(const char *text, const char *name,
                           const struct config_machine *machine);

#endif
