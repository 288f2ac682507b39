/* config_reader.c - reports errors and notes about the file, and finds confusing characters. */
#include "base/config/config_reader.h"

#include <ctype.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "base/check.h"

#define CONFIG_ERRORS_MAX 100 /* reported per file */

bool config_gave_up(const struct config_reader *reader)
{
    return reader->errors > CONFIG_ERRORS_MAX;
}

void config_make_printable(char *text)
{
    for (; *text; text++)
        if (iscntrl((unsigned char)*text))
            *text = '?';
}

void config_report(struct config_reader *reader, unsigned line, const char *path,
                   const char *format, ...)
{
    char what[512], message[2048], where[16] = "";
    va_list args;
    if (++reader->errors > CONFIG_ERRORS_MAX + 1)
        return;
    if (line > 0)
        snprintf(where, sizeof(where), ":%u", line);
    if (config_gave_up(reader)) {
        snprintf(message, sizeof(message), "%s%s: too many errors; the rest are not shown",
                 reader->name, where);
    } else {
        va_start(args, format);
        vsnprintf(what, sizeof(what), format, args);
        va_end(args);
        snprintf(message, sizeof(message), "%s%s: %s%s%s", reader->name, where, path,
                 path[0] ? ": " : "", what);
    }
    config_make_printable(message);
    reader->report(message, reader->arg);
}

void config_note(struct config_reader *reader, unsigned line, const char *path, const char *what,
                 const char *outcome)
{
    struct config *config = reader->config;
    config->notes = mem_resize(config->notes, (config->note_count + 1) * sizeof(config->notes[0]));
    char **note = &config->notes[config->note_count++];
    CHECK(asprintf(note, "%s:%u: %s: %s%s", reader->name, line, path, what, outcome) > 0);
    config_make_printable(*note);
}

bool config_refuse_text(struct config_reader *reader, unsigned line, const char *path,
                        const char *format, ...)
{
    enum config_role role = reader->reading->role;
    const bool is_folder = strstr(path, "Dir") != NULL; /* dataDir, runDir, shmDir */
    char what[512];
    va_list args;
    if (role == CONFIG_FOR_WORKER || (reader->config->keeps_text && role != CONFIG_FOR_NODE))
        return false;
    va_start(args, format);
    vsnprintf(what, sizeof(what), format, args);
    va_end(args);
    if (reader->config->keeps_text) {
        reader->has_kept = true;
        config_note(reader, line, path, what,
                    "; this node was set up with it, so the text is used as it stands");
        return false;
    }
    if (role == CONFIG_FOR_NODE || (role == CONFIG_FOR_CTL && is_folder)) {
        config_report(reader, line, path, "%s", what);
        return true;
    }
    if (strncmp(path, "instanceSecret", strlen("instanceSecret")) == 0)
        config_note(reader, line, path, what, "");
    return false;
}

bool config_is_null(const yaml_node_t *node)
{
    static const char *const nulls[] = {"", "~", "null", "Null", "NULL"};
    if (node->type != YAML_SCALAR_NODE || node->data.scalar.style != YAML_PLAIN_SCALAR_STYLE)
        return false;
    for (size_t i = 0; i < sizeof(nulls) / sizeof(nulls[0]); i++)
        if (strcmp((const char *)node->data.scalar.value, nulls[i]) == 0)
            return true;
    return false;
}

const char *config_odd_character(const char *text)
{
    static const struct {
        const char *bytes, *name;
        bool is_quote; /* a typographic quote: odd only around a text, not within it */
    } odd[] = {{"\u00a0", "a no-break space (U+00A0)", false},
               {"\u202f", "a narrow no-break space (U+202F)", false},
               {"\u200b", "a zero-width space (U+200B)", false},
               {"\u2060", "a word joiner (U+2060)", false},
               {"\ufeff", "a byte order mark (U+FEFF)", false},
               {"\r", "a carriage return", false},
               {"\u201c", "a typographic quote (\u201c)", true},
               {"\u201d", "a typographic quote (\u201d)", true},
               {"\u201e", "a typographic quote (\u201e)", true},
               {"\u2018", "a typographic quote (\u2018)", true},
               {"\u2019", "a typographic quote (\u2019)", true},
               {"\u201a", "a typographic quote (\u201a)", true},
               {"\u00ab", "a typographic quote (\u00ab)", true},
               {"\u00bb", "a typographic quote (\u00bb)", true}};
    size_t len = strlen(text);
    for (size_t i = 0; i < sizeof(odd) / sizeof(odd[0]); i++) {
        size_t bytes = strlen(odd[i].bytes);
        bool is_around = len >= bytes && (memcmp(text, odd[i].bytes, bytes) == 0 ||
                                          memcmp(text + len - bytes, odd[i].bytes, bytes) == 0);
        if (odd[i].is_quote ? is_around : strstr(text, odd[i].bytes) != NULL)
            return odd[i].name;
    }
    return NULL;
}

bool config_is_utf8(const char *text)
{
    yaml_event_t event;
    bool is_good =
        yaml_scalar_event_initialize(&event, NULL, NULL, (const yaml_char_t *)text,
                                     (int)strlen(text), 1, 1, YAML_DOUBLE_QUOTED_SCALAR_STYLE) == 1;
    if (is_good)
        yaml_event_delete(&event);
    return is_good;
}
