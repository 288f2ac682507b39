/* wal.c - the owner's side of the log: opens it, queues writes, reads and removes entries. */
#include "procs/raft/wal/wal.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/eventfd.h>
#include <time.h>
#include <unistd.h>

#include "base/check.h"
#include "base/error.h"
#include "base/log.h"
#include "procs/raft/wal/wal_meta.h"
#include "procs/raft/wal/wal_private.h"

/* ---- opening ---- */

static ssize_t wal_real_write(int fd, const void *data, size_t len, off_t offset)
{
    return pwrite(fd, data, len, offset);
}

static const struct wal_io wal_real_io = {wal_real_write, fdatasync, path_sync_folder};

static struct wal *wal_new(const struct wal_options *options, const struct wal_identity *identity)
{
    struct wal *wal = mem_alloc(sizeof(*wal));
    pthread_condattr_t clock;
    wal->folder = options->folder;
    wal->end_path = options->end_path;
    wal->board = options->board;
    wal->io = options->io ? options->io : &wal_real_io;
    wal->segment_bytes = options->segment_bytes ? options->segment_bytes : WAL_SEGMENT_BYTES;
    CHECK(wal->segment_bytes >= 2 * WAL_HEADER_BYTES);
    wal->identity = *identity;
    wal->tail.fd = wal->unsealed.fd = -1;
    wal->wake_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    CHECK(wal->wake_fd >= 0);
    entry_cache_init(&wal->cache);
    wal_reader_init(&wal->reader, wal->folder);
    wal_batch_init(&wal->filling);
    wal_batch_init(&wal->writing);
    CHECK(pthread_mutex_init(&wal->mutex, NULL) == 0);
    CHECK(pthread_mutex_init(&wal->floor_mutex, NULL) == 0);
    CHECK(pthread_condattr_init(&clock) == 0);
    CHECK(pthread_condattr_setclock(&clock, CLOCK_MONOTONIC) == 0);
    CHECK(pthread_cond_init(&wal->work, &clock) == 0);
    CHECK(pthread_cond_init(&wal->chores, &clock) == 0);
    CHECK(pthread_cond_init(&wal->reserved, NULL) == 0);
    pthread_condattr_destroy(&clock);
    return wal;
}

static void wal_free(struct wal *wal)
{
    if (wal->tail.fd >= 0)
        close(wal->tail.fd);
    if (wal->unsealed.fd >= 0)
        close(wal->unsealed.fd);
    close(wal->wake_fd);
    entry_cache_fini(&wal->cache);
    wal_reader_fini(&wal->reader);
    wal_batch_fini(&wal->filling);
    wal_batch_fini(&wal->writing);
    wal_index_fini(&wal->index);
    pthread_cond_destroy(&wal->work);
    pthread_cond_destroy(&wal->chores);
    pthread_cond_destroy(&wal->reserved);
    pthread_mutex_destroy(&wal->mutex);
    pthread_mutex_destroy(&wal->floor_mutex);
    free(wal);
}

/* Creates the first segment, then the floor. The floor completes the log's beginning. */
static int wal_begin(struct wal *wal)
{
    int error = wal_prepare_segment(wal->folder, wal->segment_bytes, 0, &wal->reserve_skips_zeros);
    if (error != 0) {
        LOG_ERROR("log_not_made", LOG_STR("folder", wal->folder), LOG_ERRNO(errno));
        return error;
    }
    wal->reserve = WAL_RESERVE_READY;
    wal->tail.next_batch = 1;
    wal->is_marked = true;
    wal_begin_segment(wal);
    wal_sync_folder(wal);
    return wal_store_floor(wal->folder, wal->identity.raft_id, &wal->floor);
}

static int wal_resume(struct wal *wal, const struct wal_recovered *recovered)
{
    char name[PATH_JOIN_BYTES];
    wal->sequence = recovered->sequence;
    wal->tail.salt = recovered->salt;
    wal->tail.next_batch = recovered->next_batch;
    wal->tail.end = recovered->end;
    wal->size = recovered->segment_bytes;
    wal_note_written(wal);
    wal->term = wal->queued_term = recovered->term;
    wal->vote = wal->queued_vote = recovered->vote;
    wal->last = (struct wal_entry_id){recovered->last_index, recovered->last_term};
    wal->is_marked = recovered->is_marked || recovered->end == WAL_HEADER_BYTES;
    wal_segment_name(name, wal->folder, wal->sequence);
    wal->tail.fd = open(name, O_RDWR | O_CLOEXEC);
    if (wal->tail.fd >= 0)
        return 0;
    LOG_ERROR("log_refused", LOG_STR("file", name), LOG_ERRNO(errno));
    return E_IO;
}

static struct wal_state wal_state_of(const struct wal_identity *identity,
                                     const struct wal_recovered *recovered)
{
    return (struct wal_state){.identity = *identity,
                              .is_new = recovered->sequence == 0,
                              .term = recovered->term,
                              .vote = recovered->vote,
                              .base_index = recovered->floor.base_index,
                              .base_term = recovered->floor.base_term,
                              .last_index = recovered->last_index,
                              .last_term = recovered->last_term,
                              .torn_bytes = recovered->torn_bytes};
}

static int wal_recover_into(struct wal *wal, const struct wal_options *options,
                            struct wal_state *state)
{
    struct wal_recovered recovered;
    const struct wal_recovery recovery = {.folder = wal->folder,
                                          .identity = &wal->identity,
                                          .progress = options->progress,
                                          .arg = options->arg};
    int error = wal_recover(&recovery, &recovered, &wal->index);
    if (error != 0)
        return error;
    wal->floor = recovered.floor;
    wal->stored_sequence = wal->removed_sequence = recovered.floor.first_sequence;
    wal->base_index = recovered.floor.base_index;
    wal->last_index = recovered.last_index;
    *state = wal_state_of(&wal->identity, &recovered);
    return state->is_new ? wal_begin(wal) : wal_resume(wal, &recovered);
}

/* Batches may be missing without a loss: a mark contains nothing. */
static void wal_read_end(const char *path, uint64_t next_batch, struct wal_end_record *record,
                         struct wal_state *state)
{
    if (wal_end_record_load(path, state->identity.raft_id, record) &&
        record->next_batch > next_batch) {
        if (record->last.index != state->last_index || record->last.term != state->last_term)
            state->lost_index = record->last.index;
        state->has_lost_vote = record->term > state->term ||
                               (record->term == state->term && record->vote != state->vote);
    }
    state->committed = record->committed;
    state->is_end_deleted = wal_end_record_is_deleted(path, state->identity.raft_id);
}

static void wal_compare_end(struct wal *wal, struct wal_state *state)
{
    wal_read_end(wal->end_path, wal->tail.next_batch, &wal->end_record, state);
    wal->committed = state->committed;
    wal->end_record_rests = state->is_end_deleted;
    if (wal_has_lost_end(state, 0))
        wal->is_marked = true; /* a mark would take the number of a lost batch */
    else
        wal_note_end(wal);
    wal_store_end(wal, WAL_END_RECORD_REPLACE);
}

bool wal_has_lost_end(const struct wal_state *state, uint64_t snapshot_index)
{
    return state->has_lost_vote || state->lost_index > snapshot_index;
}

int wal_open(struct wal **out, const struct wal_options *options, struct wal_state *state)
{
    struct wal_identity identity;
    *out = NULL;
    int error = wal_load_identity(options->folder, options->node, &identity);
    if (error != 0)
        return error;
    struct wal *wal = wal_new(options, &identity);
    error = wal_recover_into(wal, options, state);
    if (error != 0) {
        wal_free(wal);
        return error;
    }
    if (wal->end_path)
        wal_compare_end(wal, state);
    CHECK(pthread_create(&wal->helper, NULL, wal_helper_run, wal) == 0);
    CHECK(pthread_create(&wal->writer, NULL, wal_writer_run, wal) == 0);
    *out = wal;
    return 0;
}

int wal_inspect(const struct wal_options *options, struct wal_state *state)
{
    struct wal_identity identity;
    struct wal_recovered recovered;
    struct wal_end_record record;
    struct wal_index index = {0};
    const struct wal_recovery recovery = {
        .folder = options->folder, .identity = &identity, .is_read_only = true};
    int error = wal_read_identity(options->folder, options->node, &identity);
    error = error != 0 ? error : wal_recover(&recovery, &recovered, &index);
    wal_index_fini(&index);
    if (error != 0)
        return error;
    *state = wal_state_of(&identity, &recovered);
    if (options->end_path) /* a log that was never begun would begin with batch 1 */
        wal_read_end(options->end_path, state->is_new ? 1 : recovered.next_batch, &record, state);
    return 0;
}

static void wal_stop_thread(struct wal *wal, bool *flag, pthread_cond_t *cond, pthread_t thread)
{
    pthread_mutex_lock(&wal->mutex);
    *flag = true;
    pthread_cond_signal(cond);
    pthread_mutex_unlock(&wal->mutex);
    CHECK(pthread_join(thread, NULL) == 0);
}

void wal_close(struct wal **wal_pointer)
{
    struct wal *wal = *wal_pointer;
    *wal_pointer = NULL;
    if (!wal)
        return;
    /* The writer stops first, because it may need the helper. */
    wal_stop_thread(wal, &wal->stopping, &wal->work, wal->writer);
    wal_stop_thread(wal, &wal->helper_stops, &wal->chores, wal->helper);
    wal_store_end(wal, WAL_END_RECORD_SYNC);
    wal_free(wal);
}

void wal_resume_end_record(struct wal *wal)
{
    pthread_mutex_lock(&wal->mutex);
    wal->end_record_rests = false;
    wal->end_record_is_new = true;
    pthread_cond_signal(&wal->work);
    pthread_mutex_unlock(&wal->mutex);
}

int wal_set_cluster(struct wal *wal, const uint8_t cluster[WAL_CLUSTER_BYTES], bool founder)
{
    struct wal_identity identity = wal->identity;
    memcpy(identity.cluster, cluster, WAL_CLUSTER_BYTES);
    identity.founder = founder;
    int error = wal_store_identity(wal->folder, &identity);
    if (error != 0)
        return error;
    pthread_mutex_lock(&wal->mutex);
    wal->identity = identity;
    pthread_mutex_unlock(&wal->mutex);
    return 0;
}

/* ---- writing ---- */

void wal_begin_write(struct wal *wal, uint64_t number)
{
    CHECK(number > wal->write);
    wal->write = number;
    /* The mutex is held until wal_end_write, so that a batch has whole writes. */
    pthread_mutex_lock(&wal->mutex);
}

void wal_add_hard_state(struct wal *wal, uint64_t term, uint64_t vote)
{
    wal_batch_add_hard_state(&wal->filling, term, vote);
    wal->queued_term = term;
    wal->queued_vote = vote;
}

void wal_add_entry(struct wal *wal, const struct wal_entry *entry)
{
    CHECK(entry->index > wal->base_index && entry->index <= wal->last_index + 1);
    wal_batch_add_entry(&wal->filling, entry);
    entry_cache_add(&wal->cache, entry, wal->write);
    wal->last_index = entry->index;
}

void wal_end_write(struct wal *wal)
{
    CHECK(!wal_batch_is_empty(&wal->filling));
    wal->filling.write = wal->write;
    pthread_mutex_unlock(&wal->mutex);
}

void wal_repeat_hard_state(struct wal *wal)
{
    pthread_mutex_lock(&wal->mutex);
    wal_add_hard_state(wal, wal->queued_term, wal->queued_vote);
    wal_end_write(wal);
}

void wal_note_committed(struct wal *wal, struct wal_entry_id entry)
{
    if (entry.index > wal->committed.index)
        wal->committed = entry;
}

void wal_flush(struct wal *wal)
{
    pthread_mutex_lock(&wal->mutex);
    const bool end_changes =
        wal->committed.index > wal->end_record.committed.index && !wal->end_record_is_new;
    wal->end_record.committed = wal->committed;
    wal->end_record_is_new |= end_changes;
    bool wake =
        wal->writer_waits && (end_changes || wal->reset.due || !wal_batch_is_empty(&wal->filling) ||
                              wal_writer_must_roll(wal));
    if (wake)
        wal->writer_waits = false; /* one signal is enough */
    pthread_mutex_unlock(&wal->mutex);
    if (wake)
        pthread_cond_signal(&wal->work);
}

int wal_fd(const struct wal *wal)
{
    return wal->wake_fd;
}

struct wal_durable wal_take_durable(struct wal *wal)
{
    uint64_t count;
    ssize_t got = read(wal->wake_fd, &count, sizeof(count));
    CHECK(got == (ssize_t)sizeof(count) || errno == EAGAIN);
    pthread_mutex_lock(&wal->mutex);
    struct wal_durable durable = wal->durable;
    wal->is_signalled = false;
    pthread_mutex_unlock(&wal->mutex);
    wal->durable_write = durable.write;
    entry_cache_trim(&wal->cache, durable.write);
    return durable;
}

/* ---- reading ---- */

uint64_t wal_first_index(const struct wal *wal)
{
    return wal->base_index + 1;
}

uint64_t wal_last_index(const struct wal *wal)
{
    return wal->last_index;
}

uint64_t wal_kept_bytes(struct wal *wal)
{
    pthread_mutex_lock(&wal->mutex);
    uint64_t first = wal->floor.first_sequence, last = wal->index.noted.sequence;
    pthread_mutex_unlock(&wal->mutex);
    return last < first ? 0 : (last - first + 1) * wal->segment_bytes;
}

static uint64_t wal_position(const struct wal *wal, const struct wal_place *place)
{
    return (uint64_t)place->sequence * wal->segment_bytes + place->offset;
}

uint64_t wal_index_before_last(struct wal *wal, uint64_t bytes)
{
    const struct wal_index *index = &wal->index;
    uint64_t found = 0;
    pthread_mutex_lock(&wal->mutex);
    const uint64_t end = wal_position(wal, &index->noted);
    for (size_t i = 0; i < index->count && wal_position(wal, &index->places[i]) + bytes <= end; i++)
        found = index->places[i].first_index - 1;
    pthread_mutex_unlock(&wal->mutex);
    return found;
}

void wal_want(struct wal *wal, uint64_t first)
{
    if (wal->cache.wanted_index == first)
        return;
    wal->cache.wanted_index = first;
    entry_cache_trim(&wal->cache, wal->durable_write);
}

/* Reads from the segments, up to the cache or to an entry that is in another place. */
static int wal_read_segments(struct wal *wal, struct wal_read_range *range, wal_visit_fn *visit,
                             void *arg)
{
    uint64_t limit = wal->cache.count > 0 ? wal->cache.first_index : wal->last_index + 1;
    pthread_mutex_lock(&wal->mutex);
    bool found = wal_index_find(&wal->index, range->first, &range->place, &range->end);
    pthread_mutex_unlock(&wal->mutex);
    CHECK(found && range->first < limit);
    if (range->end > limit)
        range->end = limit;
    return wal_reader_read(&wal->reader, range, visit, arg);
}

int wal_read(struct wal *wal, uint64_t first, size_t max_bytes, wal_visit_fn *visit, void *arg)
{
    struct wal_read_range range = {.first = first, .max_bytes = max_bytes};
    struct wal_entry entry;
    if (first <= wal->base_index || first > wal->last_index)
        return E_NOT_FOUND;
    while (range.first <= wal->last_index && !range.enough) {
        if (entry_cache_get(&wal->cache, range.first, &entry)) {
            range.first++;
            range.bytes += entry.payload.len;
            range.enough = !visit(&entry, arg) || range.bytes >= range.max_bytes;
            continue;
        }
        int error = wal_read_segments(wal, &range, visit, arg);
        if (error != 0)
            return error;
        range.first = range.reached;
    }
    return 0;
}

/* ---- removing entries ---- */

void wal_cut(struct wal *wal, uint64_t index, uint64_t term)
{
    struct wal_place place;
    uint64_t end;
    CHECK(index >= wal->base_index && index <= wal->last_index);
    pthread_mutex_lock(&wal->mutex);
    /* The segment of entry index + 1, or of the newest entries. It stays, and so do all later
     * ones. */
    uint64_t first = wal->index.noted.sequence;
    if (index < wal->index.last_index && wal_index_find(&wal->index, index + 1, &place, &end))
        first = place.sequence;
    else if (index == wal->index.last_index && first <= wal->damaged_sequence &&
             wal->damaged_sequence < wal->written.sequence)
        first = wal->damaged_sequence + 1; /* that segment has no entries yet */
    bool is_due = first > wal->floor.first_sequence && !wal->reset.due;
    if (is_due) {
        wal->urgent_sequence = wal->floor.first_sequence; /* so that removal keeps up */
        wal->floor = (struct wal_floor){first, index, term};
        wal_index_drop(&wal->index, first);
        pthread_cond_signal(&wal->chores);
    }
    pthread_mutex_unlock(&wal->mutex);
    if (!is_due)
        return;
    wal->base_index = index;
    if (wal->reader.sequence < first)
        wal_reader_forget(&wal->reader);
}

void wal_reset(struct wal *wal, uint64_t index, uint64_t term)
{
    CHECK(index > wal->base_index);
    pthread_mutex_lock(&wal->mutex);
    wal_batch_forget_entries(&wal->filling);
    wal->reset.due = true;
    wal->reset.index = index;
    wal->reset.term = term;
    wal->reset.write = wal_batch_is_empty(&wal->filling) ? wal->write : 0;
    wal_index_clear(&wal->index, index);
    pthread_mutex_unlock(&wal->mutex);
    entry_cache_clear(&wal->cache);
    wal_reader_forget(&wal->reader);
    wal->base_index = wal->last_index = index;
}

void wal_link_segments(struct wal *wal, const char *folder)
{
    pthread_mutex_lock(&wal->mutex);
    wal->link_folder = folder;
    pthread_mutex_unlock(&wal->mutex);
}

/* ---- full disk ---- */

void wal_hurry_removal(struct wal *wal)
{
    pthread_mutex_lock(&wal->mutex);
    wal->urgent_sequence = wal->floor.first_sequence;
    if (wal->removed_sequence < wal->urgent_sequence)
        pthread_cond_signal(&wal->chores);
    pthread_mutex_unlock(&wal->mutex);
}

bool wal_has_reserve(struct wal *wal)
{
    pthread_mutex_lock(&wal->mutex);
    bool has = wal->reserve != WAL_RESERVE_FAILED;
    pthread_mutex_unlock(&wal->mutex);
    return has;
}

void wal_retry_reserve(struct wal *wal)
{
    pthread_mutex_lock(&wal->mutex);
    if (wal->reserve == WAL_RESERVE_FAILED) {
        wal->reserve = WAL_RESERVE_WANTED;
        pthread_cond_signal(&wal->chores);
    }
    pthread_mutex_unlock(&wal->mutex);
}
