/* idempotency_key.c - takes the header, and hashes it and the body for the worker. */
#include "procs/gateway/request/idempotency_key.h"

#include <string.h>

#include "base/check.h"
#include "base/error.h"
#include "procs/gateway/request/answer.h"

#define IDEMPOTENCY_KEY_HEADER "idempotency-key"
#define IDEMPOTENCY_KEY_BYTES 128

/* Admin calls, PUT and DELETE take no key, and ignore the header like any other. */
static bool idempotency_key_is_taken_by(const struct route *route)
{
    return route_writes_data(route) && !route_has(route, ROUTE_KEY_IN_PATH) &&
           !route_has(route, ROUTE_STREAMS_BODY);
}

static bool idempotency_key_is_valid(struct slice key)
{
    return key.len >= 1 && key.len <= IDEMPOTENCY_KEY_BYTES && slice_is_printable(key);
}

/* The same body with another condition in a header is another write, too. */
static uint64_t idempotency_key_hash_body(const h2o_req_t *http)
{
    uint64_t hash = hash_crc64(http->entity.len, http->entity.base, http->entity.len);
    for (size_t i = 0; i < http->headers.size; i++) {
        const h2o_header_t *header = &http->headers.entries[i];
        if (header->name != &H2O_TOKEN_IF_MATCH->buf &&
            header->name != &H2O_TOKEN_IF_NONE_MATCH->buf)
            continue;
        hash = hash_crc64(hash, header->name->base, header->name->len);
        hash = hash_crc64(hash, header->value.base, header->value.len);
    }
    return hash;
}

bool idempotency_key_take(struct request *request)
{
    const h2o_headers_t *headers = &request->http->headers;
    struct slice text = slice_of(NULL, 0);
    unsigned count = 0;
    if (!idempotency_key_is_taken_by(request->route))
        return true;
    for (size_t i = 0; i < headers->size; i++) {
        const h2o_header_t *header = &headers->entries[i];
        if (!h2o_memis(header->name->base, header->name->len, H2O_STRLIT(IDEMPOTENCY_KEY_HEADER)))
            continue;
        text = slice_of(header->value.base, header->value.len);
        count++;
    }
    if (count == 0)
        return true;
    if (count > 1 || !idempotency_key_is_valid(text)) {
        request_refuse(request, REPLY_BAD_REQUEST,
                       "Idempotency-Key must be one header of 1 to 128 printable characters");
        return false;
    }
    request->idempotency_key =
        h2o_mem_alloc_pool(&request->http->pool, sizeof(struct idempotency_key));
    *request->idempotency_key =
        (struct idempotency_key){text, idempotency_key_hash_body(request->http)};
    return true;
}

/* The hash covers scope and path, so the same key means another write in another place. The path
 * ends with a NUL, so no path and key look like another pair.
 *
 * It also covers the restrictions of an API key. Only a checksum compares the bodies, so an API
 * key could otherwise get the answer to a request that it may not make. */
void idempotency_key_hash(const struct request *request, uint8_t out[IDEMPOTENCY_HASH_BYTES])
{
    const struct slice text = request->idempotency_key->text;
    uint8_t bytes[SCOPE_BYTES + 64 + IDEMPOTENCY_KEY_BYTES + 2 + LIMIT_KEY_BYTES],
        hash[SHA256_BYTES];
    size_t path_len = strlen(request->route->path) + 1, len = SCOPE_BYTES;
    CHECK(path_len <= 64);
    memcpy(bytes, request->who.scope.id, SCOPE_BYTES);
    memcpy(bytes + len, request->route->path, path_len);
    len += path_len;
    memcpy(bytes + len, text.data, text.len);
    len += text.len;
    if (request->who.rights != TOKEN_ALL_RIGHTS || request->who.prefix_len > 0) {
        bytes[len++] = '\0';
        bytes[len++] = (uint8_t)request->who.rights;
        memcpy(bytes + len, request->who.prefix, request->who.prefix_len);
        len += request->who.prefix_len;
    }
    hash_sha256(slice_of(bytes, len), hash);
    memcpy(out, hash, IDEMPOTENCY_HASH_BYTES);
}

void idempotency_key_pack(const struct request *request, struct pack *pack)
{
    uint8_t hash[IDEMPOTENCY_HASH_BYTES];
    if (request->idempotency_key == NULL)
        return;
    idempotency_key_hash(request, hash);
    const struct command command = {
        .operation = COMMAND_IDEMPOTENT,
        .idempotency_hash = slice_of(hash, IDEMPOTENCY_HASH_BYTES),
        .body_hash = request->idempotency_key->body_hash,
        .max_idempotency_keys = request->shared->process->config.limits.max_idempotency_keys};
    CHECK(command_pack(pack, &command) == 0);
}

bool idempotency_key_take_replay(const struct inflight_outcome *outcome,
                                 struct inflight_outcome *first, uint64_t *age_ms)
{
    struct replay replay;
    *first = *outcome;
    if (outcome->error != E_REPLAYED || replay_decode(&replay, outcome->detail) != 0)
        return false;
    *first = (struct inflight_outcome){replay.error, replay.index, replay.detail, NULL};
    *age_ms = replay.age_ms;
    return true;
}
