/* iterate.c - lists keys page by page, one on a line or in a table. */
#include <ctype.h>
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/check.h"
#include "base/error.h"
#include "base/limits.h"
#include "insic/command.h"
#include "insic/net/url.h"
#include "insic/text/print.h"
#include "insic/text/value.h"

#define ITERATE_QUERY_BYTES_MAX (1u << 20)
#define ITERATE_TERMINAL_LIMIT 100

struct iteration {
    const char *path, *prefix;
    uint64_t offset, limit, printed;
    const char *from, *to; /* NULL: no bound */
    const char *detail;    /* the member of each item that --details prints; NULL: none */
    bool reverse, is_stale;
    bool values;  /* print them, too */
    bool exports; /* print each item as a line of JSON */
    char *after;  /* where the next page begins; NULL: the first page, or no more keys */
};

uint64_t command_default_limit(void)
{
    return isatty(STDOUT_FILENO) ? ITERATE_TERMINAL_LIMIT : UINT64_MAX;
}

static int iterate_number(uint64_t *out, const char *text, const char *name, uint64_t least)
{
    char *end;
    errno = 0;
    unsigned long long value = strtoull(text, &end, 10);
    if (!isdigit((unsigned char)*text) || *end || errno || value < least) {
        print_error("Error", "[%s] must be a whole number of at least %llu, not '%s'", name,
                    (unsigned long long)least, text);
        return E_USAGE;
    }
    *out = value;
    return 0;
}

/* A counter's line has no "key", so that no reader takes it for a value. Its count is a string,
 * because many readers of JSON round large numbers. */
static void iterate_export_item(const json_t *item)
{
    const json_t *count = json_object_get(item, "value");
    json_t *counter = nullptr;
    if (json_is_integer(count))
        counter = json_pack("{s:O, s:o}", "counter", json_object_get(item, "key"), "count",
                            json_sprintf("%" JSON_INTEGER_FORMAT, json_integer_value(count)));
    print_json_value(stdout, counter ? counter : item);
    putchar('\n');
    json_decref(counter);
}

static void iterate_print_item(const struct iteration *iteration, const json_t *item)
{
    if (iteration->exports) {
        iterate_export_item(item);
        return;
    }
    print_json_name(stdout, json_is_string(item) ? item : json_object_get(item, "key"));
    if (iteration->detail) {
        putchar('\t');
        print_json_value(stdout, json_object_get(item, iteration->detail));
    }
    if (iteration->values) {
        putchar('\t');
        print_json_value(stdout, json_object_get(item, "value"));
    }
    putchar('\n');
}

static bool iterate_is_item(const struct iteration *iteration, const json_t *item)
{
    if (!iteration->values && !iteration->detail)
        return json_is_string(item);
    const json_t *value = json_object_get(item, "value");
    return json_is_string(json_object_get(item, "key")) &&
           (!iteration->values || json_is_string(value) || json_is_integer(value)) &&
           (!iteration->detail || json_is_number(json_object_get(item, iteration->detail)));
}

/* Checks the items, and decodes their values unless they are printed as JSON. */
static bool iterate_read_items(const struct iteration *iteration, const json_t *items)
{
    size_t index;
    json_t *item;
    json_array_foreach(items, index, item)
    {
        if (!iterate_is_item(iteration, item) || (!iteration->exports && !value_decode(item)))
            return false;
    }
    return json_is_array(items);
}

/* Prints the items unless stdout has the JSON already. */
static void iterate_take_page(struct iteration *iteration, const json_t *answer, bool prints)
{
    const json_t *items = json_object_get(answer, "data");
    const char *next = json_string_value(json_object_get(answer, "next"));
    for (size_t i = 0; prints && i < json_array_size(items); i++)
        iterate_print_item(iteration, json_array_get(items, i));
    iteration->printed += json_array_size(items);
    free(iteration->after);
    iteration->after = next ? mem_copy_string(next) : NULL;
}

static void iterate_add_range(struct buf *query, const struct iteration *iteration)
{
    if (iteration->from)
        url_add_text(query, "from", iteration->from);
    if (iteration->to)
        url_add_text(query, "to", iteration->to);
    if (iteration->reverse)
        url_add_text(query, "reverse", "true");
    if (iteration->detail)
        url_add_text(query, "details", "true");
}

/* Fetches and prints one page. */
static int iterate_page(struct client *client, struct iteration *iteration)
{
    struct buf query;
    json_t *answer = NULL;
    uint64_t left = iteration->limit - iteration->printed;
    buf_init(&query, ITERATE_QUERY_BYTES_MAX);
    url_add_text(&query, "prefix", iteration->prefix);
    iterate_add_range(&query, iteration);
    if (iteration->after)
        url_add_text(&query, "after", iteration->after);
    else
        url_add_number(&query, "offset", iteration->offset);
    url_add_number(&query, "limit", left < LIMIT_SCAN_ITEMS ? left : LIMIT_SCAN_ITEMS);
    if (iteration->values)
        url_add_text(&query, "values", "true");
    CHECK(buf_append_byte(&query, '\0') == 0);
    const struct call call = {.path = iteration->path,
                              .query = (const char *)query.data,
                              .is_stale = iteration->is_stale,
                              .keep_quiet = iteration->exports};
    int error = client_call(client, &call, &answer);
    buf_fini(&query);
    if (error != 0)
        return error;
    if (iterate_read_items(iteration, json_object_get(answer, "data")))
        iterate_take_page(iteration, answer, iteration->exports || !client->options->json);
    else
        error = client_refuse_answer();
    json_decref(answer);
    return error;
}

static int iterate_pages(struct client *client, struct iteration *iteration)
{
    bool shows_progress = iteration->exports && !isatty(STDOUT_FILENO);
    int error;
    do {
        error = iterate_page(client, iteration);
        if (shows_progress)
            print_progress(iteration->printed, "keys");
    } while (error == 0 && iteration->after && iteration->printed < iteration->limit &&
             !print_failed());
    if (shows_progress)
        print_progress_end();
    return error;
}

/* The offset is only right with the same range and order. */
static void iterate_note_more(const struct iteration *iteration, const char *command)
{
    struct buf flags;
    buf_init(&flags, ITERATE_QUERY_BYTES_MAX);
    if (iteration->from)
        buf_printf(&flags, " --from '%s'", iteration->from);
    if (iteration->to)
        buf_printf(&flags, " --to '%s'", iteration->to);
    if (iteration->reverse)
        buf_append_text(&flags, " --reverse");
    CHECK(buf_append_byte(&flags, '\0') == 0);
    print_note("Note: more keys follow; continue with: insic %s '%s' %" PRIu64 "%s", command,
               iteration->prefix, iteration->offset + iteration->printed, (const char *)flags.data);
    buf_fini(&flags);
}

static int iterate_run(struct client *client, struct arguments *arguments, const char *path,
                       const char *command, const char *detail)
{
    struct iteration iteration = {.path = path,
                                  .prefix = arguments->list[0],
                                  .limit = command_default_limit(),
                                  .from = arguments_flag(arguments, "--from"),
                                  .to = arguments_flag(arguments, "--to"),
                                  .detail = arguments_flag(arguments, "--details") ? detail : NULL,
                                  .reverse = arguments_flag(arguments, "--reverse"),
                                  .values = arguments_flag(arguments, "--values"),
                                  .is_stale = arguments_flag(arguments, "--stale")};
    unsigned count = arguments->count;
    if (count > 1 && iterate_number(&iteration.offset, arguments->list[1], "offset", 0) != 0)
        return E_USAGE;
    if (count > 2 && iterate_number(&iteration.limit, arguments->list[2], "limit", 1) != 0)
        return E_USAGE;
    int error = iterate_pages(client, &iteration);
    if (error == 0 && iteration.after && count < 3 && !print_failed())
        iterate_note_more(&iteration, command);
    free(iteration.after);
    return error;
}

int command_iterate(struct client *client, struct arguments *arguments)
{
    return iterate_run(client, arguments, "/iterate/prefix", "iterate prefix", "index");
}

int command_cache_iterate(struct client *client, struct arguments *arguments)
{
    return iterate_run(client, arguments, "/cache/iterate/prefix", "cache iterate", "ttl");
}

int command_atomic_iterate(struct client *client, struct arguments *arguments)
{
    return iterate_run(client, arguments, "/atomic/iterate/prefix", "atomic iterate", "index");
}

static int iterate_export(struct client *client, const char *path, const char *prefix)
{
    struct iteration iteration = {
        .path = path, .prefix = prefix, .limit = UINT64_MAX, .values = true, .exports = true};
    int error = iterate_pages(client, &iteration);
    free(iteration.after);
    return error;
}

static int iterate_refuse_blobs(struct client *client, const char *prefix)
{
    char *query = URL_QUERY("prefix", prefix), *after = nullptr;
    const struct call call = {.path = "/blobs", .query = query, .keep_quiet = true};
    json_t *blobs = json_array();
    int error = command_fetch_page(client, call, 1, blobs, &after);
    const char *key = json_string_value(json_object_get(json_array_get(blobs, 0), "key"));
    if (key) {
        print_error("Error",
                    "the export lacks the blobs, such as '%s'; save them with 'blob get', and "
                    "export the rest with --of values and --of atomics",
                    key);
        error = E_CONFLICT;
    }
    json_decref(blobs);
    free(after);
    free(query);
    return error;
}

int command_export(struct client *client, struct arguments *arguments)
{
    const char *prefix = arguments->count > 0 ? arguments->list[0] : "";
    const char *of = arguments_flag(arguments, "--of");
    const bool has_values = !of || strcmp(of, "values") == 0;
    const bool has_counters = !of || strcmp(of, "atomics") == 0;
    if (!has_values && !has_counters) {
        print_error("Error", "--of must be values or atomics, not '%s'", of);
        return E_USAGE;
    }
    int error = has_values ? iterate_export(client, "/iterate/prefix", prefix) : 0;
    if (error == 0 && has_counters)
        error = iterate_export(client, "/atomic/iterate/prefix", prefix);
    return error != 0 || of ? error : iterate_refuse_blobs(client, prefix);
}

int command_fetch_page(struct client *client, struct call call, uint64_t limit, json_t *rows,
                       char **after)
{
    struct buf query;
    json_t *answer = NULL;
    buf_init(&query, ITERATE_QUERY_BYTES_MAX);
    CHECK(buf_append_text(&query, call.query) == 0);
    url_add_number(&query, "limit", limit < LIMIT_SCAN_ITEMS ? limit : LIMIT_SCAN_ITEMS);
    if (*after)
        url_add_text(&query, "after", *after);
    CHECK(buf_append_byte(&query, '\0') == 0);
    call.query = (const char *)query.data;
    int error = client_call(client, &call, &answer);
    buf_fini(&query);
    free(*after);
    *after = NULL;
    if (error != 0)
        return error;
    json_t *data = json_object_get(answer, "data");
    const char *next = json_string_value(json_object_get(answer, "next"));
    if (json_array_extend(rows, data) != 0)
        error = client_refuse_answer();
    else if (next)
        *after = mem_copy_string(next);
    json_decref(answer);
    return error;
}

int command_fetch_list(struct client *client, struct call call, const struct arguments *arguments,
                       json_t *rows)
{
    char *query = URL_QUERY("prefix", arguments->count > 0 ? arguments->list[0] : "");
    char *after = NULL;
    int error;
    call.query = query;
    do {
        error = command_fetch_page(client, call, LIMIT_SCAN_ITEMS, rows, &after);
    } while (error == 0 && after);
    free(query);
    return error;
}

int command_list(struct client *client, const char *path, const struct arguments *arguments,
                 const char *const *members, const char *const *titles)
{
    json_t *rows = json_array();
    int error = command_fetch_list(client, (struct call){.path = path}, arguments, rows);
    if (error == 0 && !client->options->json)
        print_table(stdout, rows, members, titles);
    json_decref(rows);
    return error;
}
