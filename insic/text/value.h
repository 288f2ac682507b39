/* value.h - values that are not text.
 *
 * Within insic, the string of a value may hold any bytes. On the way to a server and back, bytes
 * that are not UTF-8 are base64, and their object has "encoding":"base64". The values of an object
 * are its members "value", "old_value", "new_value" and "data", or else "start" or "restart".
 */
#ifndef INSI_INSIC_TEXT_VALUE_H
#define INSI_INSIC_TEXT_VALUE_H

#include <jansson.h>

#include "base/buf.h"

/* If a value of the object is not UTF-8, encodes all its values, and adds "encoding". */
void value_encode(json_t *object);

/* Encodes a "value" from a response if its escapes take more space than base64, so that the request
 * fits where the first one did. */
void value_shorten(json_t *object);

/* Calls value_encode, and appends the object as compact JSON. */
void value_append_json(struct buf *out, json_t *object);

/* If the object has "encoding":"base64", removes that, and decodes its values. False: a value is
 * not base64. */
bool value_decode(json_t *object);

#endif
