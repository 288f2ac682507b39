/* relay.c - copies the stderr of commands. */
#include "insic/child/relay.h"

#include <ctype.h>
#include <fcntl.h>
#include <poll.h>
#include <pthread.h>
#include <sys/ioctl.h>
#include <unistd.h>

#include "base/buf.h"
#include "base/check.h"
#include "base/limits.h"
#include "base/utf8.h"
#include "insic/text/terminal.h"

#define RELAY_READ_BYTES 16384
/* More than an error takes, so that white space at the end does not shorten it. */
#define RELAY_TAIL_BYTES ((size_t)2 * LIMIT_QUEUE_ERROR_BYTES)

static struct {
    int pipe; /* the end to read from */
    pthread_mutex_t mutex;
    struct buf tail;
} relay = {.mutex = PTHREAD_MUTEX_INITIALIZER};

/* If nobody reads stderr, the bytes are dropped. */
static void relay_write(struct slice bytes)
{
    if (isatty(STDERR_FILENO))
        (void)fwrite(bytes.data, 1, bytes.len, stderr);
    else
        (void)terminal_write_raw(STDERR_FILENO, bytes);
}

/* Copies what the pipe holds now, and no more, because a daemon may write without end. The caller
 * holds the mutex. */
static void relay_copy(void)
{
    char bytes[RELAY_READ_BYTES];
    int left;
    CHECK(ioctl(relay.pipe, FIONREAD, &left) == 0);
    for (ssize_t len; left > 0; left -= (int)len) {
        len = read(relay.pipe, bytes, sizeof(bytes));
        CHECK(len > 0);
        relay_write(slice_of(bytes, (size_t)len));
        CHECK(buf_append(&relay.tail, bytes, (size_t)len) == 0);
        if (relay.tail.len > RELAY_TAIL_BYTES)
            buf_consume(&relay.tail, relay.tail.len - RELAY_TAIL_BYTES);
    }
}

[[noreturn]] static void *relay_run(void *)
{
    for (;;) {
        (void)poll(&(struct pollfd){.fd = relay.pipe, .events = POLLIN}, 1, -1);
        CHECK(pthread_mutex_lock(&relay.mutex) == 0);
        relay_copy();
        CHECK(pthread_mutex_unlock(&relay.mutex) == 0);
    }
}

int relay_start(int *out)
{
    pthread_t thread;
    int ends[2];
    CHECK(pipe2(ends, O_CLOEXEC) == 0);
    relay.pipe = ends[0];
    buf_init(&relay.tail, RELAY_TAIL_BYTES + RELAY_READ_BYTES);
    *out = ends[1];
    int reason = pthread_create(&thread, NULL, relay_run, NULL);
    CHECK(reason != 0 || pthread_detach(thread) == 0);
    return reason;
}

json_t *relay_take(const char *last_line)
{
    CHECK(pthread_mutex_lock(&relay.mutex) == 0);
    relay_copy();
    bool has_newline = relay.tail.len > 0 && relay.tail.data[relay.tail.len - 1] == '\n';
    if (last_line)
        CHECK(buf_printf(&relay.tail, "%s%s", has_newline ? "" : "\n", last_line) == 0);
    json_t *error = relay_error(buf_slice(&relay.tail));
    buf_clear(&relay.tail);
    CHECK(pthread_mutex_unlock(&relay.mutex) == 0);
    return error;
}

json_t *relay_error(struct slice bytes)
{
    const uint8_t *text = bytes.data;
    char error[LIMIT_QUEUE_ERROR_BYTES];
    size_t end = bytes.len, len = 0;
    while (end > 0 && isspace(text[end - 1]))
        end--;
    size_t at = end > sizeof(error) ? end - sizeof(error) : 0;
    while (at > 0 && at < end && (text[at] & 0xc0) == 0x80) /* the rest of a character */
        at++;
    while (at < end && isspace(text[at]))
        at++;
    while (at < end) {
        size_t size = text[at] ? utf8_sequence(text + at, end - at) : 0;
        if (size == 0) {
            error[len++] = '?';
            at++;
        }
        for (; size > 0; size--)
            error[len++] = (char)text[at++];
    }
    json_t *string = json_stringn(error, len);
    CHECK(string);
    return string;
}
