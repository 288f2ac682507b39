/* value_json.c - see value_json.h. */
#include "procs/gateway/http/value_json.h"

#include "base/base64.h"
#include "procs/gateway/http/json.h"

#define VALUE_JSON_PIECE_BYTES (48u << 10) /* a multiple of 3, for base64 */

static struct slice value_json_piece(struct slice value, size_t from)
{
    size_t left = value.len - from;
    return slice_of(left > 0 ? (const char *)value.data + from : "",
                    left < VALUE_JSON_PIECE_BYTES ? left : VALUE_JSON_PIECE_BYTES);
}

static const char *value_json_end(const struct value_json *json)
{
    return json->is_binary ? "\",\"encoding\":\"base64\"" : "\"";
}

static void value_json_check(struct value_json *json, struct slice value)
{
    struct slice piece = value_json_piece(value, json->checked);
    if (json->checked + piece.len < value.len)
        piece.len = utf8_boundary(value, json->checked + piece.len) - json->checked;
    json->is_binary = !utf8_is_valid(piece);
    json->checked = json->is_binary ? value.len : json->checked + piece.len;
}

int value_json_continue(struct value_json *json, struct buf *out, struct slice value)
{
    if (json->checked < value.len) {
        value_json_check(json, value);
        return 0;
    }
    struct slice piece = value_json_piece(value, json->written);
    int error = json->written == 0 ? buf_append_byte(out, '"') : 0;
    if (error == 0)
        error = json->is_binary ? base64_append(out, piece) : json_append_escaped(out, piece);
    json->written += piece.len;
    json->is_done = json->written == value.len;
    return error == 0 && json->is_done ? buf_append_text(out, value_json_end(json)) : error;
}

int value_json_append(struct buf *out, struct slice value)
{
    struct value_json json = {0};
    int error = 0;
    while (error == 0 && !json.is_done)
        error = value_json_continue(&json, out, value);
    return error;
}

size_t value_json_measure(struct value_json *json, struct slice value)
{
    *json = (struct value_json){.checked = value.len, .is_binary = !utf8_is_valid(value)};
    size_t len = json->is_binary ? BASE64_LEN(value.len) : json_escaped_len(value);
    return strlen("\"") + len + strlen(value_json_end(json));
}
