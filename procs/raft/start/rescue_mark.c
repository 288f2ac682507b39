/* rescue_mark.c - reads and writes log/rescue (docs/internals/log.md). */
#include "procs/raft/start/rescue_mark.h"

#include "base/backup/rescue.h"
#include "base/bytes.h"
#include "base/config/node_paths.h"
#include "base/error.h"
#include "base/hash.h"
#include "base/os/file.h"
#include "base/os/path.h"
#include "base/version.h"

#define MARK_MAGIC 0x0a31535249534e49ull /* "INSIRS1\n" */

enum {
    MARK_AT_INDEX = 8,
    MARK_AT_TERM = 16,
    MARK_AT_TIME = 24,
    MARK_AT_SHIFT = 32,
    MARK_AT_LEVEL = 40,
    MARK_AT_CRC = 44,
    MARK_BYTES = 48
};

int rescue_mark_store(const char *log_folder, const struct rescue_mark *mark)
{
    char path[PATH_JOIN_BYTES];
    uint8_t bytes[MARK_BYTES];
    bytes_put_u64(bytes, MARK_MAGIC);
    bytes_put_u64(bytes + MARK_AT_INDEX, mark->last.index);
    bytes_put_u64(bytes + MARK_AT_TERM, mark->last.term);
    bytes_put_u64(bytes + MARK_AT_TIME, mark->time_ms);
    bytes_put_u64(bytes + MARK_AT_SHIFT, (uint64_t)mark->date_shift_ms);
    bytes_put_u32(bytes + MARK_AT_LEVEL, mark->level);
    bytes_put_u32(bytes + MARK_AT_CRC, hash_crc32c(0, bytes, MARK_AT_CRC));
    return file_replace(path_join(path, log_folder, RESCUE_MARK), slice_of(bytes, sizeof(bytes)));
}

int rescue_mark_decode(struct rescue_mark *out, struct slice bytes)
{
    const uint8_t *at = bytes.data;
    if (bytes.len != MARK_BYTES || bytes_get_u64(at) != MARK_MAGIC ||
        bytes_get_u32(at + MARK_AT_CRC) != hash_crc32c(0, at, MARK_AT_CRC))
        return E_CORRUPT;
    *out = (struct rescue_mark){
        .last = {bytes_get_u64(at + MARK_AT_INDEX), bytes_get_u64(at + MARK_AT_TERM)},
        .level = bytes_get_u32(at + MARK_AT_LEVEL),
        .time_ms = bytes_get_u64(at + MARK_AT_TIME),
        .date_shift_ms = (int64_t)bytes_get_u64(at + MARK_AT_SHIFT)};
    return out->level > INSI_LEVEL ? E_VERSION : 0;
}

int rescue_mark_load(const struct node_paths *paths, struct rescue_mark *out)
{
    struct buf bytes;
    buf_init(&bytes, MARK_BYTES);
    int error = marks_find(paths, MARK_RESCUE, &bytes);
    error = error != 0 ? error : rescue_mark_decode(out, buf_slice(&bytes));
    buf_fini(&bytes);
    return error;
}
