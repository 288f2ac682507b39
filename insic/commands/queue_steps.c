/* queue_steps.c - sends a signal to a job, and shows what a job's journal has. */
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/error.h"
#include "base/limits.h"
#include "insic/commands/jobs.h"
#include "insic/net/url.h"
#include "insic/text/input.h"
#include "insic/text/json_text.h"
#include "insic/text/print.h"

#define STEPS_FIXED_COLUMNS 2
#define STEPS_SEARCHES 3       /* during one, a dead letter may be retried, or a successor pushed */
#define STEPS_CHECKED_JOBS 100 /* each job that is checked for a sleep costs a request */

/* Returns "" if the member is missing. */
static const char *steps_text(const json_t *object, const char *member)
{
    const char *text = json_string_value(json_object_get(object, member));
    return text ? text : "";
}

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

/* Finds the first job of a queue with this order key. With an origin, it must be a dead letter from
 * that queue, because several queues may share their dead-letter queue. *out may stay NULL. */
static int steps_find_first(struct client *client, const char *key, const char *order_key,
                            const char *origin, char **out)
{
    char *query = URL_QUERY("key", key, "order_key", order_key, "values", "false"), *after = NULL;
    const struct call call = {
        .path = "/queue/items", .query = query, .keep_quiet = true, .may_miss = origin != NULL};
    int error;
    do {
        json_t *items = json_array();
        error = command_fetch_page(client, call, origin ? LIMIT_SCAN_ITEMS : 1, items, &after);
        for (size_t i = 0; error == 0 && !*out && i < json_array_size(items); i++) {
            const json_t *item = json_array_get(items, i);
            if (!origin || strcmp(steps_text(item, "from"), origin) == 0)
                *out = mem_copy_string(steps_text(item, "job"));
        }
        json_decref(items);
    } while (error == 0 && !*out && after);
    free(after);
    free(query);
    return origin && error == E_NOT_FOUND ? 0 : error;
}

/* Finds the job that holds an order key, or else the queue's dead letter with that key. Returns 0
 * with its id, which the caller frees, or with NULL. */
static int steps_find_job(struct client *client, const char *key, const char *order_key, char **out)
{
    json_t *queue = NULL;
    *out = NULL;
    int error = steps_find_first(client, key, order_key, NULL, out);
    if (error == 0 && !*out)
        error = command_find_queue(client, key, NULL, &queue);
    if (steps_text(queue, "dead")[0])
        error = steps_find_first(client, steps_text(queue, "dead"), order_key, key, out);
    json_decref(queue);
    return error;
}

/* The signal has the fields of the call, except the job. */
static int steps_send(struct client *client, json_t *signal, const char *job, bool may_miss)
{
    json_t *body = json_copy(signal);
    CHECK(json_object_set_new(body, "job", json_string(job)) == 0);
    const struct call call = {.path = "/queue/signal", .body = body, .may_miss = may_miss};
    return client_call_ok(client, &call);
}

static int steps_send_by_key(struct client *client, json_t *signal, const char *order_key)
{
    const char *key = steps_text(signal, "key");
    for (unsigned i = 0; i < STEPS_SEARCHES; i++) {
        char *job;
        int error = steps_find_job(client, key, order_key, &job);
        if (error != 0)
            return error;
        error = job ? steps_send(client, signal, job, true) : E_NOT_FOUND;
        free(job);
        if (error != E_NOT_FOUND)
            return error;
    }
    print_error("Error", "queue '%s' has no job or dead letter with the order key '%s' (NOT_FOUND)",
                key, order_key);
    return E_NOT_FOUND;
}

int command_queue_signal(struct client *client, struct arguments *arguments)
{
    const char *order_key = arguments_flag(arguments, "--order-key");
    const unsigned name_at = order_key ? 1 : 2;
    json_t *value = NULL;
    if (order_key && !*order_key) {
        print_error("Error", "--order-key must not be empty");
        return E_USAGE;
    }
    int error = steps_take_value(arguments, name_at + 1, &value);
    if (error != 0)
        return error;
    json_t *signal = json_pack("{s:s, s:s, s:o, s:s*}", "key", arguments->list[0], "signal",
                               arguments->list[name_at], "value", value, "unique",
                               arguments_flag(arguments, "--unique"));
    error = order_key ? steps_send_by_key(client, signal, order_key)
                      : steps_send(client, signal, arguments->list[1], false);
    json_decref(signal);
    return error;
}

/* ---- a journal ---- */

static bool steps_is(const json_t *entry, const char *prefix)
{
    return slice_begins_with(slice_text(steps_text(entry, "step")), slice_text(prefix));
}

/* The libraries record "#sleep NAME" and "#wait N SIGNAL" with their end in Unix milliseconds. */
static bool steps_is_pause(const json_t *entry, uint64_t *out_end_ms)
{
    return (steps_is(entry, "#sleep ") || steps_is(entry, "#wait ")) &&
           json_text_u64(slice_text(steps_text(entry, "value")), out_end_ms);
}

static const char *steps_kind(const json_t *entry)
{
    if (json_object_get(entry, "signal"))
        return "signal";
    return steps_is(entry, "#try ") || steps_is(entry, "#failed ") ? "failure" : "step";
}

void jobs_print_journal(json_t *journal)
{
    static const char *const members[] = {"kind", "name", "unique", "value", NULL};
    static const char *const titles[] = {"ENTRY", "NAME", "UNIQUE", "VALUE", NULL};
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
    const char *digits = steps_text(entry, "step") + strlen(prefix), *space = strchr(digits, ' ');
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
        answers += strcmp(timed_out ? timed_out : steps_text(entry, "signal"), awaited) == 0;
    }
    return answers >= waits;
}

/* Returns the last sleep or wait, unless it has ended. */
static const json_t *steps_open_pause(const json_t *journal, uint64_t *out_end_ms)
{
    for (size_t i = json_array_size(journal); i > 0; i--) {
        const json_t *entry = json_array_get(journal, i - 1);
        if (strcmp(steps_text(entry, "signal"), "#skip") == 0)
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
                jobs[i], steps_text(pause, "step"), date);
        }
        json_decref(refusal);
        json_decref(answer);
        free(query);
    }
}
