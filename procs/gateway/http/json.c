/* json.c - see json.h. */
#include "procs/gateway/http/json.h"

#include <string.h>

#include "base/error.h"

/* Bytes are looked at by the block, with the compiler's vectors. */
#define JSON_VECTOR_BYTES ((size_t)16)
#define JSON_BLOCK_BYTES 64
#define JSON_ROW_MAX 256 /* escapes that are written at once */

typedef int8_t json_vector_t __attribute__((vector_size(JSON_VECTOR_BYTES)));

/* Not zero where a byte has to be escaped: below 0x20, '"' or '\\'. Machines compare signed bytes;
 * with the high bit turned over, their order is that of unsigned ones. */
static json_vector_t json_vector_escapes(const uint8_t *at)
{
    json_vector_t bytes;
    memcpy(&bytes, at, sizeof(bytes));
    return ((bytes ^ INT8_MIN) < (int8_t)(0x20 ^ INT8_MIN)) | (bytes == '"') | (bytes == '\\');
}

static bool json_vector_is_zero(json_vector_t vector)
{
    uint64_t words[2];
    memcpy(words, &vector, sizeof(words));
    return (words[0] | words[1]) == 0;
}

static bool json_block_is_plain(const uint8_t *at)
{
    return json_vector_is_zero(json_vector_escapes(at) |
                               json_vector_escapes(at + JSON_VECTOR_BYTES) |
                               json_vector_escapes(at + 2 * JSON_VECTOR_BYTES) |
                               json_vector_escapes(at + 3 * JSON_VECTOR_BYTES));
}

static bool json_byte_needs_escape(uint8_t byte)
{
    return byte < 0x20 || byte == '"' || byte == '\\';
}

/* The length of the run from `at` that can be copied as it is. */
static size_t json_plain_run(const uint8_t *at, size_t left)
{
    size_t i = 0;
    while (left - i >= JSON_BLOCK_BYTES && json_block_is_plain(at + i))
        i += JSON_BLOCK_BYTES;
    while (left - i >= JSON_VECTOR_BYTES && json_vector_is_zero(json_vector_escapes(at + i)))
        i += JSON_VECTOR_BYTES;
    while (i < left && !json_byte_needs_escape(at[i]))
        i++;
    return i;
}

/* Signed, what is beyond ASCII is below zero, and so below 0x20, too. */
static json_vector_t json_vector_ends_ascii(const char *at)
{
    json_vector_t bytes;
    memcpy(&bytes, at, sizeof(bytes));
    return (bytes < 0x20) | (bytes == '"') | (bytes == '\\');
}

static bool json_ends_ascii(char byte)
{
    return (int8_t)byte < 0x20 || byte == '"' || byte == '\\';
}

size_t json_ascii_run(const char *at, size_t left)
{
    size_t i = 0;
    while (left - i >= JSON_BLOCK_BYTES &&
           json_vector_is_zero(json_vector_ends_ascii(at + i) |
                               json_vector_ends_ascii(at + i + JSON_VECTOR_BYTES) |
                               json_vector_ends_ascii(at + i + 2 * JSON_VECTOR_BYTES) |
                               json_vector_ends_ascii(at + i + 3 * JSON_VECTOR_BYTES)))
        i += JSON_BLOCK_BYTES;
    while (left - i >= JSON_VECTOR_BYTES && json_vector_is_zero(json_vector_ends_ascii(at + i)))
        i += JSON_VECTOR_BYTES;
    while (i < left && !json_ends_ascii(at[i]))
        i++;
    return i;
}

/* What follows the backslash; 0: the byte is written as \u00xx, or as it is. */
static const uint8_t json_shorts[256] = {['\b'] = 'b', ['\f'] = 'f', ['\n'] = 'n', ['\r'] = 'r',
                                         ['\t'] = 't', ['"'] = '"',  ['\\'] = '\\'};

static size_t json_escape_len(uint8_t byte)
{
    return json_shorts[byte] != 0 ? 2 : 6;
}

static uint8_t *json_put_escape(uint8_t *to, uint8_t byte)
{
    static const char digits[] = "0123456789abcdef";
    *to++ = '\\';
    if (json_shorts[byte] != 0) {
        *to++ = json_shorts[byte];
        return to;
    }
    const uint8_t rest[] = {'u', '0', '0', (uint8_t)digits[byte >> 4], (uint8_t)digits[byte & 15]};
    memcpy(to, rest, sizeof(rest));
    return to + sizeof(rest);
}

/* Bytes that have to be escaped come in rows, too: how many were taken, or 0 when there is no room.
 */
static size_t json_append_escapes(struct buf *out, const uint8_t *at, size_t left)
{
    size_t count = 0, bytes = 0;
    for (; count < left && count < JSON_ROW_MAX && json_byte_needs_escape(at[count]); count++)
        bytes += json_escape_len(at[count]);
    uint8_t *to = buf_reserve(out, bytes);
    if (to == NULL)
        return 0;
    for (size_t i = 0; i < count; i++)
        to = json_put_escape(to, at[i]);
    out->len += bytes;
    return count;
}

int json_append_escaped(struct buf *out, struct slice text)
{
    const uint8_t *at = text.data;
    for (size_t i = 0; i < text.len;) {
        if (json_byte_needs_escape(at[i])) {
            size_t count = json_append_escapes(out, at + i, text.len - i);
            if (count == 0)
                return E_TOO_LARGE;
            i += count;
            continue;
        }
        size_t run = json_plain_run(at + i, text.len - i);
        int error = buf_append(out, at + i, run);
        if (error != 0)
            return error;
        i += run;
    }
    return 0;
}

/* How many bytes the escapes add to a block. The compiler turns this loop into vectors. */
static unsigned json_block_growth(const uint8_t *at)
{
    uint8_t escapes = 0, long_ones = 0;
    for (size_t i = 0; i < JSON_BLOCK_BYTES; i++) {
        uint8_t is_control = at[i] < 0x20, is_short = (uint8_t)(at[i] - '\b') <= '\r' - '\b';
        escapes += (uint8_t)(is_control + (at[i] == '"') + (at[i] == '\\'));
        long_ones += (uint8_t)(is_control - is_short + (at[i] == '\v'));
    }
    return escapes + 4u * long_ones;
}

size_t json_escaped_len(struct slice text)
{
    const uint8_t *at = text.data;
    size_t len = text.len, i = 0;
    for (; text.len - i >= JSON_BLOCK_BYTES; i += JSON_BLOCK_BYTES)
        len += json_block_growth(at + i);
    for (; i < text.len; i++)
        len += json_byte_needs_escape(at[i]) ? json_escape_len(at[i]) - 1 : 0;
    return len;
}

int json_append_string(struct buf *out, struct slice text)
{
    int error = buf_append_byte(out, '"');
    error = error != 0 ? error : json_append_escaped(out, text);
    return error != 0 ? error : buf_append_byte(out, '"');
}

int json_append_name(struct buf *out, const char *name)
{
    int error = buf_append_text(out, out->data[out->len - 1] == '{' ? "\"" : ",\"");
    error = error != 0 ? error : buf_append_text(out, name);
    return error != 0 ? error : buf_append_text(out, "\":");
}
