/* value.c - converts values between bytes and JSON. */
#include "insic/text/value.h"

#include <stdlib.h>

#include "base/base64.h"
#include "base/check.h"
#include "base/utf8.h"
#include "insic/text/json_tree.h"

static const char *const value_names[] = {"value", "old_value", "new_value", "data", NULL};
static constexpr size_t VALUE_ENCODING_BYTES = sizeof("\"encoding\":\"base64\"");

/* Anything but a string has no bytes. */
static struct slice value_bytes(const json_t *value)
{
    return slice_of(json_string_value(value), json_string_length(value));
}

static void value_encode_string(json_t *string)
{
    struct buf text;
    buf_init(&text, SIZE_MAX);
    CHECK(base64_append(&text, value_bytes(string)) == 0);
    CHECK(json_string_setn_nocheck(string, (const char *)text.data, text.len) == 0);
    buf_fini(&text);
}

/* The "value" of a signal is a text of JSON, to which "encoding" does not apply. */
static const char *const *value_names_of(const json_t *object)
{
    static const char *const of_jobs[] = {"start", "restart", nullptr};
    return json_object_get(object, "start") || json_object_get(object, "restart") ? of_jobs
                                                                                  : value_names;
}

static void value_encode_all(json_t *object)
{
    for (const char *const *name = value_names_of(object); *name; name++) {
        json_t *value = json_object_get(object, *name);
        if (json_is_string(value))
            value_encode_string(value);
    }
    CHECK(json_object_set_new(object, "encoding", json_string("base64")) == 0);
}

void value_encode(json_t *object)
{
    bool is_text = true;
    for (const char *const *name = value_names_of(object); *name && is_text; name++)
        is_text = utf8_is_valid(value_bytes(json_object_get(object, *name)));
    if (!is_text)
        value_encode_all(object);
}

void value_shorten(json_t *object)
{
    const struct slice text = value_bytes(json_object_get(object, "value"));
    size_t added = 0; /* the most bytes that escapes add */
    if (json_object_get(object, "encoding"))
        return;
    for (size_t i = 0; i < text.len; i++) {
        const uint8_t byte = ((const uint8_t *)text.data)[i];
        added += byte < ' ' ? 5 : byte == '"' || byte == '\\';
    }
    if (added > text.len / 3 + VALUE_ENCODING_BYTES)
        value_encode_all(object);
}

void value_append_json(struct buf *out, json_t *object)
{
    value_encode(object);
    CHECK(json_tree_write(out, object) == 0);
}

static bool value_decode_string(json_t *string)
{
    size_t len;
    uint8_t *bytes = mem_alloc(json_string_length(string) + 1);
    bool is_valid = base64_decode(value_bytes(string), bytes, &len);
    if (is_valid)
        CHECK(json_string_setn_nocheck(string, (const char *)bytes, len) == 0);
    free(bytes);
    return is_valid;
}

bool value_decode(json_t *object)
{
    if (!slice_equal(value_bytes(json_object_get(object, "encoding")), slice_text("base64")))
        return true;
    CHECK(json_object_del(object, "encoding") == 0);
    for (const char *const *name = value_names; *name; name++) {
        json_t *value = json_object_get(object, *name);
        if (json_is_string(value) && !value_decode_string(value))
            return false;
    }
    return true;
}
