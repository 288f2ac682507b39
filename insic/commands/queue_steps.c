/* queue_steps.c - sends a signal to a job, and prints a job's journal. */
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/error.h"
#include "base/version.h"
#include "insic/commands/jobs.h"
#include "insic/text/input.h"
#include "insic/text/json_text.h"
#include "insic/text/print.h"

#define STEPS_FIXED_COLUMNS 2

/* ---- signal ---- */

/* A word is never taken for a string, because "false" would then count as an approval. */
static int steps_take_value(struct arguments *arguments, json_t **out)
{
    json_t *given = NULL;
    int error = arguments->count > 3 ? arguments_value(arguments, 3, &given) : 0;
    struct slice text =
        given ? slice_of(json_string_value(given), json_string_length(given)) : slice_text("true");
    error = error != 0 ? error : input_check_json_argument(&text, "[json]");
    if (error == 0) {
        struct buf compact;
        buf_init(&compact, CLIENT_BODY_BYTES_MAX);
        CHECK(json_text_compact(&compact, text) == 0);
        *out = json_stringn((const char *)compact.data, compact.len);
        CHECK(*out);
        buf_fini(&compact);
    }
    json_decref(given);
    return error;
}

int command_queue_signal(struct client *client, struct arguments *arguments)
{
    json_t *value = NULL;
    int error = arguments_refuse_flags(arguments, "queue signal", 1, 3);
    error = error != 0 ? error : steps_take_value(arguments, &value);
    if (error != 0)
        return error;
    json_t *body = json_pack("{s:s, s:s, s:s, s:o, s:s*}", "key", arguments->list[0], "job",
                             arguments->list[1], "signal", arguments->list[2], "value", value,
                             "unique", arguments_flag(arguments, "--unique"));
    const struct call call = {.path = "/queue/signal", .body = body, .level = STEPS_LEVEL};
    return client_call_ok(client, &call);
}

/* ---- a journal ---- */

/* The libraries record "#sleep NAME" and "#wait N SIGNAL" with their end in Unix milliseconds. */
static void steps_describe_end(json_t *entry)
{
    const char *name = json_string_value(json_object_get(entry, "step"));
    const json_t *value = json_object_get(entry, "value");
    char date[CLOCK_RFC3339_BYTES];
    uint64_t end_ms;
    if (!name || !(slice_begins_with(slice_text(name), slice_text("#sleep ")) ||
                   slice_begins_with(slice_text(name), slice_text("#wait "))))
        return;
    if (!json_text_u64(slice_of(json_string_value(value), json_string_length(value)), &end_ms))
        return;
    clock_format_rfc3339(end_ms, date);
    json_object_set_new(entry, "value", json_sprintf("until %s", date));
}

void jobs_print_journal(json_t *journal)
{
    static const char *const members[] = {"kind", "name", "unique", "value", NULL};
    static const char *const titles[] = {"ENTRY", "NAME", "UNIQUE", "VALUE", NULL};
    for (size_t i = 0; i < json_array_size(journal); i++) {
        json_t *entry = json_array_get(journal, i);
        const char *kind = json_object_get(entry, "signal") ? "signal" : "step";
        steps_describe_end(entry);
        json_object_set(entry, "name", json_object_get(entry, kind));
        json_object_set_new(entry, "kind", json_string(kind));
    }
    print_table_sparse(stdout, journal, members, titles, STEPS_FIXED_COLUMNS, "-");
}
