/* queue_runs.c - the commands that list the past runs of a queue, and push a job again. */
#include <stdlib.h>
#include <string.h>

#include "base/amount.h"
#include "base/check.h"
#include "base/error.h"
#include "insic/commands/jobs.h"
#include "insic/net/url.h"
#include "insic/text/print.h"
#include "insic/text/value.h"

#define RUNS_FIXED_COLUMNS 4
#define RUNS_SHORT_SECONDS 60 /* a shorter `held` is shown with its fraction */

/* Gets a page with the newest run of a job, or with NULL of any job. It prints nothing. */
static int runs_fetch_newest(struct client *client, const char *key, const char *job, json_t **out)
{
    char *query = URL_QUERY("key", key, "job", job, "limit", "1");
    const struct call call = {.path = "/queue/runs", .query = query, .keep_quiet = true};
    int error = client_call(client, &call, out);
    free(query);
    return error;
}

/* Says how far the runs of such a page reach back, because a missing run does not prove that a job
 * never ran. */
static void runs_report_oldest(struct client *client, const char *key, json_t *page)
{
    json_t *queue = NULL, *refusal = NULL;
    command_describe_seconds(page, "oldest");
    const char *oldest = json_string_value(json_object_get(page, "oldest"));
    if (oldest) {
        print_error("Note", "the queue's oldest run ended %s ago; earlier ones are not known",
                    oldest);
        return;
    }
    (void)command_find_queue(client, key, &refusal, &queue);
    if (queue && !json_object_get(queue, "keep_runs"))
        print_error("Note",
                    "the queue keeps no runs; 'insic queue new %s --keep-runs 7d' turns that on",
                    key);
    else
        print_error("Note", "the queue has no runs now");
    json_decref(queue);
    json_decref(refusal);
}

/* ---- runs ---- */

/* Turns into text what jobs.h does not know. */
static void runs_describe(json_t *run)
{
    const double held = json_number_value(json_object_get(run, "held"));
    if (held > 0 && held < RUNS_SHORT_SECONDS) {
        char text[AMOUNT_BYTES];
        amount_print_latency(text,
                             (uint64_t)(held * 1e6) + 1); /* 0.029 is a little less in binary */
        json_object_set_new(run, "held", json_string(text));
    }
    const size_t failed = jobs_count_failed_steps(json_object_get(run, "journal"));
    if (failed > 0)
        json_object_set_new(run, "outcome",
                            json_sprintf("%s, %zu step%s failed", jobs_text(run, "outcome"), failed,
                                         failed == 1 ? "" : "s"));
    command_describe_seconds(run, "ended_ago");
    json_object_set(run, "ended", json_object_get(run, "ended_ago"));
    if (json_object_get(run, "encoding"))
        json_object_del(run, "preview");
}

static void runs_summarize(json_t *run)
{
    runs_describe(run);
    jobs_summarize(run);
}

static int runs_print_table(struct client *client, struct call call, uint64_t limit)
{
    static const char *const members[] = {"job",      "outcome", "attempt", "ended", "held",
                                          "consumer", "value",   "error",   NULL};
    static const char *const titles[] = {"JOB",      "OUTCOME", "ATTEMPT", "ENDED", "HELD",
                                         "CONSUMER", "VALUE",   "ERROR",   NULL};
    const struct jobs_table table = {members, titles, RUNS_FIXED_COLUMNS, runs_summarize, "runs"};
    return jobs_print_table(client, call, limit, &table);
}

/* The runs of one job. What was pushed comes first, and again for a run that has restarted it. */
static int runs_print_story(struct client *client, struct call call, uint64_t limit,
                            uint64_t *out_count)
{
    static const char *const pushed[] = {"job",     "age",   "priority", "order_key", "fair_key",
                                         "headers", "value", "preview",  NULL};
    static const char *const members[] = {"outcome",  "attempt", "ended", "held",
                                          "consumer", "error",   NULL};
    char *after = nullptr;
    int error;
    do {
        json_t *runs = json_array();
        error = command_fetch_page(client, call, limit - *out_count, runs, &after);
        for (size_t i = 0; !client->options->json && i < json_array_size(runs); i++) {
            json_t *run = json_array_get(runs, i);
            const bool is_first = *out_count + i == 0;
            const bool has_restarted =
                !is_first && strcmp(jobs_text(run, "outcome"), "restarted") == 0;
            runs_describe(run);
            if (has_restarted)
                putchar('\n');
            if (is_first || has_restarted)
                jobs_print_members(run, pushed);
            putchar('\n');
            jobs_print_members(run, members);
            jobs_print_journal(json_object_get(run, "journal"));
        }
        *out_count += json_array_size(runs);
        json_decref(runs);
    } while (after && *out_count < limit && !print_failed());
    if (after && *out_count == limit)
        jobs_note_more("runs", limit);
    free(after);
    return error;
}

int command_queue_runs(struct client *client, struct arguments *arguments)
{
    const char *key = arguments->list[0], *job = arguments->count > 1 ? arguments->list[1] : NULL;
    uint64_t limit;
    if (jobs_take_limit(arguments, &limit) != 0)
        return E_USAGE;
    char *query = URL_QUERY("key", key, "job", job);
    const struct call call = {.path = "/queue/runs", .query = query};
    json_t *page = NULL;
    uint64_t count = 0;
    int error =
        job ? runs_print_story(client, call, limit, &count) : runs_print_table(client, call, limit);
    if (error == 0 && !client->options->json)
        error = runs_fetch_newest(client, key, job, &page);
    if (error == 0 && job && count == 0) {
        print_error("Error", "queue '%s' has no run of job '%s'", key, job);
        error = E_NOT_FOUND;
    }
    if (page)
        runs_report_oldest(client, key, page);
    json_decref(page);
    free(query);
    return error;
}

/* ---- again ---- */

/* Why a job whose last run this is cannot be pushed again; NULL: it can. */
static const char *runs_find_obstacle(const json_t *run)
{
    const char *outcome = json_string_value(json_object_get(run, "outcome"));
    if (outcome && strcmp(outcome, "dead") == 0)
        return "it became a dead letter, so use 'insic queue retry'";
    if (!outcome || strcmp(outcome, "completed") != 0)
        return "its last run is not 'completed'";
    if (!json_object_get(run, "value"))
        return "its run has only a preview of its value";
    return NULL;
}

static int runs_push(struct client *client, const char *key, const json_t *run)
{
    static const char *const members[] = {"value",    "encoding",  "headers",
                                          "priority", "order_key", "fair_key"};
    json_t *body = json_pack("{s:s}", "key", key), *answer = NULL;
    for (size_t i = 0; i < sizeof(members) / sizeof(members[0]); i++)
        if (json_object_get(run, members[i]))
            CHECK(json_object_set(body, members[i], json_object_get(run, members[i])) == 0);
    value_shorten(body);
    const struct call call = {.path = "/queue/push", .body = body};
    int error = client_call(client, &call, &answer);
    const char *job = json_string_value(json_object_get(answer, "job"));
    if (error == 0 && !job) {
        error = client_refuse_answer();
    } else if (error == 0 && !client->options->json) {
        jobs_print_new(job);
        puts("OK");
    }
    json_decref(answer);
    return error;
}

int command_queue_again(struct client *client, struct arguments *arguments)
{
    const char *key = arguments->list[0], *job = arguments->list[1];
    json_t *page = NULL;
    int error = runs_fetch_newest(client, key, job, &page);
    if (error != 0)
        return error;
    const json_t *run = json_array_get(json_object_get(page, "data"), 0);
    const char *obstacle = runs_find_obstacle(run);
    if (!run) {
        print_error("Error", "queue '%s' has no run of job '%s'", key, job);
        runs_report_oldest(client, key, page);
        error = E_NOT_FOUND;
    } else if (obstacle) {
        print_error("Conflict", "job '%s' cannot run again: %s", job, obstacle);
        error = E_CONFLICT;
    } else {
        error = runs_push(client, key, run);
    }
    json_decref(page);
    return error;
}
