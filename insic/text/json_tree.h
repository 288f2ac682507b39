/* json_tree.h - converts between a text of JSON and Jansson's values.
 *
 * The results are those of Jansson's own functions. But those handle a string byte by byte, which
 * takes far longer than the request that carries it. So all JSON that may hold a user's value
 * passes through here.
 */
#ifndef INSI_INSIC_TEXT_JSON_TREE_H
#define INSI_INSIC_TEXT_JSON_TREE_H

#include <jansson.h>

#include "base/buf.h"

/* As json_loadb with JSON_DECODE_ANY and JSON_ALLOW_NUL. problem may be nullptr. */
json_t *json_tree_read(struct slice text, json_error_t *problem);

/* The same for a usual text. Returns nullptr if it is invalid, very deep, or has a name twice in an
 * object. The caller then leaves it to Jansson. */
json_t *json_tree_try(struct slice text);

/* Appends a value without blanks, and with up to 15 digits in a real number. Its strings must be
 * UTF-8. Returns E_TOO_LARGE. */
int json_tree_write(struct buf *out, const json_t *value);

/* The bytes that json_tree_write would append. */
size_t json_tree_bytes(const json_t *value);

#endif
