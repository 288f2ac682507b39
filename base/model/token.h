/* token.h - secrets and the tokens derived from them (their use: docs/reference/http.md, "Tokens").
 *
 * The root token is the base64 (standard alphabet, padded) of the 64 lower-case hex characters of
 * SHA-256(instanceSecret). An API key is "insi_" and 32 random bytes in unpadded base64url; only
 * its SHA-256 is stored. This module never logs.
 */
#ifndef INSI_BASE_TOKEN_H
#define INSI_BASE_TOKEN_H

#include <stdint.h>

#include "base/bytes.h"
#include "base/hash.h"

#define SCOPE_BYTES 16
#define TOKEN_ROOT_BYTES 89   /* 88 characters and a NUL */
#define TOKEN_APIKEY_BYTES 49 /* "insi_", 43 characters and a NUL */

struct scope {
    uint8_t id[SCOPE_BYTES];
};

/* An id names an API key, and is no secret. It is the beginning of the key's hash, so every key has
 * one, whichever release stored it. As text it is "key_" and 24 hex digits. */
#define TOKEN_ID_BYTES 12
#define TOKEN_ID_TEXT_BYTES 29
struct token_id {
    uint8_t bytes[TOKEN_ID_BYTES];
};

struct token_id token_id_of(const void *hash);
struct token_id token_id_named(struct slice text); /* takes an id, or the key itself */
bool token_id_parse(struct slice text, struct token_id *out);
void token_id_format(struct token_id id, char out[TOKEN_ID_TEXT_BYTES]);
bool token_id_equal(const struct token_id *a, const struct token_id *b);
bool token_id_is_set(const struct token_id *id); /* not all zero */

/* Returns a number that tells tokens apart, also those that share the id of one API key. */
static inline uint64_t token_hash_number(const uint8_t hash[SHA256_BYTES])
{
    return bytes_get_u64(hash) ^ bytes_get_u64(hash + SHA256_BYTES - sizeof(uint64_t));
}

/* The rights of an API key. The numbers are stored. */
enum token_right {
    TOKEN_READ = 1,
    TOKEN_WRITE = 2,
    TOKEN_PUBLISH = 4,
    TOKEN_SUBSCRIBE = 8,
    TOKEN_ALL_RIGHTS = 15
};
const char *token_right_name(unsigned rights); /* name of the lowest bit: "read" */

/* Fills out with random bytes from the kernel; aborts if the kernel cannot provide them. */
void token_random(void *out, size_t len);

void token_root(struct slice instance_secret, char out[TOKEN_ROOT_BYTES]);
/* The root token before its base64, which the first clients of the Go INSI send. */
void token_root_hex(struct slice instance_secret, char out[2 * SHA256_BYTES + 1]);
void token_root_scope(struct slice root_prefix, struct scope *out); /* first 16 bytes of SHA-256 */
void token_apikey_new(char out[TOKEN_APIKEY_BYTES]);
void token_apikey_hash(struct slice key, uint8_t out[SHA256_BYTES]);

/* Creates a secret for configuration files: 32 random bytes in unpadded base64url. */
#define TOKEN_SECRET_BYTES 44
void token_secret_new(char out[TOKEN_SECRET_BYTES]);

#endif
