/* clock.c - reads the system's clocks. */
#include "base/clock.h"

#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "base/error.h"

static struct {
    bool read_environment;
    const char *wall_offset_path; /* NULL: the offset never changes */
    int64_t wall_offset_ms;
} clock_context;

/* No CHECK here: a failed one writes a log line, and that line needs the time. */
static struct timespec clock_read(clockid_t clock)
{
    struct timespec now;
    if (clock_gettime(clock, &now) != 0)
        abort();
    return now;
}

uint64_t clock_boot_ns(void)
{
    struct timespec now = clock_read(CLOCK_BOOTTIME);
    return (uint64_t)now.tv_sec * NS_PER_S + (uint64_t)now.tv_nsec;
}

uint64_t clock_thread_ns(void)
{
    struct timespec now = clock_read(CLOCK_THREAD_CPUTIME_ID);
    return (uint64_t)now.tv_sec * NS_PER_S + (uint64_t)now.tv_nsec;
}

uint64_t clock_boot_ms(void)
{
    return clock_boot_ns() / NS_PER_MS;
}

/* A link, because a confined worker could not open a file of the test. */
static int64_t clock_read_offset(const char *path)
{
    char text[32] = "";
    return readlink(path, text, sizeof(text) - 1) > 0 ? strtoll(text, NULL, 10) : 0;
}

static int64_t clock_wall_offset_ms(void)
{
    if (!clock_context.read_environment) {
        const char *offset = getenv("INSI_TEST_WALL_OFFSET_MS");
        if (offset && offset[0] == '/')
            clock_context.wall_offset_path = offset;
        else if (offset)
            clock_context.wall_offset_ms = strtoll(offset, NULL, 10);
        clock_context.read_environment = true;
    }
    return clock_context.wall_offset_path ? clock_read_offset(clock_context.wall_offset_path)
                                          : clock_context.wall_offset_ms;
}

uint64_t clock_wall_ms(void)
{
    struct timespec now = clock_read(CLOCK_REALTIME);
    int64_t ms = (int64_t)now.tv_sec * 1000 + now.tv_nsec / (int64_t)NS_PER_MS;
    ms += clock_wall_offset_ms();
    return ms > 0 ? (uint64_t)ms : 0;
}

void clock_format_rfc3339(uint64_t wall_ms, char *out)
{
    time_t seconds = (time_t)(wall_ms / 1000);
    struct tm utc;
    if (!gmtime_r(&seconds, &utc) || utc.tm_year > 9999 - 1900) {
        snprintf(out, CLOCK_RFC3339_BYTES, "9999-12-31T23:59:59.999Z");
        return;
    }
    size_t len = strftime(out, CLOCK_RFC3339_BYTES, "%Y-%m-%dT%H:%M:%S", &utc);
    snprintf(out + len, CLOCK_RFC3339_BYTES - len, ".%03uZ", (unsigned)(wall_ms % 1000));
}

int clock_boot_id(char out[CLOCK_BOOT_ID_BYTES])
{
    const char *fake = getenv("INSI_TEST_BOOT_ID");
    memset(out, 0, CLOCK_BOOT_ID_BYTES);
    if (fake) {
        memcpy(out, fake, strnlen(fake, CLOCK_BOOT_ID_BYTES - 1));
        return 0;
    }
    int fd = open("/proc/sys/kernel/random/boot_id", O_RDONLY | O_CLOEXEC);
    if (fd < 0)
        return E_IO;
    ssize_t got = read(fd, out, CLOCK_BOOT_ID_BYTES - 1);
    close(fd);
    return got == CLOCK_BOOT_ID_BYTES - 1 ? 0 : E_IO;
}
