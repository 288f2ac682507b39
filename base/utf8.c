/* utf8.c - see utf8.h. Every value in a response passes here, so the check uses vectors. */
#include "base/utf8.h"

#define UTF8_TAIL_BYTES 3 /* the most bytes that follow the first one of a character */
#define UTF8_VECTOR_BYTES ((size_t)16)
#define UTF8_BLOCK_BYTES (4 * UTF8_VECTOR_BYTES)

typedef uint8_t utf8_vector_t __attribute__((vector_size(UTF8_VECTOR_BYTES)));

static utf8_vector_t utf8_load(const uint8_t *at)
{
    utf8_vector_t bytes;
    memcpy(&bytes, at, sizeof(bytes));
    return bytes;
}

static bool utf8_has_high_bit(utf8_vector_t vector)
{
    uint64_t words[2];
    memcpy(words, &vector, sizeof(words));
    return ((words[0] | words[1]) & 0x8080808080808080) != 0;
}

/* Marks the bytes that cannot follow the three before them, by the rules of utf8_sequence. */
static utf8_vector_t utf8_faults(const uint8_t *at)
{
    utf8_vector_t byte = utf8_load(at), before = utf8_load(at - 1);
    utf8_vector_t must_continue = (utf8_vector_t)((before >= 0xc0) | (utf8_load(at - 2) >= 0xe0) |
                                                  (utf8_load(at - 3) >= 0xf0));
    utf8_vector_t continues = (utf8_vector_t)((byte & 0xc0) == 0x80);
    utf8_vector_t is_unused = (utf8_vector_t)(((byte & 0xfe) == 0xc0) | (byte >= 0xf5));
    utf8_vector_t is_out_of_range =
        (utf8_vector_t)(((before == 0xe0) & (byte <= 0x9f)) | ((before == 0xed) & (byte >= 0xa0)) |
                        ((before == 0xf0) & (byte <= 0x8f)) | ((before == 0xf4) & (byte >= 0x90)));
    return (must_continue ^ continues) | is_unused | is_out_of_range;
}

/* Also reads the three bytes before the block. Its last character may be incomplete. */
static bool utf8_block_is_valid(const uint8_t *at)
{
    utf8_vector_t faults = {0};
    if (!utf8_has_high_bit(
            utf8_load(at - UTF8_TAIL_BYTES) | utf8_load(at) | utf8_load(at + UTF8_VECTOR_BYTES) |
            utf8_load(at + 2 * UTF8_VECTOR_BYTES) | utf8_load(at + 3 * UTF8_VECTOR_BYTES)))
        return true;
    for (size_t i = 0; i < UTF8_BLOCK_BYTES; i += UTF8_VECTOR_BYTES)
        faults |= utf8_faults(at + i);
    return !utf8_has_high_bit(faults);
}

/* Checks the characters that begin in [from, to). */
static bool utf8_range_is_valid(struct slice text, size_t from, size_t to)
{
    const uint8_t *at = text.data;
    while (from < to) {
        if (text.len - from >= UTF8_VECTOR_BYTES && !utf8_has_high_bit(utf8_load(at + from))) {
            from += UTF8_VECTOR_BYTES;
            continue;
        }
        size_t len = at[from] < 0x80 ? 1 : utf8_sequence(at + from, text.len - from);
        if (len == 0)
            return false;
        from += len;
    }
    return true;
}

bool utf8_is_valid(struct slice text)
{
    size_t done = UTF8_TAIL_BYTES;
    if (text.len < done + UTF8_BLOCK_BYTES)
        return utf8_range_is_valid(text, 0, text.len);
    for (; text.len - done >= UTF8_BLOCK_BYTES; done += UTF8_BLOCK_BYTES) {
        if (!utf8_block_is_valid((const uint8_t *)text.data + done))
            return false;
    }
    return utf8_range_is_valid(text, 0, UTF8_TAIL_BYTES) &&
           utf8_range_is_valid(text, utf8_boundary(text, done - 1), text.len);
}

size_t utf8_count(struct slice text)
{
    const uint8_t *at = text.data;
    size_t count = 0, i = 0;
    for (; text.len - i >= UTF8_VECTOR_BYTES && !utf8_has_high_bit(utf8_load(at + i));
         i += UTF8_VECTOR_BYTES)
        count += UTF8_VECTOR_BYTES;
    for (; i < text.len; i++)
        count += (at[i] & 0xc0) != 0x80;
    return count;
}

size_t utf8_boundary(struct slice text, size_t place)
{
    const uint8_t *at = text.data;
    for (unsigned i = 0; i < UTF8_TAIL_BYTES && place > 0 && (at[place] & 0xc0) == 0x80; i++)
        place--;
    return place;
}

struct slice utf8_of_latin1(struct slice text, uint8_t *out)
{
    const uint8_t *bytes = text.data;
    size_t len = 0;
    for (size_t i = 0; i < text.len; i++) {
        if (bytes[i] >= 0x80)
            out[len++] = 0xc0 | bytes[i] >> 6;
        out[len++] = bytes[i] >= 0x80 ? 0x80 | (bytes[i] & 0x3f) : bytes[i];
    }
    return slice_of(out, len);
}
