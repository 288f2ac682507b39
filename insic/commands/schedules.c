/* schedules.c - queue schedules. The libraries run the schedules, and keep two values for
 * each (docs/reference/clients.md). */
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/limits.h"
#include "insic/command.h"
#include "insic/net/url.h"
#include "insic/text/print.h"

/* These two return the members that a value gives to its schedule; NULL: it is other data. */
static json_t *schedules_read_claim(json_t *value)
{
    return json_is_integer(value) && json_integer_value(value) >= 0
               ? json_pack("{s:O}", "last", value)
               : NULL;
}

static json_t *schedules_read_record(json_t *value)
{
    json_t *cron = json_object_get(value, "cron");
    const char *zone = json_string_value(json_object_get(value, "tz"));
    if (!json_is_string(cron))
        return NULL;
    return json_pack("{s:O, s:s, s:O*}", "cron", cron, "tz", zone && *zone ? zone : "UTC", "since",
                     json_object_get(value, "since"));
}

/* Adds the values "<queue>/<folder>/<name>" to the schedules, which are members by name. */
static int schedules_fetch(struct client *client, const char *queue, const char *folder,
                           json_t *(*read_value)(json_t *), json_t *schedules)
{
    char prefix[LIMIT_KEY_BYTES + 1], *after = NULL;
    size_t prefix_len = (size_t)snprintf(prefix, sizeof(prefix), "%s/%s/", queue, folder);
    if (prefix_len >= sizeof(prefix)) /* no key is that long */
        return 0;
    char *query = URL_QUERY("prefix", prefix, "values", "true");
    const struct call call = {.path = "/iterate/prefix", .query = query, .keep_quiet = true};
    int error;
    do {
        json_t *items = json_array();
        error = command_fetch_page(client, call, LIMIT_SCAN_ITEMS, items, &after);
        for (size_t i = 0; error == 0 && i < json_array_size(items); i++) {
            json_t *item = json_array_get(items, i);
            const char *key, *text = json_string_value(json_object_get(item, "value"));
            if (json_unpack(item, "{s:s}", "key", &key) != 0 || !text ||
                strncmp(key, prefix, prefix_len) != 0) {
                error = client_refuse_answer();
                break;
            }
            json_t *value = json_loads(text, JSON_DECODE_ANY, NULL), *members = read_value(value);
            const char *name = key + prefix_len;
            if (members && !json_object_get(item, "encoding")) {
                if (!json_object_get(schedules, name))
                    json_object_set_new(schedules, name, json_pack("{s:s}", "name", name));
                CHECK(json_object_update(json_object_get(schedules, name), members) == 0);
            }
            json_decref(members);
            json_decref(value);
        }
        json_decref(items);
    } while (error == 0 && after);
    free(after);
    free(query);
    return error;
}

static void schedules_print_table(json_t *rows)
{
    static const char *const members[] = {"name", "cron", "tz", "last", NULL};
    static const char *const titles[] = {"NAME", "CRON", "ZONE", "LAST", NULL};
    json_t *unknown = json_pack("{s:s, s:s, s:s}", "cron", "-", "tz", "-", "last", "-");
    for (size_t i = 0; i < json_array_size(rows); i++) {
        json_t *row = json_array_get(rows, i);
        const json_t *last = json_object_get(row, "last");
        if (last) {
            char date[CLOCK_RFC3339_BYTES];
            clock_format_rfc3339((uint64_t)json_integer_value(last), date);
            json_object_set_new(row, "last", json_string(date));
        }
        CHECK(json_object_update_missing(row, unknown) == 0);
    }
    print_table(stdout, rows, members, titles);
    json_decref(unknown);
}

int command_queue_schedules(struct client *client, struct arguments *arguments)
{
    const char *queue = arguments->list[0], *name;
    json_t *schedules = json_object(), *rows = json_array(), *row;
    json_t *list = json_pack("{s:o}", "data", rows);
    int error = schedules_fetch(client, queue, "schedule", schedules_read_claim, schedules);
    if (error == 0)
        error = schedules_fetch(client, queue, "cron", schedules_read_record, schedules);
    json_object_foreach(schedules, name, row)
    {
        CHECK(json_array_append(rows, row) == 0);
    }
    if (error == 0 && client->options->json) {
        print_json_value(stdout, list);
        putchar('\n');
    } else if (error == 0) {
        schedules_print_table(rows);
    }
    json_decref(list);
    json_decref(schedules);
    return error;
}
