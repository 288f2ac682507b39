/* json.h - JSON out. (JSON in: body.h.)
 *
 * Strings are escaped as little as JSON allows, so what came in comes back byte for byte after
 * decoding.
 */
#ifndef INSI_GATEWAY_JSON_H
#define INSI_GATEWAY_JSON_H

#include <stdbool.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/utf8.h"

/* How many bytes from `at` on are neither quotes, backslashes, control characters nor beyond ASCII.
 */
size_t json_ascii_run(const char *at, size_t left);

/* Appends a string with its quotes. The bytes must be valid UTF-8. E_TOO_LARGE. */
int json_append_string(struct buf *out, struct slice text);

/* Appends a string's content without the quotes, for pieces of a longer string. E_TOO_LARGE. */
int json_append_escaped(struct buf *out, struct slice text);

/* How many bytes json_append_escaped appends. */
size_t json_escaped_len(struct slice text);

/* Appends "name": to an object that is open, after a comma unless it is the first. E_TOO_LARGE. */
int json_append_name(struct buf *out, const char *name);

#endif
