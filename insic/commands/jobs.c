/* jobs.c - the commands that list, move and remove jobs. */
#include "insic/commands/jobs.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "base/amount.h"
#include "base/check.h"
#include "base/error.h"
#include "base/limits.h"
#include "base/model/job_id.h"
#include "base/utf8.h"
#include "insic/command.h"
#include "insic/net/job_headers.h"
#include "insic/net/url.h"
#include "insic/text/print.h"
#include "insic/text/terminal.h"
#include "insic/text/value.h"

#define JOBS_VALUE_BYTES_MAX "16384" /* the table shows only the size of a larger value */
#define JOBS_VALUE_WIDTH 40          /* in the table, in characters */
#define JOBS_ERROR_WIDTH 72
#define JOBS_FIXED_COLUMNS 2
#define JOBS_NAME_WIDTH 10 /* width of "attempts: " */

/* ---- items ---- */

const char *jobs_text(const json_t *item, const char *member)
{
    const char *text = json_string_value(json_object_get(item, member));
    return text ? text : "";
}

static struct slice jobs_bytes(const json_t *item, const char *member)
{
    const json_t *string = json_object_get(item, member);
    return slice_of(json_string_value(string), json_string_length(string));
}

/* Shortens a text to its first characters, or to those of its last line. */
static void jobs_shorten(json_t *item, const char *member, size_t width, bool last_line)
{
    struct slice text = jobs_bytes(item, member);
    const uint8_t *bytes = text.data;
    size_t begin = 0, end = text.len;
    struct buf shown;
    if (text.len == 0)
        return;
    while (end > 0 && bytes[end - 1] == '\n')
        end--;
    for (size_t i = 0; last_line && i < end; i++)
        begin = bytes[i] == '\n' ? i + 1 : begin;
    size_t cut = begin;
    for (; cut < end && width > 0; width--)
        cut += utf8_sequence(bytes + cut, end - cut);
    buf_init(&shown, SIZE_MAX);
    buf_append_text(&shown, begin > 0 ? "..." : "");
    buf_append(&shown, bytes + begin, cut - begin);
    buf_append_text(&shown, cut < end ? "..." : "");
    json_object_set_new(item, member,
                        json_stringn(shown.len > 0 ? (const char *)shown.data : "", shown.len));
    buf_fini(&shown);
}

/* A command's stderr ends with its reason. A library's error begins with it, and ends with the
 * indented frames of a stack, with its causes, or with the line that names its step. */
static void jobs_shorten_error(json_t *item)
{
    struct slice text = jobs_bytes(item, "error");
    const char *bytes = text.data;
    const char *last = text.len > 0 ? memrchr(bytes, '\n', text.len - 1) : NULL;
    const char *step = last ? strstr(bytes, "\nIn step '") : nullptr;
    bool ends_with_frame = last && (last[1] == ' ' || last[1] == '\t');
    if (step)
        json_object_set_new(item, "error",
                            json_sprintf("%.*s: %.*s", (int)strcspn(step + 1, "\n"), step + 1,
                                         (int)strcspn(bytes, "\n"), bytes));
    else if (ends_with_frame || (last && strstr(bytes, "\nCaused by: ")))
        json_object_set_new(item, "error",
                            json_sprintf("%.*s...", (int)strcspn(bytes, "\n"), bytes));
    jobs_shorten(item, "error", JOBS_ERROR_WIDTH, true);
}

/* Turns the members of an item into what people read. */
static void jobs_describe(json_t *item)
{
    char size[AMOUNT_BYTES];
    const json_t *journal_bytes = json_object_get(item, "journal_bytes");
    json_int_t priority = json_integer_value(json_object_get(item, "priority"));
    if (priority != 0)
        json_object_set_new(item, "priority", json_sprintf("%" JSON_INTEGER_FORMAT, priority));
    const char *queue, *job;
    if (json_unpack(item, "{s:{s:s, s:s}}", "parent", "queue", &queue, "job", &job) == 0)
        json_object_set_new(item, "parent", json_sprintf("%s in %s", job, queue));
    command_describe_seconds(item, "age");
    command_describe_seconds(item, "due");
    command_describe_seconds(item, "held");
    if (json_is_integer(journal_bytes)) {
        amount_print_size(size, (uint64_t)json_integer_value(journal_bytes));
        json_object_set_new(item, "journal_bytes", json_string(size));
    }
    if (!json_object_get(item, "bytes") ||
        (json_object_get(item, "value") && !json_object_get(item, "encoding")))
        return;
    amount_print_size(size, (uint64_t)json_integer_value(json_object_get(item, "bytes")));
    json_object_set_new(item, "value", json_sprintf("(%s)", size));
}

/* Adds up to `limit` items of a list to the empty rows. *after is as for command_fetch_page. */
static int jobs_fetch(struct client *client, struct call call, uint64_t limit,
                      void (*prepare)(json_t *row), json_t *rows, char **after)
{
    int error;
    do {
        size_t done = json_array_size(rows);
        error = command_fetch_page(client, call, limit - done, rows, after);
        for (; done < json_array_size(rows); done++) /* now, so that only short values are kept */
            prepare(json_array_get(rows, done));
    } while (error == 0 && *after && json_array_size(rows) < limit && !print_failed());
    return error;
}

void jobs_note_more(const char *noun, uint64_t limit)
{
    print_error("Note", "more %s follow; --limit shows more than %" PRIu64, noun, limit);
}

void jobs_print_new(const char *job)
{
    fputs("New job: ", stdout);
    print_printable(stdout, slice_text(job));
    putchar('\n');
}

void jobs_summarize(json_t *item)
{
    jobs_describe(item);
    jobs_shorten(item, "value", JOBS_VALUE_WIDTH, false);
    json_object_del(item, "headers"); /* the table does not show these */
    json_object_del(item, "journal");
    jobs_shorten(item, "fair_key", JOBS_VALUE_WIDTH, false);
    jobs_shorten(item, "result", JOBS_VALUE_WIDTH, false);
    jobs_shorten(item, "unique", JOBS_VALUE_WIDTH, false);
    jobs_shorten(item, "order_key", JOBS_VALUE_WIDTH, false);
    jobs_shorten(item, "batch", JOBS_VALUE_WIDTH, false);
    jobs_shorten_error(item);
}

/* A long list is printed page by page, so it has all columns: a later page may need any of them. */
int jobs_print_table(struct client *client, struct call call, uint64_t limit,
                     const struct jobs_table *table)
{
    char *after = nullptr;
    uint64_t printed = 0;
    bool continues;
    int error;
    do {
        json_t *rows = json_array();
        error = jobs_fetch(client, call, MIN(limit - printed, LIMIT_SCAN_ITEMS), table->prepare,
                           rows, &after);
        continues = after && printed + json_array_size(rows) < limit && !print_failed();
        const bool prints = error == 0 && !client->options->json;
        if (prints && printed == 0) {
            print_table_sparse(stdout, rows, table->members, table->titles,
                               continues ? SIZE_MAX : table->fixed, "-");
        } else if (prints) {
            print_rows(stdout, rows, table->members, table->titles, "-");
        }
        printed += json_array_size(rows);
        json_decref(rows);
    } while (continues);
    if (after && printed == limit)
        jobs_note_more(table->noun, limit);
    free(after);
    return error;
}

static int jobs_print_jobs(struct client *client, struct call call, uint64_t limit,
                           const char *const *members, const char *const *titles)
{
    const struct jobs_table table = {members, titles, JOBS_FIXED_COLUMNS, jobs_summarize, "jobs"};
    return jobs_print_table(client, call, limit, &table);
}

static int jobs_print_list(struct client *client, const char *key, const char *state,
                           const char *order_key, uint64_t limit)
{
    static const char *const members[] = {
        "job",  "attempts",      "state",  "priority",  "age",      "due",
        "held", "consumer",      "unique", "order_key", "fair_key", "batch",
        "from", "journal_bytes", "value",  "error",     NULL};
    static const char *const titles[] = {
        "JOB",  "ATTEMPTS", "STATE",  "PRIORITY",  "AGE",      "DUE",
        "HELD", "CONSUMER", "UNIQUE", "ORDER-KEY", "FAIR-KEY", "BATCH",
        "FROM", "JOURNAL",  "VALUE",  "ERROR",     NULL};
    char *query = URL_QUERY("key", key, "state", state, "order_key", order_key, "max_bytes",
                            client->options->json ? NULL : JOBS_VALUE_BYTES_MAX);
    const struct call call = {.path = "/queue/items", .query = query};
    int error = jobs_print_jobs(client, call, limit, members, titles);
    free(query);
    return error;
}

/* Later lines are indented, so that none can pose as another member. */
static void jobs_print_text(struct slice text)
{
    while (text.len > 0) {
        const char *bytes = text.data;
        size_t len = 0;
        while (len < text.len && bytes[len] != '\n' && bytes[len] != '\t')
            len++;
        print_printable(stdout, slice_cut(&text, len));
        if (slice_cut(&text, 1).len > 0 && text.len > 0) {
            putchar(bytes[len]);
            printf("%*s", bytes[len] == '\n' ? JOBS_NAME_WIDTH : 0, "");
        }
    }
}

void jobs_print_members(json_t *item, const char *const *members)
{
    jobs_describe(item);
    if (json_object_get(item, "headers")) {
        char *headers = job_headers_text(item);
        json_object_set_new(item, "headers", json_string(headers));
        free(headers);
    }
    for (const char *const *member = members; *member; member++) {
        const json_t *value = json_object_get(item, *member);
        if (!value)
            continue;
        int padding = JOBS_NAME_WIDTH - 2 - (int)strlen(*member);
        printf("%s: %*s", *member, padding > 0 ? padding : 0, "");
        bool is_name = strcmp(*member, "value") != 0 && strcmp(*member, "preview") != 0 &&
                       strcmp(*member, "error") != 0;
        if (!json_is_string(value))
            print_json_value(stdout, value);
        else if (is_name && terminal_is_guarded(stdout))
            print_printable(stdout, jobs_bytes(item, *member));
        else
            jobs_print_text(jobs_bytes(item, *member));
        putchar('\n');
    }
}

static int jobs_print_one(struct client *client, const char *key, const char *job, bool raw)
{
    static const char *const members[] = {"job",      "state", "attempts", "priority", "age",
                                          "due",      "held",  "consumer", "unique",   "order_key",
                                          "fair_key", "batch", "parent",   "children", "from",
                                          "headers",  "value", "error",    NULL};
    char *query = URL_QUERY("key", key, "job", job, "journal", raw ? NULL : "true");
    json_t *answer = NULL;
    int error =
        client_call(client, &(struct call){.path = "/queue/items", .query = query}, &answer);
    json_t *item = json_array_get(json_object_get(answer, "data"), 0);
    if (error == 0 && !item) {
        print_error("Error", "queue '%s' has no job '%s'", key, job);
        error = E_NOT_FOUND;
    } else if (error == 0 &&
               (!json_is_string(json_object_get(item, "value")) || (raw && !value_decode(item)))) {
        error = client_refuse_answer();
    } else if (error == 0 && !client->options->json && raw) {
        print_json_value(stdout, json_object_get(item, "value"));
    } else if (error == 0 && !client->options->json) {
        jobs_print_members(item, members);
        jobs_print_journal(json_object_get(item, "journal"));
    }
    json_decref(answer);
    free(query);
    return error;
}

int jobs_take_limit(const struct arguments *arguments, uint64_t *out)
{
    json_t *number;
    int error = arguments_flag_number(arguments, "--limit", &number);
    *out = number ? (uint64_t)json_integer_value(number) : command_default_limit();
    json_decref(number);
    if (*out > 0)
        return error;
    print_error("Error", "--limit must be at least 1");
    return E_USAGE;
}

int command_queue_items(struct client *client, struct arguments *arguments)
{
    const char *key = arguments->list[0], *state = arguments_flag(arguments, "--state");
    bool raw = arguments_flag(arguments, "--raw"), has_job = arguments->count > 1;
    const char *order_key = arguments_flag(arguments, "--order-key"), *wrong = NULL;
    uint64_t limit;
    if (jobs_take_limit(arguments, &limit) != 0)
        return E_USAGE;
    if (has_job && (state || order_key || arguments_flag(arguments, "--limit")))
        wrong = "--state, --order-key and --limit are for a list, not for one job";
    else if (order_key && !*order_key)
        wrong = "--order-key must not be empty";
    else if (raw && !has_job)
        wrong = "--raw needs a job";
    if (wrong) {
        print_error("Error", "%s", wrong);
        return E_USAGE;
    }
    return has_job ? jobs_print_one(client, key, arguments->list[1], raw)
                   : jobs_print_list(client, key, state, order_key, limit);
}

static int jobs_print_of_batch(struct client *client, const struct arguments *arguments,
                               struct call call, const char *const *members,
                               const char *const *titles)
{
    uint64_t limit;
    if (jobs_take_limit(arguments, &limit) != 0)
        return E_USAGE;
    char *query = URL_QUERY("key", arguments->list[0]);
    call.query = query;
    int error = jobs_print_jobs(client, call, limit, members, titles);
    free(query);
    return error;
}

int command_queue_batch_parts(struct client *client, struct arguments *arguments)
{
    static const char *const members[] = {"queue", "job", NULL};
    static const char *const titles[] = {"QUEUE", "JOB", NULL};
    const struct call call = {.path = "/queue/batch/parts"};
    return jobs_print_of_batch(client, arguments, call, members, titles);
}

int command_queue_batch_failures(struct client *client, struct arguments *arguments)
{
    static const char *const members[] = {"job", "value", "error", NULL};
    static const char *const titles[] = {"JOB", "VALUE", "ERROR", NULL};
    const struct call call = {.path = "/queue/batch/failures"};
    return jobs_print_of_batch(client, arguments, call, members, titles);
}

int command_queue_batch_results(struct client *client, struct arguments *arguments)
{
    static const char *const members[] = {"job", "result", "error", nullptr};
    static const char *const titles[] = {"JOB", "RESULT", "ERROR", nullptr};
    const struct call call = {.path = "/queue/batch/results"};
    return jobs_print_of_batch(client, arguments, call, members, titles);
}

/* ---- move, retry, now, remove ---- */

struct jobs_change {
    struct client *client;
    const char *path;
    const char *counted; /* the member of a response that counts the jobs: "moved" */
    const char *key, *to;
    bool is_retry;
    uint64_t done;
    json_int_t delayed, leased; /* jobs that a move of all ready ones leaves */
    uint64_t blocked; /* blocked jobs at the start; afterwards, those that the change leaves */
    uint64_t skipped; /* jobs skipped by the last call, because they have no origin */
    char first_skipped[JOB_ID_TEXT_BYTES]; /* the first job that any call has skipped; "": none */
};

/* A move within one queue makes jobs ready. */
static bool jobs_stay(const struct jobs_change *change)
{
    return change->to && strcmp(change->key, change->to) == 0;
}

static void jobs_note_skipped(struct jobs_change *change, const json_t *job)
{
    if (json_is_string(job) && !change->first_skipped[0])
        snprintf(change->first_skipped, sizeof(change->first_skipped), "%s",
                 json_string_value(job));
}

/* Makes one call. It takes the jobs, which may be NULL. */
static int jobs_send(struct jobs_change *change, json_t *jobs, bool *has_more)
{
    json_t *answer = NULL;
    json_t *body =
        json_pack("{s:s, s:s*, s:o*}", "key", change->key, "to", change->to, "jobs", jobs);
    const struct call call = {.path = change->path, .body = body};
    int error = client_call(change->client, &call, &answer);
    const json_t *count = json_object_get(answer, change->counted);
    *has_more = json_is_true(json_object_get(answer, "more"));
    if (error == 0 && (!json_is_integer(count) || json_integer_value(count) < *has_more))
        error = client_refuse_answer();
    if (error == 0)
        change->done += (uint64_t)json_integer_value(count);
    change->skipped = (uint64_t)json_integer_value(json_object_get(answer, "skipped"));
    jobs_note_skipped(change, json_object_get(answer, "first_skipped"));
    json_decref(answer);
    return error;
}

/* A server that stops early has taken the first jobs of the list. They are not named again, because
 * they may be back already. */
static int jobs_send_named(struct jobs_change *change, const json_t *jobs)
{
    int error = 0;
    for (size_t at = 0; error == 0 && at < json_array_size(jobs);) {
        json_t *batch = json_array();
        uint64_t before = change->done;
        bool has_more;
        for (size_t i = at; i < json_array_size(jobs) && i < at + LIMIT_BATCH_ITEMS; i++)
            CHECK(json_array_append(batch, json_array_get(jobs, i)) == 0);
        error = jobs_send(change, batch, &has_more);
        at += has_more ? change->done - before : LIMIT_BATCH_ITEMS;
    }
    return error;
}

/* Moves until count jobs have left. It names none, because only the server knows the order of the
 * jobs of a key. */
static int jobs_move_ordered(struct jobs_change *change, uint64_t count)
{
    bool has_more;
    int error;
    do
        error = jobs_send(change, NULL, &has_more);
    while (error == 0 && has_more && change->done + change->skipped < count);
    uint64_t rest = change->done < count ? count - change->done : 0;
    if (rest < change->blocked)
        change->blocked = rest;
    return error;
}

/* Moves the first ready jobs by name, unless they have order keys: the list goes by priority, which
 * does not apply within a key. A retry leaves out those without an origin. */
static int jobs_move_first(struct jobs_change *change, uint64_t count)
{
    char *query = URL_QUERY("key", change->key, "values", "false"), *after = NULL;
    const struct call call = {.path = "/queue/items", .query = query, .keep_quiet = true};
    json_t *items = json_array(), *jobs = json_array();
    bool has_keys = false;
    int error;
    do
        error =
            command_fetch_page(change->client, call, count - json_array_size(items), items, &after);
    while (error == 0 && after && json_array_size(items) < count);
    for (size_t i = 0; error == 0 && i < json_array_size(items); i++) {
        json_t *item = json_array_get(items, i), *job = json_object_get(item, "job");
        has_keys |= json_object_get(item, "order_key") != NULL;
        if (!change->to && !json_object_get(item, "from"))
            jobs_note_skipped(change, job);
        else if (json_array_append(jobs, job) != 0)
            error = client_refuse_answer();
    }
    if (error == 0 && has_keys && json_array_size(jobs) > 0)
        error = jobs_move_ordered(change, change->done + count);
    else if (error == 0)
        error = jobs_send_named(change, jobs);
    json_decref(jobs);
    json_decref(items);
    free(after);
    free(query);
    return error;
}

/* Notes the jobs that are held back, and returns the number of ready ones. */
static int jobs_count(struct jobs_change *change, uint64_t *out_ready)
{
    char *query = URL_QUERY("key", change->key);
    const struct call call = {.path = "/queue/length", .query = query, .keep_quiet = true};
    json_t *answer = NULL;
    int error = client_call(change->client, &call, &answer);
    *out_ready = (uint64_t)json_integer_value(json_object_get(answer, "length"));
    change->delayed = json_integer_value(json_object_get(answer, "delayed"));
    change->leased = json_integer_value(json_object_get(answer, "leased"));
    change->blocked = (uint64_t)json_integer_value(json_object_get(answer, "blocked"));
    json_decref(answer);
    free(query);
    return error;
}

/* Jobs that fail again at once return to the end of the queue meanwhile, so the last of several
 * calls names its jobs. */
static int jobs_move_ready(struct jobs_change *change, uint64_t count)
{
    bool has_more;
    int error;
    do
        error = jobs_send(change, NULL, &has_more);
    while (error == 0 && has_more && change->done + change->skipped + LIMIT_BATCH_ITEMS <= count);
    if (error != 0 || !has_more || change->done >= count)
        return error;
    return jobs_move_first(change, count - change->done);
}

/* Moves the jobs that are ready now. If fewer move, a consumer has taken some, and may still fail
 * them. */
static int jobs_move_all(struct jobs_change *change)
{
    uint64_t count;
    int error = jobs_count(change, &count);
    if (error != 0)
        return error;
    if (change->blocked > 0)
        return jobs_move_ordered(change, count + change->blocked);
    error = jobs_move_ready(change, count);
    const bool leaves_some = change->delayed + change->leased > 0 || change->first_skipped[0];
    return error == 0 && !leaves_some && change->done < count ? jobs_count(change, &count) : error;
}

/* Reports no errors, because the token may lack the right to list queues. */
static void jobs_point_to_dead_letters(const struct jobs_change *change)
{
    json_t *queue = NULL, *refusal = NULL;
    (void)command_find_queue(change->client, change->key, &refusal, &queue);
    const char *dead = json_string_value(json_object_get(queue, "dead"));
    if (dead)
        print_error("Note",
                    "the dead letters of '%s' are in '%s'; give that queue to 'queue retry'",
                    change->key, dead);
    json_decref(queue);
    json_decref(refusal);
}

/* Returns E_CONFLICT after reporting each kind of job that the change has not reached. */
static int jobs_report_rest(const struct jobs_change *change, uint64_t named)
{
    const bool leaves_held = (change->delayed > 0 || change->leased > 0) && !jobs_stay(change);
    if (leaves_held)
        print_error("Conflict",
                    "%" JSON_INTEGER_FORMAT " delayed and %" JSON_INTEGER_FORMAT
                    " leased jobs stay in '%s'; name them to move them",
                    change->delayed, change->leased, change->key);
    if (change->blocked > 0)
        print_error("Conflict", "%" PRIu64 " blocked jobs stay in '%s'", change->blocked,
                    change->key);
    if (change->first_skipped[0])
        print_error("Conflict",
                    "jobs without FROM stay in '%s', such as %s; use 'queue move' for them",
                    change->key, change->first_skipped);
    else if (change->done < named)
        print_error("Conflict", "queue '%s' %s %" PRIu64 " of the jobs", change->key,
                    jobs_stay(change) ? "has no delay or lease for" : "does not have",
                    named - change->done);
    return leaves_held || change->blocked > 0 || change->first_skipped[0] || change->done < named
               ? E_CONFLICT
               : 0;
}

/* The arguments from `first` on in a new array, each only once, as the server counts them. */
static json_t *jobs_take_named(const struct arguments *arguments, unsigned first)
{
    json_t *jobs = json_array(), *seen = json_object();
    for (unsigned i = first; i < arguments->count; i++) {
        if (!json_object_get(seen, arguments->list[i]))
            CHECK(json_array_append_new(jobs, json_string(arguments->list[i])) == 0);
        CHECK(json_object_set_new(seen, arguments->list[i], json_true()) == 0);
    }
    json_decref(seen);
    return jobs;
}

/* The arguments from first_job on are jobs. */
static int jobs_change(struct jobs_change change, const struct arguments *arguments,
                       unsigned first_job)
{
    json_t *jobs = jobs_take_named(arguments, first_job);
    size_t named = json_array_size(jobs);
    int error = named > 0 ? jobs_send_named(&change, jobs) : jobs_move_all(&change);
    const char *noun = change.done == 1 ? "job" : "jobs";
    const char *verb = jobs_stay(&change) ? "made ready" : change.counted;
    json_decref(jobs);
    /* Also after a refusal: the ordinary jobs of a queue have no origin. */
    const bool finds_no_letter =
        change.is_retry && change.done == 0 && (error == 0 || error == E_NOT_FOUND);
    error = error != 0 ? error : jobs_report_rest(&change, named);
    if (error != 0 && change.done > 0)
        print_note("%" PRIu64 " %s %s before the error.", change.done, noun, verb);
    if (error == 0 && !change.client->options->json)
        printf("OK (%" PRIu64 " %s %s)\n", change.done, noun, verb);
    if (change.done > 0 && jobs_stay(&change))
        jobs_warn_of_pauses(change.client, change.key, arguments->list + first_job,
                            arguments->count - first_job);
    if (finds_no_letter)
        jobs_point_to_dead_letters(&change);
    return error;
}

int command_queue_retry(struct client *client, struct arguments *arguments)
{
    const struct jobs_change change = {client, "/queue/move", "moved", .key = arguments->list[0],
                                       .is_retry = true};
    return jobs_change(change, arguments, 1);
}

int command_queue_move(struct client *client, struct arguments *arguments)
{
    const struct jobs_change change = {client, "/queue/move", "moved", .key = arguments->list[0],
                                       .to = arguments->list[1]};
    return jobs_change(change, arguments, 2);
}

int command_queue_now(struct client *client, struct arguments *arguments)
{
    const struct jobs_change change = {client, "/queue/move", "moved", .key = arguments->list[0],
                                       .to = arguments->list[0]};
    return jobs_change(change, arguments, 1);
}

int command_queue_remove(struct client *client, struct arguments *arguments)
{
    const struct jobs_change change = {client, "/queue/remove", "removed",
                                       .key = arguments->list[0]};
    return jobs_change(change, arguments, 1);
}
