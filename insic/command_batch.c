/* command_batch.c - batchset and batchdelete. insic checks the items, so that a message can
 * name the place. The server checks how many items a batch has. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/error.h"
#include "base/limits.h"
#include "insic/command.h"
#include "insic/input.h"
#include "insic/print.h"
#include "insic/value.h"

#define BATCH_MIB_MAX (LIMIT_BODY_MAX >> 20) /* no server takes more */

/* Reads the array of a file. Returns E_IO, E_TOO_LARGE or E_INVALID after reporting the error. */
static int batch_read(json_t **out, const char *path, const char *shape)
{
    struct buf text;
    json_error_t problem;
    buf_init(&text, BATCH_MIB_MAX << 20);
    int error = input_read(&text, path);
    struct slice json = buf_slice(&text);
    error = error ? error : input_skip_mark(&json, path);
    if (error) {
        buf_fini(&text);
        return error;
    }
    json_t *items = json_loadb(json.len > 0 ? json.data : "", json.len,
                               JSON_REJECT_DUPLICATES | JSON_ALLOW_NUL, &problem);
    buf_fini(&text);
    if (json_is_array(items)) {
        *out = items;
        return 0;
    }
    if (!items)
        return input_refuse_json(path, &problem);
    print_error("Error", "%s must hold an array: %s", path, shape);
    json_decref(items);
    return E_INVALID;
}

int command_take_item(const char *place, json_t *item)
{
    static const char *const members[] = {"key", "value"};
    const char *name;
    json_t *value;
    if (!json_is_object(item)) {
        print_error("Error", "%s must be {\"key\":\"...\",\"value\":\"...\"}", place);
        return E_INVALID;
    }
    for (size_t i = 0; i < 2; i++)
        if (!json_is_string(json_object_get(item, members[i]))) {
            print_error("Error", "%s: \"%s\" is missing or not a string", place, members[i]);
            return E_INVALID;
        }
    if (!value_decode(item)) {
        print_error("Error", "%s: the value of key '%s' is not valid base64", place,
                    json_string_value(json_object_get(item, "key")));
        return E_INVALID;
    }
    if (json_object_size(item) == 2) {
        value_encode(item);
        return 0;
    }
    json_object_foreach(item, name, value)
    {
        if (strcmp(name, "encoding") == 0)
            print_error("Error", "%s: \"encoding\" must be \"base64\"", place);
        else if (strcmp(name, "key") != 0 && strcmp(name, "value") != 0)
            print_error("Error", "%s: unknown member \"%s\"", place, name);
    }
    return E_INVALID;
}

static int batch_take_items(const char *path, const json_t *items)
{
    int error = 0;
    for (size_t i = 0; i < json_array_size(items) && !error; i++) {
        char *place = NULL;
        CHECK(asprintf(&place, "%s: item %zu", path, i + 1) >= 0);
        error = command_take_item(place, json_array_get(items, i));
        free(place);
    }
    return error;
}

int command_batchset(struct client *client, struct arguments *arguments)
{
    json_t *items = NULL;
    int error = batch_read(&items, arguments->list[0], "[{\"key\":\"a\",\"value\":\"1\"}, ...]");
    if (error)
        return error;
    error = batch_take_items(arguments->list[0], items);
    if (error) {
        json_decref(items);
        return error;
    }
    const struct call call = {.path = "/batchset", .body = json_pack("{s:o}", "items", items)};
    return client_call_ok(client, &call);
}

int command_batchdelete(struct client *client, struct arguments *arguments)
{
    size_t index;
    json_t *key, *answer = NULL;
    json_t *keys = NULL;
    int error = batch_read(&keys, arguments->list[0], "[\"a\", \"b\", ...]");
    if (error)
        return error;
    json_array_foreach(keys, index, key) if (!json_is_string(key))
    {
        print_error("Error", "%s: item %zu must be a string", arguments->list[0], index + 1);
        json_decref(keys);
        return E_INVALID;
    }
    size_t asked = json_array_size(keys);
    const struct call call = {.path = "/batchdelete", .body = json_pack("{s:o}", "keys", keys)};
    error = client_call(client, &call, &answer);
    if (error)
        return error;
    if (!client->options->json)
        printf("OK (%zu keys processed)\n", asked);
    json_decref(answer);
    return 0;
}
