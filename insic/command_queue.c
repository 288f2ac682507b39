/* command_queue.c - the commands of queues that have flags, or print more than one member. */
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/config/config.h"
#include "base/error.h"
#include "base/limits.h"
#include "insic/command.h"
#include "insic/condition.h"
#include "insic/print.h"
#include "insic/value.h"

#define QUEUE_WAIT_FLAG "--wait"
#define QUEUE_WAIT_MAX_MS 60000
#define QUEUE_MS_PER_S 1000.0

/* ---- flags ----------------------------------------------------------------------------------- */

static int queue_add_number(const struct arguments *arguments, const char *flag, json_t *body,
                            const char *name)
{
    json_t *number;
    int error = arguments_flag_number(arguments, flag, &number);
    if (number)
        json_object_set_new(body, name, number);
    return error;
}

/* ---- new, push, nack ------------------------------------------------------------------------- */

int command_queue_new(struct client *client, struct arguments *arguments)
{
    json_t *body = json_pack("{s:s}", "key", arguments->list[0]);
    const char *dead = arguments_flag(arguments, "--dead");
    int error = command_add_duration(arguments, "--lease", body, "lease");
    if (!error)
        error = queue_add_number(arguments, "--max-attempts", body, "max_attempts");
    if (error) {
        json_decref(body);
        return error;
    }
    if (dead)
        json_object_set_new(body, "dead", json_string(dead));
    return client_call_ok(client, &(struct call){.path = "/queue/new", .body = body});
}

int command_queue_push(struct client *client, struct arguments *arguments)
{
    json_t *answer = NULL, *value = NULL;
    json_t *body = json_pack("{s:s}", "key", arguments->list[0]);
    int error = command_add_duration(arguments, "--delay", body, "delay");
    struct call call = {.path = "/queue/push", .body = body};
    error = error ? error : condition_take(arguments, call.path, &call.conditions);
    error = error ? error : arguments_value(arguments, 1, &value);
    if (error) {
        json_decref(call.conditions);
        json_decref(body);
        return error;
    }
    json_object_set_new(body, "value", value);
    error = client_call(client, &call, &answer);
    if (error)
        return error;
    const json_t *length = json_object_get(answer, "new_length");
    if (!json_is_integer(length))
        error = client_refuse_answer();
    else if (!client->options->json)
        printf("New length: %" JSON_INTEGER_FORMAT "\nOK\n", json_integer_value(length));
    json_decref(answer);
    return error;
}

int command_queue_nack(struct client *client, struct arguments *arguments)
{
    json_t *body = json_pack("{s:s, s:s}", "key", arguments->list[0], "id", arguments->list[1]);
    int error = command_add_duration(arguments, "--delay", body, "delay");
    if (error) {
        json_decref(body);
        return error;
    }
    if (arguments_flag(arguments, "--uncounted"))
        json_object_set_new(body, "counts", json_false());
    return client_call_ok(client, &(struct call){.path = "/queue/nack", .body = body});
}

/* ---- pop ------------------------------------------------------------------------------------- */

/* The value; after the id and a tab if there is a lease. */
static int queue_print_item(json_t *item, bool raw)
{
    const json_t *value = json_object_get(item, "value"), *id = json_object_get(item, "id");
    if (!json_is_string(value) || !value_decode(item))
        return client_refuse_answer();
    if (json_is_string(id)) {
        print_json_value(stdout, id);
        putchar('\t');
    }
    print_json_value(stdout, value);
    if (!raw)
        putchar('\n');
    return 0;
}

int command_print_popped(json_t *answer, bool raw)
{
    const json_t *items = json_object_get(answer, "items");
    int error = 0;
    if (!json_is_array(items))
        return queue_print_item(answer, raw);
    for (size_t i = 0; !error && i < json_array_size(items); i++)
        error = queue_print_item(json_array_get(items, i), raw);
    return error;
}

int command_queue_pop(struct client *client, struct arguments *arguments)
{
    const char *wait = arguments_flag(arguments, QUEUE_WAIT_FLAG);
    json_t *answer = NULL;
    uint64_t wait_ms = 0;
    if (wait &&
        (config_parse_duration(slice_text(wait), &wait_ms) != 0 || wait_ms > QUEUE_WAIT_MAX_MS)) {
        print_error("Error", QUEUE_WAIT_FLAG " must be a duration up to 60s such as 5s, not '%s'",
                    wait);
        return E_USAGE;
    }
    json_t *body = json_pack("{s:s}", "key", arguments->list[0]);
    if (wait_ms > 0)
        json_object_set_new(body, "wait", json_real((double)wait_ms / QUEUE_MS_PER_S));
    int error = command_add_duration(arguments, "--lease", body, "lease");
    if (!error)
        error = queue_add_number(arguments, "--count", body, "count");
    if (error) {
        json_decref(body);
        return error;
    }
    const struct call call = {
        .path = "/queue/pop",
        .body = body,
        .hold_ms = wait_ms,
        .is_leased = json_number_value(json_object_get(body, "lease")) > 0,
    };
    error = client_call(client, &call, &answer);
    if (error)
        return error;
    if (!client->options->json)
        error = command_print_popped(answer, arguments_flag(arguments, "--raw"));
    json_decref(answer);
    return error;
}

/* ---- list ------------------------------------------------------------------------------------ */

int command_queue_list(struct client *client, struct arguments *arguments)
{
    static const char *const members[] = {"key", "length", "leased", "delayed", NULL};
    static const char *const titles[] = {"QUEUE", "LENGTH", "LEASED", "DELAYED", NULL};
    return command_list(client, "/queue/list", arguments, members, titles);
}
