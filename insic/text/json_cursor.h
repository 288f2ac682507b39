/* json_cursor.h - a place in a text of JSON, for those who read one. It never passes the end. */
#ifndef INSI_INSIC_TEXT_JSON_CURSOR_H
#define INSI_INSIC_TEXT_JSON_CURSOR_H

#include <string.h>

struct cursor {
    const char *at, *end;
};

static inline bool json_is_blank(char byte)
{
    return byte == ' ' || byte == '\t' || byte == '\n' || byte == '\r';
}

static inline void cursor_skip_blanks(struct cursor *cursor)
{
    while (cursor->at < cursor->end && json_is_blank(*cursor->at))
        cursor->at++;
}

/* Skips blanks, and then this byte if it follows. */
static inline bool cursor_take(struct cursor *cursor, char byte)
{
    cursor_skip_blanks(cursor);
    if (cursor->at == cursor->end || *cursor->at != byte)
        return false;
    cursor->at++;
    return true;
}

/* Moves from within a string to after its closing quote, or else to the end. That is the first
 * quote after an even number of backslashes. The opening quote must be in memory too. */
static inline bool cursor_end_string(struct cursor *cursor)
{
    for (const char *quote;
         (quote = memchr(cursor->at, '"', (size_t)(cursor->end - cursor->at)));) {
        const char *escapes = quote;
        while (escapes[-1] == '\\')
            escapes--;
        cursor->at = quote + 1;
        if ((quote - escapes) % 2 == 0)
            return true;
    }
    cursor->at = cursor->end;
    return false;
}

#endif
