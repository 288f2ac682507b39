/* rescue.c - parses the point of a rescue, and logs a refusal. */
#include "base/backup/rescue.h"

#include <errno.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "base/error.h"
#include "base/log.h"

#define RESCUE_DIGITS "0123456789"

/* strptime would accept "2026-1-5" and the 31st of February. */
static bool rescue_take_number(const char **at, size_t digits, const char *ends, int *out)
{
    if (strspn(*at, RESCUE_DIGITS) != digits)
        return false;
    *out = (int)strtol(*at, NULL, 10);
    *at += digits;
    if (!ends)
        return true;
    return **at != '\0' && strchr(ends, *(*at)++) != NULL;
}

static bool rescue_take_seconds(const char **at, int64_t *out)
{
    struct tm given = {0};
    if (!rescue_take_number(at, 4, "-", &given.tm_year) ||
        !rescue_take_number(at, 2, "-", &given.tm_mon) ||
        !rescue_take_number(at, 2, "Tt ", &given.tm_mday) ||
        !rescue_take_number(at, 2, ":", &given.tm_hour) ||
        !rescue_take_number(at, 2, ":", &given.tm_min) ||
        !rescue_take_number(at, 2, NULL, &given.tm_sec))
        return false;
    given.tm_year -= 1900;
    given.tm_mon--;
    struct tm normal = given;
    *out = timegm(&normal);
    return normal.tm_mon == given.tm_mon && normal.tm_mday == given.tm_mday &&
           normal.tm_hour == given.tm_hour && normal.tm_min == given.tm_min;
}

static bool rescue_take_zone(const char *at, int64_t *ahead_seconds)
{
    const char sign = *at++;
    int hours, minutes;
    *ahead_seconds = 0;
    if (sign == 'Z' || sign == 'z')
        return *at == '\0';
    if ((sign != '+' && sign != '-') || !rescue_take_number(&at, 2, ":", &hours) ||
        !rescue_take_number(&at, 2, NULL, &minutes))
        return false;
    *ahead_seconds = (int64_t)(hours * 60 + minutes) * (sign == '+' ? 60 : -60);
    return *at == '\0' && hours < 24 && minutes < 60;
}

static int rescue_parse_time(uint64_t *out_ms, const char *at)
{
    int64_t seconds, ahead_seconds;
    uint64_t ms = 0;
    if (!rescue_take_seconds(&at, &seconds))
        return E_INVALID;
    if (at[0] == '.' && strspn(at + 1, RESCUE_DIGITS) > 0) {
        at++;
        for (uint64_t unit = 100; *at >= '0' && *at <= '9'; unit /= 10)
            ms += unit * (uint64_t)(*at++ - '0');
    }
    if (!rescue_take_zone(at, &ahead_seconds) || seconds < ahead_seconds)
        return E_INVALID;
    *out_ms = (uint64_t)(seconds - ahead_seconds) * 1000 + ms;
    return 0;
}

int rescue_point_parse(struct rescue_point *out, const char *text)
{
    *out = (struct rescue_point){0};
    if (text[strspn(text, RESCUE_DIGITS)] != '\0')
        return rescue_parse_time(&out->wall_ms, text);
    errno = 0;
    out->index = strtoull(text, NULL, 10);
    return out->index > 0 && errno == 0 ? 0 : E_INVALID;
}

int rescue_refuse(const char *reason, const char *source, const char *format, ...)
{
    char detail[LOG_LINE_BYTES];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(detail, sizeof(detail), format, arguments);
    va_end(arguments);
    LOG_ERROR("rescue_refused", LOG_STR("reason", reason), LOG_STR("source", source),
              LOG_STR("detail", detail));
    return E_DENIED;
}

int rescue_refuse_late(const char *source, uint64_t last_index, const char *detail)
{
    LOG_ERROR("rescue_refused", LOG_STR("reason", RESCUE_NOT_COMMITTED),
              LOG_U64("last_index", last_index), LOG_STR("source", source),
              LOG_STR("detail", detail));
    return E_DENIED;
}
