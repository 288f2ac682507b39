/* client.c - calls of the API. */
#include "insic/client.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/error.h"
#include "base/hash.h"
#include "base/token.h"
#include "insic/input.h"
#include "insic/json_text.h"
#include "insic/print.h"
#include "insic/url.h"
#include "insic/value.h"

#define CLIENT_BODY_BYTES_MAX (512u << 20)
#define CLIENT_QUERY_BYTES_MAX (1u << 20)
#define CLIENT_KEY_BYTES 16       /* random */
#define CLIENT_KEYS_LEVEL 1       /* from which on a cluster knows idempotency keys */
#define CLIENT_BYTES_LEVEL 2      /* from which on it knows values that are not text */
#define CLIENT_SHORT_BYTES 65536u /* of a body, which takes no time to send */
#define CLIENT_PAUSE_MS 100       /* before a write is repeated */
#define CLIENT_PLACE_BYTES 128
#define CLIENT_PLACE_PATH_BYTES 64 /* a longer text is not a path */

/* ---- opening ---- */

/* With an http endpoint and a token, insic must not fail because of some cluster.yaml. */
static bool client_needs_config(const struct options *options)
{
    bool plain = options->endpoint && !strcasestr(options->endpoint, "https://");
    return options->root || options->config || !plain;
}

static int client_read_config(struct client *client)
{
    const struct options *options = client->options;
    if (!client_needs_config(options))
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
    struct http_options http = {.skip_verify = config->client_skip_verify};
    if (client->configured && config->tls.enabled && !config->client_skip_verify) {
        http.ca = config->tls.ca.path;
        http.ca_only = !client->options->endpoint;
        if (access(http.ca, R_OK) != 0) {
            print_error("Error", "cannot read tls.ca (%s): %s", http.ca, strerror(errno));
            return E_INVALID;
        }
    }
    client->http = http_new(&http);
    return 0;
}

int client_open(struct client *client, const struct options *options, bool needs_token)
{
    *client = (struct client){.options = options};
    int error = client_read_config(client);
    const struct config *config = client->configured ? &client->config : NULL;
    error = error ? error : targets_choose(&client->targets, options, config);
    if (!error && needs_token)
        error = target_token(client->token, options, config, getenv("INSI_API_KEY"));
    return error ? error : client_open_http(client);
}

void client_close(struct client *client)
{
    http_free(&client->http);
    targets_fini(&client->targets);
    config_fini(&client->config);
    explicit_bzero(client->token, sizeof(client->token));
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

/* The response as JSON; NULL if it is not JSON. Values may contain NUL bytes. */
static json_t *client_parse(const struct http_answer *answer)
{
    if (answer->body.len == 0)
        return NULL;
    return json_loadb((const char *)answer->body.data, answer->body.len, JSON_ALLOW_NUL, NULL);
}

static const char *client_text_of(const json_t *answer, const char *member)
{
    const char *text = json_string_value(json_object_get(answer, member));
    return text ? text : "";
}

static bool client_is_error(const struct http_answer *answer, const char *type)
{
    json_t *json = client_parse(answer);
    bool found = strcmp(client_text_of(json, "error_type"), type) == 0;
    json_decref(json);
    return found;
}

static bool client_is_no_leader(const struct http_answer *answer)
{
    return answer->status == 503 && client_is_error(answer, "NO_LEADER");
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
        return E_CONFLICT;
    default:
        return E_IO;
    }
}

/* A 404 for the path, not for a key: every release ends the message in this way. */
static bool client_lacks_path(const struct http_answer *answer, const char *message)
{
    static const char end[] = "no such path";
    size_t len = strlen(message);
    return answer->status == 404 && len >= sizeof(end) - 1 &&
           strcmp(message + len - (sizeof(end) - 1), end) == 0;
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
    if (client_lacks_path(answer, message)) {
        print_error("Error", "%s has no path " CLIENT_API "%s (%s)", target->url, call->path, type);
        return E_IO;
    }
    char place[CLIENT_PLACE_BYTES];
    client_name_place(place, call, json);
    if (call->missing && answer->status == 404 && strcmp(type, "NOT_FOUND") == 0)
        print_error("Error", "%s", call->missing);
    else if (answer->status == 409 && strcmp(type, "CONFLICT") == 0)
        print_error("Conflict", "%s%s", place, call->conflict ? call->conflict : message);
    else
        print_error(answer->status == 409 ? "Conflict" : "Error", "%s%s (%s)", place, message,
                    type);
    return client_code_of(answer, type);
}

static bool client_is_write(const struct call *call)
{
    return call->body || call->text || call->upload;
}

/* Reports a response that no INSI server sends. A proxy may still have passed a write on. */
static int client_report_stranger(const struct call *call, const struct target *target,
                                  const struct http_answer *answer)
{
    bool unknown = client_is_write(call) && answer->status >= 500;
    print_error("Error", "HTTP %ld from %s did not come from an INSI server%s", answer->status,
                target->url, unknown ? "; the write may or may not have happened" : "");
    return unknown ? E_OUTCOME_UNKNOWN : E_IO;
}

static int client_take_answer(struct client *client, const struct call *call,
                              const struct target *target, const struct http_answer *answer,
                              json_t **out)
{
    bool good = answer->status >= 200 && answer->status < 300;
    bool is_text = good && call->is_text;
    json_t *json = is_text ? json_stringn((const char *)answer->body.data, answer->body.len)
                           : client_parse(answer);
    int error = 0;
    if (!(is_text ? json_is_string(json) : json_is_object(json)) ||
        (!good && !client_text_of(json, "error_type")[0])) {
        error = client_report_stranger(call, target, answer);
    } else {
        if (client->options->json && !is_text && !(good && call->keep_quiet))
            print_json_line(stdout, buf_slice(&answer->body));
        if (!good)
            error = client_report_refusal(call, target, answer, json);
    }
    if (error)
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
    return error ? error : client_refuse_answer();
}

int client_refuse_answer(void)
{
    print_error("Error", "incomplete response from the server");
    return E_IO;
}

/* ---- one call, several servers ---- */

/* Prints one line for one server, or a list. */
int client_report_unreachable(const struct client_attempt *attempts, unsigned count)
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

/* Asks for the cluster's level with this request. The path needs no leader. */
static int client_learn_level(struct client *client, const struct http_request *write,
                              struct http_answer *answer)
{
    struct http_request request = *write;
    request.path = CLIENT_API "/healthz";
    request.body = NULL;
    request.key = NULL;
    request.timeout_ms = write->connect_ms;
    int error = http_send(client->http, &request, answer);
    answer->sent = false; /* nothing of the write */
    if (error)
        return error;
    json_t *json = client_parse(answer);
    json_int_t level = json_integer_value(json_object_get(json, "level"));
    client->has_keys = level >= CLIENT_KEYS_LEVEL;
    client->has_bytes = level >= CLIENT_BYTES_LEVEL;
    client->knows_level = true;
    json_decref(json);
    http_answer_fini(answer);
    return 0;
}

/* An upload takes as long as it needs. A server stores nothing of one that breaks off. */
static void client_try_upload(struct client *client, struct http_request *request,
                              struct client_attempt *attempt)
{
    request->timeout_ms = 0;
    request->stall_ms = client->options->timeout_ms;
    request->connect_ms = request->stall_ms / client->targets.count + 1;
    attempt->error = http_send(client->http, request, &attempt->answer);
    attempt->answer.sent = attempt->answer.sent && request->upload->has_ended;
    print_progress_end();
}

static bool client_can_send_again(const struct http_upload *upload)
{
    return !upload ||
           (!upload->error && (upload->length >= 0 || (size_t)upload->taken <= upload->ahead.len));
}

/* Each server gets an equal share of the remaining time. A write that cannot be repeated, or is
 * large, gets all of it. */
static void client_try(struct client *client, const struct call *call, const struct buf *body,
                       const char *key, uint64_t deadline_ms, struct client_attempt *attempt,
                       unsigned left)
{
    uint64_t now_ms = clock_boot_ms();
    uint64_t rest_ms = deadline_ms > now_ms ? deadline_ms - now_ms : 1;
    uint64_t share_ms = rest_ms / left > 0 ? rest_ms / left : 1;
    char path[CLIENT_PATH_BYTES];
    CHECK((size_t)snprintf(path, sizeof(path), "%s%s", CLIENT_API, call->path) < sizeof(path));
    struct http_request request = {.target = attempt->target,
                                   .path = path,
                                   .query = call->query ? call->query : "",
                                   .token = call->token ? call->token : client->token,
                                   .body = body,
                                   .upload = call->upload,
                                   .timeout_ms = rest_ms,
                                   .connect_ms = share_ms};
    if (call->upload) {
        client_try_upload(client, &request, attempt);
        return;
    }
    /* An older server would ignore "encoding", and store the base64 as text. */
    bool needs_bytes = call->body && !client->has_bytes && value_is_encoded_in(buf_slice(body));
    if (needs_bytes || (key && !client->knows_level)) {
        attempt->error = client_learn_level(client, &request, &attempt->answer);
        if (!attempt->error && needs_bytes && !client->has_bytes)
            attempt->error = E_UPGRADE_PENDING;
        if (attempt->error)
            return;
    }
    request.key = client->has_keys ? key : NULL;
    if (request.key && left > 1 && body->len <= CLIENT_SHORT_BYTES)
        request.timeout_ms = share_ms;
    request.stall_ms = !body && left > 1 ? share_ms : 0;
    attempt->error = http_send(client->http, &request, &attempt->answer);
}

struct client_round { /* of attempts, at most one at each server */
    struct client_attempt attempts[LIMIT_NODES];
    unsigned made;
    /* The attempt that decides the outcome: the last one with a response, or a write that may have
     * arrived. NULL: no server could be reached. */
    const struct client_attempt *counts;
};

/* Asks the servers in turn. */
static void client_try_all(struct client *client, const struct call *call, const struct buf *body,
                           const char *key, uint64_t deadline_ms, struct client_round *round)
{
    unsigned count = client->targets.count, first = client->first;
    round->made = 0;
    round->counts = NULL;
    while (round->made < count && client_can_send_again(call->upload)) {
        unsigned index = (first + round->made) % count;
        struct client_attempt *attempt = &round->attempts[round->made];
        attempt->target = &client->targets.list[index];
        client_try(client, call, body, key, deadline_ms, attempt, count - round->made);
        round->made++;
        if (!attempt->error)
            round->counts = attempt;
        if (!attempt->error && !client_is_no_leader(&attempt->answer)) {
            client->first = index;
            break;
        }
        if (attempt->error && client_is_write(call) && attempt->answer.sent) {
            round->counts = attempt;
            client->first = (index + 1) % count;
            break;
        }
    }
}

static void client_end_round(struct client_round *round)
{
    for (unsigned i = 0; i < round->made; i++)
        http_answer_fini(&round->attempts[i].answer);
}

/* ---- writes of unknown outcome ---- */

/* Uploads, calls below /admin and /alias, pops that may delete their item, and acquisitions that
 * wait take no key. */
static bool client_takes_key(const struct call *call)
{
    if (call->is_leased)
        return true;
    return client_is_write(call) && !call->upload && call->hold_ms == 0 &&
           strncmp(call->path, "/admin/", 7) != 0 && strncmp(call->path, "/alias/", 7) != 0 &&
           strcmp(call->path, "/queue/pop") != 0;
}

static void client_make_key(char out[2 * CLIENT_KEY_BYTES + 1])
{
    uint8_t bytes[CLIENT_KEY_BYTES];
    token_random(bytes, sizeof(bytes));
    hash_hex(bytes, sizeof(bytes), out);
}

/* A proxy that lost the response answers with 502 or 504. */
static bool client_is_unknown(const struct client_attempt *attempt)
{
    if (!attempt || attempt->error)
        return attempt != NULL;
    const struct http_answer *answer = &attempt->answer;
    return answer->status == 502 || answer->status == 504 ||
           (answer->status == 503 && client_is_error(answer, "OUTCOME_UNKNOWN"));
}

/* Whether the response to a repeated write shows what has become of the first one. Other refusals
 * come from servers that did not look. */
static bool client_is_decided(const struct client_attempt *attempt)
{
    return attempt && !attempt->error && attempt->answer.status < 500 &&
           attempt->answer.status != 401 && attempt->answer.status != 429;
}

/* Repeats a write until its outcome is known. *round is then the one that shows it. */
static void client_repeat(struct client *client, const struct call *call, const struct buf *body,
                          const char *key, uint64_t deadline_ms, struct client_round **round,
                          struct client_round *spare)
{
    while (clock_boot_ms() + CLIENT_PAUSE_MS < deadline_ms) {
        usleep(CLIENT_PAUSE_MS * 1000);
        client_try_all(client, call, body, key, deadline_ms, spare);
        if (client_is_decided(spare->counts)) {
            client_end_round(*round);
            *round = spare;
            return;
        }
        client_end_round(spare);
    }
}

static int client_report_unsent(const struct client_round *round)
{
    for (unsigned i = 0; i < round->made; i++) {
        if (round->attempts[i].error != E_UPGRADE_PENDING)
            continue;
        print_error("Error", "the value is not UTF-8, and the cluster takes only text until all "
                             "nodes are upgraded (UPGRADE_PENDING)");
        return E_IO;
    }
    return client_report_unreachable(round->attempts, round->made);
}

static void client_encode(struct buf *out, json_t *body)
{
    value_encode(body);
    char *text = json_dumps(body, JSON_COMPACT);
    CHECK(text);
    CHECK(buf_append_text(out, text) == 0);
    free(text);
    json_decref(body);
}

/* The same as the reports, without reporting. */
static int client_take_quietly(const struct call *call, const struct client_round *round,
                               json_t **out)
{
    const struct client_attempt *counts = round->counts;
    if (!counts || counts->error)
        return counts ? E_OUTCOME_UNKNOWN : round->attempts[round->made - 1].error;
    json_t *json = client_parse(&counts->answer);
    bool good = counts->answer.status == 200 && json_is_object(json);
    *(good ? out : call->refusal) = json;
    return good ? 0 : client_code_of(&counts->answer, client_text_of(json, "error_type"));
}

int client_call(struct client *client, const struct call *call, json_t **out)
{
    struct buf own;
    struct client_round rounds[2], *round = &rounds[0];
    uint64_t timeout_ms = call->timeout_ms ? call->timeout_ms : client->options->timeout_ms;
    uint64_t deadline_ms = clock_boot_ms() + timeout_ms + call->hold_ms;
    char random[2 * CLIENT_KEY_BYTES + 1];
    const char *key = client_takes_key(call) ? random : NULL;
    int error;
    client_make_key(random);
    buf_init(&own, CLIENT_BODY_BYTES_MAX);
    if (call->body)
        client_encode(&own, call->body);
    const struct buf *body = call->body ? &own : call->text;
    client_try_all(client, call, body, key, deadline_ms, round);
    CHECK(round->made > 0);
    if (key && client->has_keys && client_is_unknown(round->counts))
        client_repeat(client, call, body, key, deadline_ms, &round, &rounds[1]);
    const struct client_attempt *counts = round->counts;
    if (call->refusal)
        error = client_take_quietly(call, round, out);
    else if (call->upload && call->upload->error)
        error = client_report_unread(call->upload);
    else if (!counts)
        error = client_report_unsent(round);
    else if (counts->error)
        error = client_report_unknown(counts);
    else
        error = client_take_answer(client, call, counts->target, &counts->answer, out);
    client_end_round(round);
    buf_fini(&own);
    return error;
}

int client_call_ok(struct client *client, const struct call *call)
{
    json_t *answer = NULL;
    int error = client_call(client, call, &answer);
    if (error)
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
    if (error)
        return error;
    const json_t *value = json_object_get(answer, member);
    if (!value || json_typeof(value) != type || !value_decode(answer)) {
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
