/* find.c - the commands that look into all queues: for a job, or for their workers. */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/error.h"
#include "insic/commands/jobs.h"
#include "insic/net/url.h"
#include "insic/text/print.h"
#include "insic/text/value.h"

/* A gateway serves nobody else while it writes a page, and a search asks for page after page. */
constexpr uint64_t FIND_PAGE_ITEMS = 250;
constexpr size_t FIND_FIXED_COLUMNS = 3;
constexpr size_t FIND_WORKER_COLUMNS = 4;

static int find_list_queues(struct client *client, const char *prefix, json_t *queues)
{
    const struct arguments only = {.list = &prefix, .count = prefix != nullptr};
    const struct call call = {.path = "/queue/list", .keep_quiet = true};
    return command_fetch_list(client, call, &only, queues);
}

/* The rows come from many responses, so -o json prints them as one. */
static void find_print(const struct client *client, json_t *rows, bool has_more,
                       const char *const *members, const char *const *titles, size_t fixed)
{
    if (!client->options->json) {
        print_table_sparse(stdout, rows, members, titles, fixed, "-");
        return;
    }
    json_t *page = json_pack("{s:O, s:o*}", "data", rows, "more", has_more ? json_true() : nullptr);
    print_json_value(stdout, page);
    putchar('\n');
    json_decref(page);
}

/* ---- find ---- */

struct find {
    struct client *client;
    const char *text;
    char *escaped; /* many programs write the letter é as \u00e9 in JSON; nullptr: the same */
    uint64_t limit;
    json_t *keyed, *others; /* the rows with exactly that order key, and the other matches */
    bool has_more;
    uint64_t searched, previews;
};

/* A value may contain NUL, which strcasestr takes for its end. */
static bool find_is_in(const struct find *find, const json_t *string)
{
    const char *at = json_string_value(string);
    for (size_t done = 0; done < json_string_length(string); done += strlen(at + done) + 1)
        if (strcasestr(at + done, find->text) ||
            (find->escaped && strcasestr(at + done, find->escaped)))
            return true;
    return false;
}

/* An id counts only as a whole, because its digits would match many a number by chance. */
static bool find_matches(const struct find *find, const json_t *row)
{
    static const char *const members[] = {"order_key", "fair_key", "unique", "error"};
    if (strcmp(jobs_text(row, "job"), find->text) == 0)
        return true;
    for (size_t i = 0; i < sizeof(members) / sizeof(members[0]); i++)
        if (find_is_in(find, json_object_get(row, members[i])))
            return true;
    json_t *value = json_object_get(row, json_object_get(row, "preview") ? "preview" : "value");
    json_t *content = /* a copy, because decoding changes it */
        json_pack("{s:o*, s:O*}", "value", json_copy(value), "encoding",
                  json_object_get(row, "encoding"));
    const bool matches =
        value_decode(content) && find_is_in(find, json_object_get(content, "value"));
    json_decref(content);
    return matches;
}

/* state: nullptr for a run. */
static void find_take(struct find *find, const char *queue, const char *state, json_t *row)
{
    find->searched++;
    find->previews += json_object_get(row, "preview") != nullptr;
    if (!find_matches(find, row))
        return;
    json_t *rows =
        strcmp(jobs_text(row, "order_key"), find->text) == 0 ? find->keyed : find->others;
    if (json_array_size(rows) == find->limit) {
        find->has_more = true;
        return;
    }
    if (state && strcmp(state, "ready") == 0 && json_object_get(row, "from"))
        state = "dead";
    json_object_set_new(row, "queue", json_string(queue));
    json_object_set_new(row, "state", json_string(state ? state : jobs_text(row, "outcome")));
    if (!find->client->options->json) {
        command_describe_seconds(row, "ended_ago");
        jobs_summarize(row);
    }
    CHECK(json_array_append(rows, row) == 0);
}

/* state: nullptr for the queue's runs. A queue that was just deleted has nothing. */
static int find_in(struct find *find, const char *queue, const char *state)
{
    char *query = URL_QUERY("key", queue, "state", state), *after = nullptr;
    const struct call call = {.path = state ? "/queue/items" : "/queue/runs",
                              .query = query,
                              .keep_quiet = true,
                              .may_miss = true};
    int error;
    do {
        json_t *rows = json_array();
        error = command_fetch_page(find->client, call, FIND_PAGE_ITEMS, rows, &after);
        for (size_t i = 0; i < json_array_size(rows); i++)
            find_take(find, queue, state, json_array_get(rows, i));
        json_decref(rows);
        print_progress(find->searched, "jobs and runs");
    } while (after);
    free(query);
    return error == E_NOT_FOUND ? 0 : error;
}

/* The states come in the order in which a job passes them, so that one which advances during the
 * search is still met. An empty state is read too, for the same reason. */
static int find_in_queue(struct find *find, const json_t *queue)
{
    static const char *const states[] = {"blocked", "delayed", "ready", "leased"};
    const char *key = jobs_text(queue, "key");
    int error = 0;
    for (size_t i = 0; error == 0 && i < sizeof(states) / sizeof(states[0]); i++)
        error = find_in(find, key, states[i]);
    return error == 0 && json_object_get(queue, "keep_runs") ? find_in(find, key, nullptr) : error;
}

/* Says which finished jobs cannot be known. A dead-letter queue finishes none. */
static void find_report_gaps(const struct find *find, const json_t *queues)
{
    json_t *dead = json_object();
    const char *first = nullptr;
    size_t count = 0;
    for (size_t i = 0; i < json_array_size(queues); i++)
        json_object_set_new(dead, jobs_text(json_array_get(queues, i), "dead"), json_true());
    for (size_t i = 0; i < json_array_size(queues); i++) {
        const json_t *queue = json_array_get(queues, i);
        if (json_object_get(queue, "keep_runs") || json_object_get(dead, jobs_text(queue, "key")))
            continue;
        if (count++ == 0)
            first = jobs_text(queue, "key");
    }
    json_decref(dead);
    if (count > 0)
        print_error("Note",
                    "finished jobs are not known in %zu %s without --keep-runs, such as '%s'",
                    count, count == 1 ? "queue" : "queues", first);
    if (find->previews > 0)
        print_error("Note", "%" PRIu64 " of the runs had only the beginning of the value",
                    find->previews);
}

static int find_report(struct find *find)
{
    static const char *const members[] = {"queue",    "job",    "state", "ended_ago", "order_key",
                                          "fair_key", "unique", "value", "error",     nullptr};
    static const char *const titles[] = {"QUEUE",    "JOB",    "STATE", "ENDED", "ORDER-KEY",
                                         "FAIR-KEY", "UNIQUE", "VALUE", "ERROR", nullptr};
    json_t *rows = find->keyed;
    for (size_t i = 0; i < json_array_size(find->others); i++) {
        if (json_array_size(rows) < find->limit)
            CHECK(json_array_append(rows, json_array_get(find->others, i)) == 0);
        else
            find->has_more = true;
    }
    if (json_array_size(rows) > 0 || find->client->options->json)
        find_print(find->client, rows, find->has_more, members, titles, FIND_FIXED_COLUMNS);
    if (find->has_more)
        jobs_note_more("jobs", find->limit);
    if (json_array_size(rows) > 0)
        return 0;
    print_error("Error", "no job or past run has '%s' (NOT_FOUND)", find->text);
    return E_NOT_FOUND;
}

/* Returns the text as it stands within a JSON string of ASCII, if that differs. The caller frees
 * it. */
static char *find_escape(const char *text)
{
    json_t *string = json_string(text);
    char *quoted = json_dumps(string, JSON_ENCODE_ANY | JSON_ENSURE_ASCII);
    CHECK(quoted);
    quoted[strlen(quoted) - 1] = '\0';
    char *escaped = strcmp(quoted + 1, text) != 0 ? mem_copy_string(quoted + 1) : nullptr;
    free(quoted);
    json_decref(string);
    return escaped;
}

int command_find_jobs(struct client *client, struct arguments *arguments)
{
    struct find find = {.client = client, .text = arguments->list[0]};
    if (!*find.text) {
        print_error("Error", "<text> must not be empty");
        return E_USAGE;
    }
    if (jobs_take_limit(arguments, &find.limit) != 0)
        return E_USAGE;
    find.escaped = find_escape(find.text);
    find.keyed = json_array();
    find.others = json_array();
    json_t *queues = json_array();
    int error = find_list_queues(client, arguments_flag(arguments, "--prefix"), queues);
    for (size_t i = 0; error == 0 && i < json_array_size(queues); i++)
        error = find_in_queue(&find, json_array_get(queues, i));
    print_progress_end();
    if (error == 0) {
        error = find_report(&find);
        find_report_gaps(&find, queues);
    }
    json_decref(queues);
    json_decref(find.keyed);
    json_decref(find.others);
    free(find.escaped);
    return error;
}

/* ---- workers ---- */

static int find_add_workers(struct client *client, const char *queue, json_t *rows, bool *has_more)
{
    char *query = URL_QUERY("key", queue);
    const struct call call = {
        .path = "/queue/workers", .query = query, .keep_quiet = true, .may_miss = true};
    json_t *answer = nullptr;
    const int error = client_call(client, &call, &answer);
    const json_t *workers = json_object_get(answer, "data");
    for (size_t i = 0; i < json_array_size(workers); i++) {
        json_t *worker = json_array_get(workers, i);
        json_object_set_new(worker, "queue", json_string(queue));
        if (!client->options->json)
            command_describe_seconds(worker, "held");
        CHECK(json_array_append(rows, worker) == 0);
    }
    if (json_is_true(json_object_get(answer, "more"))) {
        *has_more = true;
        print_error("Note", "queue '%s' has too many leases and pops to list all workers", queue);
    }
    json_decref(answer);
    free(query);
    return error == E_NOT_FOUND ? 0 : error;
}

int command_queue_workers(struct client *client, struct arguments *arguments)
{
    static const char *const members[] = {"queue",   "consumer", "leased",
                                          "waiting", "held",     nullptr};
    static const char *const titles[] = {"QUEUE", "CONSUMER", "LEASED", "WAITING", "HELD", nullptr};
    json_t *queues = json_array(), *rows = json_array();
    bool has_more = false;
    int error = find_list_queues(client, arguments->count > 0 ? arguments->list[0] : "", queues);
    for (size_t i = 0; error == 0 && i < json_array_size(queues); i++)
        error =
            find_add_workers(client, jobs_text(json_array_get(queues, i), "key"), rows, &has_more);
    if (error == 0)
        find_print(client, rows, has_more, members, titles, FIND_WORKER_COLUMNS);
    json_decref(queues);
    json_decref(rows);
    return error;
}
