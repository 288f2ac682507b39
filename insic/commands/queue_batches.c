/* queue_batches.c - begins and cancels batches of jobs, and shows their counts. */
#include <stdlib.h>

#include "base/error.h"
#include "insic/command.h"
#include "insic/net/url.h"
#include "insic/text/print.h"

int command_queue_batch_new(struct client *client, struct arguments *arguments)
{
    const char *key = arguments->list[0], *then = arguments->list[1];
    struct call call = {.path = "/queue/batch/new",
                        .body = json_pack("{s:s, s:s, s:s*}", "key", key, "then", then, "parent",
                                          arguments_flag(arguments, "--parent"))};
    int error = command_add_duration(arguments, "--seal-after", call.body, "seal_after");
    if (arguments_flag(arguments, "--always"))
        json_object_set_new(call.body, "always", json_true());
    command_add_follow_up(arguments, call.body);
    if (error == 0)
        return client_call_ok(client, &call);
    json_decref(call.body);
    return error;
}

int command_queue_batch_cancel(struct client *client, struct arguments *arguments)
{
    const struct call call = {.path = "/queue/batch/cancel",
                              .body = json_pack("{s:s}", "key", arguments->list[0])};
    json_t *answer = NULL;
    int error = client_call(client, &call, &answer);
    if (json_is_false(json_object_get(answer, "cancelled"))) {
        print_error("Conflict", "the batch had already ended, so it was not cancelled");
        error = E_CONFLICT;
    } else if (error == 0 && !client->options->json) {
        puts("OK");
    }
    json_decref(answer);
    return error;
}

int command_queue_batch_get(struct client *client, struct arguments *arguments)
{
    static const char *const members[] = {"state", "ended",  "open",   "succeeded", "failed",
                                          "then",  "always", "parent", NULL};
    char *query = URL_QUERY("key", arguments->list[0]);
    const struct call call = {.path = "/queue/batch/get", .query = query};
    json_t *batch = NULL;
    int error = client_call(client, &call, &batch);
    if (error == 0 && !json_is_string(json_object_get(batch, "state")))
        error = client_refuse_answer();
    for (size_t i = 0; error == 0 && !client->options->json && members[i]; i++) {
        const json_t *value = json_object_get(batch, members[i]);
        if (!value) /* `always`, `parent`, or a `then` outside the token's prefix */
            continue;
        printf("%s: ", members[i]);
        print_json_name(stdout, value);
        putchar('\n');
    }
    json_decref(batch);
    free(query);
    return error;
}

int command_queue_batch_list(struct client *client, struct arguments *arguments)
{
    static const char *const members[] = {"key",    "state",     "open", "succeeded",
                                          "failed", "ended_ago", "then", NULL};
    static const char *const titles[] = {"BATCH",  "STATE", "OPEN", "SUCCEEDED",
                                         "FAILED", "ENDED", "THEN", NULL};
    const struct call call = {.path = "/queue/batch/list"};
    json_t *rows = json_array();
    int error = command_fetch_list(client, call, arguments, rows);
    for (size_t i = 0; i < json_array_size(rows); i++)
        command_describe_seconds(json_array_get(rows, i), "ended_ago");
    if (error == 0 && !client->options->json)
        print_table_sparse(stdout, rows, members, titles, SIZE_MAX, "-");
    json_decref(rows);
    return error;
}
