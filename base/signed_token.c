/* signed_token.c - see signed_token.h. */
#include "base/signed_token.h"

#include "base/base64.h"
#include "base/bytes.h"
#include "base/check.h"
#include "base/topics.h"

#define SIGNED_TOKEN_PREFIX "insi_t1."
#define SIGNED_TOKEN_KEY_LABEL "insi signed token key 1"
#define SIGNED_TOKEN_HEAD_BYTES (TOKEN_ID_BYTES + 8 + 1) /* the claims before the prefix */
#define SIGNED_TOKEN_CLAIMS_BYTES                                                                  \
    (SIGNED_TOKEN_HEAD_BYTES + LIMIT_KEY_BYTES + 1 + LIMIT_TOKEN_TOPICS_BYTES + LIMIT_TOPICS)
#define SIGNED_TOKEN_SEAL_LEN (1 + BASE64_URL_LEN(SHA256_BYTES)) /* the "." and the signature */

struct hash_key *signed_token_key(struct slice instance_secret)
{
    uint8_t bytes[SHA256_BYTES];
    hash_hmac_sha256(instance_secret, slice_text(SIGNED_TOKEN_KEY_LABEL), bytes);
    struct hash_key *key = hash_key_new(slice_of(bytes, sizeof(bytes)));
    explicit_bzero(bytes, sizeof(bytes));
    return key;
}

/* Returns the text that follows `front` in a valid token. */
static struct slice signed_token_seal(struct hash_key *key, struct slice front,
                                      char out[1 + BASE64_LEN(SHA256_BYTES) + 1])
{
    uint8_t signature[SHA256_BYTES];
    hash_key_hmac(key, front, signature);
    out[0] = '.';
    return slice_of(out, 1 + base64_url_encode(slice_of(signature, SHA256_BYTES), out + 1));
}

void signed_token_sign(struct hash_key *key, const struct signed_token *token, struct buf *out)
{
    uint8_t claims[SIGNED_TOKEN_CLAIMS_BYTES], *at = claims + SIGNED_TOKEN_HEAD_BYTES;
    char text[BASE64_LEN(sizeof(claims)) + 1];
    CHECK(SIGNED_TOKEN_HEAD_BYTES + token->prefix.len + 1 + token->topics.len <= sizeof(claims));
    memcpy(claims, &token->apikey, TOKEN_ID_BYTES);
    bytes_put_u64(claims + TOKEN_ID_BYTES, token->deadline_ms);
    at[-1] = (uint8_t)token->rights;
    if (token->prefix.len > 0)
        at = mempcpy(at, token->prefix.data, token->prefix.len);
    *at++ = '\0';
    if (token->topics.len > 0)
        at = mempcpy(at, token->topics.data, token->topics.len);

    const size_t start = out->len;
    buf_append_text(out, SIGNED_TOKEN_PREFIX);
    CHECK(buf_append(out, text, base64_url_encode(slice_of(claims, (size_t)(at - claims)), text)) ==
          0);
    const struct slice seal =
        signed_token_seal(key, slice_of(out->data + start, out->len - start), text);
    CHECK(buf_append(out, seal.data, seal.len) == 0);
}

bool signed_token_is_like(struct slice text)
{
    return slice_begins_with(text, slice_text(SIGNED_TOKEN_PREFIX));
}

static bool signed_token_parse(struct slice claims, struct signed_token *out)
{
    const uint8_t *head = slice_cut(&claims, SIGNED_TOKEN_HEAD_BYTES).data;
    const size_t prefix_len = claims.len > 0 ? strnlen(claims.data, claims.len) : 0;
    if (prefix_len == claims.len || prefix_len > LIMIT_KEY_BYTES)
        return false;
    const struct signed_token token = {
        .apikey = token_id_of(head),
        .deadline_ms = bytes_get_u64(head + TOKEN_ID_BYTES),
        .rights = head[SIGNED_TOKEN_HEAD_BYTES - 1],
        .prefix = slice_of(slice_cut(&claims, prefix_len + 1).data, prefix_len)};
    const unsigned count = topics_count(claims);
    if (token.deadline_ms == 0 || count > LIMIT_TOPICS ||
        claims.len > (count > 0 ? LIMIT_TOKEN_TOPICS_BYTES + count : 0))
        return false;
    *out = token;
    out->topics = claims;
    return true;
}

bool signed_token_open(struct hash_key *key, struct slice text, uint8_t *space,
                       struct signed_token *out)
{
    char seal[1 + BASE64_LEN(SHA256_BYTES) + 1];
    size_t len;
    if (!signed_token_is_like(text) ||
        text.len < strlen(SIGNED_TOKEN_PREFIX) + SIGNED_TOKEN_SEAL_LEN)
        return false;
    struct slice front = slice_cut(&text, text.len - SIGNED_TOKEN_SEAL_LEN);
    if (!hash_equal_constant_time(signed_token_seal(key, front, seal), text))
        return false;
    slice_cut(&front, strlen(SIGNED_TOKEN_PREFIX));
    return base64_url_decode(front, space, &len) && signed_token_parse(slice_of(space, len), out);
}
