/* hash.h - SHA-256, HMAC and GMAC (OpenSSL), CRC-32C and CRC-64 (ISA-L) and hex. No function
 * returns an error: a failure in OpenSSL is a failed check. */
#ifndef INSI_BASE_HASH_H
#define INSI_BASE_HASH_H

#include <stdint.h>

#include "base/slice.h"

#define SHA256_BYTES 32
#define MD5_BYTES 16
#define GMAC_BYTES 16

void hash_sha256(struct slice data, uint8_t out[SHA256_BYTES]);

/* SHA-256 of data that arrives in pieces. hash_sum_end frees it; out may be NULL. */
struct hash_sum;
struct hash_sum *hash_sum_begin(void);
/* Like hash_sum_begin, with MD5 (MD5_BYTES), which detects only accidental damage. NULL: OpenSSL
 * lacks it. */
struct hash_sum *hash_sum_begin_md5(void);
void hash_sum_add(struct hash_sum *sum, const void *data, size_t len);
void hash_sum_end(struct hash_sum **sum, uint8_t out[SHA256_BYTES]);

void hash_hmac_sha256(struct slice key, struct slice data, uint8_t out[SHA256_BYTES]);

/* HMAC for many messages under one key, which saves a few hundred ns per message. One thread at a
 * time. */
struct hash_key;
struct hash_key *hash_key_new(struct slice key);
void hash_key_free(struct hash_key **key);
void hash_key_hmac(struct hash_key *key, struct slice data, uint8_t out[SHA256_BYTES]);
/* AES-256-GMAC, which is many times as fast for long data. Its one-time key is the HMAC of `nonce`.
 * So never reveal that HMAC, or the tags of two different messages with the same nonce. */
void hash_key_gmac(struct hash_key *key, struct slice nonce, struct slice data,
                   uint8_t out[GMAC_BYTES]);

/* CRC-32C (Castagnoli). Continue with the previous result as seed; start with 0. */
uint32_t hash_crc32c(uint32_t seed, const void *data, size_t len);
/* CRC-64/XZ, in the same way. */
uint64_t hash_crc64(uint64_t seed, const void *data, size_t len);

/* The run time depends only on the lengths. */
bool hash_equal_constant_time(struct slice a, struct slice b);

/* Writes lower-case hex; out holds 2 * len + 1 bytes. */
void hash_hex(const void *data, size_t len, char *out);
/* Parses what hash_hex writes. False: the text is not 2 * len such digits. */
bool hash_parse_hex(struct slice text, void *out, size_t len);

#endif
