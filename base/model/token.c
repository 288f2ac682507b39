/* token.c - derives, generates and checks tokens. */
#include "base/model/token.h"

#include <openssl/evp.h>
#include <string.h>
#include <sys/random.h>

#include "base/base64.h"
#include "base/check.h"

#define TOKEN_APIKEY_PREFIX "insi_"
#define TOKEN_ID_PREFIX "key_"
#define TOKEN_RANDOM_BYTES 32

struct token_id token_id_of(const void *hash)
{
    struct token_id id;
    memcpy(id.bytes, hash, TOKEN_ID_BYTES);
    return id;
}

struct token_id token_id_named(struct slice text)
{
    uint8_t hash[SHA256_BYTES];
    struct token_id id;
    if (token_id_parse(text, &id))
        return id;
    token_apikey_hash(text, hash);
    return token_id_of(hash);
}

bool token_id_parse(struct slice text, struct token_id *out)
{
    const struct slice prefix = slice_text(TOKEN_ID_PREFIX);
    return slice_begins_with(text, prefix) &&
           hash_parse_hex(slice_of((const char *)text.data + prefix.len, text.len - prefix.len),
                          out, TOKEN_ID_BYTES);
}

void token_id_format(struct token_id id, char out[TOKEN_ID_TEXT_BYTES])
{
    hash_hex(id.bytes, TOKEN_ID_BYTES, stpcpy(out, TOKEN_ID_PREFIX));
}

bool token_id_equal(const struct token_id *a, const struct token_id *b)
{
    return memcmp(a->bytes, b->bytes, TOKEN_ID_BYTES) == 0;
}

bool token_id_is_set(const struct token_id *id)
{
    static const struct token_id none;
    return !token_id_equal(id, &none);
}

const char *token_right_name(unsigned rights)
{
    if (rights & TOKEN_READ)
        return "read";
    if (rights & TOKEN_WRITE)
        return "write";
    return rights & TOKEN_PUBLISH ? "publish" : "subscribe";
}

void token_random(void *out, size_t len)
{
    uint8_t *at = out;
    while (len > 0) {
        size_t part = len > 256 ? 256 : len; /* up to this size getrandom is never interrupted */
        CHECK(getrandom(at, part, 0) == (ssize_t)part);
        at += part;
        len -= part;
    }
}

void token_root_hex(struct slice instance_secret, char out[2 * SHA256_BYTES + 1])
{
    uint8_t digest[SHA256_BYTES];
    hash_sha256(instance_secret, digest);
    hash_hex(digest, sizeof(digest), out);
}

void token_root(struct slice instance_secret, char out[TOKEN_ROOT_BYTES])
{
    char hex[2 * SHA256_BYTES + 1];
    token_root_hex(instance_secret, hex);
    int len = EVP_EncodeBlock((unsigned char *)out, (const unsigned char *)hex, 2 * SHA256_BYTES);
    CHECK(len == TOKEN_ROOT_BYTES - 1);
}

void token_root_scope(struct slice root_prefix, struct scope *out)
{
    uint8_t digest[SHA256_BYTES];
    hash_sha256(root_prefix, digest);
    memcpy(out->id, digest, SCOPE_BYTES);
}

/* Writes 32 random bytes as 43 characters of unpadded base64url and a NUL. */
static void token_random_text(char out[TOKEN_SECRET_BYTES])
{
    uint8_t random[TOKEN_RANDOM_BYTES];
    char text[TOKEN_SECRET_BYTES + 1]; /* padded base64 and a NUL */
    token_random(random, sizeof(random));
    CHECK(base64_url_encode(slice_of(random, sizeof(random)), text) == TOKEN_SECRET_BYTES - 1);
    memcpy(out, text, TOKEN_SECRET_BYTES);
    explicit_bzero(random, sizeof(random));
    explicit_bzero(text, sizeof(text));
}

void token_apikey_new(char out[TOKEN_APIKEY_BYTES])
{
    struct slice prefix = slice_text(TOKEN_APIKEY_PREFIX);
    memcpy(out, prefix.data, prefix.len);
    token_random_text(out + prefix.len);
}

void token_apikey_hash(struct slice key, uint8_t out[SHA256_BYTES])
{
    hash_sha256(key, out);
}

void token_secret_new(char out[TOKEN_SECRET_BYTES])
{
    token_random_text(out);
}
