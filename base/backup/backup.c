/* backup.c - writes and parses the framing of a backup. */
#include "base/backup/backup.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/bytes.h"
#include "base/check.h"
#include "base/error.h"
#include "base/model/proc.h"

#define BACKUP_MAGIC_BYTES 8
#define BACKUP_FIRST_BYTES 24 /* bytes before the list of files */
#define BACKUP_ROW_BYTES (BACKUP_NAME_BYTES + 8)
#define BACKUP_READ_BYTES (1u << 20)
#define BACKUP_MANIFEST_BYTES (1u << 20) /* far more than any release writes */

[[gnu::nonstring]] static const uint8_t backup_magic[BACKUP_MAGIC_BYTES] = "INSIBAK\n";

void backup_file_name(char out[BACKUP_NAME_BYTES], unsigned file)
{
    static_assert(BACKUP_FILES == 1 + PROC_WORKER_COUNT, "each worker has a file");
    if (file == 0)
        snprintf(out, BACKUP_NAME_BYTES, "manifest");
    else
        snprintf(out, BACKUP_NAME_BYTES, "%s.mdb",
                 proc_name((enum proc)(PROC_FIRST_WORKER + (int)file - 1)));
}

void backup_encode_head(uint8_t out[BACKUP_HEAD_BYTES], const struct backup_head *head)
{
    memcpy(out, backup_magic, sizeof(backup_magic));
    bytes_put_u32(out + 8, BACKUP_VERSION);
    bytes_put_u32(out + 12, BACKUP_FILES);
    bytes_put_u64(out + 16, head->index);
    for (unsigned i = 0; i < BACKUP_FILES; i++) {
        uint8_t *row = out + BACKUP_FIRST_BYTES + (size_t)i * BACKUP_ROW_BYTES;
        memset(row, 0, BACKUP_NAME_BYTES);
        snprintf((char *)row, BACKUP_NAME_BYTES, "%s", head->files[i].name);
        bytes_put_u64(row + BACKUP_NAME_BYTES, head->files[i].bytes);
    }
}

int backup_decode_head(struct backup_head *head, const uint8_t bytes[BACKUP_HEAD_BYTES])
{
    *head = (struct backup_head){.index = bytes_get_u64(bytes + 16)};
    if (memcmp(bytes, backup_magic, sizeof(backup_magic)) != 0)
        return E_CORRUPT;
    if (bytes_get_u32(bytes + 8) != BACKUP_VERSION)
        return E_VERSION;
    if (bytes_get_u32(bytes + 12) != BACKUP_FILES)
        return E_CORRUPT;
    for (unsigned i = 0; i < BACKUP_FILES; i++) {
        const uint8_t *row = bytes + BACKUP_FIRST_BYTES + (size_t)i * BACKUP_ROW_BYTES;
        struct backup_file *file = &head->files[i];
        memcpy(file->name, row, BACKUP_NAME_BYTES);
        file->bytes = bytes_get_u64(row + BACKUP_NAME_BYTES);
        if (file->name[BACKUP_NAME_BYTES - 1] != '\0' || file->bytes == 0 ||
            file->bytes > INT64_MAX / (BACKUP_FILES + 1))
            return E_CORRUPT;
    }
    return 0;
}

uint64_t backup_bytes(const struct backup_head *head)
{
    uint64_t bytes = BACKUP_HEAD_BYTES + SHA256_BYTES;
    for (unsigned i = 0; i < BACKUP_FILES; i++)
        bytes += head->files[i].bytes;
    return bytes;
}

/* ---- checking ---- */

void backup_check_begin(struct backup_check *check)
{
    *check = (struct backup_check){.sum = hash_sum_begin(), .file_end = BACKUP_HEAD_BYTES};
    buf_init(&check->manifest, BACKUP_MANIFEST_BYTES);
}

/* Returns how many of the bytes belong to the part of the backup that ends at `end`. */
static size_t backup_check_part_len(const struct backup_check *check, uint64_t end,
                                    struct slice bytes)
{
    uint64_t rest = end - check->taken;
    return rest < bytes.len ? (size_t)rest : bytes.len;
}

/* A manifest of any release ends with its own SHA-256, and holds those of the other files in their
 * order. So insic can check the backups of later releases, too. */
static bool backup_file_matches(struct backup_check *check)
{
    const struct buf *manifest = &check->manifest;
    char name[BACKUP_NAME_BYTES];
    uint8_t sum[SHA256_BYTES];

    hash_sum_end(&check->file_sum, sum);
    backup_file_name(name, check->file);
    if (strcmp(name, check->head.files[check->file].name) != 0 ||
        manifest->len != check->head.files[0].bytes || manifest->len < SHA256_BYTES)
        return false;
    const size_t len = manifest->len - SHA256_BYTES;
    if (check->file == 0) {
        hash_sha256(slice_of(manifest->data, len), sum);
        return memcmp(sum, manifest->data + len, sizeof(sum)) == 0;
    }
    const uint8_t *found =
        memmem(manifest->data + check->manifest_at, len - check->manifest_at, sum, sizeof(sum));
    if (found != NULL)
        check->manifest_at = (size_t)(found - manifest->data) + sizeof(sum);
    return found != NULL;
}

/* Returns how many of the bytes belong to the file that is arriving. */
static size_t backup_check_content(struct backup_check *check, struct slice bytes)
{
    const struct backup_file *file = &check->head.files[check->file];

    if (check->file_sum == NULL) {
        check->file_sum = hash_sum_begin();
        check->file_end += file->bytes;
    }
    const size_t len = backup_check_part_len(check, check->file_end, bytes);
    hash_sum_add(check->file_sum, bytes.data, len);
    if (check->file == 0)
        (void)buf_append(&check->manifest, bytes.data, len); /* if too long, it does not match */
    if (check->taken + len < check->file_end)
        return len;
    if (!backup_file_matches(check) && check->damaged == NULL)
        check->damaged = file->name;
    check->file++;
    return len;
}

static int backup_check_piece(struct backup_check *check, struct slice bytes, size_t *used)
{
    uint64_t sum_at = check->bytes - SHA256_BYTES;
    if (check->bytes == 0) {
        *used = backup_check_part_len(check, BACKUP_HEAD_BYTES, bytes);
        memcpy(check->edge + check->taken, bytes.data, *used);
    } else if (check->taken < sum_at) {
        *used = check->skips_files ? backup_check_part_len(check, sum_at, bytes)
                                   : backup_check_content(check, bytes);
    } else {
        *used = backup_check_part_len(check, check->bytes, bytes);
        memcpy(check->edge + (check->taken - sum_at), bytes.data, *used);
        check->taken += *used;
        return *used > 0 ? 0 : E_CORRUPT;
    }
    hash_sum_add(check->sum, bytes.data, *used);
    check->taken += *used;
    if (check->bytes != 0 || check->taken < BACKUP_HEAD_BYTES)
        return 0;
    int error = backup_decode_head(&check->head, check->edge);
    check->bytes = error != 0 ? 0 : backup_bytes(&check->head);
    return error;
}

int backup_check_add(struct backup_check *check, struct slice bytes)
{
    int error = 0;
    while (bytes.len > 0 && error == 0) {
        size_t used = 0;
        error = backup_check_piece(check, bytes, &used);
        bytes = slice_of((const uint8_t *)bytes.data + used, bytes.len - used);
    }
    return error;
}

void backup_check_free(struct backup_check *check)
{
    hash_sum_end(&check->sum, NULL);
    hash_sum_end(&check->file_sum, NULL);
    buf_fini(&check->manifest);
}

int backup_check_end(struct backup_check *check)
{
    uint8_t sum[SHA256_BYTES];
    hash_sum_end(&check->sum, sum);
    backup_check_free(check);
    if (check->bytes == 0 || check->taken < check->bytes)
        return E_TRUNCATED;
    if (memcmp(sum, check->edge, sizeof(sum)) == 0)
        return check->damaged != NULL ? E_INVALID : 0;
    return E_CORRUPT;
}

int backup_check_file(struct backup_check *check, int fd,
                      void (*progress)(void *arg, const struct backup_check *check), void *arg)
{
    backup_check_begin(check);
    return backup_check_rest(check, fd, progress, arg);
}

int backup_check_rest(struct backup_check *check, int fd,
                      void (*progress)(void *arg, const struct backup_check *check), void *arg)
{
    uint8_t *buffer = mem_alloc(BACKUP_READ_BYTES);
    ssize_t got = 1;
    int error = 0;
    while (error == 0 && got != 0) {
        got = read(fd, buffer, BACKUP_READ_BYTES);
        if (got < 0 && errno == EINTR)
            continue;
        error = got < 0 ? E_IO : backup_check_add(check, slice_of(buffer, (size_t)got));
        if (progress)
            progress(arg, check);
    }
    int saved = errno;
    int end = backup_check_end(check);
    free(buffer);
    errno = saved;
    return error != 0 ? error : end;
}

#define BACKUP_PACKED(magic, format, command)                                                      \
    {magic, sizeof(magic) - 1,                                                                     \
     "is compressed with " format "; unpack it first, or pipe it from '" command                   \
     "' and give - as the file"}

/* Recognizes the common formats by their first bytes. NULL: it is none of them. */
static const char *backup_compression_fault(const struct backup_check *check)
{
    static const struct {
        const char *magic;
        size_t len;
        const char *fault;
    } formats[] = {
        BACKUP_PACKED("\x1f\x8b", "gzip", "gzip -dc"),
        BACKUP_PACKED("\x28\xb5\x2f\xfd", "zstd", "zstd -dc"),
        BACKUP_PACKED("\3757zXZ", "xz", "xz -dc"),
        BACKUP_PACKED("BZh", "bzip2", "bzip2 -dc"),
        BACKUP_PACKED("\x04\x22\x4d\x18", "lz4", "lz4 -dc"),
        BACKUP_PACKED("PK\x03\x04", "zip", "unzip -p"),
    };
    for (size_t i = 0; i < sizeof(formats) / sizeof(formats[0]) && check->bytes == 0; i++)
        if (check->taken >= formats[i].len &&
            memcmp(check->edge, formats[i].magic, formats[i].len) == 0)
            return formats[i].fault;
    return NULL;
}

const char *backup_fault(const struct backup_check *check, int error)
{
    const char *compressed = backup_compression_fault(check);
    if (compressed)
        return compressed;
    switch (error) {
    case E_TRUNCATED:
        return check->taken == 0 ? "is incomplete: it is empty" : "is incomplete";
    case E_VERSION:
        return "was made by a newer release; use that one";
    case E_CORRUPT:
        return "is not a backup, or its bytes have changed";
    case E_INVALID:
        return "was made from a damaged snapshot, and cannot be restored";
    default:
        return "cannot be read";
    }
}
