/* log.h - writes one line per event to stderr, as text or JSON.
 *
 *     LOG_INFO("leader_elected", LOG_U64("term", term), LOG_STR("leader", name));
 *
 * text:
 *   2026-11-24T08:15:30.123Z info node=node0 process=raft event=leader_elected term=4 leader=node1
 * JSON, in one line:
 *   {"time":"2026-11-24T08:15:30.123Z","level":"info","node":"node0","process":"raft",
 *    "event":"leader_elected","term":4,"leader":"node1"}
 *
 * Names of events are lower_snake: a noun and a participle. In text, a value is quoted if it
 * contains spaces, quotes, '=' or anything except printable ASCII. Control bytes are always
 * escaped, so data from outside cannot forge a line. A line has at most LOG_LINE_BYTES; longer
 * values are cut and end with "...". Each line is one write(2), so lines of several processes on
 * one pipe never mix. Callers never pass secrets or tokens. Thread-safe after log_init.
 */
#ifndef INSI_BASE_LOG_H
#define INSI_BASE_LOG_H

#include <stdint.h>

#define LOG_LINE_BYTES 2048

enum log_level { LOG_LEVEL_DEBUG, LOG_LEVEL_INFO, LOG_LEVEL_WARN, LOG_LEVEL_ERROR };
enum log_format { LOG_FORMAT_TEXT, LOG_FORMAT_JSON };

enum log_field_kind { LOG_FIELD_U64, LOG_FIELD_I64, LOG_FIELD_TEXT };

struct log_field {
    const char *key;
    enum log_field_kind kind;
    uint64_t number;  /* U64, or I64 in two's complement */
    const char *text; /* TEXT; NULL is printed as "" */
};

#define LOG_U64(key_, value_)                                                                      \
    ((struct log_field){.key = (key_), .kind = LOG_FIELD_U64, .number = (uint64_t)(value_)})
#define LOG_I64(key_, value_)                                                                      \
    ((struct log_field){                                                                           \
        .key = (key_), .kind = LOG_FIELD_I64, .number = (uint64_t)(int64_t)(value_)})
#define LOG_STR(key_, value_)                                                                      \
    ((struct log_field){.key = (key_), .kind = LOG_FIELD_TEXT, .text = (value_)})
/* The text of an errno, under the key "error". */
#define LOG_ERRNO(errno_) LOG_STR("error", log_errno_text(errno_))
/* The cause of an error from a function that may return "E_IO with errno": the text of errno for
 * E_IO, and the text of the code for any other. */
#define LOG_CAUSE(code_, errno_) LOG_STR("error", log_cause_text(code_, errno_))

/* Copies both names. Before log_init, lines have no node and the process is "insi". */
void log_init(const char *process, const char *node, enum log_level level, enum log_format format);
void log_set_level(enum log_level level);
bool log_enabled(enum log_level level);
void log_write(enum log_level level, const char *event, const struct log_field *fields,
               unsigned count);

/* From now on, lines that this process prints to stdout or stderr by other means are events, too:
 * `text_printed`, with the line as `text`. They come from libraries, and from insid for people.
 * The C library's abort messages stay as they are. */
void log_take_streams(void);

/* The first line of level error that this process wrote, as "event key=value ...", without time and
 * names. "" if there is none. */
const char *log_first_error(void);

const char *log_errno_text(int errno_value);
const char *log_cause_text(int code, int errno_value);

/* The hook receives every finished line instead of stderr; NULL restores stderr. */
typedef void log_hook_fn(enum log_level level, const char *line, void *arg);
void log_set_hook(log_hook_fn *hook, void *arg);

#define LOG_AT(level_, event_, ...)                                                                \
    do {                                                                                           \
        if (log_enabled(level_)) {                                                                 \
            const struct log_field log_fields_[] = {{0}, ##__VA_ARGS__};                           \
            log_write(level_, event_, log_fields_ + 1,                                             \
                      sizeof(log_fields_) / sizeof(log_fields_[0]) - 1);                           \
        }                                                                                          \
    } while (0)

#define LOG_DEBUG(event_, ...) LOG_AT(LOG_LEVEL_DEBUG, event_, ##__VA_ARGS__)
#define LOG_INFO(event_, ...) LOG_AT(LOG_LEVEL_INFO, event_, ##__VA_ARGS__)
#define LOG_WARN(event_, ...) LOG_AT(LOG_LEVEL_WARN, event_, ##__VA_ARGS__)
#define LOG_ERROR(event_, ...) LOG_AT(LOG_LEVEL_ERROR, event_, ##__VA_ARGS__)

#endif
