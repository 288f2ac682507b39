/* print.c - results and diagnostics. */
#include "insic/text/print.h"

#include <ctype.h>
#include <errno.h>
#include <inttypes.h>
#include <poll.h>
#include <signal.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <unistd.h>

#include "base/check.h"
#include "base/error.h"
#include "base/utf8.h"
#include "insic/text/json_tree.h"
#include "insic/text/terminal.h"

static char *print_subject;       /* NULL: none */
static bool print_shows_progress; /* on the last line of the terminal */

static bool print_is_coloured(int fd)
{
    const char *no_color = getenv("NO_COLOR"), *term = getenv("TERM");
    return isatty(fd) && !(no_color && *no_color) && !(term && strcmp(term, "dumb") == 0);
}

/* Cuts the characters that can be shown from the front of a text. */
static struct slice print_cut_printable(struct slice *text)
{
    const uint8_t *at = text->data;
    size_t run = 0;
    for (size_t len; run < text->len; run += len) {
        len = 1;
        if (at[run] >= ' ' && at[run] <= '~')
            continue;
        len = utf8_sequence(at + run, text->len - run);
        if (len == 0 || terminal_is_control(slice_of(at + run, len)))
            break;
    }
    return slice_cut(text, run);
}

static void print_append_printable(struct buf *out, struct slice text)
{
    while (text.len > 0) {
        const struct slice run = print_cut_printable(&text);
        buf_append(out, run.data, run.len);
        if (text.len > 0) {
            buf_append_byte(out, '?');
            slice_cut(&text, MAX(utf8_sequence(text.data, text.len), 1));
        }
    }
}

static void print_and_free(FILE *out, struct buf *text)
{
    if (text->len > 0)
        fwrite(text->data, 1, text->len, out);
    buf_fini(text);
}

void print_printable(FILE *out, struct slice text)
{
    struct buf shown;
    buf_init(&shown, SIZE_MAX);
    print_append_printable(&shown, text);
    print_and_free(out, &shown);
}

void print_set_subject(const char *format, ...)
{
    va_list args;
    free(print_subject);
    va_start(args, format);
    CHECK(vasprintf(&print_subject, format, args) >= 0);
    va_end(args);
}

/* A URL may stand in any place of a command line, so any message may quote one. A token that is not
 * escaped may have any character, so all up to the last '@' of the word is left out. */
static void print_without_tokens(FILE *out, const char *text)
{
    for (const char *rest; (rest = strstr(text, "://")) != nullptr;) {
        rest += strlen("://");
        const char *sign = memrchr(rest, '@', strcspn(rest, " "));
        print_printable(out, slice_of(text, (size_t)(rest - text)));
        fputs(sign ? "..." : "", out);
        text = sign ? sign : rest;
    }
    print_printable(out, slice_text(text));
}

/* One write, so that the lines of several processes do not mix. word: NULL for a note. */
__attribute__((format(printf, 2, 0))) static void print_line(const char *word, const char *format,
                                                             va_list args)
{
    char *text = NULL, *line = NULL;
    size_t line_len = 0;
    FILE *out = open_memstream(&line, &line_len);
    CHECK(out && vasprintf(&text, format, args) >= 0);
    if (word)
        fprintf(out, print_is_coloured(STDERR_FILENO) ? "\033[31m%s:\033[0m " : "%s: ", word);
    print_without_tokens(out, print_subject ? print_subject : "");
    print_without_tokens(out, text);
    putc('\n', out);
    CHECK(fclose(out) == 0);
    print_progress_end();
    fflush(stdout); /* keeps the order; print_finish reports failures */
    (void)terminal_write_raw(STDERR_FILENO, slice_of(line, line_len));
    free(line);
    free(text);
}

void print_error(const char *word, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    print_line(word, format, args);
    va_end(args);
}

int print_file_error(const char *what, const char *path)
{
    print_error("Error", "cannot %s %s: %s", what, path, strerror(errno));
    return E_IO;
}

void print_note(const char *format, ...)
{
    va_list args;
    va_start(args, format);
    print_line(NULL, format, args);
    va_end(args);
}

void print_progress(uint64_t count, const char *things)
{
    print_shows_progress = isatty(STDERR_FILENO);
    if (print_shows_progress)
        dprintf(STDERR_FILENO, "\r%" PRIu64 " %s", count, things);
}

void print_progress_bytes(uint64_t done, uint64_t all)
{
    static uint64_t shown = UINT64_MAX;
    uint64_t mib = done >> 20;
    if (mib == shown || done == 0 || !isatty(STDERR_FILENO))
        return;
    shown = mib;
    print_shows_progress = true;
    if (all == 0)
        dprintf(STDERR_FILENO, "\r%" PRIu64 " MiB", mib);
    else
        dprintf(STDERR_FILENO, "\r%" PRIu64 " of %" PRIu64 " MiB", mib, all >> 20);
}

void print_progress_end(void)
{
    if (print_shows_progress)
        dprintf(STDERR_FILENO, "\r\033[K"); /* clears the line */
    print_shows_progress = false;
}

void print_json_value(FILE *out, const json_t *value)
{
    if (json_is_string(value)) {
        fwrite(json_string_value(value), 1, json_string_length(value), out);
        return;
    }
    struct buf text;
    buf_init(&text, SIZE_MAX);
    CHECK(json_tree_write(&text, value) == 0);
    print_and_free(out, &text);
}

void print_json_name(FILE *out, const json_t *name)
{
    if (json_is_string(name))
        terminal_print_name(out, slice_of(json_string_value(name), json_string_length(name)));
    else
        print_json_value(out, name);
}

void print_json_line(FILE *out, struct slice json)
{
    const char *text = json.data;
    size_t len = json.len;
    while (len > 0 && isspace((unsigned char)text[len - 1]))
        len--;
    if (len > 0 && !memchr(text, '\n', len) && !memchr(text, '\r', len))
        fwrite(text, 1, len, out);
    else
        for (size_t i = 0; i < len; i++) /* inside strings JSON has no raw line breaks */
            putc(text[i] == '\n' || text[i] == '\r' ? ' ' : text[i], out);
    putc('\n', out);
}

void print_members(FILE *out, const json_t *object)
{
    const char *name;
    json_t *value;
    json_object_foreach((json_t *)object, name, value)
    {
        fprintf(out, "  %s: ", name);
        print_json_name(out, value);
        putc('\n', out);
    }
}

#define PRINT_COLUMNS_MAX 32

/* Appends a cell as text without control characters, and a NUL. Returns its width in characters,
 * so that columns stay aligned for names in any script. */
static size_t print_add_cell(struct buf *cells, const json_t *value, const char *missing)
{
    const size_t begin = cells->len;
    if (!value) {
        buf_append_text(cells, missing ? missing : "");
    } else if (json_is_string(value)) {
        print_append_printable(cells,
                               slice_of(json_string_value(value), json_string_length(value)));
    } else if (!json_is_null(value)) {
        struct buf text;
        buf_init(&text, SIZE_MAX);
        CHECK(json_tree_write(&text, value) == 0);
        print_append_printable(cells, buf_slice(&text));
        buf_fini(&text);
    }
    buf_append_byte(cells, '\0');
    return utf8_count(slice_of(cells->data + begin, cells->len - begin - 1));
}

static void print_cells(FILE *out, const json_t *rows, const char *const *members,
                        const char *const *titles, const char *missing, bool has_titles)
{
    size_t widths[PRINT_COLUMNS_MAX], columns = 0;
    struct buf cells, lines;
    buf_init(&cells, SIZE_MAX);
    buf_init(&lines, SIZE_MAX);
    for (; members[columns]; columns++) {
        CHECK(columns < PRINT_COLUMNS_MAX);
        widths[columns] = utf8_count(slice_text(titles[columns]));
        if (has_titles)
            buf_append(&cells, titles[columns], strlen(titles[columns]) + 1);
    }
    for (size_t row = 0; row < json_array_size(rows); row++) {
        const json_t *object = json_array_get(rows, row);
        for (size_t i = 0; i < columns; i++) {
            const size_t width =
                print_add_cell(&cells, json_object_get(object, members[i]), missing);
            widths[i] = MAX(width, widths[i]);
        }
    }
    for (size_t at = 0, i = 0; at < cells.len; i = i + 1 < columns ? i + 1 : 0) {
        const struct slice cell = slice_text((const char *)cells.data + at);
        const size_t gap = i + 1 < columns ? widths[i] + 2 - utf8_count(cell) : 1;
        buf_append(&lines, cell.data, cell.len);
        memset(buf_reserve(&lines, gap), i + 1 < columns ? ' ' : '\n', gap);
        lines.len += gap;
        at += cell.len + 1;
    }
    buf_fini(&cells);
    print_and_free(out, &lines);
}

void print_rows(FILE *out, const json_t *rows, const char *const *members,
                const char *const *titles, const char *missing)
{
    print_cells(out, rows, members, titles, missing, false);
}

void print_table(FILE *out, const json_t *rows, const char *const *members,
                 const char *const *titles)
{
    print_cells(out, rows, members, titles, nullptr, true);
}

static bool print_has_column(const json_t *rows, const char *member)
{
    for (size_t i = 0; i < json_array_size(rows); i++)
        if (json_string_length(json_object_get(json_array_get(rows, i), member)) > 0)
            return true;
    return false;
}

void print_table_sparse(FILE *out, const json_t *rows, const char *const *members,
                        const char *const *titles, size_t fixed, const char *missing)
{
    const char *shown[PRINT_COLUMNS_MAX + 1] = {0}, *shown_titles[PRINT_COLUMNS_MAX + 1] = {0};
    for (size_t i = 0, count = 0; members[i]; i++) {
        CHECK(i < PRINT_COLUMNS_MAX);
        if (i >= fixed && !print_has_column(rows, members[i]))
            continue;
        shown[count] = members[i];
        shown_titles[count++] = titles[i];
    }
    print_cells(out, rows, shown, shown_titles, missing, true);
}

bool print_failed(void)
{
    return ferror(stdout);
}

bool print_reader_is_gone(void)
{
    struct pollfd poll_fd = {.fd = STDOUT_FILENO};
    return poll(&poll_fd, 1, 0) == 1 && (poll_fd.revents & POLLERR);
}

int print_finish(void)
{
    bool failed = ferror(stdout);
    errno = 0;
    if (fflush(stdout) == 0 && !failed)
        return 0;
    if (!print_reader_is_gone()) /* a reader may stop early: not an error */
        print_error("Error", "cannot write to stdout%s%s", errno ? ": " : "",
                    errno ? strerror(errno) : "");
    clearerr(stdout);
    return E_IO;
}

/* Nothing is left to do: every line is written, and the servers notice the closed connection. A
 * flag would not work, because nothing checks it while a write to stdout blocks. */
static void print_end(int)
{
    _exit(0);
}

void print_end_on_signals(void)
{
    CHECK(signal(SIGINT, print_end) != SIG_ERR);
    CHECK(signal(SIGTERM, print_end) != SIG_ERR);
}
