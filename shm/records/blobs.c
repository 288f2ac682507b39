/* blobs.c - the records of blobs and their pieces, and the matching of entity tags. */
#include "shm/records/blobs.h"

#include <string.h>

#include "base/bytes.h"
#include "base/check.h"
#include "base/error.h"
#include "shm/map/map_write.h"

#define BLOB_HEAD_BYTES 16
#define BLOB_RECORD_BYTES                                                                          \
    (BLOB_HEAD_BYTES + LIMIT_BLOB_TYPE_BYTES + 2 * (1 + LIMIT_BLOB_HEADER_BYTES))
#define BLOB_PIECE_KEY_BYTES (BLOB_CONTENT_KEY_BYTES + 8)

static bool blob_headers_fit(const struct blob_view *blob)
{
    return blob->type.len <= LIMIT_BLOB_TYPE_BYTES &&
           blob->disposition.len <= LIMIT_BLOB_HEADER_BYTES &&
           blob->cache_control.len <= LIMIT_BLOB_HEADER_BYTES;
}

/* Returns the end of what it has written. */
static uint8_t *blob_append_header(uint8_t *at, struct slice header)
{
    *at++ = '\0';
    return header.len > 0 ? mempcpy(at, header.data, header.len) : at;
}

/* Removes the next header and the NUL after it, and returns the header. */
static struct slice blob_cut_header(struct slice *headers)
{
    const struct slice header = slice_cut(headers, strnlen(headers->data, headers->len));
    slice_cut(headers, 1);
    return header;
}

int blob_view_of(const struct value_view *record, struct blob_view *out)
{
    const uint8_t *bytes = record->data.data;
    size_t len = record->data.len;

    if (len < BLOB_HEAD_BYTES)
        return E_CORRUPT;
    struct slice headers = slice_of(bytes + BLOB_HEAD_BYTES, len - BLOB_HEAD_BYTES);
    *out = (struct blob_view){
        .index = record->index, .content = bytes_get_u64(bytes), .bytes = bytes_get_u64(bytes + 8)};
    out->type = blob_cut_header(&headers);
    out->disposition = blob_cut_header(&headers);
    out->cache_control = headers;
    return blob_headers_fit(out) ? 0 : E_CORRUPT;
}

int blob_get(const struct map *map, MDB_txn *txn, const struct scope *scope, struct slice key,
             struct blob_view *out)
{
    struct value_view record;

    *out = (struct blob_view){0};
    int error = value_get(txn, map_database(map, MAP_BLOBS), scope, key, &record);
    return error != 0 ? error : blob_view_of(&record, out);
}

int blob_put(const struct map *map, MDB_txn *txn, const struct scope *scope, struct slice key,
             const struct blob_view *blob)
{
    uint8_t bytes[BLOB_RECORD_BYTES];

    CHECK(blob->type.len > 0 && blob_headers_fit(blob));
    bytes_put_u64(bytes, blob->content);
    bytes_put_u64(bytes + 8, blob->bytes);
    uint8_t *end = mempcpy(bytes + BLOB_HEAD_BYTES, blob->type.data, blob->type.len);
    if (blob->disposition.len > 0 || blob->cache_control.len > 0) {
        end = blob_append_header(end, blob->disposition);
        end = blob_append_header(end, blob->cache_control);
    }
    const struct value_view record = {slice_of(bytes, (size_t)(end - bytes)), blob->index};
    return value_put(txn, map_database(map, MAP_BLOBS), scope, key, &record, false);
}

bool blob_tags_match(struct slice tags, uint64_t index)
{
    for (size_t at = 0; index != 0 && at + sizeof(index) <= tags.len; at += sizeof(index)) {
        uint64_t tag = bytes_get_u64((const uint8_t *)tags.data + at);
        if (tag == index || tag == BLOB_TAG_ANY)
            return true;
    }
    return false;
}

void blob_content_key(uint8_t out[BLOB_CONTENT_KEY_BYTES], const struct blob_content *content)
{
    memcpy(out, content->scope.id, SCOPE_BYTES);
    bytes_put_key_u64(out + SCOPE_BYTES, content->id);
}

static MDB_val blob_piece_key(uint8_t out[BLOB_PIECE_KEY_BYTES], const struct blob_content *content,
                              uint64_t end)
{
    blob_content_key(out, content);
    bytes_put_key_u64(out + BLOB_CONTENT_KEY_BYTES, end);
    return (MDB_val){BLOB_PIECE_KEY_BYTES, out};
}

/* Finds the first piece that ends after the offset. */
static int blob_piece_seek(const struct map *map, MDB_txn *txn, const struct blob_content *content,
                           uint64_t offset, uint64_t *end, MDB_val *stored)
{
    uint8_t wanted[BLOB_PIECE_KEY_BYTES];
    MDB_val key = blob_piece_key(wanted, content, offset + 1);

    int error = key_seek(txn, map_database(map, MAP_BLOB_PIECES), MDB_SET_RANGE, &key, stored);
    if (error != 0)
        return error;
    if (key.mv_size != BLOB_PIECE_KEY_BYTES)
        return E_CORRUPT;
    *end = bytes_get_key_u64((const uint8_t *)key.mv_data + BLOB_CONTENT_KEY_BYTES);
    return memcmp(key.mv_data, wanted, BLOB_CONTENT_KEY_BYTES) == 0 ? 0 : E_NOT_FOUND;
}

int blob_piece_get(const struct map *map, MDB_txn *txn, const struct blob_content *content,
                   uint64_t offset, struct slice *out)
{
    MDB_val stored;
    uint64_t end;

    int error = blob_piece_seek(map, txn, content, offset, &end, &stored);
    if (error != 0)
        return error;
    uint64_t len = end - offset;
    if (len > stored.mv_size) /* the piece with this offset was removed */
        return E_NOT_FOUND;
    *out = slice_of((const uint8_t *)stored.mv_data + stored.mv_size - len, len);
    return 0;
}

int blob_piece_put(const struct map *map, MDB_txn *txn, const struct blob_content *content,
                   uint64_t end, struct slice piece)
{
    uint8_t bytes[BLOB_PIECE_KEY_BYTES];
    MDB_val key = blob_piece_key(bytes, content, end), stored = {piece.len, (void *)piece.data};

    if (piece.len == 0)
        return 0;
    return map_put(txn, map_database(map, MAP_BLOB_PIECES), &key, &stored, 0);
}

int blob_piece_remove(const struct map *map, MDB_txn *txn, const struct blob_content *content,
                      size_t *bytes)
{
    uint8_t found[BLOB_PIECE_KEY_BYTES];
    MDB_val stored;
    uint64_t end;

    int error = blob_piece_seek(map, txn, content, 0, &end, &stored);
    if (error != 0)
        return error;
    MDB_val key = blob_piece_key(found, content, end);
    *bytes = stored.mv_size;
    return map_delete(txn, map_database(map, MAP_BLOB_PIECES), &key);
}
