/* framing.c - reads the lengths in a head, and decodes chunks. h2o does not expose these headers,
 * but the head stays in the connection's buffer until the request has been answered. */
#include "procs/gateway/http/framing.h"

#include <string.h>

#include <openssl/crypto.h>

#include "base/limits.h"
#include "procs/gateway/http/h2o_private.h"
#include "procs/gateway/http/http_request.h"

/* ---- heads ---- */

struct http_field {
    unsigned count;
    struct slice line, value; /* the field's last occurrence */
};

struct http_fields {
    struct http_field length, encoding, expect;
};

static void http_field_match(struct http_field *field, struct slice line, const char *name)
{
    struct slice value;
    if (http_line_has(line, name, &value))
        *field = (struct http_field){field->count + 1, line, value};
}

static struct http_fields http_fields_of(struct slice head)
{
    struct http_fields fields = {0};
    for (struct slice line; http_cut_line(&head, &line);) {
        http_field_match(&fields.length, line, "content-length");
        http_field_match(&fields.encoding, line, "transfer-encoding");
        http_field_match(&fields.expect, line, "expect");
    }
    return fields;
}

/* SIZE_MAX: there is none, or it is not a number. */
static size_t http_fields_length(const struct http_fields *fields)
{
    const struct slice text = fields->length.value;
    return text.len > 0 ? h2o_strtosize(text.data, text.len) : SIZE_MAX;
}

bool http_framing_is_clear(const h2o_req_t *request)
{
    if (http_is_version_2(request) || request->entity.base == NULL)
        return true;
    const char *at = http_socket_of(request)->input->bytes;
    struct http_fields fields = http_fields_of(slice_of(at, (size_t)(request->entity.base - at)));
    return fields.length.count + fields.encoding.count <= 1;
}

size_t http_framing_head(const char *bytes, size_t len)
{
    struct slice rest = slice_of(bytes, len);
    for (struct slice line; http_cut_line(&rest, &line);) {
        if (line.len == 0 && line.data != bytes) /* one empty line may precede a request */
            return len - rest.len;
    }
    return 0;
}

size_t http_framing_length(const char *bytes, size_t len)
{
    size_t head_len = http_framing_head(bytes, len < LIMIT_HEADER_BYTES ? len : LIMIT_HEADER_BYTES);
    struct http_fields fields = http_fields_of(slice_of(bytes, head_len));
    size_t length = http_fields_length(&fields);
    return length < SIZE_MAX - head_len ? head_len + length : 0;
}

bool http_framing_target(struct slice head, struct slice *method, struct slice *target)
{
    struct slice line;
    return http_cut_line(&head, &line) && (line.len > 0 || http_cut_line(&head, &line)) &&
           http_cut_until(&line, ' ', method) && http_cut_until(&line, ' ', target);
}

/* Overwrites a line of the head with a header of the same length, whose value is 0. */
static void http_framing_zero(char *head, struct slice line, struct slice name)
{
    char *at = head + ((const char *)line.data - head);
    memset(at, ' ', line.len);
    memcpy(at, name.data, name.len);
    at[line.len - 1] = '0';
}

void http_framing_hide_body(char *head, size_t len, struct http_framing *out)
{
    const struct http_fields fields = http_fields_of(slice_of(head, len));
    const struct http_framing announced = {
        .head_len = len,
        .length = http_fields_length(&fields),
        .is_chunked = http_text_is(fields.encoding.value, "chunked"),
        .wants_continue = http_text_is(fields.expect.value, "100-continue")};
    if (fields.length.count + fields.encoding.count != 1 ||
        (!announced.is_chunked && announced.length == SIZE_MAX) ||
        fields.expect.count != (announced.wants_continue ? 1 : 0))
        return;
    *out = announced;
    http_framing_zero(head, announced.is_chunked ? fields.encoding.line : fields.length.line,
                      slice_text("content-length:"));
    if (announced.wants_continue)
        http_framing_zero(head, fields.expect.line, slice_text("x-expect:"));
}

/* ---- chunks ---- */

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
