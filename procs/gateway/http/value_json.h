/* value_json.h - writes a client's value, which may be any bytes, after its name in a JSON object.
 *
 * UTF-8 text becomes a string. Other bytes become a string of base64, and the further member
 * "encoding":"base64". request/encoding.h is the opposite direction.
 */
#ifndef INSI_GATEWAY_VALUE_JSON_H
#define INSI_GATEWAY_VALUE_JSON_H

#include <stdbool.h>

#include "base/buf.h"

struct value_json {          /* the progress with one value; all zero at first */
    size_t checked, written; /* bytes of the value */
    bool is_binary;
    bool is_done;
};

/* Appends a whole value. E_TOO_LARGE. */
int value_json_append(struct buf *out, struct slice value);

/* Does a short piece of that work, which may append nothing yet. Call it with the same bytes until
 * json->is_done. E_TOO_LARGE. */
int value_json_continue(struct value_json *json, struct buf *out, struct slice value);

/* Returns how many bytes the value will take. It sets up *json, which then needs no more checks. */
size_t value_json_measure(struct value_json *json, struct slice value);

#endif
