/* wal_end_record.c - reads and writes the record of the log's end (docs/internals/log.md). */
#include "procs/raft/wal/wal_end_record.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/bytes.h"
#include "base/error.h"
#include "base/hash.h"
#include "base/log.h"
#include "base/os/file.h"
#include "base/os/path.h"

#define END_MAGIC 0x0a314e4549534e49ull /* "INSIEN1\n" */

enum {
    END_AT_RAFT_ID = 8,
    END_AT_NEXT_BATCH = 16,
    END_AT_TERM = 24,
    END_AT_VOTE = 32,
    END_AT_LAST = 40,
    END_AT_COMMITTED = 56,
    END_AT_CRC = 72,
    END_BYTES = 76
};

static bool wal_end_record_decode(struct wal_end_record *record, struct slice bytes)
{
    const uint8_t *at = bytes.data;
    if (bytes.len != END_BYTES || bytes_get_u64(at) != END_MAGIC ||
        bytes_get_u32(at + END_AT_CRC) != hash_crc32c(0, at, END_AT_CRC))
        return false;
    *record = (struct wal_end_record){.raft_id = bytes_get_u64(at + END_AT_RAFT_ID),
                                      .next_batch = bytes_get_u64(at + END_AT_NEXT_BATCH),
                                      .term = bytes_get_u64(at + END_AT_TERM),
                                      .vote = bytes_get_u64(at + END_AT_VOTE),
                                      .last.index = bytes_get_u64(at + END_AT_LAST),
                                      .last.term = bytes_get_u64(at + END_AT_LAST + 8),
                                      .committed.index = bytes_get_u64(at + END_AT_COMMITTED),
                                      .committed.term = bytes_get_u64(at + END_AT_COMMITTED + 8)};
    return true;
}

static void wal_end_record_encode(uint8_t out[END_BYTES], const struct wal_end_record *record)
{
    bytes_put_u64(out, END_MAGIC);
    bytes_put_u64(out + END_AT_RAFT_ID, record->raft_id);
    bytes_put_u64(out + END_AT_NEXT_BATCH, record->next_batch);
    bytes_put_u64(out + END_AT_TERM, record->term);
    bytes_put_u64(out + END_AT_VOTE, record->vote);
    bytes_put_u64(out + END_AT_LAST, record->last.index);
    bytes_put_u64(out + END_AT_LAST + 8, record->last.term);
    bytes_put_u64(out + END_AT_COMMITTED, record->committed.index);
    bytes_put_u64(out + END_AT_COMMITTED + 8, record->committed.term);
    bytes_put_u32(out + END_AT_CRC, hash_crc32c(0, out, END_AT_CRC));
}

static const char *wal_end_record_twin(char out[PATH_JOIN_BYTES], const char *path)
{
    const char *slash = strrchr(path, '/');
    snprintf(out, PATH_JOIN_BYTES, "%.*s%s", slash ? (int)(slash + 1 - path) : 0, path,
             WAL_END_RECORD_TWIN);
    return out;
}

static bool wal_end_record_read(const char *path, uint64_t raft_id, struct wal_end_record *out)
{
    struct buf bytes;
    buf_init(&bytes, END_BYTES + 1);
    int error = file_read(&bytes, path);
    const int cause = errno;
    if (error == 0 && !wal_end_record_decode(out, buf_slice(&bytes)))
        error = E_CORRUPT;
    buf_fini(&bytes);
    if (error != 0 && (error != E_IO || cause != ENOENT))
        LOG_WARN("log_end_not_readable", LOG_STR("file", path), LOG_CAUSE(error, cause));
    if (error == 0 && out->raft_id == raft_id)
        return true;
    *out = (struct wal_end_record){0};
    return false;
}

bool wal_end_record_load(const char *path, uint64_t raft_id, struct wal_end_record *out)
{
    char twin_path[PATH_JOIN_BYTES];
    struct wal_end_record twin;
    wal_end_record_twin(twin_path, path);
    if (!wal_end_record_read(path, raft_id, out))
        return path_find(path) != E_NOT_FOUND && wal_end_record_read(twin_path, raft_id, out);
    if (wal_end_record_read(twin_path, raft_id, &twin) && twin.next_batch < out->next_batch)
        *out = twin;
    return true;
}

bool wal_end_record_is_deleted(const char *path, uint64_t raft_id)
{
    char twin_path[PATH_JOIN_BYTES];
    struct wal_end_record twin;
    return path_find(path) == E_NOT_FOUND &&
           wal_end_record_read(wal_end_record_twin(twin_path, path), raft_id, &twin);
}

int wal_end_record_leave_twin(const char *path, uint64_t raft_id)
{
    char twin_path[PATH_JOIN_BYTES];
    uint8_t bytes[END_BYTES];
    if (wal_end_record_is_deleted(path, raft_id))
        return 0;
    wal_end_record_encode(bytes, &(struct wal_end_record){.raft_id = raft_id});
    return file_replace_surely(wal_end_record_twin(twin_path, path),
                               slice_of(bytes, sizeof(bytes)));
}

static int wal_end_record_write(const char *path, const struct wal_end_record *record,
                                enum wal_end_record_write how)
{
    uint8_t bytes[END_BYTES];
    wal_end_record_encode(bytes, record);
    if (how == WAL_END_RECORD_REPLACE)
        return file_replace(path, slice_of(bytes, sizeof(bytes)));
    const int fd = open(path, O_WRONLY | O_CREAT | O_CLOEXEC, 0600);
    if (fd < 0)
        return E_IO;
    int error = file_write(fd, slice_of(bytes, sizeof(bytes)));
    if (error == 0 && how == WAL_END_RECORD_SYNC && fdatasync(fd) != 0)
        error = E_IO;
    /* The kernel would keep the page for half a minute, and a power cut would lose it. */
    if (error == 0 && how == WAL_END_RECORD_UPDATE)
        (void)sync_file_range(fd, 0, 0, SYNC_FILE_RANGE_WRITE);
    const int cause = errno;
    close(fd);
    errno = cause;
    return error;
}

/* A twin that cannot follow would overrule the record for ever, so it is removed. */
static int wal_end_record_write_twin(const char *path, const struct wal_end_record *record,
                                     enum wal_end_record_write how)
{
    char twin_path[PATH_JOIN_BYTES];
    const int error = wal_end_record_write(wal_end_record_twin(twin_path, path), record, how);
    const int cause = errno;
    if (error != 0)
        (void)unlink(twin_path);
    errno = cause;
    return error;
}

/* The twin comes first, so that whoever sees the record can count on it. But a missing record is
 * created first: after a crash or an error, the twin alone would pass for an accepted loss. */
int wal_end_record_store(const char *path, const struct wal_end_record *record,
                         enum wal_end_record_write how)
{
    if (path_find(path) == E_NOT_FOUND) {
        const int error = wal_end_record_write(path, record, WAL_END_RECORD_REPLACE);
        return error != 0 ? error : wal_end_record_write_twin(path, record, how);
    }
    const int twin_error = wal_end_record_write_twin(path, record, how);
    const int cause = errno;
    const int error = wal_end_record_write(path, record, how);
    if (error != 0)
        return error;
    errno = cause;
    return twin_error;
}
