/* rescue.c - parses the point of a rescue, and logs a refusal. */
#include "base/backup/rescue.h"

#include <errno.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/date.h"
#include "base/error.h"
#include "base/log.h"

int rescue_point_parse(struct rescue_point *out, const char *text)
{
    *out = (struct rescue_point){0};
    if (text[strspn(text, "0123456789")] != '\0')
        return date_parse(text, &out->wall_ms) == 0 ? 0 : E_INVALID;
    errno = 0;
    out->index = strtoull(text, NULL, 10);
    return out->index > 0 && errno == 0 ? 0 : E_INVALID;
}

const char *rescue_point_explain(const char *text)
{
    uint64_t ms;
    switch (date_parse(text, &ms)) {
    case E_NOT_FOUND:
        return "needs a time with its zone: add UTC, or an offset such as +01:00 "
               "(journalctl prints it with -o short-iso)";
    case E_CONFLICT:
        return "has a time zone whose name is ambiguous or unknown: replace it with an offset such "
               "as -06:00";
    default:
        return "needs an index above 0, or a time with its zone, such as 2027-01-31T09:30:00Z or "
               "2027-01-31T10:30:00+01:00";
    }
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
