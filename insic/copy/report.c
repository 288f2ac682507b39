/* report.c - with -o json, the report is one object, which begins with the list of keys. */
#include "insic/copy/report.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/buf.h"
#include "base/check.h"
#include "insic/text/print.h"
#include "insic/text/terminal.h"

#define REPORT_KEYS 20        /* keys that a text report lists for each outcome */
#define REPORT_VALUE_BYTES 60 /* bytes of a value that a text report shows */
#define REPORT_RECORD_BYTES 256
#define REPORT_JSON_BEGIN "{\"keys\":["

static const char *report_word(enum copy_outcome outcome, bool is_dry)
{
    if (outcome == COPY_KEPT)
        return is_dry ? "to keep" : "kept";
    return is_dry ? "to overwrite" : "overwritten";
}

void copy_report_state(uint64_t before, const char *date)
{
    print_note("The state before index %" PRIu64 ", of %s", before, date);
}

/* ---- keys ---- */

static void report_print_value(const json_t *row)
{
    const json_t *value = json_object_get(row, "value");
    const char *text = json_string_value(value);
    size_t len = json_string_length(value);
    if (!row) {
        fputs("deleted", stdout);
    } else if (json_is_integer(value)) {
        print_json_value(stdout, value);
    } else if (!text || json_object_get(row, "encoding")) {
        printf("%" JSON_INTEGER_FORMAT " bytes", copy_number(row, "bytes"));
    } else {
        len = len < REPORT_VALUE_BYTES ? len : REPORT_VALUE_BYTES;
        while (len > 0 && ((uint8_t)text[len] & 0xc0) == 0x80) /* within a character */
            len--;
        putchar('\'');
        print_printable(stdout, slice_of(text, len));
        fputs(len < json_string_length(value) ? "'..." : "'", stdout);
    }
}

static json_t *report_value(enum copy_kind kind, const json_t *row)
{
    static const char *const of_blob[] = {"bytes", NULL};
    static const char *const of_others[] = {"value", "encoding", NULL};
    return row ? copy_members(row, kind == COPY_BLOBS ? of_blob : of_others) : json_null();
}

static bool report_has_keys(const struct copy *copy)
{
    return copy->differing[COPY_KEPT] + copy->differing[COPY_OVERWRITTEN] > 0;
}

/* The libraries keep a schedule's last time and its expression in two values
 * (docs/reference/clients.md). */
static bool report_is_of_schedule(const json_t *row)
{
    const char *key = copy_text(row, "key"), *value = copy_text(row, "value");
    if (strstr(key, "/schedule/") && value[0] && value[strspn(value, "0123456789")] == '\0')
        return true;
    return strstr(key, "/cron/") && strstr(value, "\"cron\"");
}

static void report_warn_of_schedule(struct copy *copy, const json_t *row, const json_t *present)
{
    if (copy->reverted_schedules++ < REPORT_KEYS)
        print_error("Warning",
                    "the %s reverts '%s', the record of a schedule, so a job may run twice. To "
                    "prevent that, set it to '%.*s' before its programs start",
                    copy_verb(copy), copy_text(row, "key"), REPORT_RECORD_BYTES,
                    copy_text(present, "value"));
    else if (copy->reverted_schedules == REPORT_KEYS + 1)
        print_error("Warning", "the %s reverts more records of schedules; -o json shows all keys",
                    copy_verb(copy));
}

void copy_report_key(struct copy *copy, enum copy_kind kind, enum copy_outcome outcome,
                     const json_t *row, const json_t *present)
{
    if (copy->is_json) {
        json_t *item =
            json_pack("{s:s, s:s, s:s, s:o, s:o}", "kind", copy_kind_names[kind], "key",
                      copy_text(row, "key"), "outcome", report_word(outcome, false), "old",
                      report_value(kind, row), "present", report_value(kind, present));
        print_progress_end();
        fputs(report_has_keys(copy) ? "," : REPORT_JSON_BEGIN, stdout);
        print_json_value(stdout, item);
        if (terminal_is_guarded(stdout)) /* the progress would erase an open line */
            putchar('\n');
        json_decref(item);
    } else if (copy->differing[outcome] < REPORT_KEYS) {
        print_progress_end();
        printf("%s: %s '", report_word(outcome, copy->is_dry),
               kind == COPY_BLOBS      ? "blob"
               : kind == COPY_COUNTERS ? "counter"
                                       : "value");
        print_printable(stdout, slice_text(copy_text(row, "key")));
        fputs("': old ", stdout);
        report_print_value(row);
        fputs(outcome == COPY_OVERWRITTEN && !copy->is_dry ? ", replaced " : ", present ", stdout);
        report_print_value(present);
        putchar('\n');
    }
    copy->differing[outcome]++;
    if (kind == COPY_VALUES && outcome == COPY_OVERWRITTEN && report_is_of_schedule(row))
        report_warn_of_schedule(copy, row, present);
}

/* ---- the end ---- */

static uint64_t report_total(const struct copy_count *count)
{
    return count->copied + count->overwritten + count->kept;
}

bool copy_report_is_empty(const struct copy *copy)
{
    for (enum copy_kind kind = 0; kind < COPY_KINDS; kind++)
        if (report_total(&copy->counts[kind]) > 0)
            return false;
    return true;
}

bool copy_report_is_whole(const struct copy *copy)
{
    return copy->differing[COPY_KEPT] == 0 && copy->differing_queues == 0 &&
           copy->cache_left_out == 0 && copy->plain_parts == 0 && !copy->lacks_batches &&
           !copy->has_other_limits;
}

static void report_print_json(const struct copy *copy)
{
    json_t *result =
        json_pack("{s:s?, s:b, s:I, s:I, s:I, s:I, s:I}", "scope",
                  copy->target.scope[0] ? copy->target.scope : NULL, "dry_run", copy->is_dry,
                  "before", copy->before, "differing", (json_int_t)copy->differing[COPY_KEPT],
                  "differing_queues", (json_int_t)copy->differing_queues, "cache_left_out",
                  (json_int_t)copy->cache_left_out, "plain_parts", (json_int_t)copy->plain_parts);
    for (enum copy_kind kind = 0; kind < COPY_KINDS; kind++) {
        const struct copy_count *count = &copy->counts[kind];
        json_t *numbers =
            json_pack("{s:I, s:I, s:I}", "copied", (json_int_t)count->copied, "overwritten",
                      (json_int_t)count->overwritten, "kept", (json_int_t)count->kept);
        CHECK(json_object_set_new(result, copy_kind_names[kind], numbers) == 0);
    }
    char *members = json_dumps(result, JSON_COMPACT | JSON_EMBED);
    CHECK(members);
    printf("%s],%s}\n", report_has_keys(copy) ? "" : REPORT_JSON_BEGIN, members);
    free(members);
    json_decref(result);
}

static void report_print_text(const struct copy *copy)
{
    for (enum copy_outcome outcome = COPY_KEPT; outcome < COPY_OUTCOMES; outcome++)
        if (copy->differing[outcome] > REPORT_KEYS)
            printf("%s: %" PRIu64 " more; -o json shows all\n", report_word(outcome, copy->is_dry),
                   copy->differing[outcome] - REPORT_KEYS);
    if (copy->subject == COPY_OF_TENANT && copy->target.scope[0])
        printf("scope: %s\n", copy->target.scope);
    for (enum copy_kind kind = 0; kind < COPY_KINDS; kind++) {
        const struct copy_count *count = &copy->counts[kind];
        if (report_total(count) == 0)
            continue;
        printf("%s: %" PRIu64 " %s, ", copy_kind_names[kind], count->copied,
               copy->is_dry ? "to copy" : "copied");
        if (copy->overwrite_before > 0)
            printf("%" PRIu64 " %s, ", count->overwritten,
                   report_word(COPY_OVERWRITTEN, copy->is_dry));
        printf("%" PRIu64 " %s\n", count->kept, report_word(COPY_KEPT, copy->is_dry));
    }
    if (copy->plain_parts > 0)
        printf("parts of batches: %" PRIu64 " %s as plain jobs, which no batch counts\n",
               copy->plain_parts, copy->is_dry ? "to copy" : "copied");
}

static bool report_has_writes(const struct copy *copy)
{
    for (enum copy_kind kind = 0; kind < COPY_KINDS; kind++)
        if (copy->counts[kind].copied + copy->counts[kind].overwritten > 0)
            return true;
    return false;
}

static void report_advise(const struct copy *copy)
{
    if (!report_has_writes(copy) && copy_report_is_whole(copy))
        print_note("That state has nothing to bring back. If data is still wrong, the mistake "
                   "began earlier.");
    if (copy->differing[COPY_KEPT] == 0 || copy->subject != COPY_OF_KEYS)
        return;
    print_note("To overwrite keys that differ, give %s the point at which the wrong writes ended.",
               copy->is_undo ? "--until" : "--overwrite-before");
    print_note(
        "A second try from an earlier point needs %s, which also reverts clients' newer writes.",
        copy->is_undo ? "--until now" : "the present index");
}

/* Continues the sentence of the verdict. one: the words for a count of 1. */
static void report_add_flaw(struct buf *text, uint64_t count, const char *one, const char *many)
{
    if (count == 0)
        return;
    buf_append_text(text, text->len > 0 ? ", and " : "");
    if (count == 1)
        buf_append_text(text, one);
    else
        buf_printf(text, "%" PRIu64 " %s", count, many);
}

static void report_print_flaws(const struct copy *copy)
{
    struct buf text;
    buf_init(&text, SIZE_MAX);
    report_add_flaw(&text, copy->differing[COPY_KEPT], "1 kept key differs from the old state",
                    "kept keys differ from the old state");
    report_add_flaw(&text, copy->differing_queues, "1 queue has other settings",
                    "queues have other settings");
    report_add_flaw(&text, copy->cache_left_out, "1 cache entry is missing",
                    "cache entries are missing");
    report_add_flaw(&text, copy->plain_parts, "1 job has lost its batch",
                    "jobs have lost their batches");
    report_add_flaw(&text, copy->lacks_batches, "the batches are missing", "");
    report_add_flaw(&text, copy->has_other_limits, "the scope has other limits", "");
    CHECK(buf_append_byte(&text, '\0') == 0);
    if (!copy->is_dry)
        print_error("Conflict", "the %s has ended, but %s", copy_verb(copy),
                    (const char *)text.data);
    else if (!copy->is_json)
        printf("After the copy, %s\n", (const char *)text.data);
    buf_fini(&text);
}

void copy_report_end(const struct copy *copy, int error)
{
    print_progress_end();
    if (error != 0 && copy_report_is_empty(copy))
        return;
    (copy->is_json ? report_print_json : report_print_text)(copy);
    if (error != 0 && !copy->is_dry)
        print_note("The copy is not complete. Remove the cause, and run the same command again.");
    if (error != 0)
        return;
    if (!copy->is_json)
        report_advise(copy);
    if (!copy_report_is_whole(copy))
        report_print_flaws(copy);
    else if (!copy->is_dry && !copy->is_json)
        puts(copy->is_undo && !report_has_writes(copy) ? "Nothing was brought back" : "OK");
    if (copy->is_dry && !copy->is_plan && !copy->is_json)
        puts("Dry run: nothing was copied");
}
