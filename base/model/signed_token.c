/* signed_token.c - see signed_token.h. */
#include "base/model/signed_token.h"

#include "base/base64.h"
#include "base/bytes.h"
#include "base/check.h"
#include "base/model/topics.h"

#define SIGNED_TOKEN_PREFIX "insi_t1."
#define SIGNED_TOKEN_VISITOR_PREFIX "insi_t2." /* both prefixes have the same length */
#define SIGNED_TOKEN_VISITOR_LABEL "visitor"   /* so that no id is a part of a signature */
#define SIGNED_TOKEN_KEY_LABEL "insi signed token key 1"
#define SIGNED_TOKEN_HEAD_BYTES (TOKEN_ID_BYTES + 8 + 1) /* the claims that come first */
#define SIGNED_TOKEN_COUNTS_BYTES (3 * sizeof(uint64_t)) /* a visitor's claims before its subject */
#define SIGNED_TOKEN_CLAIMS_BYTES                                                                  \
    (SIGNED_TOKEN_HEAD_BYTES + SIGNED_TOKEN_COUNTS_BYTES + LIMIT_TOKEN_SUBJECT_BYTES + 1 +         \
     LIMIT_KEY_BYTES + 1 + LIMIT_TOKEN_TOPICS_BYTES + LIMIT_TOPICS)
#define SIGNED_TOKEN_SEAL_LEN (1 + BASE64_URL_LEN(SHA256_BYTES)) /* the "." and the signature */

struct hash_key *signed_token_key(struct slice instance_secret)
{
    uint8_t bytes[SHA256_BYTES];
    hash_hmac_sha256(instance_secret, slice_text(SIGNED_TOKEN_KEY_LABEL), bytes);
    struct hash_key *key = hash_key_new(slice_of(bytes, sizeof(bytes)));
    explicit_bzero(bytes, sizeof(bytes));
    return key;
}

uint64_t signed_token_visitor(struct hash_key *key, const struct scope *scope, struct slice subject)
{
    uint8_t name[sizeof(SIGNED_TOKEN_VISITOR_LABEL) + SCOPE_BYTES + LIMIT_TOKEN_SUBJECT_BYTES];
    uint8_t id[SHA256_BYTES];
    CHECK(subject.len <= LIMIT_TOKEN_SUBJECT_BYTES);
    if (subject.len == 0) {
        token_random(id, sizeof(uint64_t));
    } else {
        uint8_t *at = mempcpy(name, SIGNED_TOKEN_VISITOR_LABEL, sizeof(SIGNED_TOKEN_VISITOR_LABEL));
        at = mempcpy(mempcpy(at, scope->id, SCOPE_BYTES), subject.data, subject.len);
        hash_key_hmac(key, slice_of(name, (size_t)(at - name)), id);
    }
    return bytes_get_u64(id) | 1;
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

/* Writes the text and a NUL, and returns their end. */
static uint8_t *signed_token_put_text(uint8_t *at, struct slice text)
{
    if (text.len > 0)
        at = mempcpy(at, text.data, text.len);
    *at = '\0';
    return at + 1;
}

static uint8_t *signed_token_put_visitor(uint8_t *at, const struct signed_token *token)
{
    bytes_put_u64(at, token->visitor);
    bytes_put_u64(at + 8, token->requests_per_second);
    bytes_put_u64(at + 16, token->subscribers);
    return signed_token_put_text(at + SIGNED_TOKEN_COUNTS_BYTES, token->subject);
}

void signed_token_sign(struct hash_key *key, const struct signed_token *token, struct buf *out)
{
    uint8_t claims[SIGNED_TOKEN_CLAIMS_BYTES], *at = claims + SIGNED_TOKEN_HEAD_BYTES;
    char text[BASE64_LEN(sizeof(claims)) + 1];
    CHECK(token->subject.len <= LIMIT_TOKEN_SUBJECT_BYTES && token->prefix.len <= LIMIT_KEY_BYTES &&
          token->topics.len <= LIMIT_TOKEN_TOPICS_BYTES + LIMIT_TOPICS);
    memcpy(claims, &token->apikey, TOKEN_ID_BYTES);
    bytes_put_u64(claims + TOKEN_ID_BYTES, token->deadline_ms);
    at[-1] = (uint8_t)token->rights;
    if (token->visitor != 0)
        at = signed_token_put_visitor(at, token);
    at = signed_token_put_text(at, token->prefix);
    if (token->topics.len > 0)
        at = mempcpy(at, token->topics.data, token->topics.len);

    const size_t start = out->len;
    buf_append_text(out, token->visitor != 0 ? SIGNED_TOKEN_VISITOR_PREFIX : SIGNED_TOKEN_PREFIX);
    CHECK(buf_append(out, text, base64_url_encode(slice_of(claims, (size_t)(at - claims)), text)) ==
          0);
    const struct slice seal =
        signed_token_seal(key, slice_of(out->data + start, out->len - start), text);
    CHECK(buf_append(out, seal.data, seal.len) == 0);
}

static bool signed_token_has_visitor(struct slice text)
{
    return slice_begins_with(text, slice_text(SIGNED_TOKEN_VISITOR_PREFIX));
}

bool signed_token_is_like(struct slice text)
{
    return slice_begins_with(text, slice_text(SIGNED_TOKEN_PREFIX)) ||
           signed_token_has_visitor(text);
}

/* Cuts a text of at most `most` bytes, and its NUL, off the claims. */
static bool signed_token_cut_text(struct slice *claims, size_t most, struct slice *out)
{
    const size_t len = claims->len > 0 ? strnlen(claims->data, claims->len) : 0;
    if (len == claims->len || len > most)
        return false;
    *out = slice_of(slice_cut(claims, len + 1).data, len);
    return true;
}

static bool signed_token_cut_visitor(struct slice *claims, struct signed_token *token)
{
    if (claims->len < SIGNED_TOKEN_COUNTS_BYTES)
        return false;
    const uint8_t *counts = slice_cut(claims, SIGNED_TOKEN_COUNTS_BYTES).data;
    token->visitor = bytes_get_u64(counts);
    token->requests_per_second = bytes_get_u64(counts + 8);
    token->subscribers = bytes_get_u64(counts + 16);
    return token->visitor != 0 &&
           signed_token_cut_text(claims, LIMIT_TOKEN_SUBJECT_BYTES, &token->subject);
}

static bool signed_token_parse(struct slice claims, bool has_visitor, struct signed_token *out)
{
    if (claims.len < SIGNED_TOKEN_HEAD_BYTES)
        return false;
    const uint8_t *head = slice_cut(&claims, SIGNED_TOKEN_HEAD_BYTES).data;
    struct signed_token token = {.apikey = token_id_of(head),
                                 .deadline_ms = bytes_get_u64(head + TOKEN_ID_BYTES),
                                 .rights = head[SIGNED_TOKEN_HEAD_BYTES - 1]};
    if ((has_visitor && !signed_token_cut_visitor(&claims, &token)) ||
        !signed_token_cut_text(&claims, LIMIT_KEY_BYTES, &token.prefix))
        return false;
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
    const bool has_visitor =
        signed_token_has_visitor(slice_cut(&front, strlen(SIGNED_TOKEN_PREFIX)));
    return base64_url_decode(front, space, &len) &&
           signed_token_parse(slice_of(space, len), has_visitor, out);
}
