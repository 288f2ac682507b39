/* arguments.c - the arguments of a command, and the flags that only this command has. */
#include "insic/text/arguments.h"

#include <ctype.h>
#include <errno.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/config/config.h"
#include "base/error.h"
#include "base/limits.h"
#include "insic/text/input.h"
#include "insic/text/print.h"

unsigned arguments_least(const char *usage)
{
    unsigned count = 0;
    for (; *usage; usage++)
        count += *usage == '<';
    return count;
}

bool arguments_have_command(const char *usage)
{
    return strstr(usage, "-- ") != NULL;
}

unsigned arguments_most(const char *usage)
{
    unsigned count = arguments_least(usage);
    for (bool is_flag = false; *usage; usage++) {
        if (*usage == '[' || *usage == '<')
            is_flag = strncmp(usage, "[--", 3) == 0 && usage[3] != ' ';
        if (!is_flag && strncmp(usage, "...", 3) == 0)
            return UINT_MAX;
        count += *usage == '[' && !is_flag;
    }
    return count;
}

/* Finds the flag of a word ("--wait", "--wait=5s") in the usage text; NULL: it is not a flag. */
static const char *arguments_find_flag(const char *usage, const char *word)
{
    size_t len = strcspn(word, "=");
    while (len > 2 && (usage = strchr(usage, '[')) != NULL) {
        usage++;
        bool is_same = strcspn(usage, " ]") == len && memcmp(usage, word, len) == 0;
        if (is_same && (!word[len] || usage[len] == ' '))
            return usage;
    }
    return NULL;
}

static bool arguments_flag_is(const struct arguments_flag *flag, struct slice name)
{
    return slice_equal(slice_of(flag->usage, strcspn(flag->usage, " ]")), name);
}

/* If a flag is given several times, the last one counts. */
static const struct arguments_flag *arguments_given(const struct arguments *arguments,
                                                    struct slice name)
{
    for (unsigned i = arguments->flag_count; i > 0; i--) {
        const struct arguments_flag *flag = &arguments->flags[i - 1];
        if (arguments_flag_is(flag, name))
            return flag;
    }
    return NULL;
}

/* A later flag may override that of an alias. But a write must not lose a condition. */
static int arguments_report_repetition(struct slice name)
{
    static const char *const conditions[] = {"--if-value", "--if-index", "--lock", "--fence"};
    for (size_t i = 0; i < sizeof(conditions) / sizeof(conditions[0]); i++) {
        if (slice_equal(name, slice_text(conditions[i]))) {
            print_error("Error", "%s is given twice, with different values", conditions[i]);
            return E_USAGE;
        }
    }
    print_error("Warning", "%.*s is given twice; the last value counts", (int)name.len,
                (const char *)name.data);
    return 0;
}

/* Adds the flag at *at with its value, and moves *at to the last word of both. */
static int arguments_take_flag(struct arguments *arguments, const char *usage, char *const *words,
                               unsigned count, unsigned *at)
{
    size_t len = strcspn(words[*at], "=");
    const char *value = "";
    bool is_joined = words[*at][len] != '\0';
    if (is_joined)
        value = words[*at] + len + 1;
    else if (usage[len] == ' ' && *at + 1 < count)
        value = words[++*at];
    else if (usage[len] == ' ') {
        print_error("Error", "a value is missing, as in '%.*s'", (int)strcspn(usage, "]"), usage);
        return E_USAGE;
    }
    const struct arguments_flag *earlier = arguments_given(arguments, slice_of(usage, len));
    bool may_repeat = usage[strcspn(usage, "]") + 1] == '.';
    if (earlier && !may_repeat && strcmp(earlier->value, value) != 0 &&
        arguments_report_repetition(slice_of(usage, len)) != 0)
        return E_USAGE;
    arguments->flags[arguments->flag_count++] = (struct arguments_flag){usage, value, is_joined};
    return 0;
}

int arguments_parse(struct arguments *arguments, const char *usage, char *const *words,
                    unsigned count, unsigned plain_from)
{
    int error = 0;
    unsigned least = arguments_have_command(usage) ? UINT_MAX : arguments_least(usage);
    *arguments = (struct arguments){.plain_from = UINT_MAX};
    arguments->list = mem_alloc((count + 1) * sizeof(*arguments->list));
    arguments->flags = mem_alloc((count + 1) * sizeof(*arguments->flags));
    for (unsigned i = 0; i < count && error == 0; i++) {
        bool may_be_flag = i < plain_from || arguments->count >= least;
        const char *flag = may_be_flag ? arguments_find_flag(usage, words[i]) : NULL;
        if (i >= plain_from && arguments->plain_from == UINT_MAX)
            arguments->plain_from = arguments->count;
        if (flag)
            error = arguments_take_flag(arguments, flag, words, count, &i);
        else
            arguments->list[arguments->count++] = words[i];
    }
    return error;
}

void arguments_fini(struct arguments *arguments)
{
    free(arguments->list);
    free(arguments->flags);
    *arguments = (struct arguments){0};
}

int arguments_check_command(const struct arguments *arguments)
{
    if (arguments->plain_from == 1)
        return 0;
    print_error("Error", "put '--' before the command");
    return E_USAGE;
}

json_t *arguments_texts(const struct arguments *arguments, unsigned from, unsigned to)
{
    json_t *texts = json_array();
    for (unsigned i = from; i < to; i++) /* command_run checked the text */
        CHECK(json_array_append_new(texts, json_string(arguments->list[i])) == 0);
    return texts;
}

const char *arguments_flag(const struct arguments *arguments, const char *name)
{
    const struct arguments_flag *flag = arguments_given(arguments, slice_text(name));
    return flag ? flag->value : NULL;
}

json_t *arguments_flag_texts(const struct arguments *arguments, const char *name)
{
    json_t *texts = json_array();
    for (unsigned i = 0; i < arguments->flag_count; i++) /* command_run checked the text */
        if (arguments_flag_is(&arguments->flags[i], slice_text(name)))
            CHECK(json_array_append_new(texts, json_string(arguments->flags[i].value)) == 0);
    return texts;
}

int arguments_flag_duration(const struct arguments *arguments, const char *name, uint64_t least_ms,
                            uint64_t most_ms, const char *range, uint64_t *out_ms)
{
    const char *text = arguments_flag(arguments, name);
    if (!text || (config_parse_duration(slice_text(text), out_ms) == 0 && *out_ms >= least_ms &&
                  *out_ms <= most_ms))
        return 0;
    print_error("Error", "%s must be a duration %s, not '%s'", name, range, text);
    return E_USAGE;
}

bool arguments_may_mean_months(const char *duration, unsigned long *out_count)
{
    char *unit;
    *out_count = strtoul(duration, &unit, 10);
    unit += strspn(unit, " ");
    return *out_count <= ARGUMENTS_MONTHS_MAX && tolower((unsigned char)unit[0]) == 'm' &&
           unit[1 + strspn(unit + 1, " ")] == '\0';
}

static int arguments_read_stdin(struct arguments *arguments, json_t **out)
{
    struct buf bytes;
    if (arguments->has_read_stdin) {
        print_error("Error", "only one argument can be '-'");
        return E_USAGE;
    }
    arguments->has_read_stdin = true;
    buf_init(&bytes, LIMIT_BODY_MAX);
    int error = input_read(&bytes, "-");
    if (error == 0) {
        *out = json_stringn_nocheck(bytes.len > 0 ? (const char *)bytes.data : "", bytes.len);
        CHECK(*out);
    }
    buf_fini(&bytes);
    return error;
}

int arguments_value(struct arguments *arguments, unsigned n, json_t **out)
{
    if (n < arguments->plain_from && strcmp(arguments->list[n], "-") == 0)
        return arguments_read_stdin(arguments, out);
    *out = json_string(arguments->list[n]); /* command_run checked the text */
    CHECK(*out);
    return 0;
}

int arguments_flag_number(const struct arguments *arguments, const char *name, json_t **out)
{
    const char *text = arguments_flag(arguments, name);
    char *end;
    *out = NULL;
    if (!text)
        return 0;
    errno = 0;
    long long number = strtoll(text, &end, 10);
    if (!isdigit((unsigned char)*text) || *end || errno) {
        print_error("Error", "%s must be a whole number, not '%s'", name, text);
        return E_USAGE;
    }
    *out = json_integer(number);
    return 0;
}

int arguments_add_number(const struct arguments *arguments, const char *flag, json_t *body,
                         const char *name)
{
    json_t *number;
    int error = arguments_flag_number(arguments, flag, &number);
    if (number)
        json_object_set_new(body, name, number);
    return error;
}

int arguments_flag_value(struct arguments *arguments, const char *name, json_t **out)
{
    const struct arguments_flag *flag = arguments_given(arguments, slice_text(name));
    *out = NULL;
    if (flag && !flag->is_joined && strcmp(flag->value, "-") == 0)
        return arguments_read_stdin(arguments, out);
    if (flag)
        *out = json_string(flag->value); /* command_run checked the text */
    return 0;
}
