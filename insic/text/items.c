/* items.c - see items.h. This file parses the text between items. */
#include "insic/text/items.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/check.h"
#include "base/error.h"
#include "base/limits.h"
#include "base/os/file.h"
#include "base/utf8.h"
#include "insic/text/input.h"
#include "insic/text/json_cursor.h"
#include "insic/text/json_text.h"
#include "insic/text/json_tree.h"
#include "insic/text/print.h"
#include "insic/text/value.h"

/* The largest value with every byte escaped, and the JSON around it. */
#define ITEMS_ITEM_BYTES_MAX (6ull * LIMIT_BODY_MAX + (1u << 20))
#define ITEMS_JSON_FLAGS                                                                           \
    (JSON_REJECT_DUPLICATES | JSON_ALLOW_NUL | JSON_DECODE_ANY | JSON_DISABLE_EOF_CHECK)

constexpr size_t ITEMS_READ_BYTES = 256 << 10;
constexpr size_t ITEMS_MARK_BYTES = 3; /* a byte order mark */

/* ---- characters ---- */

static struct slice items_unread(const struct items *items)
{
    struct slice text = buf_slice(&items->content);
    slice_cut(&text, items->taken);
    return text;
}

/* Reads until this many bytes are unread. False: the file has fewer. */
static bool items_have(struct items *items, size_t bytes)
{
    struct buf *content = &items->content;
    while (content->len - items->taken < bytes && !items->has_ended) {
        if (items->taken > 0)
            buf_consume(content, items->taken);
        items->taken = 0;
        const ssize_t got =
            read(items->fd, buf_reserve(content, ITEMS_READ_BYTES), ITEMS_READ_BYTES);
        items->cause = got < 0 && errno != EINTR ? errno : 0;
        items->has_ended = got == 0 || items->cause != 0;
        content->len += got > 0 ? (size_t)got : 0;
    }
    return content->len - items->taken >= bytes;
}

static void items_skip(struct items *items, size_t bytes)
{
    const char *at = items_unread(items).data, *end = at + bytes;
    for (const char *feed; (feed = memchr(at, '\n', (size_t)(end - at))); at = feed + 1) {
        items->line++;
        items->column = 0;
    }
    items->column += utf8_count(slice_of(at, (size_t)(end - at)));
    items->bytes += bytes;
    items->taken += bytes;
}

static int items_peek(struct items *items)
{
    return items_have(items, 1) ? items->content.data[items->taken] : EOF;
}

static int items_take(struct items *items)
{
    const int byte = items_peek(items);
    if (byte != EOF)
        items_skip(items, 1);
    return byte;
}

/* Returns the next character that is not white space, without taking it. */
static int items_skip_space(struct items *items)
{
    int byte;
    while ((byte = items_peek(items)) == ' ' || byte == '\t' || byte == '\r' || byte == '\n')
        items_take(items);
    return byte;
}

/* One byte at a time, so that jansson takes nothing of the next item. */
static size_t items_feed(void *out, size_t, void *arg)
{
    struct items *items = arg;
    int byte = items->bytes - items->item_begin < ITEMS_ITEM_BYTES_MAX ? items_take(items) : EOF;
    *(unsigned char *)out = (unsigned char)byte;
    return byte != EOF;
}

/* Reads to the end of the next item, if that is a string, or an object of strings. Returns its
 * length, or else 0. Its grammar is not checked. */
static size_t items_measure(struct items *items)
{
    const bool is_object = items_peek(items) == '{';
    bool is_in_string = false;
    for (size_t len = is_object; len < ITEMS_ITEM_BYTES_MAX && items_have(items, len + 1);) {
        const struct slice unread = items_unread(items);
        const char *begin = unread.data;
        struct cursor cursor = {begin + len, begin + unread.len};
        const char byte = is_in_string ? '"' : *cursor.at++;
        if (byte == '"')
            is_in_string = !cursor_end_string(&cursor);
        len = (size_t)(cursor.at - begin);
        if (!is_in_string && byte == (is_object ? '}' : '"'))
            return len;
        if (byte != '"' && byte != ':' && byte != ',' && !json_is_blank(byte))
            break;
    }
    return 0;
}

/* Jansson gets each item that is unusual or wrong, because it words the errors. */
static json_t *items_parse(struct items *items, json_error_t *problem)
{
    const size_t len = items_measure(items);
    json_t *item = json_tree_try(slice_of(items_unread(items).data, len));
    if (!item)
        return json_load_callback(items_feed, items, ITEMS_JSON_FLAGS, problem);
    items_skip(items, len);
    return item;
}

/* ---- errors ---- */

static int items_check_file(const struct items *items)
{
    errno = items->cause;
    return items->cause != 0 ? print_file_error("read", items->name) : 0;
}

static const char *items_forms(const struct items *items)
{
    return items->kind == ITEMS_KEYS
               ? "an array: [\"a\", \"b\", ...], or one such string on each line"
               : "an array: [{\"key\":\"a\",\"value\":\"1\"}, ...], or one such object on each "
                 "line";
}

static int items_refuse_at(const struct items *items, uint64_t line, uint64_t column,
                           const char *problem)
{
    if (items_check_file(items) != 0)
        return E_IO;
    print_error("Error", "%s:%" PRIu64 ":%" PRIu64 ": not valid JSON: %s", items->name, line,
                column, problem);
    return E_INVALID;
}

/* Refuses the next character. */
static int items_refuse(struct items *items, const char *problem)
{
    items_take(items);
    return items_refuse_at(items, items->line, items->column, problem);
}

int items_check_not_empty(const struct items *items)
{
    if (items->count > 0 || items->is_array)
        return 0;
    return items_refuse_at(items, items->line, items->column,
                           "'[' or '{' expected near end of file");
}

/* "encoding" stays only if the value needs it. */
static int items_check_value(const char *place, json_t *item)
{
    static const char *const members[] = {"key", "value"};
    const char *name;
    json_t *value;
    if (!json_is_object(item)) {
        print_error("Error", "%s must be {\"key\":\"...\",\"value\":\"...\"}", place);
        return E_INVALID;
    }
    for (size_t i = 0; i < 2; i++)
        if (!json_is_string(json_object_get(item, members[i]))) {
            print_error("Error", "%s: \"%s\" is missing or not a string", place, members[i]);
            return E_INVALID;
        }
    if (!value_decode(item)) {
        print_error("Error", "%s: the value of key '%s' is not valid base64", place,
                    json_string_value(json_object_get(item, "key")));
        return E_INVALID;
    }
    if (json_object_size(item) == 2) {
        value_encode(item);
        return 0;
    }
    json_object_foreach(item, name, value)
    {
        if (strcmp(name, "encoding") == 0)
            print_error("Error", "%s: \"encoding\" must be \"base64\"", place);
        else if (strcmp(name, "key") != 0 && strcmp(name, "value") != 0)
            print_error("Error", "%s: unknown member \"%s\"", place, name);
    }
    return E_INVALID;
}

static int items_check_counter(const char *place, const json_t *item)
{
    const json_t *count = json_object_get(item, "count");
    uint64_t number;
    if (json_object_size(item) == 2 && json_is_string(json_object_get(item, "counter")) &&
        json_text_u64(slice_of(json_string_value(count), json_string_length(count)), &number) &&
        number <= INT64_MAX)
        return 0;
    print_error("Error", "%s must be a counter such as {\"counter\":\"hits\",\"count\":\"3\"}",
                place);
    return E_INVALID;
}

/* line: where the item begins. If the first item does not resemble one, the error names the forms
 * that a file may have. */
static int items_check(const struct items *items, json_t *item, uint64_t line)
{
    char *place = NULL;
    int error = 0;
    const bool is_counter = items->kind == ITEMS_EXPORTED && json_object_get(item, "counter");
    bool is_similar = items->kind == ITEMS_KEYS
                          ? json_is_string(item)
                          : json_object_get(item, "key") || json_object_get(item, "value");
    if (!is_similar && !is_counter && !items->is_array && items->count == 1) {
        print_error("Error", "%s must hold %s", items->name, items_forms(items));
        return E_INVALID;
    }
    CHECK((items->is_array ? asprintf(&place, "%s: item %" PRIu64, items->name, items->count)
                           : asprintf(&place, "%s:%" PRIu64, items->name, line)) >= 0);
    if (is_counter) {
        error = items_check_counter(place, item);
    } else if (items->kind != ITEMS_KEYS) {
        error = items_check_value(place, item);
    } else if (!is_similar) {
        print_error("Error", "%s must be a string", place);
        error = E_INVALID;
    }
    free(place);
    return error;
}

/* ---- items ---- */

int items_open(struct items *items, enum items_kind kind, const char *path, const char *name)
{
    *items = (struct items){.kind = kind, .name = name, .fd = file_open_input(path), .line = 1};
    buf_init(&items->content, SIZE_MAX);
    if (items->fd < 0)
        return print_file_error("read", name);
    items_have(items, ITEMS_MARK_BYTES);
    struct slice text = items_unread(items);
    if (items_check_file(items) != 0)
        return E_IO;
    if (input_skip_mark(&text, name) != 0)
        return E_INVALID;
    items->taken = items->content.len - text.len;
    items->is_array = items_skip_space(items) == '[';
    if (items->is_array)
        items_take(items);
    return 0;
}

void items_close(struct items *items)
{
    if (items->fd >= 0)
        close(items->fd);
    items->fd = -1;
    buf_fini(&items->content);
}

/* Moves to the next item. *is_over: there is none. */
static int items_advance(struct items *items, bool *is_over)
{
    int byte = items_skip_space(items);
    *is_over = byte == (items->is_array ? ']' : EOF);
    if (items->is_array && *is_over) {
        items_take(items);
        if (items_skip_space(items) != EOF)
            return items_refuse(items, "end of file expected after the array; 'jq -s add' joins "
                                       "several arrays");
    } else if (items->is_array && items->count > 0) {
        if (byte != ',')
            return items_refuse(items, byte == EOF ? "']' expected near end of file"
                                                   : "',' or ']' expected");
        items_take(items);
        items_skip_space(items);
    }
    return items_check_file(items);
}

int items_next(struct items *items, json_t **out)
{
    json_error_t problem;
    bool is_over;
    *out = NULL;
    int error = items_advance(items, &is_over);
    if (error != 0 || is_over)
        return error;
    uint64_t line = items->line, column = items->column;
    items->item_begin = items->bytes;
    json_t *item = items_parse(items, &problem);
    if (!item && items->bytes - items->item_begin >= ITEMS_ITEM_BYTES_MAX) {
        print_error("Error", "%s:%" PRIu64 ": the item is too large", items->name, line);
        return E_INVALID;
    }
    if (!item) {
        error = items_refuse_at(items, line + (uint64_t)problem.line - 1,
                                (problem.line == 1 ? column : 0) + (uint64_t)problem.column,
                                problem.text);
        if (items->count == 0 && !items->is_array && error == E_INVALID)
            print_note("The file must hold %s.", items_forms(items));
        return error;
    }
    items->count++;
    error = items_check(items, item, line);
    if (error != 0)
        json_decref(item);
    else
        *out = item;
    return error;
}
