/* wal_read.c - reads and verifies the batches of segments. */
#include "procs/raft/wal/wal_read.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/check.h"
#include "base/error.h"
#include "base/log.h"

#define WAL_WINDOW_BYTES (128u << 10) /* bytes per read */
#define WAL_WINDOW_KEEP (1u << 20)    /* keeps up to this much between reads */

void wal_reader_init(struct wal_reader *reader, const char *folder)
{
    *reader = (struct wal_reader){.folder = folder, .fd = -1};
}

void wal_reader_forget(struct wal_reader *reader)
{
    if (reader->fd >= 0)
        close(reader->fd);
    reader->fd = -1;
    reader->next.index = 0;
}

void wal_reader_fini(struct wal_reader *reader)
{
    wal_reader_forget(reader);
    free(reader->window);
    wal_span_fini(&reader->span);
}

static int wal_reader_refuse(const struct wal_reader *reader, int error, size_t offset,
                             const char *reason)
{
    LOG_ERROR("log_not_readable", LOG_STR("error", error_text(error)), LOG_STR("reason", reason),
              LOG_STR("file", reader->path), LOG_U64("offset", offset));
    return error;
}

/* Afterwards the window has len bytes from offset on, or the file has no more. */
static int wal_reader_need(struct wal_reader *reader, size_t offset, size_t len)
{
    size_t want = len > WAL_WINDOW_BYTES ? len : WAL_WINDOW_BYTES;
    if (offset >= reader->window_offset &&
        offset + len <= reader->window_offset + reader->window_len)
        return 0;
    if (reader->window_capacity < want) {
        free(reader->window);
        reader->window = mem_resize(NULL, want);
        reader->window_capacity = want;
    }
    reader->window_offset = offset;
    reader->window_len = 0;
    while (reader->window_len < want) {
        ssize_t got = pread(reader->fd, reader->window + reader->window_len,
                            want - reader->window_len, (off_t)(offset + reader->window_len));
        if (got < 0 && errno == EINTR)
            continue;
        if (got < 0)
            return wal_reader_refuse(reader, E_IO, offset, log_errno_text(errno));
        if (got == 0)
            break;
        reader->window_len += (size_t)got;
    }
    return 0;
}

/* The bytes at offset; NULL: the file has fewer. */
static const uint8_t *wal_reader_at(const struct wal_reader *reader, size_t offset, size_t len)
{
    CHECK(offset >= reader->window_offset);
    size_t at = offset - reader->window_offset;
    return at + len <= reader->window_len ? reader->window + at : NULL;
}

static int wal_reader_open(struct wal_reader *reader, uint32_t sequence)
{
    struct wal_segment_header header;
    if (reader->fd >= 0 && reader->sequence == sequence)
        return 0;
    if (reader->fd >= 0)
        close(reader->fd);
    wal_segment_name(reader->path, reader->folder, sequence);
    reader->sequence = sequence;
    reader->window_len = 0;
    reader->fd = open(reader->path, O_RDONLY | O_CLOEXEC);
    if (reader->fd < 0)
        return wal_reader_refuse(reader, errno == ENOENT ? E_CORRUPT : E_IO, 0,
                                 log_errno_text(errno));
    int error = wal_reader_need(reader, 0, WAL_HEADER_BYTES);
    if (error != 0)
        return error;
    const uint8_t *bytes = wal_reader_at(reader, 0, WAL_HEADER_BYTES);
    error = bytes ? wal_decode_segment_header(&header, bytes) : E_CORRUPT;
    if (error == 0 && header.sequence != sequence)
        error = E_CORRUPT;
    if (error != 0)
        return wal_reader_refuse(reader, error, 0, "invalid segment header");
    reader->salt = header.salt;
    return 0;
}

/* Reads the batch at offset: its header, and its payload into the window. */
static int wal_reader_batch(struct wal_reader *reader, size_t offset,
                            struct wal_batch_header *header, struct slice *payload)
{
    int error = wal_reader_need(reader, offset, WAL_BATCH_HEADER_BYTES);
    if (error != 0)
        return error;
    const uint8_t *bytes = wal_reader_at(reader, offset, WAL_BATCH_HEADER_BYTES);
    if (!bytes || !wal_decode_batch_header(header, reader->salt, bytes))
        return wal_reader_refuse(reader, E_CORRUPT, offset, "damaged batch header");
    size_t begin = offset + WAL_BATCH_HEADER_BYTES;
    error = wal_reader_need(reader, begin, header->payload_bytes);
    if (error != 0)
        return error;
    bytes = wal_reader_at(reader, begin, header->payload_bytes);
    if (!bytes || hash_crc32c(0, bytes, header->payload_bytes) != header->payload_crc)
        return wal_reader_refuse(reader, E_CORRUPT, offset, "a damaged batch");
    *payload = slice_of(bytes, header->payload_bytes);
    return 0;
}

/* Visits the wanted entries of the span. E_CORRUPT: the span does not continue where it should. */
static int wal_reader_visit(struct wal_reader *reader, struct wal_read_range *range,
                            wal_visit_fn *visit, void *arg)
{
    const struct wal_span *span = &reader->span;
    for (size_t i = 0; i < span->count && range->reached < range->end && !range->enough; i++) {
        const struct wal_entry *entry = &span->entries[i];
        if (entry->index < range->reached)
            continue;
        if (entry->index > range->reached)
            return E_CORRUPT;
        range->reached++;
        range->bytes += entry->payload.len;
        range->enough = !visit(entry, arg) || range->bytes >= range->max_bytes;
    }
    return 0;
}

static int wal_reader_follow(struct wal_reader *reader, struct wal_read_range *range,
                             wal_visit_fn *visit, void *arg)
{
    uint32_t sequence = range->place.sequence, offset = range->place.offset;
    if (reader->next.index == range->first && reader->next.place.sequence == sequence &&
        reader->next.place.offset == offset) {
        sequence = reader->next.sequence;
        offset = reader->next.offset;
    }
    int error = 0;
    while (range->reached < range->end && !range->enough && error == 0) {
        struct wal_batch_header header;
        struct slice payload;
        error = wal_reader_open(reader, sequence);
        error = error != 0 ? error : wal_reader_batch(reader, offset, &header, &payload);
        if (error != 0)
            break;
        error = wal_span_decode(&reader->span, payload);
        error = error != 0 ? error : wal_reader_visit(reader, range, visit, arg);
        if (error != 0)
            return wal_reader_refuse(reader, error, offset, "unexpected batch");
        /* If the batch was not read to its end, the next read begins with it. */
        reader->next.sequence = sequence;
        reader->next.offset = offset;
        if (header.kind == WAL_BATCH_SEAL) {
            sequence++;
            offset = WAL_HEADER_BYTES;
        } else {
            offset += WAL_BATCH_HEADER_BYTES + header.payload_bytes;
        }
    }
    reader->next.index = range->reached;
    reader->next.place = range->place;
    return error;
}

int wal_reader_read(struct wal_reader *reader, struct wal_read_range *range, wal_visit_fn *visit,
                    void *arg)
{
    CHECK(range->first < range->end);
    range->reached = range->first;
    range->enough = false;
    reader->window_len = 0; /* the segment may have grown */
    int error = wal_reader_follow(reader, range, visit, arg);
    if (error == E_CORRUPT) /* the device may have better bytes than the page cache */
        wal_evict_segment(reader->folder, reader->sequence);
    if (error != 0)
        wal_reader_forget(reader);
    if (reader->window_capacity > WAL_WINDOW_KEEP) {
        free(reader->window);
        reader->window = NULL;
        reader->window_len = reader->window_capacity = 0;
    }
    return error;
}
