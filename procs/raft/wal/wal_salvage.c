/* wal_salvage.c - see wal_salvage.h, whose conditions are cited by number. */
#include "procs/raft/wal/wal_salvage.h"

#include <errno.h>
#include <stdlib.h>
#include <sys/param.h>

#include "base/error.h"
#include "base/log.h"
#include "base/node/read_error.h"
#include "base/os/failpoint.h"
#include "base/os/file.h"
#include "procs/raft/wal/wal_meta.h"

struct salvage_start {                /* a batch with which the log could begin */
    struct wal_segment_header header; /* as its segment would then need it */
    size_t offset;
    bool follows_damage; /* damage precedes it in its segment, which must then be rewritten */
    bool has_hard_state; /* header has the first term and vote that are known from here on */
};

struct salvage {
    const struct wal_options *options;
    const struct wal_identity *identity;
    uint64_t index, term; /* the snapshot's */
    struct wal_end_record end_record;
    uint64_t device_sequence; /* from this segment on, wal_open reads past the page cache */
    bool has_damage;
    uint64_t needed_batch; /* the log had all batches before this one */
    struct wal_span span;
    struct salvage_run {     /* the batches since the last damage */
        uint64_t next_batch; /* 0: there are none yet */
        uint64_t last_index;
        bool is_sealed;
        struct salvage_start here;  /* its first batch in the current segment */
        struct salvage_start start; /* the last `here` from which it has all later entries */
        bool continues_snapshot;
    } run;
};

static int salvage_failed(const char *path)
{
    LOG_ERROR("log_refused", LOG_STR("file", path), LOG_ERRNO(errno));
    return E_IO;
}

/* ---- the run ---- */

static void salvage_break(struct salvage *salvage)
{
    salvage->has_damage = true;
    salvage->run = (struct salvage_run){0};
}

static void salvage_note_hard_state(struct salvage_run *run, uint64_t term, uint64_t vote)
{
    struct salvage_start *starts[] = {&run->here, &run->start};
    for (unsigned i = 0; i < 2; i++) {
        if (starts[i]->has_hard_state)
            continue;
        starts[i]->has_hard_state = true;
        starts[i]->header.term = term;
        starts[i]->header.vote = vote;
    }
}

/* Condition 2. These entries override earlier ones, so each batch may change the answer. */
static void salvage_note_entries(struct salvage *salvage)
{
    const struct wal_span *span = &salvage->span;
    struct salvage_run *run = &salvage->run;
    const uint64_t first = span->entries[0].index, last = first + span->count - 1;
    if (first <= salvage->index)
        run->continues_snapshot =
            last >= salvage->index && span->entries[salvage->index - first].term == salvage->term;
    else if (first == salvage->index + 1 && run->last_index < salvage->index)
        run->continues_snapshot = span->entries[0].term >= salvage->term;
    if (first <= salvage->index + 1)
        run->start = run->here;
    run->last_index = last;
}

/* The record states term, vote and last entry as they were before one batch. On an idle node,
 * nothing else shows that the damage has hidden no entry after the snapshot. */
static void salvage_note_end_record(struct salvage *salvage)
{
    const struct wal_end_record *record = &salvage->end_record;
    struct salvage_run *run = &salvage->run;
    if (run->next_batch == 0 || run->next_batch != record->next_batch || run->is_sealed)
        return;
    salvage_note_hard_state(run, record->term, record->vote);
    if (record->last.index != salvage->index || record->last.term != salvage->term)
        return;
    run->continues_snapshot = true;
    run->start = run->here;
    run->last_index = salvage->index;
}

/* ---- reading ---- */

static void salvage_begin_run(struct salvage_run *run, const struct wal_segment_header *header,
                              size_t offset, uint64_t number)
{
    run->next_batch = number;
    run->is_sealed = false;
    run->here = (struct salvage_start){.header = *header, .offset = offset};
    run->here.header.first_batch = number;
}

/* Bytes after the last intact batch end a run only if more follows: they may be a torn write. */
static void salvage_batches(struct salvage *salvage, const struct wal_file *file,
                            const struct wal_segment_header *header, size_t from)
{
    struct salvage_run *run = &salvage->run;
    struct wal_batch_header batch;
    size_t expected = WAL_HEADER_BYTES;
    while (!run->is_sealed) {
        const size_t at = wal_find_batch_header(&batch, header->salt, file->data, file->len, from);
        if (at == file->len)
            return;
        const size_t begin = at + WAL_BATCH_HEADER_BYTES;
        const struct slice payload =
            slice_of(file->data + begin, MIN(batch.payload_bytes, file->len - begin));
        const bool is_intact = payload.len == batch.payload_bytes &&
                               hash_crc32c(0, payload.data, payload.len) == batch.payload_crc &&
                               wal_span_decode(&salvage->span, payload) == 0;
        salvage->needed_batch = MAX(salvage->needed_batch, batch.number + is_intact);
        from = is_intact ? begin + payload.len : begin;
        if (!is_intact)
            continue;
        if (at != expected || batch.number != run->next_batch) {
            salvage_break(salvage);
            salvage_begin_run(run, header, at, batch.number);
            run->here.follows_damage = true;
            run->start = run->here;
        }
        salvage_note_end_record(salvage);
        if (salvage->span.has_hard_state)
            salvage_note_hard_state(run, salvage->span.term, salvage->span.vote);
        if (salvage->span.count > 0)
            salvage_note_entries(salvage);
        run->is_sealed = batch.kind == WAL_BATCH_SEAL;
        run->next_batch++;
        expected = from;
    }
}

/* The place of the first batch is known, so that batch can be trusted to have the salt. */
static bool salvage_make_header(const struct salvage *salvage, const struct wal_file *file,
                                uint64_t sequence, struct wal_segment_header *header)
{
    *header = (struct wal_segment_header){
        .identity = *salvage->identity, .sequence = sequence, .segment_bytes = file->len};
    return file->len >= WAL_HEADER_BYTES + WAL_BATCH_HEADER_BYTES &&
           wal_decode_batch_salt(&header->salt, file->data + WAL_HEADER_BYTES);
}

static void salvage_file(struct salvage *salvage, const struct wal_file *file, uint64_t sequence,
                         size_t readable_from)
{
    struct salvage_run *run = &salvage->run;
    struct wal_segment_header header;
    const int error =
        file->len < WAL_HEADER_BYTES ? E_TRUNCATED : wal_decode_segment_header(&header, file->data);
    const bool is_usable =
        error == 0 ? header.identity.raft_id == salvage->identity->raft_id &&
                         header.sequence == sequence && file->len >= header.segment_bytes
                   : error == E_CORRUPT && salvage_make_header(salvage, file, sequence, &header);
    if (!is_usable || error != 0 || readable_from > 0) {
        salvage_break(salvage);
    } else {
        if (run->next_batch != 0 && (!run->is_sealed || run->next_batch != header.first_batch))
            salvage_break(salvage);
        salvage_begin_run(run, &header, WAL_HEADER_BYTES, header.first_batch);
        salvage_note_hard_state(run, header.term, header.vote);
    }
    if (is_usable)
        salvage_batches(salvage, file, &header, MAX(readable_from, WAL_HEADER_BYTES));
    salvage_note_end_record(salvage);
}

/* Sees the same bytes as wal_open, if the whole file is readable. */
static int salvage_read(const struct salvage *salvage, uint64_t sequence, const char *path,
                        struct wal_file *file, size_t *readable_from)
{
    *readable_from = 0;
    if (wal_file_read(file, path, sequence >= salvage->device_sequence) == 0)
        return 0;
    return wal_file_read_around(file, path, readable_from);
}

static int salvage_segment(struct salvage *salvage, uint64_t sequence)
{
    char path[PATH_JOIN_BYTES];
    struct wal_file file;
    size_t readable_from;
    wal_segment_name(path, salvage->options->folder, sequence);
    if (salvage_read(salvage, sequence, path, &file, &readable_from) != 0 &&
        !read_error_is_of_device(errno))
        return salvage_failed(path);
    salvage_file(salvage, &file, sequence, readable_from); /* after an error it is empty */
    wal_file_free(&file);
    return 0;
}

static int salvage_segments(struct salvage *salvage, uint64_t next_sequence)
{
    const struct wal_options *options = salvage->options;
    uint64_t *sequences;
    size_t count;
    int error = wal_list_segments(options->folder, &sequences, &count) == 0
                    ? 0
                    : salvage_failed(options->folder);
    if (count > 0 && !wal_is_suspect(options->folder))
        salvage->device_sequence = sequences[count - 1];
    for (size_t i = 0; i < count && error == 0; i++) {
        if (sequences[i] < next_sequence)
            continue;
        if (sequences[i] > next_sequence)
            salvage_break(salvage);
        next_sequence = sequences[i] + 1;
        error = salvage_segment(salvage, sequences[i]);
        if (options->progress)
            options->progress(options->arg);
    }
    free(sequences);
    return error;
}

/* ---- writing ---- */

/* Moves the intact batches of a segment to its beginning. No batch depends on its offset. */
static int salvage_rewrite(const struct salvage *salvage)
{
    const struct salvage_start *start = &salvage->run.start;
    char path[PATH_JOIN_BYTES];
    struct wal_file file;
    size_t readable_from;
    wal_segment_name(path, salvage->options->folder, start->header.sequence);
    int error = salvage_read(salvage, start->header.sequence, path, &file, &readable_from);
    if (error == 0 && (readable_from > start->offset || file.len < start->offset)) {
        errno = EIO; /* the segment was readable a moment ago */
        error = E_IO;
    }
    if (error == 0) {
        const size_t kept = file.len - start->offset;
        wal_encode_segment_header(file.data, &start->header);
        memmove(file.data + WAL_HEADER_BYTES, file.data + start->offset, kept);
        memset(file.data + WAL_HEADER_BYTES + kept, 0, start->offset - WAL_HEADER_BYTES);
        error = file_replace_surely(path, slice_of(file.data, file.len));
    }
    error = error != 0 ? salvage_failed(path) : 0;
    wal_file_free(&file);
    return error;
}

/* Finds the intact end, and checks the conditions. */
static int salvage_plan(struct salvage *salvage)
{
    const struct wal_options *options = salvage->options;
    const uint64_t raft_id = salvage->identity->raft_id;
    const struct salvage_run *run = &salvage->run;
    struct wal_floor floor;
    if (options->end_path)
        (void)wal_end_record_load(options->end_path, raft_id, &salvage->end_record);
    int error = wal_load_floor(options->folder, raft_id, &floor);
    if (error == E_NOT_FOUND || error == E_CORRUPT || error == E_IO) {
        floor = (struct wal_floor){0}; /* so the first segment follows a gap */
        error = 0;
    }
    error = error != 0 ? error : salvage_segments(salvage, floor.first_sequence);
    wal_span_fini(&salvage->span);
    if (error != 0)
        return error;
    if (!salvage->has_damage || salvage->index < floor.base_index ||
        run->next_batch < salvage->needed_batch || !run->continues_snapshot ||
        !run->start.has_hard_state)
        return E_CORRUPT;
    return 0;
}

int wal_salvage_check(const struct wal_options *options, const struct wal_identity *identity,
                      uint64_t index, uint64_t term)
{
    return salvage_plan(
        &(struct salvage){.options = options, .identity = identity, .index = index, .term = term});
}

int wal_salvage(const struct wal_options *options, const struct wal_identity *identity,
                uint64_t index, uint64_t term)
{
    struct salvage salvage = {
        .options = options, .identity = identity, .index = index, .term = term};
    const struct salvage_run *run = &salvage.run;
    int error = salvage_plan(&salvage);
    if (error != 0)
        return error;
    /* The floor comes first. Without it, the rewritten segment would lack entries. */
    const struct wal_floor floor = {run->start.header.sequence, index, term};
    error = wal_store_floor(options->folder, identity->raft_id, &floor);
    FAILPOINT("salvage_floor_stored");
    if (error == 0 && run->start.follows_damage)
        error = salvage_rewrite(&salvage);
    return error;
}
