/* transaction.c - transaction. The calls travel as the user wrote them, so that the numbers
 * in an event keep their digits. The server checks each call. */
#include <string.h>

#include "base/check.h"
#include "base/error.h"
#include "base/limits.h"
#include "insic/command.h"
#include "insic/text/input.h"
#include "insic/text/json_text.h"
#include "insic/text/print.h"
#include "insic/text/value.h"

#define TRANSACTION_BODY_BYTES_MAX (LIMIT_BODY_MAX + sizeof("{\"do\":}"))

/* ---- calls ---- */

/* Whether the argument is JSON; otherwise it names a file. */
static bool transaction_is_json(const char *argument)
{
    char first = argument[strspn(argument, " \t\r\n")];
    return first == '[' || first == '{';
}

/* Makes the body from an array of calls, or from a text that is a body already. Returns E_INVALID
 * after reporting the error; name says where the text comes from. */
static int transaction_encode(struct buf *body, struct slice text, const char *name)
{
    json_error_t problem;
    struct slice calls;
    if (!json_text_check(text, &problem))
        return input_refuse_json(name, &problem);
    bool is_body = json_text_member(text, "do", &calls);
    if (!json_text_is_array(is_body ? calls : text)) {
        print_error("Error", "%s must hold an array: [{\"call\":\"/get\",\"key\":\"a\"}, ...]",
                    name);
        return E_INVALID;
    }
    CHECK(buf_append_text(body, is_body ? "" : "{\"do\":") == 0);
    CHECK(json_text_compact(body, text) == 0);
    CHECK(buf_append_text(body, is_body ? "" : "}") == 0);
    return 0;
}

static int transaction_encode_file(struct buf *body, const char *path)
{
    struct buf content;
    buf_init(&content, LIMIT_BODY_MAX);
    int error = input_read(&content, path);
    struct slice text = buf_slice(&content);
    error = error != 0 ? error : input_skip_mark(&text, path);
    error = error != 0 ? error : transaction_encode(body, text, path);
    buf_fini(&content);
    return error;
}

/* ---- results ---- */

/* The member of a result that is worth a line; NULL: the call only succeeded. */
static const json_t *transaction_value_of(const json_t *result)
{
    static const char *const members[] = {"data",  "value",   "new_value", "length", "new_length",
                                          "fence", "deleted", "moved",     "removed"};
    const json_t *value = NULL;
    for (size_t i = 0; !value && i < sizeof(members) / sizeof(members[0]); i++)
        value = json_object_get(result, members[i]);
    return value;
}

static int transaction_print_result(json_t *result)
{
    if (json_object_get(result, "id") || json_object_get(result, "items"))
        return command_print_popped(result, 0);
    if (!value_decode(result))
        return client_refuse_answer();
    const json_t *value = transaction_value_of(result);
    if (value)
        print_json_value(stdout, value);
    else if (!json_is_null(result))
        fputs("OK", stdout);
    putchar('\n');
    if (json_is_false(json_object_get(result, "cancelled")))
        print_error("Note", "a batch had already ended, so it was not cancelled");
    return 0;
}

static int transaction_send(struct client *client, const struct buf *body)
{
    json_t *answer = NULL;
    const struct call call = {.path = "/transaction", .text = body};
    int error = client_call(client, &call, &answer);
    if (error != 0)
        return error;
    const json_t *results = json_object_get(answer, "results");
    if (!json_is_array(results))
        error = client_refuse_answer();
    else if (!client->options->json)
        for (size_t i = 0; error == 0 && i < json_array_size(results); i++)
            error = transaction_print_result(json_array_get(results, i));
    json_decref(answer);
    return error;
}

int command_transaction(struct client *client, struct arguments *arguments)
{
    const char *calls = arguments->list[0];
    struct buf body;
    buf_init(&body, TRANSACTION_BODY_BYTES_MAX);
    int error = transaction_is_json(calls) ? transaction_encode(&body, slice_text(calls), "<calls>")
                                           : transaction_encode_file(&body, calls);
    error = error != 0 ? error : transaction_send(client, &body);
    buf_fini(&body);
    return error;
}
