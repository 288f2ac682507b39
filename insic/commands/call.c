/* call.c - runs the commands that are one call of the API, as described by the table. */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/amount.h"
#include "base/check.h"
#include "base/clock.h"
#include "base/config/config.h"
#include "base/error.h"
#include "insic/command.h"
#include "insic/net/target.h"
#include "insic/text/condition.h"
#include "insic/text/print.h"

#define CALL_MS_PER_S 1000

/* ---- arguments ---- */

/* Digits, perhaps after a minus. */
static bool call_is_integer(const char *text)
{
    size_t digits = strspn(text + (*text == '-'), "0123456789");
    return digits > 0 && text[(*text == '-') + digits] == '\0';
}

static json_t *call_integer(const char *text)
{
    errno = 0;
    long long number = strtoll(text, NULL, 10);
    return call_is_integer(text) && errno == 0 ? json_integer(number) : NULL;
}

static json_t *call_flag(const char *text)
{
    bool is_true = strcmp(text, "true") == 0;
    return is_true || strcmp(text, "false") == 0 ? json_boolean(is_true) : NULL;
}

/* Whole seconds become an integer. */
static json_t *call_seconds(const char *text)
{
    uint64_t ms;
    if (config_parse_duration(slice_text(text), &ms) != 0 || ms == 0 || ms > INT64_MAX)
        return NULL;
    return ms % CALL_MS_PER_S == 0 ? json_integer((json_int_t)(ms / CALL_MS_PER_S))
                                   : json_real((double)ms / CALL_MS_PER_S);
}

json_t *command_seconds(uint64_t ms)
{
    return json_real((double)ms / CALL_MS_PER_S);
}

void command_describe_seconds(json_t *row, const char *member)
{
    char text[AMOUNT_BYTES];
    double seconds = json_number_value(json_object_get(row, member));
    amount_print_duration(text, seconds > 0 && seconds < UINT32_MAX ? (uint64_t)seconds : 0);
    if (json_object_get(row, member) && !json_is_string(json_object_get(row, member)))
        json_object_set_new(row, member, json_string(text));
}

int command_add_duration(const struct arguments *arguments, const char *flag, json_t *body,
                         const char *name)
{
    const char *text = arguments_flag(arguments, flag);
    uint64_t ms;
    if (!text)
        return 0;
    if (config_parse_duration(slice_text(text), &ms) != 0) {
        print_error("Error", "%s must be a duration such as 30s or 5m, not '%s'%s", flag, text,
                    strcmp(text, "0") == 0 ? "; write 0s" : "");
        return E_USAGE;
    }
    json_object_set_new(body, name, command_seconds(ms));
    return 0;
}

/* The argument as JSON. NULL if it is invalid: *wanted says what is valid. */
static json_t *call_parse(enum command_kind kind, const char *text, const char **wanted)
{
    switch (kind) {
    case COMMAND_INTEGER:
        *wanted = "a whole number of 64 bits such as 5 or -3";
        return call_integer(text);
    case COMMAND_FLAG:
        *wanted = "true or false";
        return call_flag(text);
    case COMMAND_SECONDS:
        *wanted = "a duration such as 250ms, 90s or 5m";
        return call_seconds(text);
    case COMMAND_TOKEN: {
        const struct slice token = target_token_trim(text);
        return json_stringn(token.data, token.len);
    }
    default:
        return json_string(text);
    }
}

/* The n-th word of "<key> <value> [ttl]". */
static struct slice call_argument_name(const struct insic_command *command, unsigned n)
{
    const char *name = command->arguments;
    for (; n > 0; n--)
        name += strcspn(name, " ") + 1;
    return slice_of(name, strcspn(name, " "));
}

static int call_refuse(struct slice name, const char *text, const char *wanted)
{
    print_error("Error", "%.*s must be %s, not '%s'", (int)name.len, (const char *)name.data,
                wanted, text);
    return E_USAGE;
}

int command_take_seconds(const struct arguments *arguments, unsigned n, const char *name,
                         json_t **out)
{
    const char *wanted;
    *out = call_parse(COMMAND_SECONDS, arguments->list[n], &wanted);
    return *out ? 0 : call_refuse(slice_text(name), arguments->list[n], wanted);
}

/* The value of the n-th field; NULL if it is left out. */
static int call_field(const struct insic_command *command, struct arguments *arguments, unsigned n,
                      json_t **out)
{
    const struct command_field *field = &command->fields[n];
    const char *text = n < arguments->count ? arguments->list[n] : field->otherwise, *wanted = "";
    *out = NULL;
    if (!text)
        return 0;
    if (field->kind == COMMAND_VALUE)
        return arguments_value(arguments, n, out);
    *out = call_parse(field->kind, text, &wanted);
    return *out ? 0 : call_refuse(call_argument_name(command, n), text, wanted);
}

/* A body with a field for each argument and flag. */
static int call_body(const struct insic_command *command, struct arguments *arguments, json_t **out)
{
    json_t *body = json_object(), *value;
    int error = condition_take(arguments, command->path, body);
    error = error != 0 ? error : arguments_add_number(arguments, "--value", body, "value");
    for (unsigned i = 0; error == 0 && command->fields[i].name; i++) {
        error = call_field(command, arguments, i, &value);
        if (error == 0 && value)
            CHECK(json_object_set_new(body, command->fields[i].name, value) == 0);
    }
    if (arguments_flag(arguments, "--evict"))
        json_object_set_new(body, "evict", json_true());
    if (arguments_flag(arguments, "--follow-up"))
        json_object_set_new(body, "follow_up", json_true());
    if (arguments_flag(arguments, "--exact"))
        json_object_set_new(body, "exact", json_true());
    if (error != 0)
        json_decref(body);
    else
        *out = body;
    return error;
}

/* ---- answers ---- */

/* A message of the table, with the first argument in place of '%'. The caller frees it. */
static char *call_sentence(const char *sentence, const char *argument)
{
    char *text = NULL;
    if (!sentence)
        return NULL;
    size_t before = strcspn(sentence, "%");
    bool names_it = sentence[before] == '%';
    CHECK(asprintf(&text, "%.*s%s%s", (int)before, sentence, names_it ? argument : "",
                   sentence + before + names_it) >= 0);
    return text;
}

int command_take_hold(const struct arguments *arguments, uint64_t *out_ms)
{
    const char *wait = arguments_flag(arguments, "--wait");
    *out_ms = 0;
    if (!wait ||
        (config_parse_duration(slice_text(wait), out_ms) == 0 && *out_ms <= LIMIT_QUEUE_WAIT_MS))
        return 0;
    print_error("Error", "--wait must be a duration up to 60s such as 5s, not '%s'", wait);
    return E_USAGE;
}

static int call_send(struct client *client, const struct insic_command *command,
                     const struct call *call, const char *key)
{
    if (!command->prints)
        return client_call_ok(client, call);
    if (!call->body)
        return client_get_member(client, call, key, command->prints, command->type);
    return client_call_member(client, call, command->prints, command->type);
}

int command_call(struct client *client, const struct insic_command *command,
                 struct arguments *arguments)
{
    if (arguments_flag(arguments, "--prefix") || arguments_flag(arguments, "--all"))
        return command_delete_prefix(client, command->path, arguments);
    struct call call = {.path = command->path,
                        .raw = arguments_flag(arguments, "--raw"),
                        .is_stale = arguments_flag(arguments, "--stale")};
    bool is_read = command->fields[0].name == NULL;
    call.takes_raw = is_read && command->type == JSON_STRING && !client->options->json;
    int error = is_read ? command_take_hold(arguments, &call.hold_ms)
                        : call_body(command, arguments, &call.body);
    if (error != 0)
        return error;
    char *missing = call_sentence(command->missing, arguments->list[0]);
    char *subject = call_sentence(command->subject, arguments->list[0]);
    call.subject = subject;
    call.missing = missing;
    const uint64_t sent_ms = clock_boot_ms();
    error = call_send(client, command, &call, arguments->list[0]);
    if (error == E_NOT_FOUND && clock_boot_ms() - sent_ms < call.hold_ms)
        print_note("the node ended the wait early: it is stopping");
    free(missing);
    free(subject);
    return error;
}
