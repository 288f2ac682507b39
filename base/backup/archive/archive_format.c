/* archive_format.c - encodes and decodes excerpts of the log. */
#include "base/backup/archive/archive_format.h"

#include "base/bytes.h"
#include "base/error.h"

#define ARCHIVE_MAGIC 0x0a43524149534e49ull /* "INSIARC\n" */

enum {
    HEAD_AT_VERSION = 8,
    HEAD_AT_CLUSTER = 12,
    HEAD_AT_FIRST = 28,
    HEAD_AT_COMMIT = 36,
    HEAD_AT_DATE = 44,
    HEAD_AT_SHIFT = 52
};
enum { ENTRY_AT_TERM = 8, ENTRY_AT_STAMP = 16, ENTRY_AT_SIZE = 24 };

void archive_head_encode(uint8_t out[ARCHIVE_HEAD_BYTES], const struct archive_head *head)
{
    bytes_put_u64(out, ARCHIVE_MAGIC);
    bytes_put_u32(out + HEAD_AT_VERSION, ARCHIVE_VERSION);
    memcpy(out + HEAD_AT_CLUSTER, head->cluster, ARCHIVE_CLUSTER_BYTES);
    bytes_put_u64(out + HEAD_AT_FIRST, head->first_index);
    bytes_put_u64(out + HEAD_AT_COMMIT, head->commit_index);
    bytes_put_u64(out + HEAD_AT_DATE, head->date_ms);
    bytes_put_u64(out + HEAD_AT_SHIFT, (uint64_t)head->date_shift_ms);
}

int archive_entry_encode(struct buf *out, const struct archive_entry *entry)
{
    uint8_t *at = buf_reserve(out, ARCHIVE_ENTRY_HEAD_BYTES + entry->payload.len);
    if (!at)
        return E_TOO_LARGE;
    bytes_put_u64(at, entry->index);
    bytes_put_u64(at + ENTRY_AT_TERM, entry->term);
    bytes_put_u64(at + ENTRY_AT_STAMP, entry->stamp_ms);
    bytes_put_u32(at + ENTRY_AT_SIZE, (uint32_t)entry->payload.len);
    out->len += ARCHIVE_ENTRY_HEAD_BYTES;
    return buf_append(out, entry->payload.data, entry->payload.len);
}

int archive_head_take(struct archive_head *out, struct slice *rest)
{
    const uint8_t *at = rest->data;
    if (rest->len < ARCHIVE_HEAD_BYTES)
        return E_TRUNCATED;
    if (bytes_get_u64(at) != ARCHIVE_MAGIC)
        return E_CORRUPT;
    if (bytes_get_u32(at + HEAD_AT_VERSION) != ARCHIVE_VERSION)
        return E_VERSION;
    *out = (struct archive_head){.first_index = bytes_get_u64(at + HEAD_AT_FIRST),
                                 .commit_index = bytes_get_u64(at + HEAD_AT_COMMIT),
                                 .date_ms = bytes_get_u64(at + HEAD_AT_DATE),
                                 .date_shift_ms = (int64_t)bytes_get_u64(at + HEAD_AT_SHIFT)};
    memcpy(out->cluster, at + HEAD_AT_CLUSTER, ARCHIVE_CLUSTER_BYTES);
    *rest = slice_of(at + ARCHIVE_HEAD_BYTES, rest->len - ARCHIVE_HEAD_BYTES);
    return 0;
}

int archive_entry_take(struct archive_entry *out, struct slice *rest, uint64_t index)
{
    const uint8_t *at = rest->data;
    if (rest->len < ARCHIVE_ENTRY_HEAD_BYTES)
        return E_TRUNCATED;
    *out = (struct archive_entry){
        .index = bytes_get_u64(at),
        .term = bytes_get_u64(at + ENTRY_AT_TERM),
        .stamp_ms = bytes_get_u64(at + ENTRY_AT_STAMP),
        .payload = slice_of(at + ARCHIVE_ENTRY_HEAD_BYTES, bytes_get_u32(at + ENTRY_AT_SIZE))};
    if (out->index != index || out->term == 0 || out->payload.len > LIMIT_ENTRY_BYTES)
        return E_CORRUPT;
    const size_t len = ARCHIVE_ENTRY_HEAD_BYTES + out->payload.len;
    if (rest->len < len)
        return E_TRUNCATED;
    *rest = slice_of(at + len, rest->len - len);
    return 0;
}

uint64_t archive_entry_date_ms(const struct archive_head *head, const struct archive_entry *entry,
                               uint64_t otherwise)
{
    return entry->stamp_ms != 0 ? entry->stamp_ms + (uint64_t)head->date_shift_ms : otherwise;
}
