/* json_tree.c - see json_tree.h. Jansson still words all errors, and converts real numbers. */
#include "insic/text/json_tree.h"

#include <ctype.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/json_scan.h"
#include "base/utf8.h"
#include "insic/text/json_cursor.h"

constexpr unsigned TREE_DEPTH_MAX = 64;
constexpr size_t TREE_ESCAPE_BYTES = 6;  /* \u001F */
constexpr size_t TREE_PIECE_BYTES = 512; /* of a string, escaped at once */
constexpr size_t TREE_SCALAR_BYTES = 32; /* a number or a word */

/* Copies the bytes up to the next one that has or needs an escape, and moves past them. */
static char *tree_copy_plain(char *to, struct cursor *from)
{
    const size_t run = json_plain_run(from->at, (size_t)(from->end - from->at));
    memcpy(to, from->at, run);
    from->at += run;
    return to + run;
}

/* ---- reading strings ---- */

struct reader {
    struct cursor cursor;
    char *to; /* for unescaped strings, with as much space as the text that is left */
    unsigned depth;
};

/* Takes the XXXX of \uXXXX. */
static bool tree_read_hex(struct cursor *cursor, unsigned *out)
{
    *out = 0;
    for (unsigned i = 0; i < 4; i++, cursor->at++) {
        const int digit = cursor->at < cursor->end ? (unsigned char)*cursor->at : 0;
        if (!isxdigit(digit))
            return false;
        *out = *out * 16 + (unsigned)(digit <= '9' ? digit - '0' : (digit | ' ') - 'a' + 10);
    }
    return true;
}

/* The cursor is after the \u. A character beyond U+FFFF is a pair of surrogates. */
static bool tree_read_unicode(struct reader *reader)
{
    struct cursor *cursor = &reader->cursor;
    unsigned point, low;
    if (!tree_read_hex(cursor, &point))
        return false;
    if (point >= 0xd800 && point < 0xe000) {
        if (point >= 0xdc00 || cursor->end - cursor->at < 2 || memcmp(cursor->at, "\\u", 2) != 0)
            return false;
        cursor->at += 2;
        if (!tree_read_hex(cursor, &low) || low < 0xdc00 || low >= 0xe000)
            return false;
        point = 0x10000 + ((point - 0xd800) << 10) + (low - 0xdc00);
    }
    reader->to += utf8_put(reader->to, point);
    return true;
}

static bool tree_read_escape(struct reader *reader)
{
    struct cursor *cursor = &reader->cursor;
    if (cursor->end - cursor->at < 2 || cursor->at[0] != '\\')
        return false;
    const uint8_t letter = (uint8_t)cursor->at[1];
    cursor->at += 2;
    if (letter == 'u')
        return tree_read_unicode(reader);
    *reader->to++ = json_unescaped[letter];
    return json_unescaped[letter] != '\0';
}

/* The cursor is after the opening quote. A string without escapes stays in the text. */
static bool tree_read_string(struct reader *reader, struct slice *out)
{
    struct cursor *cursor = &reader->cursor;
    const char *begin = reader->to;
    const size_t run = json_plain_run(cursor->at, (size_t)(cursor->end - cursor->at));
    if (cursor->at + run < cursor->end && cursor->at[run] == '"') {
        *out = slice_of(cursor->at, run);
        cursor->at += run + 1;
        return true;
    }
    do {
        reader->to = tree_copy_plain(reader->to, cursor);
        if (cursor->at < cursor->end && *cursor->at == '"') {
            *out = slice_of(begin, (size_t)(reader->to - begin));
            cursor->at++;
            return true;
        }
    } while (tree_read_escape(reader));
    return false;
}

/* ---- reading values ---- */

static json_t *tree_read_value(struct reader *reader);

static bool tree_read_member(struct reader *reader, json_t *object)
{
    struct slice name;
    if (!cursor_take(&reader->cursor, '"') || !tree_read_string(reader, &name) ||
        memchr(name.data, '\0', name.len) || !cursor_take(&reader->cursor, ':'))
        return false;
    const size_t members = json_object_size(object);
    return json_object_setn_new_nocheck(object, name.data, name.len, tree_read_value(reader)) ==
               0 &&
           json_object_size(object) > members;
}

/* Fills an empty object or array, whose bracket has been taken. */
static json_t *tree_read_parts(struct reader *reader, json_t *whole, char closing)
{
    bool is_good = reader->depth++ < TREE_DEPTH_MAX;
    if (is_good && !cursor_take(&reader->cursor, closing)) {
        do {
            is_good = closing == '}' ? tree_read_member(reader, whole)
                                     : json_array_append_new(whole, tree_read_value(reader)) == 0;
        } while (is_good && cursor_take(&reader->cursor, ','));
        is_good = is_good && cursor_take(&reader->cursor, closing);
    }
    reader->depth--;
    if (is_good)
        return whole;
    json_decref(whole);
    return nullptr;
}

static bool tree_is_in_scalar(const struct cursor *cursor)
{
    return cursor->at < cursor->end && (isalnum((unsigned char)*cursor->at) || *cursor->at == '.' ||
                                        *cursor->at == '-' || *cursor->at == '+');
}

/* A number or a word. Most are small whole numbers. */
static json_t *tree_read_scalar(struct cursor *cursor)
{
    const char *begin = cursor->at;
    json_int_t number = 0;
    while (cursor->at < cursor->end && isdigit((unsigned char)*cursor->at) && number < INT32_MAX)
        number = number * 10 + (*cursor->at++ - '0');
    if (cursor->at > begin && !tree_is_in_scalar(cursor) &&
        (*begin != '0' || cursor->at == begin + 1))
        return json_integer(number);
    while (tree_is_in_scalar(cursor))
        cursor->at++;
    return json_loadb(begin, (size_t)(cursor->at - begin), JSON_DECODE_ANY, nullptr);
}

static json_t *tree_read_value(struct reader *reader)
{
    if (cursor_take(&reader->cursor, '"')) {
        char *unused = reader->to;
        struct slice text;
        const bool is_good = tree_read_string(reader, &text);
        reader->to = unused; /* so that all strings share the same few pages */
        return is_good ? json_stringn_nocheck(text.data, text.len) : nullptr;
    }
    if (cursor_take(&reader->cursor, '{'))
        return tree_read_parts(reader, json_object(), '}');
    if (cursor_take(&reader->cursor, '['))
        return tree_read_parts(reader, json_array(), ']');
    return tree_read_scalar(&reader->cursor);
}

json_t *json_tree_try(struct slice text)
{
    if (text.len == 0 || !utf8_is_valid(text))
        return nullptr;
    char *space = mem_resize(nullptr, text.len);
    struct reader reader = {.cursor = {text.data, (const char *)text.data + text.len}, .to = space};
    json_t *value = tree_read_value(&reader);
    free(space);
    cursor_skip_blanks(&reader.cursor);
    if (reader.cursor.at == reader.cursor.end)
        return value;
    json_decref(value);
    return nullptr;
}

json_t *json_tree_read(struct slice text, json_error_t *problem)
{
    json_t *value = json_tree_try(text);
    return value ? value
                 : json_loadb(text.data, text.len, JSON_DECODE_ANY | JSON_ALLOW_NUL, problem);
}

/* ---- writing ---- */

static void tree_write_escaped(struct buf *out, struct slice text)
{
    char piece[TREE_PIECE_BYTES * TREE_ESCAPE_BYTES];
    while (text.len > 0) {
        const struct slice part = slice_cut(&text, TREE_PIECE_BYTES);
        struct cursor from = {part.data, (const char *)part.data + part.len};
        char *to = tree_copy_plain(piece, &from);
        while (from.at < from.end) {
            to = (char *)json_put_escape((uint8_t *)to, (uint8_t)*from.at++, "0123456789ABCDEF");
            to = tree_copy_plain(to, &from);
        }
        buf_append(out, piece, (size_t)(to - piece));
    }
}

static void tree_write_string(struct buf *out, struct slice text)
{
    CHECK(utf8_is_valid(text));
    const struct slice plain = slice_cut(&text, json_plain_run(text.data, text.len));
    buf_append_byte(out, '"');
    buf_append(out, plain.data, plain.len);
    if (text.len > 0)
        tree_write_escaped(out, text);
    buf_append_byte(out, '"');
}

static void tree_write_object(struct buf *out, const json_t *object)
{
    const char *name, *comma = "";
    size_t len;
    json_t *member;
    buf_append_byte(out, '{');
    json_object_keylen_foreach((json_t *)object, name, len, member)
    {
        buf_append_text(out, comma);
        tree_write_string(out, slice_of(name, len));
        buf_append_byte(out, ':');
        json_tree_write(out, member);
        comma = ",";
    }
    buf_append_byte(out, '}');
}

int json_tree_write(struct buf *out, const json_t *value)
{
    if (json_is_string(value)) {
        tree_write_string(out, slice_of(json_string_value(value), json_string_length(value)));
    } else if (json_is_object(value)) {
        tree_write_object(out, value);
    } else if (json_is_array(value)) {
        buf_append_byte(out, '[');
        for (size_t i = 0; i < json_array_size(value); i++) {
            buf_append_text(out, i > 0 ? "," : "");
            json_tree_write(out, json_array_get(value, i));
        }
        buf_append_byte(out, ']');
    } else {
        char text[TREE_SCALAR_BYTES];
        const size_t len =
            json_dumpb(value, text, sizeof(text), JSON_ENCODE_ANY | JSON_REAL_PRECISION(15));
        CHECK(len > 0 && len <= sizeof(text));
        buf_append(out, text, len);
    }
    return out->error;
}

size_t json_tree_bytes(const json_t *value)
{
    struct buf text;
    buf_init(&text, SIZE_MAX);
    CHECK(json_tree_write(&text, value) == 0);
    const size_t bytes = text.len;
    buf_fini(&text);
    return bytes;
}
