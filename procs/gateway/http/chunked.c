/* chunked.c - see chunked.h. */
#include "procs/gateway/http/chunked.h"

#include <openssl/crypto.h>

#include "base/limits.h"

/* Skips a byte of a line, after which `next` follows. */
static enum chunked_state chunked_skip(struct chunked *chunked, uint8_t byte,
                                       enum chunked_state within, enum chunked_state next)
{
    chunked->after_line = next;
    if (byte == '\r')
        return CHUNKED_LINE_FEED;
    return byte == '\n' ? CHUNKED_MALFORMED : within;
}

static enum chunked_state chunked_read_extension(struct chunked *chunked, uint8_t byte)
{
    return chunked_skip(chunked, byte, CHUNKED_EXTENSION,
                        chunked->left > 0 ? CHUNKED_CONTENT : CHUNKED_TRAILER_BEGIN);
}

static enum chunked_state chunked_read_size(struct chunked *chunked, uint8_t byte)
{
    int digit = OPENSSL_hexchar2int(byte);
    if (digit >= 0 && chunked->left <= UINT64_MAX / 16) {
        chunked->left = chunked->left * 16 + (unsigned)digit;
        return CHUNKED_SIZE;
    }
    bool is_end = byte == '\r' || byte == ';' || byte == ' ' || byte == '\t';
    return is_end && chunked->state == CHUNKED_SIZE ? chunked_read_extension(chunked, byte)
                                                    : CHUNKED_MALFORMED;
}

/* Returns the state after a byte that is not content. */
static enum chunked_state chunked_read(struct chunked *chunked, uint8_t byte)
{
    if (++chunked->skipped > LIMIT_HEADER_BYTES)
        return CHUNKED_MALFORMED;
    switch (chunked->state) {
    case CHUNKED_EXTENSION:
        return chunked_read_extension(chunked, byte);
    case CHUNKED_CONTENT_END:
        return chunked_skip(chunked, byte, CHUNKED_MALFORMED, CHUNKED_SIZE_BEGIN);
    case CHUNKED_TRAILER_BEGIN:
        return chunked_skip(chunked, byte, CHUNKED_TRAILER, CHUNKED_COMPLETE);
    case CHUNKED_TRAILER:
        return chunked_skip(chunked, byte, CHUNKED_TRAILER, CHUNKED_TRAILER_BEGIN);
    case CHUNKED_LINE_FEED:
        return byte == '\n' ? chunked->after_line : CHUNKED_MALFORMED;
    default:
        return chunked_read_size(chunked, byte);
    }
}

struct slice chunked_next(struct chunked *chunked, struct slice *input)
{
    while (input->len > 0 && chunked->state != CHUNKED_CONTENT && chunked->state < CHUNKED_COMPLETE)
        chunked->state = chunked_read(chunked, *(const uint8_t *)slice_cut(input, 1).data);
    if (chunked->state != CHUNKED_CONTENT)
        return slice_of(NULL, 0);
    struct slice run = slice_cut(input, chunked->left);
    chunked->skipped = 0;
    chunked->left -= run.len;
    if (chunked->left == 0)
        chunked->state = CHUNKED_CONTENT_END;
    return run;
}
