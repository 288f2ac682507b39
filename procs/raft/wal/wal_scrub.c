/* wal_scrub.c - verifies the files of a running log. */
#include "procs/raft/wal/wal_scrub.h"

#include <errno.h>

#include "base/error.h"
#include "base/log.h"
#include "base/node/read_error.h"
#include "base/os/duty_cycle.h"
#include "base/os/file.h"
#include "base/os/spool.h"
#include "procs/raft/wal/wal_meta.h"
#include "procs/raft/wal/wal_private.h"

/* E_CORRUPT: the file is missing, or a device that answers cannot read it. With `waits`, that error
 * must have lasted. E_IO, logged. */
static int wal_scrub_read(struct wal_file *file, const char *folder, const char *path, bool waits)
{
    for (uint64_t since_ns = 0; wal_file_read(file, path, true) != 0;) {
        const int cause = errno;
        if (cause == ENOENT)
            return E_CORRUPT;
        if (since_ns == 0)
            LOG_ERROR("log_not_readable", LOG_STR("file", path), LOG_ERRNO(cause));
        if (!read_error_is_of_device(cause) || !wal_device_answers(folder))
            return E_IO;
        if (!waits || !read_error_wait(&since_ns))
            return E_CORRUPT;
    }
    return 0;
}

/* ---- segments ---- */

/* Follows the batches to the seal, or to the end that was durable. */
static bool wal_scrub_is_intact(const struct wal_file *file, uint64_t sequence, struct wal_end end)
{
    struct wal_segment_header header;
    struct wal_batch_header batch;
    size_t offset = WAL_HEADER_BYTES;
    if (file->len < offset || wal_decode_segment_header(&header, file->data) != 0 ||
        header.sequence != sequence || file->len < header.segment_bytes)
        return false;
    for (uint64_t number = header.first_batch; number < end.next_batch; number++) {
        const size_t begin = offset + WAL_BATCH_HEADER_BYTES;
        if (begin > file->len ||
            !wal_decode_batch_header(&batch, header.salt, file->data + offset) ||
            batch.number != number || batch.payload_bytes > file->len - begin ||
            hash_crc32c(0, file->data + begin, batch.payload_bytes) != batch.payload_crc)
            return false;
        if (batch.kind == WAL_BATCH_SEAL)
            return true;
        offset = begin + batch.payload_bytes;
    }
    /* Newer batches may follow. An older one is a misplaced block, which a start would refuse. */
    for (;; offset++) {
        offset = wal_find_batch_header(&batch, header.salt, file->data, file->len, offset);
        if (offset == file->len || batch.number < end.next_batch)
            return offset == file->len;
    }
}

void wal_scrub_begin(struct wal_scrub *scrub, struct wal *wal)
{
    pthread_mutex_lock(&wal->mutex);
    *scrub = (struct wal_scrub){
        .folder = wal->folder, .first_sequence = wal->floor.first_sequence, .end = wal->written};
    pthread_mutex_unlock(&wal->mutex);
}

void wal_scrub_run(struct wal_scrub *scrub)
{
    char path[PATH_JOIN_BYTES];
    struct duty_cycle cycle;
    duty_cycle_init(&cycle, SPOOL_LEAST_SPEED);
    /* Backwards, because a cut removes everything before the last damage. */
    for (uint64_t at = scrub->end.sequence; at >= scrub->first_sequence && scrub->error == 0;
         at--) {
        struct wal_file file;
        wal_segment_name(path, scrub->folder, at);
        scrub->error = wal_scrub_read(&file, scrub->folder, path, true);
        if (scrub->error == 0 && !wal_scrub_is_intact(&file, at, scrub->end))
            scrub->error = E_CORRUPT;
        if (scrub->error == E_CORRUPT)
            scrub->damaged_sequence = at;
        duty_cycle_end_step(&cycle, file.len);
        wal_file_free(&file);
    }
    duty_cycle_yield_disk(false);
}

/* ---- repairs ---- */

/* The content is known, so a rewrite gives up nothing, and need not wait for an error to last. */
static int wal_scrub_small_file(struct wal_scrub *scrub, const char *name, struct slice expected)
{
    char path[PATH_JOIN_BYTES];
    struct wal_file file;
    path_join(path, scrub->folder, name);
    int error = wal_scrub_read(&file, scrub->folder, path, false);
    if (error == 0 && !slice_equal(slice_of(file.data, file.len), expected))
        error = E_CORRUPT;
    wal_file_free(&file);
    if (error != E_CORRUPT)
        return error;
    LOG_ERROR("log_check_failed", LOG_STR("file", path));
    error = file_replace_surely(path, expected);
    scrub->rewritten += error == 0;
    return error;
}

int wal_scrub_end(struct wal_scrub *scrub, struct wal *wal)
{
    uint8_t identity[WAL_IDENTITY_BYTES], floor[WAL_FLOOR_BYTES];
    char path[PATH_JOIN_BYTES];
    pthread_mutex_lock(&wal->mutex);
    /* Damage counts only if its segment was not cut off. */
    const bool is_damaged = scrub->damaged_sequence >= wal->floor.first_sequence;
    const bool floor_rests = wal->floor.first_sequence == wal->stored_sequence && !wal->reset.due;
    if (is_damaged && scrub->damaged_sequence > wal->damaged_sequence)
        wal->damaged_sequence = scrub->damaged_sequence;
    wal_encode_identity(identity, &wal->identity);
    wal_encode_floor(floor, &wal->floor, wal->identity.raft_id);
    pthread_mutex_unlock(&wal->mutex);
    if (is_damaged) {
        wal_segment_name(path, wal->folder, scrub->damaged_sequence);
        LOG_ERROR("log_check_failed", LOG_STR("file", path));
    }
    if (scrub->error == E_IO)
        return E_IO;
    int error = wal_scrub_small_file(scrub, "identity", slice_of(identity, sizeof(identity)));
    if (error == 0 && floor_rests)
        error = wal_scrub_small_file(scrub, "floor", slice_of(floor, sizeof(floor)));
    return error;
}

bool wal_find_damage(struct wal *wal, uint64_t *index)
{
    pthread_mutex_lock(&wal->mutex);
    const struct wal_place *places = wal->index.places;
    const uint64_t damaged = wal->damaged_sequence;
    const bool is_damaged = damaged >= wal->floor.first_sequence;
    *index = wal->written.sequence > damaged ? wal->index.last_index : UINT64_MAX;
    for (size_t i = wal->index.count; is_damaged && i > 0 && places[i - 1].sequence > damaged; i--)
        *index = places[i - 1].first_index - 1;
    pthread_mutex_unlock(&wal->mutex);
    return is_damaged;
}
