/* api_keys.c - creates and ends API keys and their aliases. A key is shown once, in the answer that
 * made it; what travels further and what is stored is its hash. */
#include <string.h>

#include "ipc/command.h"
#include "procs/gateway/api/handlers.h"
#include "procs/gateway/api/key_fields.h"
#include "procs/gateway/json/write.h"
#include "procs/gateway/request/params.h"
#include "shm/apikeys.h"

struct admin_new_key { /* between the request and its result */
    struct slice name; /* in the body */
    char key[TOKEN_APIKEY_BYTES];
    uint8_t hash[SHA256_BYTES];
};

/* ---- new keys -------------------------------------------------------------------------------- */

static void admin_propose_key(struct request *request, struct command *command)
{
    struct admin_new_key *fresh = h2o_mem_alloc_pool(&request->http->pool, sizeof(*fresh));
    token_apikey_new(fresh->key);
    token_apikey_hash(slice_text(fresh->key), fresh->hash);
    command->apikey_hash = slice_of(fresh->hash, SHA256_BYTES);
    command->created_ms = board_date_ms(request->shared->board);
    fresh->name = command->name;
    request->own = fresh;
    write_propose(request, command);
}

/* Ends an answer that has begun in out. name: of the member that shows the key. */
static void admin_show_key(struct request *request, struct buf *out, const char *name,
                           uint64_t index)
{
    struct admin_new_key *fresh = request->own;
    char id[TOKEN_ID_TEXT_BYTES];
    token_id_format(token_id_of(fresh->hash), id);
    json_put_text(out, name, fresh->key);
    json_put_uint(out, "index", index);
    json_put_text(out, "id", id);
    json_end(out);
    request_reply(request);
    explicit_bzero(fresh->key, sizeof(fresh->key));
}

/* A plain key keeps the command of level 0, so it can be created during an upgrade. */
void call_admin_create(struct request *request)
{
    struct command command = {0};
    const struct body_value *body;
    if (!params_body(request, REPLY_BAD_REQUEST, &body) ||
        !key_fields_take_new(request, body, &command))
        return;
    bool is_plain = command.target.len == 0 && command.withheld == 0 && command.prefix.len == 0 &&
                    command.lifetime_ms == 0;
    command.operation = is_plain ? COMMAND_APIKEY_CREATE : COMMAND_APIKEY_ADD;
    token_random(&command.scope, sizeof(command.scope));
    admin_propose_key(request, &command);
}

void call_admin_created(struct request *request, const struct inflight_outcome *outcome)
{
    const struct admin_new_key *fresh = request->own;
    struct buf *out = request_answer(request);
    json_begin(out);
    json_put_string(out, "key_name", fresh->name);
    admin_show_key(request, out, "key", outcome->index);
}

/* ---- revoke and delete ----------------------------------------------------------------------- */

void call_admin_revoke(struct request *request)
{
    struct command command = {.operation = COMMAND_APIKEY_REVOKE};
    const struct body_value *body;
    if (params_body(request, REPLY_BAD_REQUEST, &body) &&
        key_fields_take_target(request, body, false, &command))
        write_propose(request, &command);
}

void call_admin_delete(struct request *request)
{
    struct command command = {0};
    const struct body_value *body;
    if (!params_body(request, REPLY_BAD_REQUEST, &body) ||
        !key_fields_take_target(request, body, true, &command))
        return;
    if (body_find(body, "data") != NULL && !params_bool(request, body, "data", &command.is_forced))
        return;
    if (body_is(body_find(body, "data"), BODY_FALSE)) {
        request_refuse(request, REPLY_BAD_REQUEST,
                       "'data' cannot be false: to keep the data, use /admin/api/revoke");
        return;
    }
    bool is_plain = command.apikey_hash.len > 0 && !command.is_forced;
    command.operation = is_plain ? COMMAND_APIKEY_DELETE : COMMAND_APIKEY_REMOVE;
    write_propose(request, &command);
}

/* ---- aliases --------------------------------------------------------------------------------- */

void call_alias_create(struct request *request)
{
    struct command command = {.operation = COMMAND_APIKEY_ALIAS,
                              .target = slice_of(request->token_hash, TOKEN_ID_BYTES)};
    admin_propose_key(request, &command);
}

void call_alias_created(struct request *request, const struct inflight_outcome *outcome)
{
    struct buf *out = request_answer(request);
    json_begin(out);
    admin_show_key(request, out, "alias", outcome->index);
}

void api_keys_put_aliases(struct buf *out, const struct apikey_aliases *aliases)
{
    json_open_array(out, "aliases");
    for (unsigned i = 0; i < aliases->count; i++) {
        char id[TOKEN_ID_TEXT_BYTES];
        token_id_format(aliases->ids[i], id);
        json_put_text(out, NULL, id);
    }
    json_close_array(out);
}

int call_alias_list(struct request *request, struct map *map, MDB_txn *txn)
{
    const struct token_id own = token_id_of(request->token_hash);
    struct apikey_aliases aliases;
    int error = apikey_aliases(txn, map_database(map, MAP_SCOPE_APIKEYS), &request->who.scope, &own,
                               &aliases);
    if (error != 0)
        return error;
    struct buf *out = request_answer(request);
    json_begin(out);
    api_keys_put_aliases(out, &aliases);
    json_end(out);
    request_reply(request);
    return 0;
}

void call_alias_delete(struct request *request)
{
    const struct body_value *body;
    struct slice text;
    if (!params_body(request, REPLY_BAD_REQUEST, &body))
        return;
    if (!body_text(body_find(body, "alias"), &text) || text.len == 0) {
        request_refuse(request, REPLY_BAD_REQUEST, "'alias' must be an alias or its id");
        return;
    }
    const struct token_id id = token_id_named(text);
    const struct command command = {.operation = COMMAND_APIKEY_REVOKE,
                                    .target = slice_of(&id, TOKEN_ID_BYTES),
                                    .parent = slice_of(request->token_hash, TOKEN_ID_BYTES)};
    write_propose(request, &command);
}
