/* date.c - takes the parts of a date in turn. Each function advances *at past what it has read. */
#include "base/date.h"

#include <ctype.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "base/error.h"

#define DATE_DIGITS "0123456789"

struct date {
    struct tm tm; /* with the year and the month as they are written */
    uint64_t ms;
    int ahead_minutes;
};

static bool date_take_one_of(const char **at, const char *characters)
{
    const bool is_found = **at != '\0' && strchr(characters, **at);
    *at += is_found;
    return is_found;
}

static void date_skip_spaces(const char **at)
{
    *at += strspn(*at, " ");
}

/* strptime would accept "2026-1-5". */
static bool date_take_number(const char **at, size_t digits, int *out)
{
    if (strspn(*at, DATE_DIGITS) < digits)
        return false;
    for (*out = 0; digits > 0; digits--)
        *out = *out * 10 + *(*at)++ - '0';
    return true;
}

/* The programs never set a locale, so strptime knows the English names. */
static bool date_take_format(const char **at, const char *format, struct tm *tm)
{
    const char *end = strptime(*at, format, tm);
    if (end)
        *at = end;
    return end != NULL;
}

/* "2027-01-31T", "31 Jan 2027 ", or "Jan 31 ", which leaves the year for later. */
static bool date_take_day(const char **at, struct tm *tm)
{
    struct tm named = {0};
    if (date_take_format(at, "%a", &named))
        *at += strspn(*at, ", ");
    if (date_take_number(at, 4, &tm->tm_year))
        return tm->tm_year > 0 && date_take_one_of(at, "-") &&
               date_take_number(at, 2, &tm->tm_mon) && date_take_one_of(at, "-") &&
               date_take_number(at, 2, &tm->tm_mday) && date_take_one_of(at, "Tt ");
    const bool has_year = date_take_format(at, "%d %b ", &named);
    if (has_year ? !date_take_number(at, 4, &tm->tm_year) : !date_take_format(at, "%b %d", &named))
        return false;
    tm->tm_mon = named.tm_mon + 1;
    tm->tm_mday = named.tm_mday;
    return date_take_one_of(at, " ");
}

static bool date_take_time(const char **at, struct date *date)
{
    if (!date_take_number(at, 2, &date->tm.tm_hour) || !date_take_one_of(at, ":") ||
        !date_take_number(at, 2, &date->tm.tm_min))
        return false;
    if (!date_take_one_of(at, ":"))
        return true;
    if (!date_take_number(at, 2, &date->tm.tm_sec))
        return false;
    if (!date_take_one_of(at, ".,"))
        return true;
    const size_t digits = strspn(*at, DATE_DIGITS);
    for (uint64_t unit = 100; isdigit((unsigned char)**at); unit /= 10)
        date->ms += unit * (uint64_t)(*(*at)++ - '0');
    return digits > 0;
}

/* " AM" or " PM", if one follows. Returns false if the hour does not go with it. */
static bool date_take_half_of_day(const char **at, int *hour)
{
    date_skip_spaces(at);
    const bool is_pm = strncasecmp(*at, "PM", 2) == 0;
    if ((!is_pm && strncasecmp(*at, "AM", 2) != 0) || isalpha((unsigned char)(*at)[2]))
        return true;
    if (*hour < 1 || *hour > 12)
        return false;
    *hour = *hour % 12 + (is_pm ? 12 : 0);
    *at += 2;
    return true;
}

/* "+01", "+0100" or "+01:00" */
static int date_take_offset(const char **at, int *out_minutes)
{
    const int sign = **at == '-' ? -1 : 1;
    int hours, minutes = 0;
    if (!date_take_one_of(at, "+-") || !date_take_number(at, 2, &hours))
        return E_INVALID;
    if ((date_take_one_of(at, ":") || isdigit((unsigned char)**at)) &&
        !date_take_number(at, 2, &minutes))
        return E_INVALID;
    *out_minutes = sign * (hours * 60 + minutes);
    return hours < 24 && minutes < 60 ? 0 : E_INVALID;
}

/* Each of these names has one meaning in the tz database. CDT, CST, IST and PST have several. */
static int date_take_zone(const char **at, int *out_minutes)
{
    static const struct {
        const char *name;
        int minutes;
    } zones[] = {{"Z", 0},      {"UTC", 0},    {"GMT", 0},    {"WET", 0},    {"WEST", 60},
                 {"BST", 60},   {"CET", 60},   {"CEST", 120}, {"EET", 120},  {"EEST", 180},
                 {"MSK", 180},  {"SAST", 120}, {"HKT", 480},  {"JST", 540},  {"KST", 540},
                 {"AWST", 480}, {"AEST", 600}, {"AEDT", 660}, {"NZST", 720}, {"NZDT", 780},
                 {"EST", -300}, {"EDT", -240}, {"MST", -420}, {"MDT", -360}, {"PDT", -420}};
    size_t len = 0;
    if (**at == '\0')
        return E_NOT_FOUND;
    while (isalpha((unsigned char)(*at)[len]))
        len++;
    if (len == 0)
        return date_take_offset(at, out_minutes);
    for (size_t i = 0; i < sizeof(zones) / sizeof(zones[0]); i++) {
        if (strlen(zones[i].name) == len && strncasecmp(zones[i].name, *at, len) == 0) {
            *out_minutes = zones[i].minutes;
            *at += len;
            return 0;
        }
    }
    /* Only a year follows a zone. A word such as "p.m." is not a zone, so no offset replaces it. */
    return (*at)[len + strspn(*at + len, " " DATE_DIGITS)] == '\0' ? E_CONFLICT : E_INVALID;
}

/* git writes the year before the zone, and date(1) after it. */
static void date_take_late_year(const char **at, struct tm *tm)
{
    date_skip_spaces(at);
    if (tm->tm_year == 0 && date_take_number(at, 4, &tm->tm_year))
        date_skip_spaces(at);
}

/* timegm would accept the 31st of February. */
static int date_convert(const struct date *date, uint64_t *out_ms)
{
    struct tm given = date->tm;
    given.tm_year -= 1900;
    given.tm_mon--;
    struct tm normal = given;
    const int64_t seconds = timegm(&normal) - (int64_t)date->ahead_minutes * 60;
    if (seconds < 0 || normal.tm_mon != given.tm_mon || normal.tm_mday != given.tm_mday ||
        normal.tm_hour != given.tm_hour || normal.tm_min != given.tm_min)
        return E_INVALID;
    *out_ms = (uint64_t)seconds * 1000 + date->ms;
    return 0;
}

int date_parse(const char *text, uint64_t *out_ms)
{
    struct date date = {0};
    const char *at = text;
    date_skip_spaces(&at);
    if (!date_take_day(&at, &date.tm) || !date_take_time(&at, &date) ||
        !date_take_half_of_day(&at, &date.tm.tm_hour))
        return E_INVALID;
    date_take_late_year(&at, &date.tm);
    const int error = date_take_zone(&at, &date.ahead_minutes);
    if (error != 0)
        return error;
    date_take_late_year(&at, &date.tm);
    return *at == '\0' ? date_convert(&date, out_ms) : E_INVALID;
}
