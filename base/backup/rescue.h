/* rescue.h - what insid and insi-raft both know of a rescue: its point, mark and refusals. */
#ifndef INSI_BASE_BACKUP_RESCUE_H
#define INSI_BASE_BACKUP_RESCUE_H

#include <stdint.h>

#define RESCUE_MARK "rescue" /* in the log's folder of a rescue node */

/* The reasons of rescue_refused. */
#define RESCUE_NO_HISTORY "no_history"
#define RESCUE_TOO_OLD "too_old"
#define RESCUE_GAP "gap"
#define RESCUE_DAMAGED "damaged"
#define RESCUE_NO_CLOCK "no_clock"
#define RESCUE_NOT_COMMITTED "not_committed"
#define RESCUE_NO_SPACE "no_space"
#define RESCUE_NOT_ALONE "not_alone"

struct rescue_point {
    uint64_t index;   /* 0: the point is a time */
    uint64_t wall_ms; /* rounded down, so that no write of that time is before the point */
};

/* Parses an index above 0, or a time with its zone (base/date.h). E_INVALID. */
int rescue_point_parse(struct rescue_point *out, const char *text);
/* Why that has refused a text, as the words that follow the flag's name in a message. */
const char *rescue_point_explain(const char *text);

/* Logs rescue_refused, and returns E_DENIED. */
__attribute__((format(printf, 3, 4))) int rescue_refuse(const char *reason, const char *source,
                                                        const char *format, ...);
/* The same for a point after the source's last write: not_committed, with the field last_index. */
int rescue_refuse_late(const char *source, uint64_t last_index, const char *detail);

#endif
