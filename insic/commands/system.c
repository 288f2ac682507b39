/* system.c - ping, API keys and short-lived tokens. */
#include <string.h>
#include <unistd.h>

#include "base/error.h"
#include "base/limits.h"
#include "base/model/token.h"
#include "insic/command.h"
#include "insic/net/target.h"
#include "insic/text/print.h"
#include "insic/text/terminal.h"

#define API_LIST_FIXED_COLUMNS 3

static void system_print_ping(const json_t *answer)
{
    puts("Ping Response:");
    print_members(stdout, answer);
}

int command_ping(struct client *client, struct arguments *)
{
    json_t *answer = NULL;
    const struct call call = {.path = "/ping"};
    int error = client_call(client, &call, &answer);
    if (error != 0)
        return error;
    if (!client->options->json)
        system_print_ping(answer);
    json_decref(answer);
    return 0;
}

/* "read,write" as an array. The server knows the names. */
static json_t *api_split_rights(const char *text)
{
    json_t *rights = json_array();
    do {
        size_t len = strcspn(text, ",");
        json_array_append_new(rights, json_stringn(text, len));
        text += len;
    } while (*text++ == ',');
    return rights;
}

/* Reports a flag that cannot be used: without it, the key would get more rights than intended. */
static int api_add_flag(const struct arguments *arguments, const char *flag, json_t *body,
                        json_t *(*parse)(const char *text))
{
    const char *text = arguments_flag(arguments, flag);
    if (!text || json_object_set_new(body, flag + strlen("--"), parse(text)) == 0)
        return 0;
    print_error("Error", "%s is not valid UTF-8", flag);
    return E_USAGE;
}

static int api_add_flags(const struct arguments *arguments, json_t *body)
{
    int error = api_add_flag(arguments, "--scope", body, json_string);
    if (error == 0)
        error = api_add_flag(arguments, "--rights", body, api_split_rights);
    if (error == 0)
        error = api_add_flag(arguments, "--prefix", body, json_string);
    return error != 0 ? error : command_add_duration(arguments, "--expires-in", body, "expires_in");
}

static int api_print_key(struct client *client, const json_t *answer)
{
    const char *name = json_string_value(json_object_get(answer, "key_name"));
    const char *key = json_string_value(json_object_get(answer, "key"));
    const char *id = json_string_value(json_object_get(answer, "id"));
    if (!name || !key || !id)
        return client_refuse_answer();
    if (client->options->json) {
        print_json_value(stdout, answer);
        putchar('\n');
        return 0;
    }
    fputs("API Key Name: ", stdout);
    terminal_print_name(stdout, slice_text(name));
    printf("\nAPI Key:      %s\n", key);
    printf("ID:           %s\n", id);
    puts("OK");
    return 0;
}

int command_api_add(struct client *client, struct arguments *arguments)
{
    json_t *answer = NULL, *body = json_pack("{s:s}", "key_name", arguments->list[0]);
    const struct call call = {.path = "/admin/api/create", .body = body, .keep_quiet = true};
    int error = api_add_flags(arguments, body);
    error = error != 0 ? error : command_add_limits(arguments, body);
    if (error != 0) {
        json_decref(body);
        return error;
    }
    error = client_call(client, &call, &answer);
    if (error == 0)
        error = api_print_key(client, answer);
    json_decref(answer);
    return error;
}

int command_token(struct client *client, struct arguments *arguments)
{
    json_t *body = json_object(), *lifetime = NULL;
    int error = command_take_seconds(arguments, 0, "<lifetime>", &lifetime);
    error = error != 0 ? error : api_add_flags(arguments, body);
    error = error != 0 ? error : api_add_flag(arguments, "--subject", body, json_string);
    error = error != 0 ? error : command_add_limits(arguments, body);
    if (error != 0) {
        json_decref(lifetime);
        json_decref(body);
        return error;
    }
    json_object_set_new(body, "expires_in", lifetime);
    if (arguments_flag(arguments, "--all"))
        json_object_set_new(body, "all", json_true());
    if (arguments_flag(arguments, "--topic"))
        json_object_set_new(body, "topics", arguments_flag_texts(arguments, "--topic"));
    const struct call call = {.path = "/token", .body = body, .is_read = true};
    return client_call_member(client, &call, "token", JSON_STRING);
}

/* Returns the field for the argument, whose form shows whether it is a key, an id or a scope. */
static const char *api_field_of(struct slice argument)
{
    struct token_id id;
    struct scope scope;
    if (token_id_parse(argument, &id))
        return "id";
    return hash_parse_hex(argument, &scope, SCOPE_BYTES) ? "scope" : "key";
}

int command_api_revoke(struct client *client, struct arguments *arguments)
{
    const struct slice key = target_token_trim(arguments->list[0]);
    json_t *body = json_pack("{s:s%}", api_field_of(key), key.data, key.len);
    return client_call_ok(client, &(struct call){.path = "/admin/api/revoke", .body = body});
}

/* Asks only a person, so a script with other input or output, or in the background, runs on. */
static bool api_confirm_delete(const struct arguments *arguments)
{
    char answer[8] = "";
    if (arguments_flag(arguments, "--yes") || !isatty(STDERR_FILENO) ||
        tcgetpgrp(STDIN_FILENO) != getpgrp())
        return true;
    fputs("This deletes all data of the key's scope; 'api revoke' would keep it. Delete? [y/N] ",
          stderr);
    if (fgets(answer, sizeof(answer), stdin) &&
        (strcasecmp(answer, "y\n") == 0 || strcasecmp(answer, "yes\n") == 0))
        return true;
    print_error("Error", "nothing was deleted");
    return false;
}

int command_api_delete(struct client *client, struct arguments *arguments)
{
    if (!arguments_flag(arguments, "--data")) {
        print_error("Error", "add --data to delete the tenant's data and all its keys, or use "
                             "'api revoke' to end only this key");
        return E_USAGE;
    }
    if (!api_confirm_delete(arguments))
        return E_IO;
    const struct slice key = target_token_trim(arguments->list[0]);
    const char *field = api_field_of(key);
    const struct call call = {
        .path = "/admin/api/delete",
        .body = json_pack("{s:s%, s:b}", field, key.data, key.len, "data", true),
        .missing = strcmp(field, "scope") == 0 ? "no such scope" : "no such API key"};
    return client_call_ok(client, &call);
}

int command_alias_add(struct client *client, struct arguments *)
{
    return client_call_member(client, &(struct call){.path = "/alias/set"}, "alias", JSON_STRING);
}

int command_alias_list(struct client *client, struct arguments *)
{
    json_t *answer = NULL;
    int error = client_call(client, &(struct call){.path = "/alias/list"}, &answer);
    const json_t *ids = json_object_get(answer, "aliases");
    if (error == 0 && !json_is_array(ids))
        error = client_refuse_answer();
    for (size_t i = 0; !client->options->json && i < json_array_size(ids); i++) {
        print_json_value(stdout, json_array_get(ids, i));
        putchar('\n');
    }
    json_decref(answer);
    return error;
}

/* Turns the members of a row into what the table shows. */
static void api_list_describe(json_t *row)
{
    const json_t *rights = json_object_get(row, "rights");
    json_t *last = json_object_get(row, "last_key_name"), *text = json_string("");
    for (size_t i = 0; json_is_string(json_array_get(rights, i)); i++) {
        json_t *longer = json_sprintf("%s%s%s", json_string_value(text), i > 0 ? "," : "",
                                      json_string_value(json_array_get(rights, i)));
        json_decref(text);
        text = longer;
    }
    json_object_set_new(row, "rights", text);
    if (last) {
        json_object_set(row, "key_name", last);
        json_object_set_new(row, "id", json_string("(no keys)"));
    }
}

static void api_list_print(json_t *rows)
{
    static const char *const members[] = {"key_name", "scope",  "created_at", "id",
                                          "rights",   "prefix", "expires_at", "last_used_at",
                                          "alias_of", NULL};
    static const char *const titles[] = {"NAME",   "SCOPE",   "CREATED", "ID",       "RIGHTS",
                                         "PREFIX", "EXPIRES", "USED",    "ALIAS OF", NULL};
    for (size_t i = 0; i < json_array_size(rows); i++)
        api_list_describe(json_array_get(rows, i));
    print_table_sparse(stdout, rows, members, titles, API_LIST_FIXED_COLUMNS, NULL);
}

/* Fetches the list page by page. */
static int api_list_table(struct client *client)
{
    const struct call call = {.path = "/admin/api/list", .query = ""};
    json_t *keys = json_array();
    char *next = NULL;
    int error;
    do {
        error = command_fetch_page(client, call, LIMIT_SCAN_ITEMS, keys, &next);
    } while (error == 0 && next);
    if (error == 0)
        api_list_print(keys);
    json_decref(keys);
    return error;
}

int command_api_list(struct client *client, struct arguments *)
{
    json_t *answer = NULL;
    if (!client->options->json)
        return api_list_table(client);
    const struct call call = {.path = "/admin/api/list"};
    int error = client_call(client, &call, &answer);
    json_decref(answer);
    return error;
}

int command_api_verify(struct client *client, struct arguments *arguments)
{
    json_t *answer = NULL;
    char token[TARGET_TOKEN_BYTES];
    const struct call call = {.path = "/ping", .token = token};
    int error = target_token_parse(token, arguments->list[0], "<key>") == 0
                    ? client_call(client, &call, &answer)
                    : E_DENIED;
    if (error != 0) {
        if (!client->options->json)
            puts("Verification FAILED");
        return error;
    }
    if (!client->options->json) {
        puts("API Key Verified Successfully!");
        system_print_ping(answer);
    }
    json_decref(answer);
    return 0;
}
