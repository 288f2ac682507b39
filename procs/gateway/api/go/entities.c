/* entities.c - calls of the Go INSI about entities. An entity is an API key with its aliases and
 * the limits of its scope.
 *
 * The first step of each call reads the body. Before each later step, the row's read() fills
 * entities from the maps. It may run again if the lease changes, so only handle() advances. */
#include "base/error.h"
#include "procs/gateway/api/api_keys.h"
#include "procs/gateway/api/handlers.h"
#include "procs/gateway/api/limits.h"
#include "procs/gateway/json/write.h"
#include "procs/gateway/request/params.h"
#include "shm/records/apikeys.h"

#define GO_STEP_KEYS 256               /* keys that a step of the list may pass */
#define GO_STEP_ENTITIES 16            /* entities that a step may show */
#define GO_ENTITY_BYTES ((size_t)8192) /* more than the JSON of one takes */

struct go_entity {
    struct token_id id; /* not set for the root token */
    struct apikey_aliases aliases;
    struct limits_account account;
};

/* An alias stands for its key. */
static int go_entity_fill(struct go_entity *entity, const struct apikey_view *key,
                          const struct map *map, MDB_txn *txn)
{
    entity->id = token_id_is_set(&key->parent) ? key->parent : key->id;
    entity->account = (struct limits_account){.scope = key->scope};
    return apikey_aliases(txn, map_database(map, MAP_SCOPE_APIKEYS), &key->scope, &entity->id,
                          &entity->aliases);
}

static void go_entity_put(struct buf *out, const char *name, const struct request *request,
                          struct go_entity *entity)
{
    char id[TOKEN_ID_TEXT_BYTES] = "root";
    if (token_id_is_set(&entity->id))
        token_id_format(entity->id, id);
    json_open_object(out, name);
    json_put_text(out, "root_api_key", id);
    json_put_text(out, "key_uuid", id);
    api_keys_put_aliases(out, &entity->aliases);
    json_put_hex(out, "data_scope_uuid", entity->account.scope.id, SCOPE_BYTES);
    json_open_object(out, "usage");
    limits_put_account(out, request, &entity->account);
    json_close_object(out);
    json_close_object(out);
}

/* ---- one entity ---- */

struct go_search {
    struct token_id named;
    bool is_root;
    struct go_entity entity;
    uint8_t wanted[COMMAND_LIMITS_BYTES]; /* the limits for /admin/limits/set */
};

/* Returns the search for the key in this member of the body, once it has found its entity. Until
 * then the request needs another step, or has a refusal. */
static struct go_search *go_search_for(struct request *request, const char *name)
{
    const struct json_value *body;
    struct slice text;
    uint8_t hash[SHA256_BYTES];
    if (request->own != NULL)
        return request->own;
    if (!params_body(request, REPLY_BAD_REQUEST, &body))
        return NULL;
    if (!json_text(json_find(body, name), &text) || text.len == 0) {
        request_refuse_about(request, REPLY_BAD_REQUEST, "'", slice_text(name),
                             "' must be an API key or its id");
        return NULL;
    }
    token_apikey_hash(text, hash);
    struct go_search *search = http_alloc(request->http, sizeof(*search));
    *search = (struct go_search){.named = token_id_named(text),
                                 .is_root = auth_is_root(&request->shared->auth, hash)};
    request->own = search;
    request_again(request);
    return NULL;
}

static int go_search_key(struct request *request, const struct map *map, MDB_txn *txn)
{
    struct go_search *search = request->own;
    struct apikey_view key;
    if (search->is_root) {
        search->entity = (struct go_entity){.account.scope = request->shared->auth.root_scope};
        return 0;
    }
    int error = apikey_find_id(txn, map_database(map, MAP_APIKEYS), &search->named, &key);
    error = error != 0 ? error : apikey_check_scope(map, txn, &key.scope);
    return error != 0 ? error : go_entity_fill(&search->entity, &key, map, txn);
}

int call_go_find(struct request *request, struct map *map, MDB_txn *txn)
{
    struct go_search *search = request->own;
    if (search == NULL)
        return 0;
    int error = map_kind(map) == MAP_VALUES ? go_search_key(request, map, txn) : 0;
    if (error != E_NOT_FOUND)
        return error != 0 ? error : limits_add_map(&search->entity.account, map, txn);
    request_refuse(request, REPLY_API_KEY_NOT_FOUND, "no such API key");
    return 0;
}

void call_go_limits_set(struct request *request)
{
    struct go_search *search = go_search_for(request, "api_key");
    if (search == NULL)
        return;
    if (search->is_root)
        request_refuse(request, REPLY_BAD_REQUEST, "the root token cannot have limits");
    else if (go_limits_take(request, request_object(request), search->wanted))
        limits_propose(request, &search->entity.account.scope, search->wanted, NULL);
}

void call_go_limits_get(struct request *request)
{
    struct go_search *search = go_search_for(request, "api_key");
    if (search == NULL)
        return;
    limits_answer(request, &search->entity.account);
}

static void go_entity_show(struct request *request, const char *name)
{
    struct go_search *search = go_search_for(request, name);
    if (search == NULL)
        return;
    struct buf *out = response_begin(request);
    json_begin(out);
    go_entity_put(out, "entity", request, &search->entity);
    json_end(out);
    response_ok(request);
}

void call_go_entity(struct request *request)
{
    go_entity_show(request, "root_api_key");
}

void call_go_entity_by_alias(struct request *request)
{
    go_entity_show(request, "alias");
}

/* ---- the list ---- */

struct go_walk {
    struct apikey_place place; /* the last one that was passed */
    uint64_t to_skip, to_show;
};

struct go_list {
    struct go_walk before, after; /* the walk before and after this step */
    struct go_entity entities[GO_STEP_ENTITIES];
    unsigned count;
    struct buf out;
};

static bool go_list_take_count(struct request *request, const char *name, uint64_t *out)
{
    const struct json_value *value = json_find(request_object(request), name);
    if (value != NULL && (!json_is(value, JSON_KIND_INTEGER) || value->integer < 0)) {
        request_refuse_about(request, REPLY_BAD_REQUEST, "'", slice_text(name),
                             "' must be a whole number from 0");
        return false;
    }
    *out = value != NULL ? (uint64_t)value->integer : 0;
    return true;
}

static void go_list_fini(void *memory)
{
    struct go_list *list = memory;
    buf_fini(&list->out);
}

static void go_list_begin(struct request *request)
{
    const struct json_value *body;
    uint64_t offset, limit;
    if (!params_body(request, REPLY_BAD_REQUEST, &body) ||
        !go_list_take_count(request, "offset", &offset) ||
        !go_list_take_count(request, "limit", &limit))
        return;
    struct go_list *list = http_alloc_with_fini(request->http, sizeof(*list), go_list_fini);
    list->before = (struct go_walk){.to_skip = offset, .to_show = limit > 0 ? limit : UINT64_MAX};
    buf_init(&list->out, request->shared->answer.max);
    json_begin(&list->out);
    json_open_array(&list->out, "entities");
    request->own = list;
    request_again(request);
}

/* Passes one place. Aliases and scopes without keys have places, but are not entities. */
static int go_list_advance(struct go_list *list, const struct map *map, MDB_txn *txn)
{
    struct go_walk *walk = &list->after;
    struct apikey_view key;
    int error = apikey_next_place(map, txn, &walk->place);
    if (error == E_NOT_FOUND)
        walk->to_show = 0;
    error = error != 0 ? error : apikey_find_place(map, txn, &walk->place, &key);
    if (error != 0)
        return error == E_NOT_FOUND ? 0 : error;
    if (!token_id_is_set(&key.id) || token_id_is_set(&key.parent))
        return 0;
    if (walk->to_skip > 0) {
        walk->to_skip--;
        return 0;
    }
    walk->to_show--;
    return go_entity_fill(&list->entities[list->count++], &key, map, txn);
}

static int go_list_gather(struct request *request, const struct map *map, MDB_txn *txn)
{
    struct go_list *list = request->own;
    bool are_indexed;
    list->after = list->before;
    list->count = 0;
    int error = apikey_all_are_indexed(txn, map_database(map, MAP_APIKEYS),
                                       map_database(map, MAP_SCOPE_APIKEYS), &are_indexed);
    if (error == 0 && !are_indexed) {
        request_refuse(request, REPLY_UPGRADE_PENDING,
                       "the API keys are not indexed yet; finish the upgrade, and try again");
        return 0;
    }
    for (unsigned i = 0; error == 0 && i < GO_STEP_KEYS; i++) {
        if (list->count == GO_STEP_ENTITIES || list->after.to_show == 0)
            break;
        error = go_list_advance(list, map, txn);
    }
    return error;
}

int call_go_find_entities(struct request *request, struct map *map, MDB_txn *txn)
{
    struct go_list *list = request->own;
    if (list == NULL)
        return 0;
    int error = map_kind(map) == MAP_VALUES ? go_list_gather(request, map, txn) : 0;
    for (unsigned i = 0; error == 0 && i < list->count; i++)
        error = limits_add_map(&list->entities[i].account, map, txn);
    return error;
}

static void go_list_continue(struct request *request, struct go_list *list)
{
    for (unsigned i = 0; i < list->count; i++)
        go_entity_put(&list->out, NULL, request, &list->entities[i]);
    list->before = list->after;
    if (list->after.to_show == 0) {
        json_close_array(&list->out);
        json_end(&list->out);
        response_ok_with(request, &list->out);
    } else if (list->out.len + GO_STEP_ENTITIES * GO_ENTITY_BYTES > list->out.max) {
        request_refuse(request, REPLY_BAD_REQUEST, "the list is too long; use a smaller 'limit'");
    } else {
        request_again(request);
    }
}

void call_go_entities(struct request *request)
{
    if (request->own == NULL)
        go_list_begin(request);
    else
        go_list_continue(request, request->own);
}
