/* blob.c - paths and digests of blobs. */
#include "insic/net/blob.h"

#include "base/base64.h"
#include "base/check.h"
#include "base/hash.h"
#include "insic/net/url.h"
#include "insic/text/print.h"

#define BLOB_DIGEST_BYTES (64 << 20) /* a larger file is not read twice */

const char *blob_encode_key(struct buf *out, const char *key)
{
    buf_init(out, BLOB_URL_BYTES_MAX);
    url_encode(out, key);
    CHECK(buf_append_byte(out, '\0') == 0);
    return (const char *)out->data;
}

int blob_add_digest(struct http_upload *upload, struct buf *text)
{
    char piece[1 << 16];
    uint8_t digest[SHA256_BYTES];
    int64_t offset = 0;
    ssize_t got;
    if (upload->length < 0 || upload->length > BLOB_DIGEST_BYTES)
        return 0;
    struct hash_sum *sum = hash_sum_begin();
    for (; (got = http_upload_read(upload, offset, piece, sizeof(piece))) > 0; offset += got)
        hash_sum_add(sum, piece, (size_t)got);
    int error = got < 0 ? print_file_error("read", upload->name) : 0;
    hash_sum_end(&sum, digest);
    buf_append_text(text, "sha-256=:");
    base64_append(text, slice_of(digest, sizeof(digest)));
    CHECK(buf_append(text, ":", sizeof(":")) == 0);
    upload->digest = (const char *)text->data;
    return error;
}
