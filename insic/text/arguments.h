/* arguments.h - the arguments of a command, and the flags that only this command has.
 *
 * The usage text of a command defines both: "<key> [--wait 5s]" is one argument, and a flag with a
 * value. A flag may come before or after the arguments. "[--topic T]..." may come several times.
 */
#ifndef INSI_INSIC_TEXT_ARGUMENTS_H
#define INSI_INSIC_TEXT_ARGUMENTS_H

#include <jansson.h>
#include <stdint.h>

struct arguments_flag {
    const char *usage; /* "--wait 5s] ...": points into the usage text */
    const char *value; /* "" for a flag without a value */
    bool is_joined;    /* "--flag=value": a '-' is not stdin */
};

struct arguments {
    const char **list; /* without flags */
    unsigned count;
    unsigned plain_from; /* the first argument after "--": from there on '-' is not stdin */
    struct arguments_flag *flags;
    unsigned flag_count;
    bool has_read_stdin;
};

/* How many arguments a usage text asks for, and how many it allows. An argument with "..." allows
 * any number: "<key> <job>..." */
unsigned arguments_least(const char *usage);
unsigned arguments_most(const char *usage);
bool arguments_have_command(const char *usage); /* as in "<key> -- <command>..." */

/* Separates the words into arguments and flags. Words from plain_from on came after "--": they are
 * flags only after all required arguments. Returns E_USAGE after reporting a flag without its
 * value, or a condition with two different ones. Call arguments_fini in both cases. */
int arguments_parse(struct arguments *arguments, const char *usage, char *const *words,
                    unsigned count, unsigned plain_from);
void arguments_fini(struct arguments *arguments);

/* For a usage such as "<key> -- <command>...". Returns E_USAGE after reporting words between the
 * key and "--", which are a command without "--". */
int arguments_check_command(const struct arguments *arguments);

/* The arguments from `from` up to `to`, in a new JSON array. */
json_t *arguments_texts(const struct arguments *arguments, unsigned from, unsigned to);

/* The value of a flag such as "--wait"; NULL if it is not given. */
const char *arguments_flag(const struct arguments *arguments, const char *name);

/* All values of a flag that may come several times, in a new JSON array. */
json_t *arguments_flag_texts(const struct arguments *arguments, const char *name);

/* Leaves *out_ms as it is if the flag is not given. Reports a duration outside the bounds, which
 * `range` puts into words, and returns E_USAGE. */
int arguments_flag_duration(const struct arguments *arguments, const char *name, uint64_t least_ms,
                            uint64_t most_ms, const char *range, uint64_t *out_ms);

#define ARGUMENTS_MONTHS_LIKELY 12 /* up to this, "m" more likely means months than minutes */
#define ARGUMENTS_MONTHS_MAX 36    /* more than anybody would mean by "m" */

/* True for a duration such as "3m", which is minutes. *out_count is its number. */
bool arguments_may_mean_months(const char *duration, unsigned long *out_count);

/* The value of a flag as a JSON integer that is not negative, or as arguments_value makes it. *out
 * is NULL if the flag is not given, and after an error, which they report. */
int arguments_flag_number(const struct arguments *arguments, const char *name, json_t **out);
int arguments_flag_value(struct arguments *arguments, const char *name, json_t **out);

/* Adds the number of a flag to a body, if it is given. Returns an error like the above. */
int arguments_add_number(const struct arguments *arguments, const char *flag, json_t *body,
                         const char *name);

/* The n-th argument as a JSON string. '-' stands for the bytes of stdin, unless it came after "--".
 * They may be binary (value.h). Returns E_USAGE, E_IO or E_TOO_LARGE after reporting the error. */
int arguments_value(struct arguments *arguments, unsigned n, json_t **out);

#endif
