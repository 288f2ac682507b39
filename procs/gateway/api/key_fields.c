/* key_fields.c - see key_fields.h. */
#include "procs/gateway/api/key_fields.h"

#include <string.h>

#include "procs/gateway/request/answer.h"
#include "procs/gateway/request/params.h"
#include "procs/gateway/request/unknown_fields.h"

static bool key_fields_refuse(struct request *request, const char *message)
{
    request_refuse(request, REPLY_BAD_REQUEST, message);
    return false;
}

/* ---- a key or scope that exists -------------------------------------------------------------- */

static bool key_fields_parse_id(struct request *request, const struct body_value *value,
                                struct slice *out)
{
    struct token_id *id = h2o_mem_alloc_pool(&request->http->pool, sizeof(*id));
    struct slice text;
    *out = slice_of(id, sizeof(*id));
    return body_text(value, &text) && token_id_parse(text, id);
}

static bool key_fields_parse_scope(struct request *request, const struct body_value *value,
                                   struct slice *out)
{
    struct scope *scope = h2o_mem_alloc_pool(&request->http->pool, sizeof(*scope));
    struct slice text;
    *out = slice_of(scope, sizeof(*scope));
    return body_text(value, &text) && hash_parse_hex(text, scope, sizeof(*scope));
}

static bool key_fields_take_key(struct request *request, const struct body_value *value,
                                struct command *command)
{
    uint8_t *hash = h2o_mem_alloc_pool(&request->http->pool, SHA256_BYTES);
    struct slice text;
    if (!body_text(value, &text) || text.len == 0)
        return key_fields_refuse(request, "'key' must be the API key, or 'id' its id");
    token_apikey_hash(text, hash);
    command->apikey_hash = slice_of(hash, SHA256_BYTES);
    command->target = slice_of(hash, TOKEN_ID_BYTES);
    return true;
}

/* A client may send back the whole answer that created the key, so "key" and "id" may agree. */
bool key_fields_take_target(struct request *request, const struct body_value *body,
                            bool may_be_scope, struct command *command)
{
    const struct body_value *key = body_find(body, "key"), *id = body_find(body, "id");
    const struct body_value *scope = may_be_scope ? body_find(body, "scope") : NULL;
    if (key == NULL && id == NULL && scope != NULL)
        return key_fields_parse_scope(request, scope, &command->target) ||
               key_fields_refuse(request, "'scope' must be 32 hex digits, as in /admin/api/list");
    if (id == NULL)
        return key_fields_take_key(request, key, command);
    if (!key_fields_parse_id(request, id, &command->target))
        return key_fields_refuse(request, "'id' must be 'key_' and 24 hex digits");
    const struct slice named = command->target;
    if (key != NULL && !key_fields_take_key(request, key, command))
        return false;
    return slice_equal(named, command->target) ||
           key_fields_refuse(request, "'key' and 'id' name different API keys");
}

/* ---- a new key ------------------------------------------------------------------------------- */

static bool key_fields_take_name(struct request *request, const struct body_value *value,
                                 struct slice *name)
{
    if (!body_text(value, name) || name->len == 0)
        return key_fields_refuse(request, "'key_name' must be a string and not empty");
    if (name->len > LIMIT_APIKEY_NAME_BYTES)
        return key_fields_refuse(request, "'key_name' is longer than 128 bytes");
    if (memchr(name->data, '\0', name->len) != NULL)
        return key_fields_refuse(request, "'key_name' contains a NUL byte");
    return true;
}

bool key_fields_take_scope(struct request *request, const struct body_value *value,
                           struct slice *target)
{
    return value == NULL || key_fields_parse_id(request, value, target) ||
           key_fields_parse_scope(request, value, target) ||
           key_fields_refuse(request,
                             "'scope' must be an 'id' or a 'scope' that /admin/api/list shows");
}

/* 0: the item is not the name of a right. */
static unsigned key_fields_parse_right(const struct body_value *item)
{
    struct slice text;
    if (!body_text(item, &text))
        return 0;
    for (unsigned right = 1; right <= TOKEN_ALL_RIGHTS; right <<= 1) {
        if (slice_equal(text, slice_text(token_right_name(right))))
            return right;
    }
    return 0;
}

static bool key_fields_take_rights(struct request *request, const struct body_value *body,
                                   uint64_t *withheld)
{
    if (body_find(body, "rights") == NULL)
        return true;
    const struct body_value *array = params_array(request, body, "rights");
    if (array == NULL)
        return false;
    *withheld = TOKEN_ALL_RIGHTS;
    const struct body_value *end = body_next(array);
    for (const struct body_value *item = body_first(array); item < end; item = body_next(item)) {
        unsigned right = key_fields_parse_right(item);
        if (right == 0)
            return key_fields_refuse(
                request, "'rights' may contain only 'read', 'write', 'publish' and 'subscribe'");
        *withheld &= ~right;
    }
    return true;
}

static bool key_fields_take_prefix(struct request *request, const struct body_value *body,
                                   struct slice *prefix)
{
    if (body_find(body, "prefix") == NULL)
        return true;
    if (!params_key(request, body, "prefix", prefix))
        return false;
    return ((const char *)prefix->data)[prefix->len - 1] != '*' ||
           key_fields_refuse(request, "'prefix' is not a pattern: leave out the '*' at its end");
}

bool key_fields_take_new(struct request *request, const struct body_value *body,
                         struct command *command)
{
    const struct params_seconds life = {"expires_in", "the limit", 1, LIMIT_APIKEY_LIFE_MS,
                                        REPLY_BAD_REQUEST};
    return key_fields_take_name(request, body_find(body, "key_name"), &command->name) &&
           unknown_fields_check_new_key(request, body) &&
           key_fields_take_scope(request, body_find(body, "scope"), &command->target) &&
           key_fields_take_rights(request, body, &command->withheld) &&
           key_fields_take_prefix(request, body, &command->prefix) &&
           (body_find(body, life.name) == NULL ||
            params_seconds(request, body, &life, &command->lifetime_ms));
}
