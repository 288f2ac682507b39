/* signed_token.h - short-lived tokens, which stand for an API key with fewer rights
 * (docs/reference/http.md, "Tokens"). Nothing is stored: a token carries its claims, and proves
 * them with an HMAC. This module never logs.
 *
 *   token   "insi_t1." base64url(claims) "." base64url(HMAC-SHA256 of all that precedes the ".")
 *   claims  id(12) deadline_ms(8) rights(1) prefix NUL topics
 *
 * A token with a visitor begins with "insi_t2.", so a release that would ignore its limits does not
 * accept it. It has more claims before the prefix:
 *
 *           visitor(8) requests_per_second(8) subscribers(8) subject NUL
 */
#ifndef INSI_BASE_SIGNED_TOKEN_H
#define INSI_BASE_SIGNED_TOKEN_H

#include "base/buf.h"
#include "base/model/token.h"

struct signed_token {
    struct token_id apikey;
    uint64_t deadline_ms; /* in cluster time; never 0 */
    unsigned rights;      /* enum token_right */
    struct slice prefix;  /* without NUL bytes; may be empty */
    struct slice topics;  /* a list of base/model/topics.h; empty: any topic within the prefix */

    uint64_t visitor; /* tokens with the same id share their counts; 0: the next are unset, too */
    uint64_t requests_per_second, subscribers; /* 0: no limit of its own */
    struct slice subject;                      /* without NUL bytes; may be empty */
};

/* Derives the key that signs tokens, and nothing else. Free it with hash_key_free. */
struct hash_key *signed_token_key(struct slice instance_secret);

/* Returns the id of the scope's visitor with this subject, or a random one if that is empty. It is
 * never 0. Without the key, nobody can choose a subject that has the id of another. */
uint64_t signed_token_visitor(struct hash_key *key, const struct scope *scope,
                              struct slice subject);

/* Appends the token's text. The claims must be within the limits of base/limits.h. */
void signed_token_sign(struct hash_key *key, const struct signed_token *token, struct buf *out);

/* Whether the text begins like such a token. No API key and no root token does. */
bool signed_token_is_like(struct slice text);

/* Checks the signature, and only then reads the claims. They borrow from `space`, which must have
 * text.len bytes. False: this key has not signed the text, and `out` is as it was. */
bool signed_token_open(struct hash_key *key, struct slice text, uint8_t *space,
                       struct signed_token *out);

#endif
