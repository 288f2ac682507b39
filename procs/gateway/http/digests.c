/* digests.c - parses the digests that a request announces, and computes those of its body. */
#include "procs/gateway/http/digests.h"

#include <string.h>

#include "base/base64.h"
#include "base/hash.h"
#include "procs/gateway/http/http_request.h"

#define DIGESTS_LOWER "abcdefghijklmnopqrstuvwxyz"
#define DIGESTS_DIGITS "0123456789"
#define DIGESTS_KEY DIGESTS_LOWER DIGESTS_DIGITS "_-.*"
#define DIGESTS_BASE64 DIGESTS_LOWER DIGESTS_DIGITS "ABCDEFGHIJKLMNOPQRSTUVWXYZ+/="

struct digest {
    size_t len; /* digest size of its algorithm */
    bool is_announced;
    uint8_t announced[SHA256_BYTES];
    struct hash_sum *sum; /* NULL: it is not being computed */
};

struct digests {
    struct digest sha256, md5;
};

/* False: the text is not a digest of this length, or differs from an earlier one. The padding may
 * be missing, as RFC 8941, section 4.2.7, asks. */
static bool digest_announce(struct digest *digest, struct slice base64)
{
    char padded[BASE64_LEN(SHA256_BYTES)];
    uint8_t bytes[sizeof(padded)];
    size_t len;
    if (base64.len == 0 || base64.len > BASE64_LEN(digest->len))
        return false;
    memset(padded, '=', sizeof(padded));
    memcpy(padded, base64.data, base64.len);
    if (!base64_decode(slice_of(padded, BASE64_LEN(digest->len)), bytes, &len) ||
        len != digest->len || (digest->is_announced && memcmp(bytes, digest->announced, len) != 0))
        return false;
    memcpy(digest->announced, bytes, len);
    digest->is_announced = true;
    return true;
}

static bool digest_end(struct digest *digest)
{
    uint8_t found[SHA256_BYTES];
    if (digest->sum == NULL)
        return true;
    hash_sum_end(&digest->sum, found);
    return memcmp(found, digest->announced, digest->len) == 0;
}

/* Removes the longest beginning that has only these characters, and returns it. */
static struct slice digests_cut_span(struct slice *text, const char *characters)
{
    const char *at = text->data;
    size_t len = 0;
    while (len < text->len && at[len] != '\0' && strchr(characters, at[len]) != NULL)
        len++;
    return slice_cut(text, len);
}

/* A member is algorithm=:base64:, and may have parameters. No algorithm defines any. */
static bool digests_take_member(struct digests *digests, struct slice text)
{
    const struct slice algorithm = digests_cut_span(&text, DIGESTS_KEY);
    if (algorithm.len == 0 || !slice_equal(slice_cut(&text, 2), slice_text("=:")))
        return false;
    const struct slice base64 = digests_cut_span(&text, DIGESTS_BASE64);
    if (!slice_equal(text, slice_text(":")) && !slice_begins_with(text, slice_text(":;")))
        return false;
    return !slice_equal(algorithm, slice_text("sha-256")) ||
           digest_announce(&digests->sha256, base64);
}

static bool digests_take_dictionary(struct digests *digests, struct slice text)
{
    struct slice member;
    while (text.len > 0) {
        if (!http_cut_element(&text, &member) || !digests_take_member(digests, member))
            return false;
    }
    return true;
}

static bool digests_are_in_trailer(const h2o_req_t *http)
{
    struct slice names;
    for (ssize_t at = -1; http_next_header(http, "trailer", &at, &names);) {
        if (h2o_contains_token(names.data, names.len, H2O_STRLIT("content-digest"), ',') ||
            h2o_contains_token(names.data, names.len, H2O_STRLIT("content-md5"), ','))
            return true;
    }
    return false;
}

static const char *digests_take_headers(struct digests *digests, const h2o_req_t *http)
{
    struct slice text;
    for (ssize_t at = -1; http_next_header(http, "content-md5", &at, &text);) {
        if (!digest_announce(&digests->md5, text))
            return "Content-MD5 must be one MD5 of 16 bytes, in base64 and not in hex";
    }
    for (ssize_t at = -1; http_next_header(http, "content-digest", &at, &text);) {
        if (!digests_take_dictionary(digests, text))
            return "Content-Digest must look like sha-256=:<32 bytes in base64>:, and have one "
                   "such digest (RFC 9530)";
    }
    if (http_header(http, "content-digest").data != NULL && !digests->sha256.is_announced)
        return "Content-Digest has no sha-256, and other algorithms are not checked";
    if (digests_are_in_trailer(http))
        return "a digest in a trailer is not checked; send it as a header";
    return NULL;
}

static void digests_free(void *arg)
{
    struct digests *digests = arg;
    hash_sum_end(&digests->sha256.sum, NULL);
    hash_sum_end(&digests->md5.sum, NULL);
}

const char *digests_begin(h2o_req_t *http, struct digests **out)
{
    struct digests *digests = h2o_mem_alloc_shared(&http->pool, sizeof(*digests), digests_free);
    *digests = (struct digests){.sha256.len = SHA256_BYTES, .md5.len = MD5_BYTES};
    *out = digests;
    const char *wrong = digests_take_headers(digests, http);
    if (wrong != NULL)
        return wrong;
    if (digests->md5.is_announced && (digests->md5.sum = hash_sum_begin_md5()) == NULL)
        return "this node's OpenSSL has no MD5; send Content-Digest instead of Content-MD5";
    if (digests->sha256.is_announced)
        digests->sha256.sum = hash_sum_begin();
    return NULL;
}

void digests_add(struct digests *digests, struct slice bytes)
{
    if (digests->sha256.sum != NULL)
        hash_sum_add(digests->sha256.sum, bytes.data, bytes.len);
    if (digests->md5.sum != NULL)
        hash_sum_add(digests->md5.sum, bytes.data, bytes.len);
}

const char *digests_end(struct digests *digests)
{
    if (!digest_end(&digests->sha256))
        return "the body does not match its Content-Digest; nothing was written";
    if (!digest_end(&digests->md5))
        return "the body does not match its Content-MD5; nothing was written";
    return NULL;
}
