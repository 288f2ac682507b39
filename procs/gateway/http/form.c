/* form.c - finds the boundaries of a form, and parses the heads of its fields. */
#include "procs/gateway/http/form.h"

#include <stdio.h>

#include "procs/gateway/http/http_request.h"

/* A search ends here, because content that the caller leaves is searched again. */
#define FORM_SEARCH_BYTES (32u << 10)

/* ---- headers ---- */

/* Removes a parameter's value and the ';' after it. Returns it without quotes, but with escapes. */
static struct slice form_cut_value(struct slice *text)
{
    const char *at = text->data;
    bool is_quoted = false;
    size_t len = 0;
    for (; len < text->len && (is_quoted || at[len] != ';'); len++) {
        if (at[len] == '"')
            is_quoted = !is_quoted;
        else if (is_quoted && at[len] == '\\')
            len++;
    }
    struct slice value = http_trim(slice_cut(text, len));
    slice_cut(text, 1);
    at = value.data;
    return value.len >= 2 && at[0] == '"' && at[value.len - 1] == '"'
               ? slice_of(at + 1, value.len - 2)
               : value;
}

/* Finds a parameter in a header such as `form-data; name="key"`, which has to begin with `word`. */
static bool form_find_parameter(struct slice text, const char *word, const char *name,
                                struct slice *value)
{
    struct slice front;
    if (!http_cut_until(&text, ';', &front) || !http_text_is(http_trim(front), word))
        return false;
    while (http_cut_until(&text, '=', &front)) {
        *value = form_cut_value(&text);
        if (http_text_is(http_trim(front), name))
            return true;
    }
    return false;
}

bool form_begin(struct form *form, struct slice content_type)
{
    struct slice boundary;
    if (!form_find_parameter(content_type, "multipart/form-data", "boundary", &boundary) ||
        boundary.len == 0 || boundary.len > FORM_BOUNDARY_BYTES)
        return false;
    form->state = FORM_AT_START;
    form->delimiter_len = (size_t)snprintf(form->delimiter, sizeof(form->delimiter), "\r\n--%.*s",
                                           (int)boundary.len, (const char *)boundary.data);
    return true;
}

/* ---- items ---- */

static struct form_item form_item_of(enum form_kind kind, size_t len)
{
    return (struct form_item){.kind = len > 0 ? kind : FORM_INCOMPLETE, .len = len};
}

static struct form_item form_malformed(const char *wrong)
{
    return (struct form_item){.kind = FORM_MALFORMED, .wrong = wrong};
}

/* Returns what precedes the next delimiter as an item of this kind, or else that delimiter. */
static struct form_item form_search(struct form *form, struct slice input, enum form_kind kind)
{
    const struct slice part = slice_cut(&input, FORM_SEARCH_BYTES);
    if (part.len < form->delimiter_len)
        return form_item_of(FORM_INCOMPLETE, 0);
    const char *at = memmem(part.data, part.len, form->delimiter, form->delimiter_len);
    if (at == NULL) /* a delimiter may begin in the last bytes */
        return form_item_of(kind, part.len - form->delimiter_len + 1);
    if (at != part.data)
        return form_item_of(kind, (size_t)(at - (const char *)part.data));
    form->state = FORM_AT_HEAD;
    return form_item_of(FORM_FILLER, form->delimiter_len);
}

/* The first delimiter needs no line break before it. */
static struct form_item form_read_start(struct form *form, struct slice input)
{
    size_t len = form->delimiter_len - 2;
    if (input.len < len)
        return form_item_of(FORM_INCOMPLETE, 0);
    bool is_delimiter = memcmp(input.data, form->delimiter + 2, len) == 0;
    form->state = is_delimiter ? FORM_AT_HEAD : FORM_IN_PREAMBLE;
    return is_delimiter ? form_item_of(FORM_FILLER, len) : form_search(form, input, FORM_FILLER);
}

/* head: the rest of the delimiter's line, the headers, and the empty line. */
static struct form_item form_parse_head(struct form *form, struct slice head)
{
    struct form_item field = form_item_of(FORM_FIELD, head.len);
    struct slice line, value;
    bool has_name = false;
    if (!http_cut_line(&head, &line) || http_trim(line).len > 0)
        return form_malformed("the form has text after a boundary");
    while (http_cut_line(&head, &line)) {
        if (http_line_has(line, "content-disposition", &value))
            has_name = form_find_parameter(value, "form-data", "name", &field.name);
        else if (http_line_has(line, "content-type", &value))
            field.type = value;
        else if (http_line_has(line, "content-transfer-encoding", &value) &&
                 (http_text_is(value, "base64") || http_text_is(value, "quoted-printable")))
            return form_malformed("send the form's fields without a Content-Transfer-Encoding");
    }
    if (!has_name)
        return form_malformed("a field of the form has no name");
    form->state = FORM_IN_FIELD;
    return field;
}

static struct form_item form_read_head(struct form *form, struct slice input)
{
    const struct slice part = slice_cut(&input, FORM_HEAD_BYTES);
    if (part.len < 2)
        return form_item_of(FORM_INCOMPLETE, 0);
    if (memcmp(part.data, "--", 2) == 0) {
        form->state = FORM_ENDED;
        return form_item_of(FORM_FILLER, 2);
    }
    const char *end = memmem(part.data, part.len, "\r\n\r\n", 4);
    if (end != NULL)
        return form_parse_head(form,
                               slice_of(part.data, (size_t)(end + 4 - (const char *)part.data)));
    return part.len < FORM_HEAD_BYTES
               ? form_item_of(FORM_INCOMPLETE, 0)
               : form_malformed("the headers of a form's field are too long");
}

struct form_item form_next(struct form *form, struct slice input)
{
    switch (form->state) {
    case FORM_AT_START:
        return form_read_start(form, input);
    case FORM_IN_PREAMBLE:
        return form_search(form, input, FORM_FILLER);
    case FORM_AT_HEAD:
        return form_read_head(form, input);
    case FORM_IN_FIELD:
        return form_search(form, input, FORM_CONTENT);
    default:
        return form_item_of(FORM_FILLER, input.len);
    }
}
