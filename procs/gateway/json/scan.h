/* scan.h - finds the runs of a string that need no escapes, for the parser and the writer. It
 * checks 64 bytes at a time, with the compiler's vectors. */
#ifndef INSI_GATEWAY_JSON_SCAN_H
#define INSI_GATEWAY_JSON_SCAN_H

#include <stdint.h>
#include <string.h>

#define JSON_VECTOR_BYTES ((size_t)16)
#define JSON_BLOCK_BYTES 64

typedef int8_t json_vector_t __attribute__((vector_size(JSON_VECTOR_BYTES)));

/* Not zero where a byte has to be escaped: below 0x20, '"' or '\\'. Machines compare signed bytes;
 * with the high bit flipped, their order is that of unsigned ones. */
static inline json_vector_t json_vector_escapes(const uint8_t *at)
{
    json_vector_t bytes;
    memcpy(&bytes, at, sizeof(bytes));
    return ((bytes ^ INT8_MIN) < (int8_t)(0x20 ^ INT8_MIN)) | (bytes == '"') | (bytes == '\\');
}

static inline bool json_vector_is_zero(json_vector_t vector)
{
    uint64_t words[2];
    memcpy(words, &vector, sizeof(words));
    return (words[0] | words[1]) == 0;
}

static inline bool json_block_is_plain(const uint8_t *at)
{
    return json_vector_is_zero(json_vector_escapes(at) |
                               json_vector_escapes(at + JSON_VECTOR_BYTES) |
                               json_vector_escapes(at + 2 * JSON_VECTOR_BYTES) |
                               json_vector_escapes(at + 3 * JSON_VECTOR_BYTES));
}

static inline bool json_byte_needs_escape(uint8_t byte)
{
    return byte < 0x20 || byte == '"' || byte == '\\';
}

/* The length of the run from `at` that can be copied as it is. */
static inline size_t json_plain_run(const uint8_t *at, size_t left)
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

/* As signed bytes, non-ASCII ones are negative, so one comparison with 0x20 finds them too. */
static inline json_vector_t json_vector_ends_ascii(const char *at)
{
    json_vector_t bytes;
    memcpy(&bytes, at, sizeof(bytes));
    return (bytes < 0x20) | (bytes == '"') | (bytes == '\\');
}

static inline bool json_ends_ascii(char byte)
{
    return (int8_t)byte < 0x20 || byte == '"' || byte == '\\';
}

/* The same, but the run also ends at a byte beyond ASCII. */
static inline size_t json_ascii_run(const char *at, size_t left)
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

#endif
