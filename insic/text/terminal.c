/* terminal.c - filters what insic writes to a terminal. */
#include "insic/text/terminal.h"

#include <errno.h>
#include <poll.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/buf.h"
#include "base/check.h"
#include "base/error.h"
#include "base/utf8.h"

#define TERMINAL_CHARACTER_BYTES_MAX 4

struct terminal {
    int fd;
    struct buf unread; /* between two writes: the beginning of a character, or of "\r\n" */
};

static bool terminal_has_stdout, terminal_has_stderr; /* set by terminal_guard */

/* U+0080 to U+009F are control characters, too. */
bool terminal_is_control(struct slice character)
{
    const uint8_t *at = character.data;
    return at[0] < ' ' || at[0] == 0x7f || (at[0] == 0xc2 && at[1] < 0xa0);
}

int terminal_write_raw(int fd, struct slice bytes)
{
    while (bytes.len > 0) {
        ssize_t written = write(fd, bytes.data, bytes.len);
        if (written > 0)
            slice_cut(&bytes, (size_t)written);
        else if (errno == EAGAIN)
            (void)poll(&(struct pollfd){.fd = fd, .events = POLLOUT}, 1, -1);
        else if (errno != EINTR)
            return E_IO;
    }
    return 0;
}

/* Whether the next write may complete what the text holds. */
static bool terminal_is_unfinished(struct slice text)
{
    const uint8_t *at = text.data;
    if (text.len >= TERMINAL_CHARACTER_BYTES_MAX || utf8_sequence(at, text.len) > 0)
        return text.len == 1 && at[0] == '\r';
    for (size_t i = 1; i < text.len; i++)
        if ((at[i] & 0xc0) != 0x80)
            return false;
    return at[0] >= 0xc2;
}

/* Appends what stands for the first character of the text. Returns the length of that character. */
static size_t terminal_show(struct buf *shown, struct slice text)
{
    const uint8_t *at = text.data;
    size_t len = utf8_sequence(at, text.len);
    bool is_layout = at[0] == '\t' || at[0] == '\n' || slice_begins_with(text, slice_text("\r\n"));
    if (len == 0) /* some terminals obey the bytes 0x80 to 0x9f alone */
        CHECK(buf_append_byte(shown, '?') == 0);
    else if (!is_layout && terminal_is_control(slice_of(at, len)))
        CHECK(buf_printf(shown, "\\u%04x", at[len - 1]) == 0);
    else
        CHECK(buf_append(shown, at, len) == 0);
    return len > 0 ? len : 1;
}

static ssize_t terminal_on_write(void *arg, const char *bytes, size_t len)
{
    struct terminal *terminal = arg;
    struct buf shown;
    buf_init(&shown, SIZE_MAX);
    CHECK(buf_append(&terminal->unread, bytes, len) == 0);
    struct slice text = buf_slice(&terminal->unread);
    while (text.len > 0 && !terminal_is_unfinished(text))
        slice_cut(&text, terminal_show(&shown, text));
    buf_consume(&terminal->unread, terminal->unread.len - text.len);
    int error = terminal_write_raw(terminal->fd, buf_slice(&shown));
    buf_fini(&shown);
    return error != 0 ? 0 : (ssize_t)len;
}

static int terminal_on_close(void *arg)
{
    struct terminal *terminal = arg;
    buf_fini(&terminal->unread);
    free(terminal);
    return 0;
}

static FILE *terminal_stream(struct terminal *terminal, int fd, cookie_close_function_t *on_close)
{
    terminal->fd = fd;
    buf_init(&terminal->unread, SIZE_MAX);
    FILE *stream = fopencookie(
        terminal, "w", (cookie_io_functions_t){.write = terminal_on_write, .close = on_close});
    CHECK(stream && setvbuf(stream, NULL, _IONBF, 0) == 0);
    return stream;
}

FILE *terminal_open(int fd)
{
    return terminal_stream(mem_alloc(sizeof(struct terminal)), fd, terminal_on_close);
}

/* glibc documents both as variables that a program may set. */
void terminal_guard(void)
{
    static struct terminal out, err; /* they are never closed */
    static char line[BUFSIZ];
    terminal_has_stdout = isatty(STDOUT_FILENO);
    terminal_has_stderr = isatty(STDERR_FILENO);
    if (terminal_has_stdout) {
        stdout = terminal_stream(&out, STDOUT_FILENO, NULL);
        CHECK(setvbuf(stdout, line, _IOLBF, sizeof(line)) == 0);
    }
    if (terminal_has_stderr)
        stderr = terminal_stream(&err, STDERR_FILENO, NULL);
}

bool terminal_is_guarded(const FILE *out)
{
    return (out == stdout && terminal_has_stdout) || (out == stderr && terminal_has_stderr);
}

void terminal_print_name(FILE *out, struct slice name)
{
    const uint8_t *at = name.data;
    if (!terminal_is_guarded(out)) {
        fwrite(at, 1, name.len, out);
        return;
    }
    for (size_t i = 0; i < name.len; i++) /* the stream filters all other characters */
        if (at[i] < ' ')
            fprintf(out, "\\u%04x", at[i]);
        else
            putc(at[i], out);
}
