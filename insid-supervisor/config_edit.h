/* config_edit.h - adds a node to the text of a configuration, and keeps all other lines. */
#ifndef INSI_SUPERVISOR_CONFIG_EDIT_H
#define INSI_SUPERVISOR_CONFIG_EDIT_H

#include "base/config/config.h"

/* Reads the nodes of a text. It needs no secret, file or certificate that the text names. Returns
 * E_INVALID after printing the errors. name is the file's name in those. */
int config_edit_parse(struct config *config, const char *text, const char *name);

/* Returns the text with the machine's section after the last node; the caller frees it. Each
 * address gets the port that all nodes of model have there, or else the default. Returns NULL after
 * printing the error, if the result would not be a valid configuration. */
char *config_edit_add_node(const char *text, const char *name, const struct config_machine *machine,
                           const struct config *model);

/* Warns of each address of the node that is unlike that of every node in model: in its port, or
 * because it means all addresses of the machine. */
void config_edit_note_unlike(const struct config_node *node, const struct config *model);

#endif
