/* http_text.h - takes lines of headers apart. */
#ifndef INSI_GATEWAY_HTTP_TEXT_H
#define INSI_GATEWAY_HTTP_TEXT_H

#include <stdbool.h>
#include <string.h>
#include <strings.h>

#include "base/slice.h"

/* Compares without regard to letter case. The word is not empty. */
static inline bool http_text_is(struct slice text, const char *word)
{
    return text.len > 0 && text.len == strlen(word) && strncasecmp(text.data, word, text.len) == 0;
}

/* Returns the text without the blanks at its ends. */
static inline struct slice http_trim(struct slice text)
{
    const char *at = text.data;
    size_t blanks = 0;
    while (text.len > 0 && (at[text.len - 1] == ' ' || at[text.len - 1] == '\t'))
        text.len--;
    while (blanks < text.len && (at[blanks] == ' ' || at[blanks] == '\t'))
        blanks++;
    slice_cut(&text, blanks);
    return text;
}

/* Moves what precedes the mark from *text to *front, and drops the mark. False: there is none. */
static inline bool http_cut_until(struct slice *text, char mark, struct slice *front)
{
    const char *at = text->len > 0 ? memchr(text->data, mark, text->len) : NULL;
    if (at == NULL)
        return false;
    *front = slice_cut(text, (size_t)(at - (const char *)text->data));
    slice_cut(text, 1);
    return true;
}

/* The same for a line. Like h2o, it accepts LF as well as CR LF. */
static inline bool http_cut_line(struct slice *text, struct slice *line)
{
    if (!http_cut_until(text, '\n', line))
        return false;
    if (line->len > 0 && ((const char *)line->data)[line->len - 1] == '\r')
        line->len--;
    return true;
}

/* Whether the line is a header of this name; then *value is set. */
static inline bool http_line_has(struct slice line, const char *name, struct slice *value)
{
    size_t len = strlen(name);
    if (line.len <= len || ((const char *)line.data)[len] != ':' ||
        strncasecmp(line.data, name, len) != 0)
        return false;
    slice_cut(&line, len + 1);
    *value = http_trim(line);
    return true;
}

#endif
