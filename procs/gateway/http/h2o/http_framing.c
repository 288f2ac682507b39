/* http_framing.c - see http_framing.h. h2o keeps the headers in question to itself, but the head of
 * a request stays in the connection's buffer until the request has been answered. */
#include "procs/gateway/http/h2o/http_framing.h"

#include <string.h>

#include "base/limits.h"
#include "procs/gateway/http/h2o/private.h"
#include "procs/gateway/http/http_request.h"
#include "procs/gateway/http/http_text.h"

struct http_field {
    unsigned count;
    struct slice line, value; /* of the last one */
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
    const struct http_framing said = {.head_len = len,
                                      .length = http_fields_length(&fields),
                                      .is_chunked = http_text_is(fields.encoding.value, "chunked"),
                                      .wants_continue =
                                          http_text_is(fields.expect.value, "100-continue")};
    if (fields.length.count + fields.encoding.count != 1 ||
        (!said.is_chunked && said.length == SIZE_MAX) ||
        fields.expect.count != (said.wants_continue ? 1 : 0))
        return;
    *out = said;
    http_framing_zero(head, said.is_chunked ? fields.encoding.line : fields.length.line,
                      slice_text("content-length:"));
    if (said.wants_continue)
        http_framing_zero(head, fields.expect.line, slice_text("x-expect:"));
}
