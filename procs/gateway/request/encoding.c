/* encoding.c - see encoding.h. */
#include "procs/gateway/request/encoding.h"

#include "base/utf8.h"

#define ENCODING_STEP_BYTES (4 * BODY_DECODE_BYTES) /* take about STEP_NS */

static bool encoding_is_given(const struct body_value *encoding)
{
    return encoding != NULL && encoding->kind != BODY_NULL;
}

static bool encoding_check_name(struct request *request, const struct body_value *encoding)
{
    struct slice name;
    if (body_text(encoding, &name) && slice_equal(name, slice_text("base64")))
        return true;
    request_refuse(request, REPLY_BAD_REQUEST,
                   "'encoding' must be 'base64'; leave it out for text");
    return false;
}

static bool encoding_decode_piece(struct request *request, const struct body_value *value,
                                  const char *name)
{
    if (request->write.decoded_bytes >= ENCODING_STEP_BYTES) {
        request->write.decoded_bytes = 0;
        request_again(request);
        return false;
    }
    if (!body_is(value, BODY_STRING) || !body_decode(value)) {
        request_refuse_about(request, REPLY_BAD_REQUEST, "'", slice_text(name),
                             "' must be a string of base64: the standard alphabet, padded with "
                             "'=', without line breaks");
        return false;
    }
    request->write.decoded_bytes +=
        value->text.len < BODY_DECODE_BYTES ? value->text.len : BODY_DECODE_BYTES;
    return true;
}

bool encoding_decode(struct request *request, const struct body_value *encoding,
                     const struct body_value *value, const char *name)
{
    if (!encoding_is_given(encoding) || body_is(value, BODY_BYTES))
        return true;
    if (!encoding_check_name(request, encoding))
        return false;
    body_unquote(value);
    while (!body_is(value, BODY_BYTES)) {
        if (!encoding_decode_piece(request, value, name))
            return false;
    }
    if (board_level(request->shared->board) < ENCODING_LEVEL && !utf8_is_valid(value->text)) {
        request->write.has_bytes = true;
        request_need_level(request, ENCODING_LEVEL);
    }
    return true;
}

bool encoding_decode_member(struct request *request, const struct body_value *object,
                            const char *name)
{
    const struct body_value *encoding = body_find(object, ENCODING_FIELD);
    return encoding == NULL || encoding_decode(request, encoding, body_find(object, name), name);
}

bool encoding_check_absent(struct request *request, const struct body_value *body, const char *list)
{
    if (!encoding_is_given(body_find(body, ENCODING_FIELD)))
        return true;
    request_refuse_about(request, REPLY_BAD_REQUEST, "'encoding' belongs in each item of '",
                         slice_text(list), "', beside its value");
    return false;
}
