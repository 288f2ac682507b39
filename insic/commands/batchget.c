/* batchget.c - reads several values, cache entries or counters at one moment. */
#include "base/error.h"
#include "insic/command.h"
#include "insic/text/print.h"
#include "insic/text/terminal.h"
#include "insic/text/value.h"

struct batchget_kind {
    const char *of;
    const char *member; /* the JSON member that has an item's value */
    json_type type;
};

/* Checks the items, and decodes their values. */
static bool batchget_read_items(const struct batchget_kind *kind, const json_t *items, size_t count)
{
    for (size_t i = 0; i < json_array_size(items); i++) {
        json_t *item = json_array_get(items, i);
        const json_t *value = json_object_get(item, kind->member);
        if (!json_is_null(item) &&
            (!value || json_typeof(value) != kind->type || !value_decode(item)))
            return false;
    }
    return json_array_size(items) == count;
}

/* Returns E_NOT_FOUND after reporting each key that does not exist. */
static int batchget_print(const struct batchget_kind *kind, const json_t *items,
                          const char *const *keys, bool prints_values)
{
    int error = 0;
    for (size_t i = 0; i < json_array_size(items); i++) {
        const json_t *value = json_object_get(json_array_get(items, i), kind->member);
        if (!value) {
            print_error("Error", "key '%s' not found", keys[i]);
            error = E_NOT_FOUND;
        } else if (prints_values) {
            terminal_print_name(stdout, slice_text(keys[i]));
            putchar('\t');
            print_json_value(stdout, value);
            putchar('\n');
        }
    }
    return error;
}

static int batchget_run(struct client *client, const struct arguments *arguments,
                        const struct batchget_kind *kind)
{
    json_t *keys = arguments_texts(arguments, 0, arguments->count), *answer = NULL;
    const struct call call = {.path = "/batchget",
                              .body = json_pack("{s:o, s:s}", "keys", keys, "of", kind->of),
                              .is_read = true,
                              .is_stale = arguments_flag(arguments, "--stale")};
    int error = client_call(client, &call, &answer);
    if (error != 0)
        return error;
    const json_t *items = json_object_get(answer, "data");
    if (batchget_read_items(kind, items, arguments->count))
        error = batchget_print(kind, items, arguments->list, !client->options->json);
    else
        error = client_refuse_answer();
    json_decref(answer);
    return error;
}

int command_batchget(struct client *client, struct arguments *arguments)
{
    static const struct batchget_kind kind = {"values", "data", JSON_STRING};
    return batchget_run(client, arguments, &kind);
}

int command_cache_batchget(struct client *client, struct arguments *arguments)
{
    static const struct batchget_kind kind = {"cache", "data", JSON_STRING};
    return batchget_run(client, arguments, &kind);
}

int command_atomic_batchget(struct client *client, struct arguments *arguments)
{
    static const struct batchget_kind kind = {"atomics", "value", JSON_INTEGER};
    return batchget_run(client, arguments, &kind);
}
