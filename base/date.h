/* date.h - parses a date with its time and zone, as people copy it from other programs:
 *
 *     2027-01-31T09:30:00.123Z          RFC 3339, and INSI's log
 *     2027-01-31 09:30 UTC              the console
 *     2027-01-31T10:30:00+0100          journalctl -o short-iso
 *     Sun 2027-01-31 10:30:00 CET       journalctl -o short-full, systemctl
 *     2027-01-31 10:30:00.123456+01     psql
 *     Sun Jan 31 10:30:00 2027 +0100    git log
 *     Sun, 31 Jan 2027 10:30:00 +0100   git log --date=rfc, date -R
 *     Sun Jan 31 09:30:00 UTC 2027      date
 *     Sun Jan 31 09:30:00 AM UTC 2027   date, in the locale en_US
 *
 * The result never depends on this machine's zone or clock.
 */
#ifndef INSI_BASE_DATE_H
#define INSI_BASE_DATE_H

#include <stdint.h>

/* *out_ms is Unix time, rounded down. E_NOT_FOUND: the time has no zone. E_CONFLICT: the name of
 * its zone is ambiguous or unknown. E_INVALID: any other text, or a date before 1970. */
int date_parse(const char *text, uint64_t *out_ms);

#endif
