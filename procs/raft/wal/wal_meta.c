/* wal_meta.c - the small files: identity, floor, and the mark "suspect". */
#include "procs/raft/wal/wal_meta.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/error.h"
#include "base/log.h"
#include "base/model/token.h"
#include "base/node/read_error.h"
#include "base/os/file.h"
#include "procs/raft/wal/wal_segment.h"

static int wal_meta_refuse(const char *path, int error, const char *reason)
{
    LOG_ERROR("log_refused", LOG_STR("error", error_text(error)), LOG_STR("reason", reason),
              LOG_STR("file", path));
    return error;
}

static int wal_meta_store(const char *folder, const char *file, struct slice bytes)
{
    char path[PATH_JOIN_BYTES];
    if (file_replace_surely(path_join(path, folder, file), bytes) == 0)
        return 0;
    return wal_meta_refuse(path, E_IO, log_errno_text(errno));
}

/* ---- identity ---- */

int wal_store_identity(const char *folder, const struct wal_identity *identity)
{
    uint8_t bytes[WAL_IDENTITY_BYTES];
    wal_encode_identity(bytes, identity);
    return wal_meta_store(folder, "identity", slice_of(bytes, sizeof(bytes)));
}

/* A log without an identity has lost the file. A new one would not match its segments. */
static int wal_miss_identity(const char *folder, const char *path)
{
    char floor[PATH_JOIN_BYTES];
    uint64_t *sequences;
    size_t count;
    int error = wal_list_segments(folder, &sequences, &count);
    free(sequences);
    if (error != 0 && errno != ENOENT)
        return wal_meta_refuse(folder, E_IO, log_errno_text(errno));
    if (count > 0 || path_find(path_join(floor, folder, "floor")) == 0)
        return wal_meta_refuse(path, E_CORRUPT, "the log's identity file is missing");
    return E_NOT_FOUND;
}

int wal_read_identity(const char *folder, const char *node, struct wal_identity *out)
{
    char path[PATH_JOIN_BYTES];
    struct wal_file file;
    uint8_t self[SHA256_BYTES];
    path_join(path, folder, "identity");
    hash_sha256(slice_text(node), self);
    if (wal_file_read(&file, path, false) != 0) {
        if (errno != ENOENT)
            return wal_meta_refuse(path, E_IO, log_errno_text(errno));
        *out = (struct wal_identity){0};
        memcpy(out->node, self, sizeof(self));
        return wal_miss_identity(folder, path);
    }
    int error = wal_decode_identity(out, slice_of(file.data, file.len));
    wal_file_free(&file);
    if (error != 0)
        return wal_meta_refuse(path, error, "invalid identity file");
    if (memcmp(self, out->node, sizeof(self)) != 0)
        return wal_meta_refuse(path, E_FOREIGN, "the log belongs to a different node");
    return 0;
}

int wal_load_identity(const char *folder, const char *node, struct wal_identity *out)
{
    const int error = wal_read_identity(folder, node, out);
    if (error != E_NOT_FOUND)
        return error;
    while (out->raft_id == 0)
        token_random(&out->raft_id, sizeof(out->raft_id));
    return wal_store_identity(folder, out);
}

/* ---- floor ---- */

int wal_store_floor(const char *folder, uint64_t raft_id, const struct wal_floor *floor)
{
    uint8_t bytes[WAL_FLOOR_BYTES];
    wal_encode_floor(bytes, floor, raft_id);
    return wal_meta_store(folder, "floor", slice_of(bytes, sizeof(bytes)));
}

int wal_load_floor(const char *folder, uint64_t raft_id, struct wal_floor *out)
{
    char path[PATH_JOIN_BYTES];
    struct wal_file file;
    *out = (struct wal_floor){0};
    path_join(path, folder, "floor");
    if (wal_file_read(&file, path, false) != 0)
        return errno == ENOENT ? E_NOT_FOUND : wal_meta_refuse(path, E_IO, log_errno_text(errno));
    int error = wal_decode_floor(out, raft_id, slice_of(file.data, file.len));
    wal_file_free(&file);
    return error != 0 ? wal_meta_refuse(path, error, "invalid floor file") : 0;
}

/* ---- suspect ---- */

void wal_mark_suspect(const char *folder)
{
    char name[PATH_JOIN_BYTES];
    int fd = open(path_join(name, folder, "suspect"), O_WRONLY | O_CREAT | O_CLOEXEC, 0600);
    if (fd >= 0) {
        fsync(fd);
        close(fd);
    }
}

bool wal_is_suspect(const char *folder)
{
    char name[PATH_JOIN_BYTES];
    return path_find(path_join(name, folder, "suspect")) != E_NOT_FOUND;
}

void wal_clear_suspect(const char *folder)
{
    char name[PATH_JOIN_BYTES];
    unlink(path_join(name, folder, "suspect"));
}

/* ---- a damaged log ---- */

int wal_salvage_identity(const char *folder, const char *node, struct wal_identity *out)
{
    uint8_t self[SHA256_BYTES];
    uint64_t *sequences;
    size_t count;
    int error = wal_load_identity(folder, node, out);
    if ((error != E_CORRUPT && error != E_IO) || wal_list_segments(folder, &sequences, &count) != 0)
        return error;
    hash_sha256(slice_text(node), self);
    for (; count > 0 && error != 0; count--) {
        char path[PATH_JOIN_BYTES];
        struct wal_segment_header header;
        struct wal_file file;
        wal_segment_name(path, folder, sequences[count - 1]);
        if (wal_file_read(&file, path, false) == 0 && file.len >= WAL_HEADER_BYTES &&
            wal_decode_segment_header(&header, file.data) == 0) {
            *out = header.identity;
            error = memcmp(self, out->node, sizeof(self)) == 0 ? 0 : E_FOREIGN;
        }
        wal_file_free(&file);
    }
    free(sequences);
    return error;
}

bool wal_device_answers(const char *folder)
{
    static const char *const names[] = {"identity", "floor"};
    bool answers = false;
    for (unsigned i = 0; i < 2 && !answers; i++) {
        char path[PATH_JOIN_BYTES];
        struct wal_file file;
        path_join(path, folder, names[i]);
        answers = wal_file_read(&file, path, true) == 0;
        wal_file_free(&file);
    }
    return answers;
}

bool wal_has_bad_sector(const char *folder)
{
    bool is_bad = false;
    DIR *files = opendir(folder);
    if (!files)
        return false;
    for (const struct dirent *entry; !is_bad && (entry = readdir(files));) {
        char path[PATH_JOIN_BYTES];
        struct wal_file file;
        path_join(path, folder, entry->d_name);
        is_bad = wal_file_read(&file, path, false) != 0 && read_error_is_of_device(errno);
        wal_file_free(&file);
    }
    closedir(files);
    return is_bad && wal_device_answers(folder);
}
