/* archive_read.c - reads and checks the files of an archive, in little memory. */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/backup/archive/archive.h"
#include "base/backup/backup.h"
#include "base/error.h"

#define READ_STEP_BYTES (256u << 10)
#define READ_LOG_BYTES_MAX (ARCHIVE_LOG_BYTES + ARCHIVE_EXCERPT_BYTES_MAX + SHA256_BYTES)
#define READ_MANIFEST_BYTES 128 /* a manifest of any release names its cluster within these */

static int read_open(const struct archive *archive, const struct archive_file *file, int *out_fd)
{
    char path[ARCHIVE_PATH_BYTES];
    *out_fd = open(archive_path(path, archive, file), O_RDONLY | O_CLOEXEC);
    if (*out_fd >= 0)
        return 0;
    return errno == ENOENT ? E_NOT_FOUND : E_IO;
}

static int read_exactly(int fd, uint8_t *out, size_t len, uint64_t offset)
{
    for (size_t at = 0; at < len;) {
        const ssize_t got = pread(fd, out + at, len - at, (off_t)(offset + at));
        if (got <= 0)
            return got == 0 ? E_CORRUPT : E_IO;
        at += (size_t)got;
    }
    return 0;
}

/* ---- log files ---- */

struct log_reader {
    const struct archive *archive;
    archive_entry_fn *visit;
    void *arg;
    struct archive_head head;
    uint64_t next_index;
    struct buf window; /* what was read, and not decoded yet */
    struct hash_sum *sum;
};

static int read_window(struct log_reader *reader, bool has_head)
{
    struct slice rest = buf_slice(&reader->window);
    struct archive_entry entry;
    int error = has_head ? archive_head_take(&reader->head, &rest) : 0;
    if (error == 0 &&
        memcmp(reader->head.cluster, reader->archive->cluster, ARCHIVE_CLUSTER_BYTES) != 0)
        return E_FOREIGN;
    while (error == 0 && (error = archive_entry_take(&entry, &rest, reader->next_index)) == 0) {
        reader->next_index++;
        error = reader->visit(reader->arg, &reader->head, &entry);
    }
    buf_consume(&reader->window, reader->window.len - rest.len);
    return error == E_TRUNCATED ? 0 : error;
}

/* The checksum decides first, so that damage does not pass for another cluster or release. */
static int read_log(struct log_reader *reader, int fd)
{
    uint8_t stored[SHA256_BYTES], found[SHA256_BYTES];
    struct stat info;
    if (fstat(fd, &info) != 0)
        return E_IO;
    if (info.st_size < ARCHIVE_HEAD_BYTES + SHA256_BYTES || info.st_size > READ_LOG_BYTES_MAX)
        return E_CORRUPT;
    const uint64_t end = (uint64_t)info.st_size - SHA256_BYTES;
    int fault = 0, error = read_exactly(fd, stored, sizeof(stored), end);
    for (uint64_t at = 0; at < end && error == 0; at += READ_STEP_BYTES) {
        const size_t len = MIN(end - at, READ_STEP_BYTES);
        uint8_t *step = buf_reserve(&reader->window, len);
        error = step ? read_exactly(fd, step, len, at) : E_CORRUPT;
        if (error == 0)
            hash_sum_add(reader->sum, step, len);
        if (error == 0 && fault == 0) {
            reader->window.len += len;
            fault = read_window(reader, at == 0);
        }
    }
    if (error != 0)
        return error;
    hash_sum_end(&reader->sum, found);
    return memcmp(stored, found, sizeof(found)) == 0 ? fault : E_CORRUPT;
}

int archive_read_log(const struct archive *archive, const struct archive_file *file,
                     archive_entry_fn *visit, void *arg)
{
    int fd, error = read_open(archive, file, &fd);
    if (error != 0)
        return error;
    struct log_reader reader = {.archive = archive,
                                .visit = visit,
                                .arg = arg,
                                .next_index = file->first,
                                .sum = hash_sum_begin()};
    buf_init(&reader.window, ARCHIVE_EXCERPT_BYTES_MAX);
    error = read_log(&reader, fd);
    if (error == 0 && (reader.window.len > 0 || reader.next_index != file->last + 1))
        error = E_CORRUPT;
    hash_sum_end(&reader.sum, NULL);
    buf_fini(&reader.window);
    close(fd);
    return error;
}

/* ---- overlaps ---- */

struct read_overlap {
    uint64_t first, last, sum;
};

static int read_sum_overlap(void *arg, const struct archive_head *,
                            const struct archive_entry *entry)
{
    struct read_overlap *overlap = arg;
    if (entry->index >= overlap->first && entry->index <= overlap->last)
        overlap->sum =
            hash_crc64(overlap->sum + entry->term, entry->payload.data, entry->payload.len);
    return 0;
}

uint64_t archive_find_conflict(char out[ARCHIVE_CONFLICT_BYTES], const struct archive *archive,
                               const struct archive_list *logs, uint64_t from)
{
    char path[ARCHIVE_PATH_BYTES], other_path[ARCHIVE_PATH_BYTES];
    const struct archive_file *furthest = logs->files;
    for (unsigned i = 1; i < logs->count; i++) {
        const struct archive_file *file = &logs->files[i];
        struct read_overlap one = {MAX(file->first, from), MIN(file->last, furthest->last), 0};
        struct read_overlap other = one;
        if (one.first <= one.last && archive_read_log(archive, file, read_sum_overlap, &one) == 0 &&
            archive_read_log(archive, furthest, read_sum_overlap, &other) == 0 &&
            one.sum != other.sum) {
            snprintf(out, ARCHIVE_CONFLICT_BYTES,
                     "%s contradicts %s, as after a return to old disks. From entry %" PRIu64
                     " on, keep either the files from before that return, or those from after it",
                     archive_path(path, archive, file), archive_path(other_path, archive, furthest),
                     one.first);
            return one.first;
        }
        if (file->last > furthest->last)
            furthest = file;
    }
    return UINT64_MAX;
}

/* ---- backups ---- */

int archive_identify_backup(const struct archive *archive, int fd, uint64_t *out_index)
{
    uint8_t bytes[BACKUP_HEAD_BYTES + READ_MANIFEST_BYTES];
    struct backup_head head = {0};
    int error = read_exactly(fd, bytes, sizeof(bytes), 0);
    error = error != 0 ? error : backup_decode_head(&head, bytes);
    *out_index = head.index;
    if (error == 0 && !memmem(bytes + BACKUP_HEAD_BYTES, READ_MANIFEST_BYTES, archive->cluster,
                              ARCHIVE_CLUSTER_BYTES))
        return E_FOREIGN;
    return error;
}

int archive_check_backup(const struct archive *archive, const struct archive_file *file)
{
    struct backup_check check;
    uint64_t index = 0;
    int fd, error = read_open(archive, file, &fd);
    if (error != 0)
        return error;
    error = backup_check_file(&check, fd, NULL, NULL);
    error = error != 0 ? error : archive_identify_backup(archive, fd, &index);
    close(fd);
    if (error == E_TRUNCATED || error == E_INVALID || (error == 0 && index != file->last))
        return E_CORRUPT;
    return error;
}
