/* queue_steps.c - signals or cancels a job, and shows what a job's journal has. */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/error.h"
#include "insic/commands/jobs.h"
#include "insic/net/url.h"
#include "insic/text/input.h"
#include "insic/text/json_text.h"
#include "insic/text/print.h"

#define STEPS_FIXED_COLUMNS 2
#define STEPS_CANCEL "#cancel"
#define STEPS_CHECKED_JOBS 100 /* each job that is checked for a sleep costs a request */

/* ---- signal ---- */

/* A word is never taken for a string, because "false" would then count as an approval. */
static int steps_take_value(struct arguments *arguments, unsigned at, json_t **out)
{
    json_t *given = NULL;
    int error = arguments->count > at ? arguments_value(arguments, at, &given) : 0;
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

/* Adds the queue, and the second argument or --order-key, to the fields of a signal. */
static int steps_add_receiver(const struct arguments *arguments, json_t *body)
{
    const char *order_key = arguments_flag(arguments, "--order-key");
    if (order_key && !*order_key) {
        print_error("Error", "--order-key must not be empty");
        return E_USAGE;
    }
    json_object_set_new(body, "key", json_string(arguments->list[0]));
    json_object_set_new(body, order_key ? "order_key" : "job",
                        json_string(order_key ? order_key : arguments->list[1]));
    return 0;
}

int command_queue_signal(struct client *client, struct arguments *arguments)
{
    const unsigned name_at = arguments_flag(arguments, "--order-key") ? 1 : 2;
    json_t *value = nullptr, *start = nullptr, *answer = nullptr;
    int error = steps_take_value(arguments, name_at + 1, &value);
    error = error != 0 ? error : arguments_flag_value(arguments, "--start", &start);
    json_t *body =
        json_pack("{s:s, s:o*, s:s*, s:o*, s:o*}", "signal", arguments->list[name_at], "value",
                  value, "unique", arguments_flag(arguments, "--unique"), "start", start,
                  "optional", arguments_flag(arguments, "--optional") ? json_true() : nullptr);
    error = error != 0 ? error : steps_add_receiver(arguments, body);
    error = error != 0 ? error : command_add_job_options(arguments, body);
    if (error != 0) {
        json_decref(body);
        return error;
    }
    error = client_call(client, &(struct call){.path = "/queue/signal", .body = body}, &answer);
    if (error == 0 && !client->options->json) {
        if (json_is_true(json_object_get(answer, "started")))
            jobs_print_new(jobs_text(answer, "job"));
        puts("OK");
    }
    json_decref(answer);
    return error;
}

/* As in the libraries, the signal's data is its time: a sleep that had ended before still ends. */
int command_queue_cancel(struct client *client, struct arguments *arguments)
{
    json_t *answer = nullptr;
    json_t *body = json_pack("{s:s, s:o, s:s, s:b}", "signal", STEPS_CANCEL, "value",
                             json_sprintf("%" PRIu64, clock_wall_ms()), "unique", "once",
                             "remove_unstarted", true);
    if (steps_add_receiver(arguments, body) != 0) {
        json_decref(body);
        return E_USAGE;
    }
    const int error =
        client_call(client, &(struct call){.path = "/queue/signal", .body = body}, &answer);
    if (error == 0 && !client->options->json)
        puts(json_integer_value(json_object_get(answer, "removed")) > 0
                 ? "OK (the job had never run, and is removed)"
                 : "OK (the job's present or next sleep or wait is cancelled)");
    json_decref(answer);
    return error;
}

/* ---- a journal ---- */

static bool steps_is(const json_t *entry, const char *prefix)
{
    return slice_begins_with(slice_text(jobs_text(entry, "step")), slice_text(prefix));
}

/* The libraries record "#sleep NAME" and "#wait N SIGNAL" with their end in Unix milliseconds. */
static bool steps_is_pause(const json_t *entry, uint64_t *out_end_ms)
{
    return (steps_is(entry, "#sleep ") || steps_is(entry, "#wait ")) &&
           json_text_u64(slice_text(jobs_text(entry, "value")), out_end_ms);
}

static const char *steps_kind(const json_t *entry)
{
    const bool is_unread = json_is_true(json_object_get(entry, "unread"));
    if (json_is_true(json_object_get(entry, "start")))
        return is_unread ? "unread message" : "message";
    if (json_object_get(entry, "signal"))
        return is_unread ? "unread signal" : "signal";
    return steps_is(entry, "#try ") || steps_is(entry, "#failed ") ? "failure" : "step";
}

size_t jobs_count_failed_steps(const json_t *journal)
{
    size_t count = 0;
    for (size_t i = 0; i < json_array_size(journal); i++)
        count += steps_is(json_array_get(journal, i), "#failed ");
    return count;
}

void jobs_print_journal(json_t *journal)
{
    static const char *const members[] = {"kind", "name", "unique", "value", NULL};
    static const char *const titles[] = {"ENTRY", "NAME", "UNIQUE", "VALUE", NULL};
    if (!journal)
        return;
    putchar('\n');
    for (size_t i = 0; i < json_array_size(journal); i++) {
        json_t *entry = json_array_get(journal, i), *signal = json_object_get(entry, "signal");
        char date[CLOCK_RFC3339_BYTES];
        uint64_t end_ms;
        if (steps_is_pause(entry, &end_ms)) {
            clock_format_rfc3339(end_ms, date);
            json_object_set_new(entry, "value", json_sprintf("until %s", date));
        }
        json_object_set(entry, "name", signal ? signal : json_object_get(entry, "step"));
        json_object_set_new(entry, "kind", json_string(steps_kind(entry)));
    }
    print_table_sparse(stdout, journal, members, titles, STEPS_FIXED_COLUMNS, "-");
}

/* ---- sleeps and waits ---- */

/* Splits a step "<prefix>N SIGNAL". Returns the signal, or NULL for any other entry. */
static const char *steps_signal_of(const json_t *entry, const char *prefix, uint64_t *out_number)
{
    if (!steps_is(entry, prefix))
        return NULL;
    const char *digits = jobs_text(entry, "step") + strlen(prefix), *space = strchr(digits, ' ');
    return space && json_text_u64(slice_of(digits, (size_t)(space - digits)), out_number)
               ? space + 1
               : NULL;
}

/* Each wait for a signal takes either one such signal or a timeout. */
static bool steps_is_answered(const json_t *journal, const json_t *pause)
{
    uint64_t waits, number, answers = 0;
    const char *awaited = steps_signal_of(pause, "#wait ", &waits);
    if (!awaited)
        return false;
    for (size_t i = 0; i < json_array_size(journal); i++) {
        const json_t *entry = json_array_get(journal, i);
        const char *timed_out = steps_signal_of(entry, "#timeout ", &number);
        answers += strcmp(timed_out ? timed_out : jobs_text(entry, "signal"), awaited) == 0;
    }
    return answers >= waits;
}

/* Returns the last sleep or wait, unless it has ended. */
static const json_t *steps_open_pause(const json_t *journal, uint64_t *out_end_ms)
{
    for (size_t i = json_array_size(journal); i > 0; i--) {
        const json_t *entry = json_array_get(journal, i - 1);
        const char *signal = jobs_text(entry, "signal");
        if (strcmp(signal, "#skip") == 0 || strcmp(signal, STEPS_CANCEL) == 0 ||
            steps_is(entry, "#cancelled "))
            break;
        if (steps_is_pause(entry, out_end_ms))
            return *out_end_ms > clock_wall_ms() && !steps_is_answered(journal, entry) ? entry
                                                                                       : NULL;
    }
    return NULL;
}

void jobs_warn_of_pauses(struct client *client, const char *key, const char *const *jobs,
                         unsigned count)
{
    int error = 0;
    for (unsigned i = 0; error == 0 && i < count && i < STEPS_CHECKED_JOBS; i++) {
        char *query = URL_QUERY("key", key, "job", jobs[i], "values", "false", "journal", "true");
        json_t *answer = NULL, *refusal = NULL;
        const struct call call = {.path = "/queue/items", .query = query, .refusal = &refusal};
        error = client_call(client, &call, &answer);
        const json_t *item = json_array_get(json_object_get(answer, "data"), 0);
        char date[CLOCK_RFC3339_BYTES];
        uint64_t end_ms;
        const json_t *pause = steps_open_pause(json_object_get(item, "journal"), &end_ms);
        if (pause) {
            clock_format_rfc3339(end_ms, date);
            print_error(
                "Warning",
                "job %s returns to '%s' until %s; to end that, send it '#skip' with 'queue signal'",
                jobs[i], jobs_text(pause, "step"), date);
        }
        json_decref(refusal);
        json_decref(answer);
        free(query);
    }
}
