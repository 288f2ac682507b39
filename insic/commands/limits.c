/* limits.c - shows and sets the limits of a scope. */
#include <string.h>

#include "base/amount.h"
#include "base/check.h"
#include "base/config/config.h"
#include "base/error.h"
#include "base/limits.h"
#include "insic/command.h"
#include "insic/net/url.h"
#include "insic/text/print.h"

static const struct limits_kind {
    const char *name;
    bool is_size;
} limits_kinds[] = {
    {"value_bytes", true},  {"cache_bytes", true}, {"queue_bytes", true},
    {"blob_bytes", true},   {"event_bytes", true}, {"requests_per_second", false},
    {"subscribers", false}, {NULL, false},
};

static json_t *limits_cell(const struct limits_kind *kind, const json_t *numbers,
                           const char *otherwise)
{
    json_t *number = json_object_get(numbers, kind->name);
    char text[AMOUNT_BYTES];
    if (!json_is_integer(number))
        return json_string(otherwise);
    if (!kind->is_size)
        return json_incref(number);
    amount_print_size(text, (uint64_t)json_integer_value(number));
    return json_string(text);
}

static int limits_print(const json_t *answer)
{
    static const char *const titles[] = {"NAME", "USE", "LIMIT", NULL};
    const json_t *use = json_object_get(answer, "use"), *limits = json_object_get(answer, "limits");
    if (!json_is_object(limits)) /* a short-lived token gets no use */
        return client_refuse_answer();
    json_t *rows = json_array();
    for (const struct limits_kind *kind = limits_kinds; kind->name; kind++)
        json_array_append_new(rows, json_pack("{s:s,s:o,s:o}", "NAME", kind->name, "USE",
                                              limits_cell(kind, use, "-"), "LIMIT",
                                              limits_cell(kind, limits, "none")));
    print_table(stdout, rows, titles, titles);
    json_decref(rows);
    if (json_is_true(json_object_get(answer, "counting")))
        print_note("the data of an older release is not completely counted yet");
    return 0;
}

int command_limits(struct client *client, struct arguments *arguments)
{
    struct buf query;
    json_t *answer = NULL;
    if (arguments->count > 0 && strlen(arguments->list[0]) > LIMIT_KEY_BYTES) {
        print_error("Error", "[scope] must be the id of a key or of a scope");
        return E_USAGE;
    }
    buf_init(&query, LIMIT_HEADER_BYTES);
    if (arguments->count > 0)
        url_add_text(&query, "scope", arguments->list[0]);
    CHECK(buf_append_byte(&query, '\0') == 0);
    const struct call call = {.path = "/limits", .query = (const char *)query.data};
    int error = client_call(client, &call, &answer);
    buf_fini(&query);
    if (error == 0 && !client->options->json)
        error = limits_print(answer);
    json_decref(answer);
    return error;
}

/* NULL after reporting a text that is not a valid limit. */
static json_t *limits_parse(const struct limits_kind *kind, const char *text)
{
    uint64_t number;
    if (strcmp(text, "none") == 0)
        return json_null();
    bool has_unit = text[strspn(text, "0123456789")] != '\0';
    if ((kind->is_size || !has_unit) && config_parse_size(slice_text(text), &number) == 0 &&
        number <= INT64_MAX)
        return json_integer((json_int_t)number);
    print_error("Error", "%s must be %s, or none, not '%s'", kind->name,
                kind->is_size ? "a size such as 64MiB" : "a whole number", text);
    return NULL;
}

/* Adds a limit to an object. Returns E_USAGE after reporting a wrong name or number. */
static int limits_add(json_t *object, struct slice name, const char *text)
{
    const struct limits_kind *kind = limits_kinds;
    while (kind->name && !slice_equal(slice_text(kind->name), name))
        kind++;
    if (!kind->name) {
        print_error("Error", "unknown limit '%.*s'; see 'insic help api limit'", (int)name.len,
                    (const char *)name.data);
        return E_USAGE;
    }
    return json_object_set_new(object, kind->name, limits_parse(kind, text)) == 0 ? 0 : E_USAGE;
}

int command_add_limits(const struct arguments *arguments, json_t *body)
{
    json_t *texts = arguments_flag_texts(arguments, "--limit"), *limits = json_object();
    int error = 0;
    for (size_t i = 0; i < json_array_size(texts) && error == 0; i++) {
        const char *text = json_string_value(json_array_get(texts, i));
        const size_t len = strcspn(text, "=");
        error = limits_add(limits, slice_of(text, len), text + len + (text[len] == '='));
    }
    if (json_object_size(limits) > 0)
        json_object_set(body, "limits", limits);
    json_decref(limits);
    json_decref(texts);
    return error;
}

int command_api_limit(struct client *client, struct arguments *arguments)
{
    json_t *body = json_pack("{s:s}", "scope", arguments->list[0]);
    int error = limits_add(body, slice_text(arguments->list[1]), arguments->list[2]);
    if (error == 0)
        return client_call_ok(client, &(struct call){.path = "/admin/limits", .body = body});
    json_decref(body);
    return error;
}
