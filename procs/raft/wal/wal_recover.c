/* wal_recover.c - see wal_recover.h, whose rules are cited by number. */
#include "procs/raft/wal/wal_recover.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/error.h"
#include "base/log.h"
#include "base/node/read_error.h"
#include "base/os/file.h"
#include "procs/raft/wal/wal_meta.h"

struct recover {
    const struct wal_recovery *options;
    struct wal_recovered *out;
    struct wal_index *index;
    bool is_suspect;
    uint64_t gap_index; /* an entry that is missing until now; 0: none */
    /* the current segment */
    char path[PATH_JOIN_BYTES];
    struct wal_file file;
    struct wal_segment_header header;
    bool is_only_cached; /* the device fails to read the segment */
    bool is_sealed;
    struct wal_span span;
};

static int recover_refuse(const struct recover *recover, int error, size_t offset,
                          const char *reason)
{
    LOG_ERROR("log_refused", LOG_STR("error", error_text(error)), LOG_STR("reason", reason),
              LOG_STR("file", recover->path), LOG_U64("offset", offset));
    return error;
}

static int recover_refuse_io(const struct recover *recover)
{
    return recover_refuse(recover, E_IO, 0, log_errno_text(errno));
}

/* ---- a segment's header ---- */

static bool recover_is_ours(const struct recover *recover, const struct wal_segment_header *header)
{
    const struct wal_identity *mine = recover->options->identity;
    const struct wal_identity *its = &header->identity;
    static const uint8_t none[WAL_CLUSTER_BYTES];
    return its->raft_id == mine->raft_id &&
           memcmp(its->node, mine->node, sizeof(mine->node)) == 0 &&
           (memcmp(its->cluster, none, sizeof(none)) == 0 ||
            memcmp(its->cluster, mine->cluster, sizeof(none)) == 0);
}

static int recover_header(struct recover *recover, uint64_t sequence)
{
    struct wal_recovered *out = recover->out;
    const struct wal_segment_header *header = &recover->header;
    int error = recover->file.len < WAL_HEADER_BYTES
                    ? E_CORRUPT
                    : wal_decode_segment_header(&recover->header, recover->file.data);
    if (error != 0)
        return recover_refuse(recover, error, 0, "invalid segment header");
    if (!recover_is_ours(recover, header))
        return recover_refuse(recover, E_FOREIGN, 0,
                              "the segment belongs to a different node or cluster");
    if (header->sequence != sequence)
        return recover_refuse(recover, E_CORRUPT, 0,
                              "the file name does not match the segment's number");
    if (recover->file.len < header->segment_bytes)
        return recover_refuse(recover, E_CORRUPT, recover->file.len,
                              "the segment's file is truncated");
    if (out->next_batch == 0) { /* the first segment of the log */
        out->next_batch = header->first_batch;
        out->term = header->term;
        out->vote = header->vote;
    }
    if (header->first_batch != out->next_batch || header->first_batch == 0)
        return recover_refuse(recover, E_CORRUPT, 0, "batches before this segment are missing");
    if (header->term != out->term || header->vote != out->vote)
        return recover_refuse(recover, E_CORRUPT, 0,
                              "term or vote does not match the preceding segment");
    return 0;
}

/* ---- its batches ---- */

static int recover_take_hard_state(struct recover *recover, size_t offset)
{
    struct wal_recovered *out = recover->out;
    const struct wal_span *span = &recover->span;
    if (span->term < out->term)
        return recover_refuse(recover, E_CORRUPT, offset, "the term decreases");
    out->term = span->term;
    out->vote = span->vote;
    return 0;
}

/* Entries must have no gaps, with one exception. After a cut, the first segment may begin with
 * entries that follow nothing, if later ones override them. */
static int recover_take_entries(struct recover *recover, size_t offset)
{
    struct wal_recovered *out = recover->out;
    const struct wal_span *span = &recover->span;
    const struct wal_entry *last = &span->entries[span->count - 1];
    if (span->entries[0].index > out->last_index + 1) {
        if (recover->header.sequence != out->floor.first_sequence || recover->index->count > 0)
            return recover_refuse(recover, E_CORRUPT, offset, "entries are missing");
        recover->gap_index = out->last_index + 1;
    }
    if (span->entries[0].index <= recover->gap_index)
        recover->gap_index = 0;
    const struct wal_place place = {span->entries[0].index, (uint32_t)recover->header.sequence,
                                    (uint32_t)offset};
    wal_index_note(recover->index, &place, last->index);
    out->last_index = last->index;
    out->last_term = last->term;
    return 0;
}

static int recover_take_batch(struct recover *recover, size_t offset, struct slice payload)
{
    int error = wal_span_decode(&recover->span, payload);
    if (error != 0)
        return recover_refuse(recover, error, offset, "a batch contains an invalid record");
    if (recover->span.has_hard_state)
        error = recover_take_hard_state(recover, offset);
    if (error == 0 && recover->span.count > 0)
        error = recover_take_entries(recover, offset);
    recover->out->is_marked = payload.len == 0;
    return error;
}

/* Whether the expected batch is at this offset, and undamaged. */
static bool recover_is_intact(const struct recover *recover, size_t offset,
                              struct wal_batch_header *header)
{
    const struct wal_file *file = &recover->file;
    if (offset + WAL_BATCH_HEADER_BYTES > file->len ||
        !wal_decode_batch_header(header, recover->header.salt, file->data + offset) ||
        header->number != recover->out->next_batch)
        return false;
    size_t begin = offset + WAL_BATCH_HEADER_BYTES;
    return header->payload_bytes <= file->len - begin &&
           hash_crc32c(0, file->data + begin, header->payload_bytes) == header->payload_crc;
}

/* Whether there is a valid header from this offset on, of another batch than `number`. */
static bool recover_finds_other(const struct wal_file *file, uint64_t salt, size_t offset,
                                uint64_t number)
{
    struct wal_batch_header header;
    for (;; offset++) {
        offset = wal_find_batch_header(&header, salt, file->data, file->len, offset);
        if (offset == file->len)
            return false;
        if (header.number != number)
            return true;
    }
}

/* Reads `prepared`, and returns whether it has the header of the segment after the one just read.
 * The caller frees the file in any case. */
static bool recover_read_successor(const struct recover *recover, bool from_device,
                                   struct wal_file *file, struct wal_segment_header *header)
{
    char prepared[PATH_JOIN_BYTES];
    const uint64_t sequence = recover->header.sequence + 1;
    wal_prepared_name(prepared, recover->options->folder);
    return wal_file_read(file, prepared, from_device) == 0 && file->len >= WAL_HEADER_BYTES &&
           wal_decode_segment_header(header, file->data) == 0 && recover_is_ours(recover, header) &&
           header->sequence == sequence;
}

/* A second batch in `prepared` was written after the seal of the last segment was durable. */
static bool recover_misses_seal(const struct recover *recover)
{
    struct wal_segment_header header;
    struct wal_file file;
    if (wal_prepared_is_unused(recover->options->folder, recover->header.segment_bytes))
        return false;
    bool misses = recover_read_successor(recover, false, &file, &header) &&
                  recover_finds_other(&file, header.salt, WAL_HEADER_BYTES, header.first_batch);
    wal_file_free(&file);
    return misses;
}

static int recover_batches(struct recover *recover, bool is_last)
{
    struct wal_batch_header header;
    size_t offset = WAL_HEADER_BYTES;
    recover->is_sealed = false;
    while (!recover->is_sealed && recover_is_intact(recover, offset, &header)) {
        size_t begin = offset + WAL_BATCH_HEADER_BYTES;
        int error = recover_take_batch(recover, offset,
                                       slice_of(recover->file.data + begin, header.payload_bytes));
        if (error != 0)
            return error;
        recover->is_sealed = header.kind == WAL_BATCH_SEAL;
        recover->out->next_batch++;
        offset = begin + header.payload_bytes;
    }
    recover->out->end = offset;
    if (recover->is_sealed)
        return 0;
    if (recover_finds_other(&recover->file, recover->header.salt, offset, recover->out->next_batch))
        return recover_refuse(recover, E_CORRUPT, offset,
                              "a damaged batch is followed by a valid one");
    if (!is_last || recover_misses_seal(recover))
        return recover_refuse(recover, E_CORRUPT, offset,
                              "a damaged batch is followed by another segment");
    return 0;
}

/* ---- repairs on disk ---- */

/* Page cache and device disagree. Replaces the file by what the device has, so that later reads and
 * writes see that. */
static int recover_repair_cache(struct recover *recover, bool *mended)
{
    struct wal_file cached;
    *mended = recover->is_only_cached;
    if (!recover->file.by_device)
        return 0;
    if (wal_file_read(&cached, recover->path, false) != 0)
        return recover_refuse_io(recover);
    bool same =
        cached.len == recover->file.len && memcmp(cached.data, recover->file.data, cached.len) == 0;
    wal_file_free(&cached);
    if (same)
        return 0;
    LOG_WARN("log_cache_differs", LOG_STR("file", recover->path));
    *mended = true;
    return 0;
}

/* Writes zeros after the last intact batch, so that nothing of a torn tail ever parses. Returns how
 * many bytes were not zero before. */
static size_t recover_zero_tail(struct recover *recover)
{
    size_t end = recover->out->end, torn = recover->file.len;
    while (torn > end && recover->file.data[torn - 1] == 0)
        torn--;
    if (torn == end)
        return 0;
    LOG_WARN("log_tail_cut", LOG_STR("file", recover->path), LOG_U64("offset", end),
             LOG_U64("bytes", torn - end));
    memset(recover->file.data + end, 0, torn - end);
    return torn - end;
}

/* Applies rule 4, and cuts the log. */
static int recover_settle(struct recover *recover, bool is_last)
{
    const struct wal_file *file = &recover->file;
    size_t end = recover->out->end, torn = 0;
    bool mended;
    int error = recover_repair_cache(recover, &mended);
    if (error != 0)
        return error;
    if (is_last && !recover->is_sealed)
        recover->out->torn_bytes = torn = recover_zero_tail(recover);
    if (mended) {
        error = file_replace(recover->path, slice_of(file->data, file->len));
        return error != 0 ? recover_refuse_io(recover) : 0;
    }
    if (!is_last)
        return 0;
    int fd = open(recover->path, O_WRONLY | O_CLOEXEC);
    if (fd < 0)
        return recover_refuse_io(recover);
    if ((torn > 0 && pwrite(fd, file->data + end, torn, (off_t)end) != (ssize_t)torn) ||
        fsync(fd) != 0)
        error = recover_refuse_io(recover);
    close(fd);
    return error;
}

/* ---- the whole log ---- */

/* If only the page cache still has the segment, recover_settle writes it to a new file. */
static int recover_read(struct recover *recover, bool is_last)
{
    const bool from_device = is_last || recover->is_suspect;
    int error = wal_file_read(&recover->file, recover->path, from_device);
    recover->is_only_cached = error != 0 && from_device && read_error_is_of_device(errno) &&
                              wal_file_read(&recover->file, recover->path, false) == 0;
    if (recover->is_only_cached)
        LOG_ERROR("log_check_failed", LOG_STR("file", recover->path));
    else if (error != 0)
        return recover_refuse_io(recover);
    else if (is_last && !recover->file.by_device)
        LOG_INFO("log_device_not_readable", LOG_STR("file", recover->path),
                 LOG_STR("reason", "the file system does not support O_DIRECT"));
    return 0;
}

/* Reads the file at recover->path. */
static int recover_segment(struct recover *recover, uint64_t sequence, bool is_last)
{
    int error = recover_read(recover, is_last);
    if (error != 0)
        return error;
    error = recover_header(recover, sequence);
    error = error != 0 ? error : recover_batches(recover, is_last);
    if (error == 0 && !recover->options->is_read_only)
        error = recover_settle(recover, is_last);
    recover->out->sequence = sequence;
    recover->out->salt = recover->header.salt;
    recover->out->segment_bytes = recover->file.len;
    wal_file_free(&recover->file);
    if (recover->options->progress)
        recover->options->progress(recover->options->arg);
    return error;
}

/* The last segment is sealed. Either a crash came before the name of the next segment was
 * durable, or somebody removed that segment. */
static int recover_next_segment(struct recover *recover)
{
    uint64_t sequence = recover->out->sequence + 1;
    struct wal_segment_header header;
    struct wal_file file;
    bool is_next = recover_read_successor(recover, true, &file, &header) &&
                   header.first_batch == recover->out->next_batch;
    if (!file.data && errno != ENOENT) {
        wal_prepared_name(recover->path, recover->options->folder);
        return recover_refuse_io(recover);
    }
    wal_file_free(&file);
    wal_segment_name(recover->path, recover->options->folder, sequence);
    if (!is_next)
        return recover_refuse(recover, E_CORRUPT, 0, "the last segment is missing");
    if (recover->options->is_read_only)
        wal_prepared_name(recover->path, recover->options->folder);
    else if (wal_use_prepared(recover->options->folder, sequence) != 0)
        return recover_refuse_io(recover);
    return recover_segment(recover, sequence, true);
}

static int recover_segments(struct recover *recover, const uint64_t *sequences, size_t count)
{
    uint64_t first = recover->out->floor.first_sequence;
    /* Segments before the floor are not needed. A crash prevented their removal. */
    while (count > 0 && *sequences < first) {
        sequences++;
        count--;
    }
    size_t at = 0;
    int error = 0;
    for (; at < count && error == 0; at++) {
        if (sequences[at] != first + at)
            break;
        wal_segment_name(recover->path, recover->options->folder, sequences[at]);
        error = recover_segment(recover, sequences[at], at + 1 == count);
    }
    if (error == 0 && (at < count || count == 0)) {
        wal_segment_name(recover->path, recover->options->folder, first + at);
        return recover_refuse(recover, E_CORRUPT, 0, "a segment is missing");
    }
    if (error == 0 && recover->is_sealed)
        error = recover_next_segment(recover);
    if (error == 0 &&
        (recover->gap_index != 0 || recover->out->last_index < recover->out->floor.base_index))
        error = recover_refuse(recover, E_CORRUPT, recover->out->end, "entries are missing");
    if (error == 0 && !recover->options->is_read_only &&
        wal_remove_segments(recover->options->folder, first) != 0)
        error = recover_refuse_io(recover);
    return error;
}

/* There is no floor. If there is at most an empty first segment, the first start was interrupted.
 * If there is more, the log has lost its floor. */
static int recover_unbegun(struct recover *recover, const uint64_t *sequences, size_t count)
{
    struct wal_batch_header batch;
    recover->out->floor.first_sequence = 1;
    if (count == 0)
        return 0;
    wal_segment_name(recover->path, recover->options->folder, sequences[0]);
    bool is_empty = count == 1 && sequences[0] == 1;
    if (is_empty) {
        if (wal_file_read(&recover->file, recover->path, false) != 0)
            return recover_refuse_io(recover);
        int error = recover_header(recover, 1);
        is_empty = error == 0 &&
                   wal_find_batch_header(&batch, recover->header.salt, recover->file.data,
                                         recover->file.len, WAL_HEADER_BYTES) == recover->file.len;
        wal_file_free(&recover->file);
        if (error != 0)
            return error;
    }
    if (!is_empty)
        return recover_refuse(recover, E_CORRUPT, 0, "the log's floor file is missing");
    recover->out->next_batch = 0;
    return recover->options->is_read_only || unlink(recover->path) == 0
               ? 0
               : recover_refuse_io(recover);
}

int wal_recover(const struct wal_recovery *recovery, struct wal_recovered *recovered,
                struct wal_index *index)
{
    uint64_t *sequences = NULL;
    size_t count = 0;
    struct recover recover = {.options = recovery,
                              .out = recovered,
                              .index = index,
                              .is_suspect = wal_is_suspect(recovery->folder)};
    *recovered = (struct wal_recovered){0};
    snprintf(recover.path, sizeof(recover.path), "%s", recovery->folder);
    int floor = wal_load_floor(recovery->folder, recovery->identity->raft_id, &recovered->floor);
    if (floor != 0 && floor != E_NOT_FOUND)
        return floor;
    if (recover.is_suspect)
        LOG_WARN("log_suspect", LOG_STR("folder", recovery->folder),
                 LOG_STR("reason", "a previous write failed; reading the log from the device"));
    recovered->last_index = recovered->floor.base_index;
    recovered->last_term = recovered->floor.base_term;
    wal_index_clear(index, recovered->last_index);
    int error = wal_list_segments(recovery->folder, &sequences, &count) == 0
                    ? 0
                    : recover_refuse_io(&recover);
    if (error == 0)
        error = floor == 0 ? recover_segments(&recover, sequences, count)
                           : recover_unbegun(&recover, sequences, count);
    free(sequences);
    wal_file_free(&recover.file);
    wal_span_fini(&recover.span);
    if (error == 0 && recover.is_suspect && !recovery->is_read_only)
        wal_clear_suspect(recovery->folder);
    return error;
}
