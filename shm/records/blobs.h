/* blobs.h - blobs in values.mdb (numbers as in shm/records/keys.h).
 *
 *   blobs        scope(16) key(1..480)        -> index(8) content(8) bytes(8) headers
 *   blob_pieces  scope(16) content(8) end(8)  -> the bytes before the offset `end`
 *
 * The headers are the content type. From level 3 on, NUL, Content-Disposition, NUL and
 * Cache-Control follow if the blob has one of these two.
 *
 * A content is one version of a blob. It is named by the log index at which its upload began, and
 * its pieces never change. So a reader may take each piece in a transaction of its own: it gets the
 * right bytes, or none. procs/storage/blobs_loose.h describes the contents that no key names.
 *
 * Results are borrowed from the map. All functions that use it may return E_IO or E_CORRUPT.
 */
#ifndef INSI_SHM_BLOBS_H
#define INSI_SHM_BLOBS_H

#include "shm/map/map.h"
#include "shm/records/keys.h"

#define BLOB_CONTENT_KEY_BYTES (SCOPE_BYTES + 8)
#define BLOB_READ_BYTES (64u << 10) /* a download copies this much in one transaction */
#define BLOB_TAG_ANY UINT64_MAX

/* Identifies the bytes of one version of a blob. */
struct blob_content {
    struct scope scope;
    uint64_t id;
};

struct blob_view {
    uint64_t index; /* log index of the write that set it: its ETag */
    uint64_t content, bytes;
    struct slice type;
    struct slice disposition, cache_control; /* empty: it has none */
};

/* The record of a blob has the layout of a value, so value_scan lists blobs. */
[[nodiscard]] int blob_view_of(const struct value_view *record, struct blob_view *out);
/* After E_NOT_FOUND, *out is all zero. */
[[nodiscard]] int blob_get(const struct map *map, MDB_txn *txn, const struct scope *scope,
                           struct slice key, struct blob_view *out);
[[nodiscard]] int blob_put(const struct map *map, MDB_txn *txn, const struct scope *scope,
                           struct slice key, const struct blob_view *blob);

/* Whether a condition names the blob with this index; 0 stands for a missing blob. Each of the tags
 * has 8 bytes, little-endian: an index, or BLOB_TAG_ANY. */
bool blob_tags_match(struct slice tags, uint64_t index);

void blob_content_key(uint8_t out[BLOB_CONTENT_KEY_BYTES], const struct blob_content *content);

/* Finds the bytes from this offset to the end of their piece. E_NOT_FOUND. */
[[nodiscard]] int blob_piece_get(const struct map *map, MDB_txn *txn,
                                 const struct blob_content *content, uint64_t offset,
                                 struct slice *out);
/* An empty piece is not stored. */
[[nodiscard]] int blob_piece_put(const struct map *map, MDB_txn *txn,
                                 const struct blob_content *content, uint64_t end,
                                 struct slice piece);
/* Removes the first piece, and returns its size. E_NOT_FOUND: none is left. */
[[nodiscard]] int blob_piece_remove(const struct map *map, MDB_txn *txn,
                                    const struct blob_content *content, size_t *bytes);

#endif
