/* hash.c - digests, checksums and hex, over OpenSSL and ISA-L. */
#include "base/hash.h"

#include <isa-l/crc.h>
#include <isa-l/crc64.h>
#include <limits.h>
#include <openssl/core_names.h>
#include <openssl/crypto.h>
#include <openssl/err.h>
#include <openssl/evp.h>
#include <openssl/hmac.h>
#include <pthread.h>
#include <stdlib.h>

#include "base/check.h"

static EVP_MD *hash_algorithm;
static pthread_once_t hash_once = PTHREAD_ONCE_INIT;

static void hash_find_algorithm(void)
{
    hash_algorithm = EVP_MD_fetch(NULL, "SHA256", NULL);
    CHECK(hash_algorithm != NULL);
}

/* OpenSSL's SHA256() looks up the algorithm in each call, which takes longer than the digest of a
 * token. */
void hash_sha256(struct slice data, uint8_t out[SHA256_BYTES])
{
    pthread_once(&hash_once, hash_find_algorithm);
    CHECK(EVP_Digest(data.data, data.len, out, NULL, hash_algorithm, NULL));
}

static struct hash_sum *hash_sum_begin_with(const EVP_MD *algorithm)
{
    EVP_MD_CTX *context = EVP_MD_CTX_new();
    CHECK(context != NULL);
    CHECK(EVP_DigestInit_ex(context, algorithm, NULL));
    return (struct hash_sum *)context;
}

struct hash_sum *hash_sum_begin(void)
{
    return hash_sum_begin_with(EVP_sha256());
}

/* "-fips" also allows a provider without approval, because the sum protects no secret. */
struct hash_sum *hash_sum_begin_md5(void)
{
    EVP_MD *algorithm = EVP_MD_fetch(NULL, "MD5", "-fips");
    if (algorithm == NULL) {
        ERR_clear_error(); /* SSL_get_error would take it for the error of a connection */
        return NULL;
    }
    struct hash_sum *sum = hash_sum_begin_with(algorithm);
    EVP_MD_free(algorithm); /* the sum has a reference of its own */
    return sum;
}

void hash_sum_add(struct hash_sum *sum, const void *data, size_t len)
{
    CHECK(EVP_DigestUpdate((EVP_MD_CTX *)sum, data, len));
}

void hash_sum_end(struct hash_sum **sum, uint8_t out[SHA256_BYTES])
{
    if (*sum == NULL)
        return;
    if (out != NULL)
        CHECK(EVP_DigestFinal_ex((EVP_MD_CTX *)*sum, out, NULL));
    EVP_MD_CTX_free((EVP_MD_CTX *)*sum);
    *sum = NULL;
}

void hash_hmac_sha256(struct slice key, struct slice data, uint8_t out[SHA256_BYTES])
{
    unsigned len = 0;
    CHECK(key.len <= INT_MAX);
    CHECK(HMAC(EVP_sha256(), key.data, (int)key.len, data.data, data.len, out, &len));
    CHECK(len == SHA256_BYTES);
}

#define HASH_OPENSSL_KEEPS_KEY 0x30000030 /* from 3.0.3 on, an HMAC restarts without its key */

struct hash_key {
    EVP_MAC_CTX *hmac, *gmac;
    uint8_t *secret; /* the key, if OpenSSL needs it for each message; otherwise NULL */
    size_t secret_bytes;
};

static EVP_MAC_CTX *hash_mac_new(const char *name, const char *parameter, char *value)
{
    const OSSL_PARAM parameters[] = {OSSL_PARAM_construct_utf8_string(parameter, value, 0),
                                     OSSL_PARAM_construct_end()};
    EVP_MAC *algorithm = EVP_MAC_fetch(NULL, name, NULL);
    CHECK(algorithm);
    EVP_MAC_CTX *context = EVP_MAC_CTX_new(algorithm);
    CHECK(context && EVP_MAC_CTX_set_params(context, parameters));
    EVP_MAC_free(algorithm); /* the context has a reference of its own */
    return context;
}

static void hash_mac_finish(EVP_MAC_CTX *context, struct slice data, uint8_t *out, size_t out_bytes)
{
    size_t len = 0;
    CHECK(EVP_MAC_update(context, data.data, data.len));
    CHECK(EVP_MAC_final(context, out, &len, out_bytes) && len == out_bytes);
}

struct hash_key *hash_key_new(struct slice key)
{
    char digest[] = "SHA256", cipher[] = "AES-256-GCM";
    struct hash_key *out = mem_alloc(sizeof(*out));
    out->hmac = hash_mac_new("HMAC", OSSL_MAC_PARAM_DIGEST, digest);
    out->gmac = hash_mac_new("GMAC", OSSL_MAC_PARAM_CIPHER, cipher);
    CHECK(EVP_MAC_init(out->hmac, key.data, key.len, NULL));
    if (OpenSSL_version_num() < HASH_OPENSSL_KEEPS_KEY) {
        out->secret = mem_copy(key.data, key.len);
        out->secret_bytes = key.len;
    }
    return out;
}

void hash_key_free(struct hash_key **key)
{
    struct hash_key *old = *key;
    *key = NULL;
    if (!old)
        return;
    EVP_MAC_CTX_free(old->hmac);
    EVP_MAC_CTX_free(old->gmac);
    if (old->secret)
        OPENSSL_cleanse(old->secret, old->secret_bytes);
    free(old->secret);
    free(old);
}

void hash_key_hmac(struct hash_key *key, struct slice data, uint8_t out[SHA256_BYTES])
{
    CHECK(EVP_MAC_init(key->hmac, key->secret, key->secret_bytes, NULL));
    hash_mac_finish(key->hmac, data, out, SHA256_BYTES);
}

void hash_key_gmac(struct hash_key *key, struct slice nonce, struct slice data,
                   uint8_t out[GMAC_BYTES])
{
    uint8_t one_time_key[SHA256_BYTES], iv[12] = {0};
    const OSSL_PARAM parameters[] = {
        OSSL_PARAM_construct_octet_string(OSSL_MAC_PARAM_IV, iv, sizeof(iv)),
        OSSL_PARAM_construct_end()};
    hash_key_hmac(key, nonce, one_time_key);
    CHECK(EVP_MAC_init(key->gmac, one_time_key, sizeof(one_time_key), parameters));
    hash_mac_finish(key->gmac, data, out, GMAC_BYTES);
}

uint32_t hash_crc32c(uint32_t seed, const void *data, size_t len)
{
    const unsigned char *at = data;
    uint32_t crc = ~seed;
    while (len > 0) {
        int part = len > INT_MAX ? INT_MAX : (int)len;
        /* ISA-L only reads the bytes, but its parameter is not const */
        crc = crc32_iscsi((unsigned char *)(uintptr_t)at, part, crc);
        at += part;
        len -= (size_t)part;
    }
    return ~crc;
}

/* ISA-L reads nothing if the length is 0. */
uint64_t hash_crc64(uint64_t seed, const void *data, size_t len)
{
    return len > 0 ? crc64_ecma_refl(seed, data, len) : seed;
}

bool hash_equal_constant_time(struct slice a, struct slice b)
{
    return a.len == b.len && CRYPTO_memcmp(a.data, b.data, a.len) == 0;
}

void hash_hex(const void *data, size_t len, char *out)
{
    static const char digits[] = "0123456789abcdef";
    const uint8_t *bytes = data;
    for (size_t i = 0; i < len; i++) {
        *out++ = digits[bytes[i] >> 4];
        *out++ = digits[bytes[i] & 15];
    }
    *out = '\0';
}

static int hash_hex_digit(char digit)
{
    if (digit >= '0' && digit <= '9')
        return digit - '0';
    return digit >= 'a' && digit <= 'f' ? digit - 'a' + 10 : -1;
}

bool hash_parse_hex(struct slice text, void *out, size_t len)
{
    const char *digits = text.data;
    if (text.len != 2 * len)
        return false;
    for (size_t i = 0; i < len; i++) {
        int high = hash_hex_digit(digits[2 * i]), low = hash_hex_digit(digits[2 * i + 1]);
        if (high < 0 || low < 0)
            return false;
        ((uint8_t *)out)[i] = (uint8_t)(high * 16 + low);
    }
    return true;
}
