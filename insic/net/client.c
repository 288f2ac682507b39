/* client.c - calls of the API. */
#include "insic/net/client.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/check.h"
#include "base/error.h"
#include "insic/net/failover.h"
#include "insic/net/url.h"
#include "insic/text/input.h"
#include "insic/text/json_text.h"
#include "insic/text/print.h"
#include "insic/text/value.h"

#define CLIENT_QUERY_BYTES_MAX (1u << 20)
#define CLIENT_CHECK_PARTS 5 /* 1/N of --timeout is for checking which node responds */
#define CLIENT_PLACE_BYTES 128
#define CLIENT_PLACE_PATH_BYTES 64 /* a longer text is not a path */

/* ---- opening ---- */

/* insic must not fail because of some cluster.yaml, unless that may have its token or its CA. */
static bool client_needs_config(const struct client *client)
{
    const struct endpoints *endpoints = &client->endpoints;
    bool needs = client->options->root || client->options->config || endpoints->count == 0;
    for (unsigned i = 0; i < endpoints->count && !endpoints->ca; i++)
        needs |= strncasecmp(endpoints->urls[i], "https:", strlen("https:")) == 0;
    return needs;
}

static int client_read_config(struct client *client)
{
    const struct options *options = client->options;
    if (!client_needs_config(client))
        return 0;
    if (input_read_config(&client->config, &client->configured, options) != 0)
        return E_INVALID;
    if (!client->configured && (options->root || !options->endpoint)) {
        print_error("Error", "no cluster.yaml found: use --config FILE%s",
                    options->root ? "" : " or --endpoint URL");
        return E_USAGE;
    }
    return 0;
}

static int client_open_http(struct client *client)
{
    const struct config *config = &client->config;
    const uint64_t timeout_ms = client->options->timeout_ms;
    /* A name whose lookup hangs must leave some time for the other servers. */
    const uint64_t lookup_ms = client->targets.count > 1 ? timeout_ms * 3 / 4 : timeout_ms;
    struct http_options http = {.skip_verify = config->client_skip_verify,
                                .lookup_ms = lookup_ms,
                                .timeout_ms = timeout_ms};
    if (client->endpoints.ca) {
        http.ca = client->endpoints.ca;
        http.ca_only = true;
        http.skip_verify = false;
    } else if (client->configured && config->tls.enabled && !config->client_skip_verify) {
        http.ca = config->tls.ca.path;
        http.ca_only = !client->options->endpoint;
    }
    if (http.ca && access(http.ca, R_OK) != 0) {
        print_error("Error", "cannot read %s (%s): %s",
                    client->endpoints.ca ? "the URL's ca" : "tls.ca", http.ca, strerror(errno));
        return E_INVALID;
    }
    client->http = http_new(&http);
    client->probe = probe_new(&client->targets, CLIENT_API "/readyz", &http);
    return 0;
}

/* With a guessed address, --target must not reach another node. If no node responds, the command
 * reports that itself. */
static int client_check_target(struct client *client)
{
    const struct target *target = &client->targets.list[0];
    struct http_answer answer;
    if (!client->options->target || !target->is_guessed)
        return 0;
    const struct http_request request = http_probe_request(
        target, CLIENT_API "/healthz", client->options->timeout_ms / CLIENT_CHECK_PARTS + 1);
    (void)http_send(client->http, &request, &answer);
    http_answer_fini(&answer);
    if (!target_is_another(target, answer.node))
        return 0;
    print_error("Error", "%s responds at %s instead of %s; set nodes.%s.httpAddress", answer.node,
                target->url, target->id, target->id);
    return E_PEER_DOWN;
}

int client_init(struct client *client, const struct options *options)
{
    *client = (struct client){.options = options};
    return options->endpoint ? endpoints_parse(&client->endpoints, options->endpoint) : 0;
}

int client_open(struct client *client, bool needs_token)
{
    const struct options *options = client->options;
    int error = client_read_config(client);
    const struct config *config = client->configured ? &client->config : NULL;
    error =
        error != 0 ? error : targets_choose(&client->targets, options, &client->endpoints, config);
    if (error == 0 && needs_token)
        error = target_token(client->token, options, &client->endpoints, config);
    error = error != 0 ? error : client_open_http(client);
    return error != 0 || !needs_token ? error : client_check_target(client);
}

void client_close(struct client *client)
{
    probe_free(&client->probe);
    http_free(&client->http);
    targets_fini(&client->targets);
    endpoints_fini(&client->endpoints);
    config_fini(&client->config);
    explicit_bzero(client->token, sizeof(client->token));
}

void client_disconnect(struct client *client)
{
    probe_disconnect(client->probe);
    http_disconnect(client->http);
}

void client_prefer(struct client *client, const char *id)
{
    for (unsigned i = 0; i < client->targets.count; i++) {
        const char *other = client->targets.list[i].id;
        if (other && strcmp(other, id) == 0)
            client->first = i;
    }
}

/* ---- answers ---- */

static const char *client_text_of(const json_t *answer, const char *member)
{
    const char *text = json_string_value(json_object_get(answer, member));
    return text ? text : "";
}

bool client_refusal_is(const json_t *refusal, const char *type)
{
    return strcmp(client_text_of(refusal, "error_type"), type) == 0;
}

/* A raw value is not copied: its member "data" is empty, or null if a proxy may have sent it. */
static json_t *client_parse_answer(const struct http_answer *answer, bool is_text)
{
    if (answer->is_raw)
        return json_pack("{s:s?}", "data", answer->is_value ? "" : nullptr);
    return is_text ? json_stringn((const char *)answer->body.data, answer->body.len)
                   : http_answer_json(answer);
}

static int client_code_of(const struct http_answer *answer, const char *type)
{
    if (strcmp(type, "OUTCOME_UNKNOWN") == 0)
        return E_OUTCOME_UNKNOWN;
    switch (answer->status) {
    case 401:
    case 403:
        return E_DENIED;
    case 404:
        return E_NOT_FOUND;
    case 409:
    case 412:
        return E_CONFLICT;
    default:
        return E_IO;
    }
}

/* Returns the words that follow call->subject in the message; NULL: the reason is not about it. */
static const char *client_explain(const struct call *call, const char *reason)
{
    bool has_index = json_object_get(call->body, "index");
    if (strcmp(reason, "exists") == 0)
        return "already exists";
    if (strcmp(reason, "missing") == 0)
        return "does not exist";
    if (strcmp(reason, "below_zero") == 0)
        return "would fall below 0";
    if (strcmp(reason, "differs") != 0)
        return NULL;
    if (has_index && json_object_get(call->body, "old_value"))
        return "has another value or index";
    return has_index ? "was last written at another index" : "has another value";
}

/* Names the call that made a transaction fail: "call 1 (/set): ". Other refusals get "". */
static void client_name_place(char out[CLIENT_PLACE_BYTES], const struct call *call,
                              const json_t *refusal)
{
    const json_t *place = json_object_get(refusal, "call");
    long long n = json_integer_value(place);
    struct slice calls, refused, path;
    if (!json_is_integer(place) || !call->text)
        out[0] = '\0';
    else if (json_text_member(buf_slice(call->text), "do", &calls) &&
             json_text_element(calls, (uint64_t)n, &refused) &&
             json_text_member(refused, "call", &path) && json_text_is_string(path) &&
             path.len <= CLIENT_PLACE_PATH_BYTES)
        snprintf(out, CLIENT_PLACE_BYTES, "call %lld (%.*s): ", n, (int)path.len - 2,
                 (const char *)path.data + 1); /* without the quotes */
    else
        snprintf(out, CLIENT_PLACE_BYTES, "call %lld: ", n);
}

static int client_report_refusal(const struct call *call, const struct target *target,
                                 const struct http_answer *answer, const json_t *json)
{
    const char *type = client_text_of(json, "error_type");
    const char *message = client_text_of(json, "message");
    if (failover_lacks_path(answer)) {
        print_error("Error", "%s has no path " CLIENT_API "%s (%s)", target->url, call->path, type);
        return E_IO;
    }
    char place[CLIENT_PLACE_BYTES];
    client_name_place(place, call, json);
    const char *what = call->subject ? client_explain(call, client_text_of(json, "reason")) : NULL;
    bool is_conflict = answer->status == 409 && strcmp(type, "CONFLICT") == 0;
    if (call->missing && answer->status == 404 && strcmp(type, "NOT_FOUND") == 0)
        print_error("Error", "%s", call->missing);
    else if (is_conflict && what)
        print_error("Conflict", "%s %s", call->subject, what);
    else if (answer->status == 412 && call->conflict)
        print_error("Conflict", "%s (%s)", call->conflict, type);
    else if (is_conflict)
        print_error("Conflict", "%s%s", place, message);
    else
        print_error(client_code_of(answer, type) == E_CONFLICT ? "Conflict" : "Error", "%s%s (%s)",
                    place, message, type);
    if (strcmp(type, "QUEUE_NOT_FOUND") == 0 && strcmp(call->path, "/queue/push") == 0)
        print_note("Create the queue first, with 'insic queue new <key>'.");
    return client_code_of(answer, type);
}

static bool client_is_write(const struct call *call)
{
    return !call->is_read && (call->body || call->text || call->upload);
}

/* Reports a response that no INSI server sends. A proxy may still have passed a write on. */
static int client_report_foreign(const struct call *call, const struct target *target,
                                 const struct http_answer *answer)
{
    bool unknown = client_is_write(call) && answer->status >= 500;
    print_error("Error", "HTTP %ld from %s did not come from an INSI server%s", answer->status,
                target->url,
                unknown ? "; the write may or may not have happened (OUTCOME_UNKNOWN)" : "");
    return unknown ? E_OUTCOME_UNKNOWN : E_IO;
}

static int client_take_answer(struct client *client, const struct call *call,
                              const struct target *target, const struct http_answer *answer,
                              json_t **out)
{
    bool good = answer->status >= 200 && answer->status < 300;
    bool is_text = good && call->is_text;
    json_t *json = client_parse_answer(answer, is_text);
    int error = 0;
    if (!(is_text ? json_is_string(json) : json_is_object(json)) ||
        (!good && !client_text_of(json, "error_type")[0])) {
        error = client_report_foreign(call, target, answer);
    } else if (call->may_miss && answer->status == 404 && !failover_lacks_path(answer)) {
        error = E_NOT_FOUND;
    } else {
        if (client->options->json && !is_text && !(good && call->keep_quiet))
            print_json_line(stdout, buf_slice(&answer->body));
        if (answer->is_value && answer->body.len > 0)
            fwrite(answer->body.data, 1, answer->body.len, stdout);
        if (!good)
            error = client_report_refusal(call, target, answer, json);
    }
    if (error != 0)
        json_decref(json);
    else
        *out = json;
    return error;
}

int client_report_answer(struct client *client, const struct client_attempt *attempt,
                         const char *path)
{
    const struct call call = {.path = path};
    json_t *json = NULL;
    int error = client_take_answer(client, &call, attempt->target, &attempt->answer, &json);
    json_decref(json);
    return error != 0 ? error : client_refuse_answer();
}

int client_refuse_answer(void)
{
    print_error("Error", "incomplete response from the server");
    return E_IO;
}

/* ---- no answer ---- */

/* Prints one line for one server, or a list. */
static int client_report_silence(const struct client_attempt *attempts, unsigned count)
{
    if (count == 1) {
        print_error("Error", "%s did not respond: %s", attempts[0].target->name,
                    attempts[0].answer.problem);
        return attempts[0].error;
    }
    print_error("Error", "no node responded");
    for (unsigned i = 0; i < count; i++)
        print_note("  %s: %s", attempts[i].target->name, attempts[i].answer.problem);
    return attempts[count - 1].error;
}

int client_report_unreachable(struct client *client, const struct client_attempt *attempts,
                              unsigned count)
{
    struct client_attempt reason;
    if (!failover_find_reason(client, attempts, count, &reason))
        return client_report_silence(attempts, count);
    int error = client_report_answer(client, &reason, "/readyz");
    http_answer_fini(&reason.answer);
    return error;
}

static int client_report_unknown(const struct client_attempt *attempt)
{
    print_error("Error",
                "no response from %s after the request was sent: %s; the write may or may not have "
                "happened (OUTCOME_UNKNOWN)",
                attempt->target->name, attempt->answer.problem);
    return E_OUTCOME_UNKNOWN;
}

static int client_report_unread(const struct http_upload *upload)
{
    errno = upload->error;
    return print_file_error("read", upload->name);
}

/* ---- calls ---- */

static void client_note_problem(struct client *client, const struct client_attempt *attempt,
                                const json_t *refusal)
{
    const char *type = client_text_of(refusal, "error_type");
    if (type[0])
        snprintf(client->problem, sizeof(client->problem), "%s (%s)",
                 client_text_of(refusal, "message"), type);
    else if (attempt->error != 0)
        snprintf(client->problem, sizeof(client->problem), "%s did not respond: %s",
                 attempt->target->name, attempt->answer.problem);
    else
        snprintf(client->problem, sizeof(client->problem),
                 "HTTP %ld from %s did not come from an INSI server", attempt->answer.status,
                 attempt->target->url);
}

/* The error of a refusal, for a caller that tries again unless it is final. Once the cluster has
 * served this client, neither a proxy nor a part of the servers can deny it for good. But a
 * firewall may refuse this very request, so the caller bounds its retries after E_BUSY. */
static int client_judge_refusal(const struct client *client, const struct failover_round *round,
                                const char *type)
{
    const struct http_answer *answer = &round->counts->answer;
    int error = client_code_of(answer, type);
    bool is_outage = answer->status == 429 || answer->status >= 500;
    if (client->was_served && !is_outage && http_answer_is_foreign(answer))
        return E_BUSY;
    if (!http_answer_refuses_client(answer))
        return error;
    if (error != E_DENIED)
        return E_IO;
    unsigned denials = 0;
    for (unsigned i = 0; i < round->made; i++)
        denials += http_answer_refuses_token(&round->attempts[i].answer);
    return client->was_served && denials < client->targets.count ? E_BUSY : E_DENIED;
}

/* Handles the outcome of a call that has `refusal`: it stores errors instead of printing them. */
static int client_take_quietly(struct client *client, const struct call *call,
                               const struct failover_round *round, json_t **out)
{
    const struct client_attempt *counts = round->counts;
    struct client_attempt reason;
    if (!counts && !call->is_urgent &&
        failover_find_reason(client, round->attempts, round->made, &reason)) {
        *call->refusal = http_answer_json(&reason.answer);
        http_answer_fini(&reason.answer);
    }
    if (!counts || counts->error != 0)
        return counts ? E_OUTCOME_UNKNOWN : round->attempts[round->made - 1].error;
    const struct http_answer *answer = &counts->answer;
    bool is_text = answer->status == 200 && call->is_text;
    json_t *json = client_parse_answer(answer, is_text);
    bool good = answer->status == 200 && (is_text ? json_is_string(json) : json_is_object(json));
    *(good ? out : call->refusal) = json;
    return good ? 0 : client_judge_refusal(client, round, client_text_of(json, "error_type"));
}

int client_call(struct client *client, const struct call *call, json_t **out)
{
    struct buf own;
    struct failover_round round;
    int error;
    buf_init(&own, CLIENT_BODY_BYTES_MAX);
    if (call->body)
        value_append_json(&own, call->body);
    failover_send(client, call, call->body ? &own : call->text, &round);
    const struct client_attempt *counts = round.counts;
    if (call->refusal)
        error = client_take_quietly(client, call, &round, out);
    else if (call->upload && call->upload->error != 0)
        error = client_report_unread(call->upload);
    else if (!counts)
        error = client_report_unreachable(client, round.attempts, round.made);
    else if (counts->error != 0)
        error = client_report_unknown(counts);
    else
        error = client_take_answer(client, call, counts->target, &counts->answer, out);
    if (error != 0 && call->refusal)
        client_note_problem(client, counts ? counts : &round.attempts[round.made - 1],
                            *call->refusal);
    failover_round_fini(&round);
    json_decref(call->body);
    buf_fini(&own);
    return error;
}

int client_call_ok(struct client *client, const struct call *call)
{
    json_t *answer = NULL;
    int error = client_call(client, call, &answer);
    if (error != 0)
        return error;
    if (!client->options->json)
        puts("OK");
    json_decref(answer);
    return 0;
}

int client_call_member(struct client *client, const struct call *call, const char *member,
                       json_type type)
{
    json_t *answer = NULL;
    int error = client_call(client, call, &answer);
    if (error != 0)
        return error;
    const json_t *value = json_object_get(answer, member);
    if (call->takes_raw && json_is_null(value)) { /* a proxy may also have dropped the headers */
        struct call as_json = *call;
        as_json.takes_raw = false;
        error = client_call_member(client, &as_json, member, type);
    } else if (!value || json_typeof(value) != type || !value_decode(answer)) {
        error = client_refuse_answer();
    } else if (!client->options->json) {
        print_json_value(stdout, value);
        if (!call->raw)
            putchar('\n');
    }
    json_decref(answer);
    return error;
}

int client_get_member(struct client *client, const struct call *call, const char *key,
                      const char *member, json_type type)
{
    struct buf query;
    struct call asked = *call;
    buf_init(&query, CLIENT_QUERY_BYTES_MAX);
    url_add_text(&query, "key", key);
    CHECK(buf_append_byte(&query, '\0') == 0);
    asked.query = (const char *)query.data;
    int error = client_call_member(client, &asked, member, type);
    buf_fini(&query);
    return error;
}
