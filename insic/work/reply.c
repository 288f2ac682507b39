/* reply.c - reads the status and the body of a route's response. */
#include "insic/work/reply.h"

#include <ctype.h>
#include <stdio.h>
#include <sys/param.h>

#include "base/error.h"
#include "insic/text/json_text.h"

#define REPLY_RETRY_MAX_MS 300000
#define REPLY_PARSED_BYTES (1u << 20) /* jansson may need 70 times as much memory */
#define REPLY_PIECE_BYTES 8

static const struct reply_outcome {
    const char *name;
    bool is_ack, takes_delay, takes_error;
} reply_outcomes[] = {[REPLY_READY] = {.name = "ready"},
                      [REPLY_DONE] = {"done", .is_ack = true},
                      [REPLY_RETRY] = {"retry", .takes_delay = true, .takes_error = true},
                      [REPLY_POSTPONE] = {"postpone", .takes_delay = true},
                      [REPLY_FAIL] = {"fail", .takes_error = true}};

bool reply_has_outcome(const struct route_reply *reply)
{
    return reply->kind <= REPLY_FAIL;
}

/* Appends as much as fits to the problem. is_page: each run of white space becomes one space. */
static void reply_quote(struct route_reply *reply, struct slice text, bool is_page)
{
    const char *bytes = text.data;
    size_t len = strlen(reply->problem);
    for (size_t i = 0; i < text.len && len < sizeof(reply->problem) - 1; i++) {
        if (bytes[i] == '\0')
            reply->problem[len++] = '?';
        else if (!is_page || !isspace((unsigned char)bytes[i]))
            reply->problem[len++] = bytes[i];
        else if (len > 0 && reply->problem[len - 1] != ' ')
            reply->problem[len++] = ' ';
    }
    reply->problem[len] = '\0';
}

static struct slice reply_string(const json_t *string)
{
    return slice_of(json_string_value(string), json_string_length(string));
}

/* ---- outcomes ---- */

static struct slice reply_body(const struct route_reply *reply)
{
    const struct slice mark = slice_text("\xef\xbb\xbf"); /* PHP sends that of its source file */
    struct slice body = buf_slice(&reply->answer.body);
    if (slice_begins_with(body, mark))
        slice_cut(&body, mark.len);
    return body;
}

static struct slice *reply_ack_field(struct route_reply *reply, const char *name)
{
    return strcmp(name, "result") == 0    ? &reply->result
           : strcmp(name, "taken") == 0   ? &reply->taken
           : strcmp(name, "restart") == 0 ? &reply->restart
                                          : nullptr;
}

/* Parses the body with an empty list in place of "do"; NULL if that is invalid or too large. The
 * calls stay text, so that their numbers keep all digits. The node checks them. */
static json_t *reply_parse(struct slice body, struct slice *out_calls, bool *out_is_too_large)
{
    struct slice list;
    struct buf rest;
    buf_init(&rest, REPLY_PARSED_BYTES);
    if (body.len > 0 && json_text_member(body, "do", &list) && json_text_is_array(list) &&
        list.len > 1) {
        const char *begin = (const char *)list.data + 1, *end = begin + list.len - 2;
        while (begin < end && *begin && strchr(" \t\r\n", *begin))
            begin++;
        const struct slice before = slice_cut(&body, (size_t)(begin - (const char *)body.data));
        (void)buf_append(&rest, before.data, before.len);
        *out_calls = slice_cut(&body, (size_t)(end - begin));
    }
    (void)buf_append(&rest, body.data, body.len);
    *out_is_too_large = rest.error != 0;
    json_t *json = NULL;
    /* jansson skips a NUL byte that follows a number. */
    if (rest.error == 0 && rest.len > 0 && !memchr(rest.data, '\0', rest.len))
        json = json_loadb((const char *)rest.data, rest.len,
                          JSON_ALLOW_NUL | JSON_REJECT_DUPLICATES | JSON_DECODE_INT_AS_REAL, NULL);
    buf_fini(&rest);
    return json;
}

/* The next functions return NULL, or what is wrong with the body. */

static const char *reply_read_field(struct route_reply *reply, const char *name,
                                    const json_t *value)
{
    const struct reply_outcome *outcome = &reply_outcomes[reply->kind];
    struct slice *text = outcome->is_ack ? reply_ack_field(reply, name) : nullptr;
    if (text) { /* the node checks it */
        if (!json_text_member(reply_body(reply), name, text))
            return ", but the name of a field has an escape";
    } else if (outcome->is_ack && strcmp(name, "do") == 0) {
        if (!json_is_array(value) || json_array_size(value) > 0) /* see reply_parse */
            return ", but \"do\" is not a list of calls";
    } else if (outcome->takes_delay && strcmp(name, "delay") == 0) {
        const double ms = json_number_value(value) * 1000;
        if (!json_is_number(value) || ms < 0 || ms > (double)LIMIT_QUEUE_DELAY_MS)
            return ", but \"delay\" is not a number of seconds from 0 to 30 days";
        reply->has_delay = true;
        reply->delay_ms = (uint64_t)ms;
    } else if (outcome->takes_error && strcmp(name, "error") == 0) {
        if (!json_is_string(value))
            return ", but \"error\" is not a string";
        reply_quote(reply, reply_string(value), false);
    } else if (reply->kind != REPLY_READY && strcmp(name, "outcome") != 0) {
        return ", but it has a field that its outcome does not take";
    }
    return NULL;
}

static const char *reply_read_outcome(struct route_reply *reply, const json_t *json, bool is_probe)
{
    const struct slice name = reply_string(json_object_get(json, "outcome"));
    for (reply->kind = REPLY_READY; reply_has_outcome(reply); reply->kind++)
        if (is_probe == (reply->kind == REPLY_READY) &&
            slice_equal(name, slice_text(reply_outcomes[reply->kind].name)))
            return NULL;
    if (is_probe)
        return " without {\"outcome\":\"ready\"}";
    return json ? " without an \"outcome\" of done, retry, postpone or fail"
                : " without an \"outcome\" in valid JSON";
}

static const char *reply_read_body(struct route_reply *reply, bool is_probe)
{
    bool is_too_large;
    json_t *json = reply_parse(reply_body(reply), &reply->calls, &is_too_large);
    if (is_too_large)
        return " with more than 1 MiB outside of \"do\"";
    const char *fault = reply_read_outcome(reply, json, is_probe);
    for (void *at = json_object_iter(json); at && !fault; at = json_object_iter_next(json, at))
        if (!json_is_null(json_object_iter_value(at)))
            fault = reply_read_field(reply, json_object_iter_key(at), json_object_iter_value(at));
    json_decref(json);
    if (!fault && !reply->problem[0])
        snprintf(reply->problem, sizeof(reply->problem), "the route answered \"%s\"",
                 reply_outcomes[reply->kind].name);
    return fault;
}

/* ---- anything else ---- */

static enum reply_kind reply_kind_of_status(const struct http_answer *answer)
{
    switch (answer->status) {
    case 429:
        return REPLY_THROTTLED;
    case 502:
        return REPLY_BROKEN;
    case 503: /* some proxies send it after a crash */
        return answer->retry_ms > 0 ? REPLY_UNAVAILABLE : REPLY_BROKEN;
    case 504:
        return REPLY_ABANDONED;
    default:
        return REPLY_INVALID;
    }
}

static enum reply_kind reply_kind_of_error(const struct route_reply *reply)
{
    if (!reply->answer.sent)
        return REPLY_UNSENT;
    if (reply->answer.is_malformed)
        return REPLY_INVALID;
    return reply->error == E_PEER_DOWN ? REPLY_BROKEN : REPLY_ABANDONED;
}

void reply_read(struct route_reply *reply, bool is_probe)
{
    const struct http_answer *answer = &reply->answer;
    if (reply->error != 0) {
        reply->kind = reply_kind_of_error(reply);
        snprintf(reply->problem, sizeof(reply->problem), "%s%s",
                 answer->is_malformed ? "the response is not valid HTTP: " : "", answer->problem);
        return;
    }
    const char *fault = answer->status / 100 == 2 ? reply_read_body(reply, is_probe) : "";
    if (!fault)
        return;
    *reply = (struct route_reply){.answer = *answer,
                                  .kind = reply_kind_of_status(answer),
                                  .has_delay = answer->retry_ms > 0,
                                  .delay_ms = MIN(answer->retry_ms, REPLY_RETRY_MAX_MS)};
    snprintf(reply->problem, sizeof(reply->problem), "HTTP %ld%s%s", answer->status, fault,
             answer->body.len > 0 ? ": " : "");
    reply_quote(reply, buf_slice(&answer->body), true);
}

/* ---- the secret ---- */

/* The length of the escape of JSON, HTML or a URL with which the text begins; 0: none. */
static size_t reply_escape_length(const char *text)
{
    if (text[0] == '\\' && ispunct((unsigned char)text[1]))
        return 2;
    if (strncmp(text, "\\u00", 4) == 0 && text[4] && text[5])
        return 6;
    if (text[0] == '%' && isxdigit((unsigned char)text[1]) && isxdigit((unsigned char)text[2]))
        return 3;
    if (text[0] != '&')
        return 0;
    size_t len = 1;
    while (text[len] == '#' || isalnum((unsigned char)text[len]))
        len++;
    return text[len] == ';' ? len + 1 : 0;
}

/* How many bytes at the beginning of the text quote this piece; 0: they do not. Any escape may
 * stand for any punctuation. */
static size_t reply_match_piece(const char *text, const char *piece)
{
    size_t len = 0;
    for (size_t i = 0; i < REPLY_PIECE_BYTES; i++) {
        const size_t escape =
            ispunct((unsigned char)piece[i]) ? reply_escape_length(text + len) : 0;
        if (escape == 0 && text[len] != piece[i]) /* the secret itself may contain an escape */
            return strncmp(text, piece, REPLY_PIECE_BYTES) == 0 ? REPLY_PIECE_BYTES : 0;
        len += escape > 0 ? escape : 1;
    }
    return len;
}

void reply_hide_secret(char *text, const char *secret)
{
    const size_t secret_len = strlen(secret);
    for (size_t at = 0, hidden_end = 0; text[at]; at++) {
        for (size_t from = 0; from + REPLY_PIECE_BYTES <= secret_len; from++) {
            const size_t end = at + reply_match_piece(text + at, secret + from);
            hidden_end = MAX(hidden_end, end);
        }
        if (at < hidden_end)
            text[at] = '*';
    }
}
