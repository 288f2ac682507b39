/* write.c - see write.h. */
#include "procs/gateway/request/write.h"

#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "ipc/command.h"
#include "procs/gateway/json/write.h"
#include "procs/gateway/request/params.h"

/* ---- what a request says --------------------------------------------------------------------- */

static bool write_take_integer(struct request *request, const char *name,
                               const struct body_value *value, int64_t *out)
{
    if (body_integer_text(value, out))
        return true;
    request_refuse_about(request, REPLY_BAD_REQUEST, "'", slice_text(name),
                         "' must be an integer of 64 bits, as a number or a string");
    return false;
}

static bool write_take_count(struct request *request, const struct write_field *field,
                             const struct body_value *body, uint64_t *out)
{
    char range[64];
    const struct body_value *value = body_find(body, field->name);
    *out = body_is(value, BODY_INTEGER) ? (uint64_t)value->integer : UINT64_MAX;
    if (*out >= field->least && *out <= field->most)
        return true;
    if (params_refuse_quoted(request, value, field->name, "a number"))
        return false;
    snprintf(range, sizeof(range), "' must be an integer from %llu to %llu",
             (unsigned long long)field->least, (unsigned long long)field->most);
    request_refuse_about(request, REPLY_BAD_REQUEST, "'", slice_text(field->name), range);
    return false;
}

static bool write_take_seconds(struct request *request, const struct write_field *field,
                               const struct body_value *body, uint64_t *out_ms)
{
    const struct params_seconds wanted = {.name = field->name,
                                          .limit = "the limit",
                                          .least_ms = field->least,
                                          .max_ms = field->most,
                                          .too_long = REPLY_BAD_REQUEST};
    return params_seconds(request, body, &wanted, out_ms);
}

static bool write_take_ttl(struct request *request, const struct write_field *field,
                           const struct body_value *body, uint64_t *out_ms)
{
    const struct params_seconds wanted = {.name = field->name,
                                          .limit = "cache.maxTTL",
                                          .least_ms = 1,
                                          .max_ms =
                                              request->shared->process->config.cache.max_ttl_ms,
                                          .too_long = REPLY_TTL_TOO_LONG};
    return params_seconds(request, body, &wanted, out_ms);
}

/* What a missing field means. The command is all zero before. */
static void write_take_default(const struct request *request, const struct write_field *field,
                               void *out)
{
    switch (field->kind) {
    case WRITE_KEY:
    case WRITE_STRING:
    case WRITE_VALUE:
        break;
    case WRITE_FLAG:
        *(bool *)out = field->otherwise != 0;
        break;
    case WRITE_TTL:
        *(uint64_t *)out = request->shared->process->config.cache.default_ttl_ms;
        break;
    default:
        *(int64_t *)out = field->otherwise;
    }
}

static bool write_take_field(struct request *request, const struct write_field *field,
                             const struct body_value *body, void *out)
{
    if (body_find(body, field->name) == NULL) {
        if (field->is_optional)
            write_take_default(request, field, out);
        else
            request_refuse_about(request, REPLY_BAD_REQUEST, "'", slice_text(field->name),
                                 "' is missing");
        return field->is_optional;
    }
    switch (field->kind) {
    case WRITE_KEY:
        return params_key(request, body, field->name, out);
    case WRITE_STRING:
        return params_string(request, body, field->name, out);
    case WRITE_VALUE:
        return params_value(request, body, field->name, out);
    case WRITE_INTEGER:
        return write_take_integer(request, field->name, body_find(body, field->name), out);
    case WRITE_FLAG:
        return params_bool(request, body, field->name, out);
    case WRITE_SECONDS:
        return write_take_seconds(request, field, body, out);
    case WRITE_COUNT:
        return write_take_count(request, field, body, out);
    default:
        CHECK(field->kind == WRITE_TTL);
        return write_take_ttl(request, field, body, out);
    }
}

uint64_t write_cache_limit(const struct request_shared *shared)
{
    uint64_t limit_bytes = shared->process->config.cache.max_bytes;
    uint64_t here_bytes = board_node_limit(shared->board);
    uint64_t there_bytes = board_cluster_limit(shared->board);

    limit_bytes = here_bytes < limit_bytes ? here_bytes : limit_bytes;
    return there_bytes < limit_bytes ? there_bytes : limit_bytes;
}

bool write_take_fields(struct request *request, const struct route *route, struct command *command)
{
    const struct body_value *body = params_object(request);
    *command = (struct command){.operation = route->command, .scope = request->who.scope};
    command->limit_bytes = route->worker == PROC_CACHEQ
                               ? write_cache_limit(request->shared)
                               : request->shared->process->config.limits.max_value_bytes;
    for (const struct write_field *field = route->fields; field->name != NULL; field++) {
        if (!write_take_field(request, field, body, (char *)command + field->place))
            return false;
    }
    return true;
}

bool write_take(struct request *request, struct command *command)
{
    const struct body_value *body;
    if (!params_body(request, REPLY_BAD_REQUEST, &body) ||
        !write_take_fields(request, request->route, command) ||
        !request_check_dead(request, command->key) || !request_check_dead(request, command->dead))
        return false;
    if (request->call == NULL || command->wait_ms == 0)
        return true;
    request_refuse(request, REPLY_BAD_REQUEST, "'wait' must be 0: a transaction cannot wait");
    return false;
}

/* ---- to the log and back --------------------------------------------------------------------- */

void write_propose(struct request *request, const struct command *command)
{
    request->write.key = command->key;
    request_need_level(request, command_level((int)command->operation));
    if (command_pack(request_command(request), command) == 0)
        request_propose(request, request->route->worker);
    else
        request_refuse(request, REPLY_PAYLOAD_TOO_LARGE, "the request is too large");
}

void write_call(struct request *request)
{
    struct command command;
    if (write_take(request, &command))
        write_propose(request, &command);
}

void write_say_index(const struct request *request, struct buf *out, uint64_t index)
{
    if (request->call == NULL)
        json_put_uint(out, "index", index);
}

/* A detail is no longer than a body was, and an answer may be several times as long. */
void write_answer(struct request *request, const struct inflight_outcome *outcome)
{
    static const struct write_answer_field index[] = {{"index", WRITE_SAYS_INDEX}, {0}};
    const struct write_answer_field *first = request->route->says;
    struct buf *out = request_answer(request);
    first = first->name != NULL ? first : index;
    json_begin(out);
    for (const struct write_answer_field *field = first; field->name != NULL; field++) {
        if (field->says == WRITE_SAYS_INDEX)
            write_say_index(request, out, outcome->index);
        else if (field->says == WRITE_SAYS_KEY)
            json_put_string(out, field->name, request->write.key);
        else if (field->says == WRITE_SAYS_NUMBER)
            json_put_raw(out, field->name, outcome->detail);
        else
            json_put_value(out, field->name, outcome->detail);
    }
    CHECK(json_end(out) == 0);
    request_reply(request);
}
