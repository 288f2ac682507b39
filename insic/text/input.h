/* input.h - files that insic reads: the configuration, batches and transactions. */
#ifndef INSI_INSIC_TEXT_INPUT_H
#define INSI_INSIC_TEXT_INPUT_H

#include <jansson.h>

#include "base/buf.h"
#include "base/config/config.h"
#include "insic/text/options.h"

/* Appends the content of a file, or of stdin for "-", up to the maximum of the buffer. Returns E_IO
 * or E_TOO_LARGE after reporting the error. */
int input_read(struct buf *out, const char *path);

/* Removes a byte order mark from the front of a text. Returns E_INVALID after reporting that the
 * text is UTF-16; name says where it comes from. */
int input_skip_mark(struct slice *text, const char *name);

/* Reports the place at which a text is not valid JSON. Returns E_INVALID. */
int input_refuse_json(const char *name, const json_error_t *problem);

/* For an argument that must be JSON. It may come from a file, so this skips a byte order mark.
 * Returns E_USAGE, or an error like input_skip_mark, after reporting it. */
int input_check_json_argument(struct slice *text, const char *name);

/* Reads the configuration: --config, else cluster.yaml, else insi-data/cluster.yaml (which `insid
 * --host` writes for a development node), else CONFIG_SYSTEM_FILE. *found is false if no file was
 * named and none exists. Returns E_IO or E_INVALID after reporting the error. Call config_fini in
 * every case. */
int input_read_config(struct config *config, bool *found, const struct options *options);

#endif
