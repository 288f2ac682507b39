/* json_scan.h - the strings of JSON, for the parsers and writers of the gateway and insic: their
 * escapes, and the runs that need none. It checks up to 64 bytes at a time, with the compiler's
 * vectors. */
#ifndef INSI_BASE_JSON_SCAN_H
#define INSI_BASE_JSON_SCAN_H

#include <endian.h>
#include <stdint.h>
#include <string.h>
#include <sys/param.h>

#define JSON_VECTOR_BYTES ((size_t)16)
#define JSON_BLOCK_BYTES 64

typedef int8_t json_vector_t __attribute__((vector_size(JSON_VECTOR_BYTES)));

/* Not zero where a run ends: below 0x20, at '"' or '\\', and with is_ascii also beyond ASCII.
 * Machines compare signed bytes, so those beyond ASCII are negative unless the high bit is
 * flipped. */
static inline json_vector_t json_vector_ends(const uint8_t *at, bool is_ascii)
{
    const int8_t flip = is_ascii ? 0 : INT8_MIN;
    json_vector_t bytes;
    memcpy(&bytes, at, sizeof(bytes));
    return ((bytes ^ flip) < (int8_t)(0x20 ^ flip)) | (bytes == '"') | (bytes == '\\');
}

/* The place of the first byte that is not zero, or JSON_VECTOR_BYTES. */
static inline size_t json_vector_first(json_vector_t vector)
{
    uint64_t words[2];
    memcpy(words, &vector, sizeof(words));
    if (words[0] != 0)
        return (size_t)__builtin_ctzll(le64toh(words[0])) / 8;
    return words[1] != 0 ? 8 + (size_t)__builtin_ctzll(le64toh(words[1])) / 8 : JSON_VECTOR_BYTES;
}

static inline bool json_block_has_end(const uint8_t *at, bool is_ascii)
{
    return json_vector_first(
               json_vector_ends(at, is_ascii) | json_vector_ends(at + JSON_VECTOR_BYTES, is_ascii) |
               json_vector_ends(at + 2 * JSON_VECTOR_BYTES, is_ascii) |
               json_vector_ends(at + 3 * JSON_VECTOR_BYTES, is_ascii)) < JSON_VECTOR_BYTES;
}

static inline bool json_byte_needs_escape(uint8_t byte)
{
    return byte < 0x20 || byte == '"' || byte == '\\';
}

[[gnu::always_inline]] static inline size_t json_run(const uint8_t *at, size_t left, bool is_ascii)
{
    size_t i = 0;
    if (left < JSON_VECTOR_BYTES) {
        while (i < left && !json_byte_needs_escape(at[i]) && (!is_ascii || at[i] < 0x80))
            i++;
        return i;
    }
    i = json_vector_first(json_vector_ends(at, is_ascii)); /* most runs are short */
    if (i < JSON_VECTOR_BYTES)
        return i;
    while (left - i >= JSON_BLOCK_BYTES && !json_block_has_end(at + i, is_ascii))
        i += JSON_BLOCK_BYTES;
    for (size_t run = JSON_VECTOR_BYTES; run == JSON_VECTOR_BYTES && i < left; i += run) {
        i = MIN(i, left - JSON_VECTOR_BYTES); /* the last vector overlaps the one before it */
        run = json_vector_first(json_vector_ends(at + i, is_ascii));
    }
    return i;
}

/* The length of the run from `at` that can be copied as it is. */
static inline size_t json_plain_run(const void *at, size_t left)
{
    return json_run(at, left, false);
}

/* The same, but the run also ends at a byte beyond ASCII. */
static inline size_t json_ascii_run(const void *at, size_t left)
{
    return json_run(at, left, true);
}

/* ---- escapes ---- */

/* The byte for the character after a backslash; 0: it is a 'u', or invalid. */
static const char json_unescaped[256] = {['"'] = '"',  ['\\'] = '\\', ['/'] = '/',  ['b'] = '\b',
                                         ['f'] = '\f', ['n'] = '\n',  ['r'] = '\r', ['t'] = '\t'};

/* The character after the backslash; 0: the byte is written as \u00xx, or as it is. */
static const uint8_t json_shorts[256] = {['\b'] = 'b', ['\f'] = 'f', ['\n'] = 'n', ['\r'] = 'r',
                                         ['\t'] = 't', ['"'] = '"',  ['\\'] = '\\'};

/* Writes a byte that needs an escape, with these 16 hexadecimal digits. Returns the end. */
static inline uint8_t *json_put_escape(uint8_t *to, uint8_t byte, const char *digits)
{
    *to++ = '\\';
    if (json_shorts[byte] != 0) {
        *to++ = json_shorts[byte];
        return to;
    }
    const uint8_t rest[] = {'u', '0', '0', (uint8_t)digits[byte >> 4], (uint8_t)digits[byte & 15]};
    memcpy(to, rest, sizeof(rest));
    return to + sizeof(rest);
}

#endif
