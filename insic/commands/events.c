/* events.c - publish and subscribe. */
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/error.h"
#include "base/limits.h"
#include "insic/command.h"
#include "insic/net/job_headers.h"
#include "insic/net/subscription.h"
#include "insic/text/condition.h"
#include "insic/text/input.h"
#include "insic/text/json_text.h"
#include "insic/text/print.h"

#define SUBSCRIBE_AFTER "--after"

/* ---- publish ---- */

/* Copies the data unchanged, so that no number is converted to a double. */
static void publish_encode(struct buf *out, const json_t *fields, struct slice data)
{
    char *text = json_dumps(fields, JSON_COMPACT);
    CHECK(text);
    CHECK(buf_printf(out, "%.*s,\"data\":", (int)strlen(text) - 1, text) == 0);
    CHECK(json_text_compact(out, data) == 0);
    CHECK(buf_append_text(out, "}") == 0);
    free(text);
}

int command_publish(struct client *client, struct arguments *arguments)
{
    struct call call = {.path = "/events", .body = json_pack("{s:s}", "topic", arguments->list[0])};
    bool is_json = arguments_flag(arguments, "--json");
    struct buf body;
    json_t *data = NULL;
    int error = arguments_value(arguments, 1, &data);
    struct slice text = slice_of(json_string_value(data), json_string_length(data));
    if (error == 0 && is_json)
        error = input_check_json_argument(&text, "<data>");
    error = error != 0 ? error : condition_take(arguments, call.path, call.body);
    if (error == 0 && !is_json)
        json_object_set(call.body, "data", data);
    error = error != 0 ? error : job_headers_take(arguments, call.body);
    command_add_follow_up(arguments, call.body);
    buf_init(&body, CLIENT_BODY_BYTES_MAX);
    if (error == 0 && is_json) {
        publish_encode(&body, call.body, text);
        json_decref(call.body);
        call.body = NULL;
        call.text = &body;
    }
    if (error == 0)
        error = client_call_ok(client, &call);
    else
        json_decref(call.body);
    buf_fini(&body);
    json_decref(data);
    return error;
}

/* ---- subscribe ---- */

int command_subscribe(struct client *client, struct arguments *arguments)
{
    const char *after = arguments_flag(arguments, SUBSCRIBE_AFTER);
    struct position position = {0};
    if (after && !position_parse(slice_text(after), &position)) {
        print_error("Error", SUBSCRIBE_AFTER " must be the index of an event such as 42, not '%s'",
                    after);
        return E_USAGE;
    }
    if (arguments->count > LIMIT_TOPICS) {
        print_error("Error", "a subscription has at most %d topics", LIMIT_TOPICS);
        return E_USAGE;
    }
    print_end_on_signals();
    return subscription_follow(client, arguments->list, arguments->count, after ? &position : NULL);
}
