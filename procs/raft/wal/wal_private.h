/* wal_private.h - shared by wal.c (the owner's side), wal_writer.c and wal_helper.c (the
 * threads). Each calls only those after it. */
#ifndef INSI_RAFT_WAL_PRIVATE_H
#define INSI_RAFT_WAL_PRIVATE_H

#include <pthread.h>

#include "procs/raft/wal/entry_cache.h"
#include "procs/raft/wal/wal.h"
#include "procs/raft/wal/wal_index.h"
#include "procs/raft/wal/wal_read.h"
#include "procs/raft/wal/wal_recover.h"
#include "procs/raft/wal/wal_scrub.h"

#define WAL_KEEP_BYTES (64u << 10) /* capacity that each batch buffer keeps while idle */
#define WAL_SPARE_BYTES (1u << 20) /* capacity that each batch buffer keeps between batches */

struct wal_batch {        /* records that will be written together */
    struct buf bytes;     /* begins with space for the header */
    uint64_t first_index; /* lowest index of the entries that it results in; 0: none */
    uint64_t last_index, last_term;
    bool has_hard_state;
    uint64_t term, vote; /* the last hard state */
    uint64_t write;      /* the last write that ends in this batch */
};

struct wal_tail { /* where the next batch of a segment goes */
    int fd;       /* -1: there is no such segment */
    uint64_t salt, next_batch;
    size_t end;
};

enum wal_reserve { WAL_RESERVE_WANTED, WAL_RESERVE_READY, WAL_RESERVE_FAILED };

struct wal {
    const char *folder, *end_path;
    struct board *board;
    const struct wal_io *io;
    size_t segment_bytes;
    int wake_fd;
    pthread_t writer, helper;

    /* Used by the owner. */
    struct entry_cache cache;
    struct wal_reader reader;
    uint64_t base_index, last_index;
    uint64_t queued_term, queued_vote;
    uint64_t write;         /* number of the newest write */
    uint64_t durable_write; /* as last taken by the owner */
    struct wal_entry_id committed;

    /* Used by all threads, under the mutex. */
    pthread_mutex_t mutex;
    pthread_cond_t work;     /* wakes the writer */
    pthread_cond_t chores;   /* wakes the helper */
    pthread_cond_t reserved; /* wakes a writer that waits for a reserve */
    struct wal_batch filling;
    bool writer_waits, stopping, helper_stops;
    struct wal_durable durable;
    bool is_signalled; /* wake_fd was written but not read yet */
    struct wal_index index;
    struct {
        bool due;
        uint64_t index, term;
        uint64_t write; /* this write and earlier ones have nothing left to write */
    } reset;
    enum wal_reserve reserve;
    uint64_t reserve_sequence; /* the number that the reserve will get; 0: not known */
    uint64_t reserve_spare_ns; /* how much longer than needed the next reserve may take */
    /* The writer waits for the reserve, or its batches are large. */
    atomic_bool reserve_skips_zeros;
    struct wal_floor floor; /* the wanted one; stored_sequence is the one on disk */
    uint64_t stored_sequence;
    uint64_t removed_sequence; /* the segments below it were removed */
    uint64_t urgent_sequence;  /* the segments below it are removed without pauses */
    struct wal_identity identity;
    const char *link_folder; /* see wal_link_segments; NULL: none */
    struct wal_end written;
    uint64_t damaged_sequence; /* the last segment in which a scrub found damage; 0: none */
    struct wal_end_record end_record;
    bool end_record_is_new; /* its file does not have it yet */
    bool end_record_rests;  /* its file stays deleted */

    pthread_mutex_t floor_mutex; /* whoever stores the floor holds it; taken before mutex */

    /* Used by the writer. */
    struct wal_batch writing;
    struct wal_tail tail;
    struct wal_tail unsealed; /* the previous segment, until it has its seal */
    uint64_t sequence;
    size_t size;          /* size of the segment */
    uint64_t begun_ns;    /* when the segment was begun; 0: by another process */
    uint64_t begun_batch; /* tail.next_batch at that time */
    uint64_t term, vote;
    struct wal_entry_id last;
    uint64_t end_record_due_ns; /* CLOCK_MONOTONIC; 0: it is not due */
    bool end_record_fails;      /* the last store failed, and that was logged */
    bool is_marked;             /* a mark is written, or not needed */
    bool lacks_space;           /* the writer waits for disk space */
};

/* wal_writer.c */
void wal_batch_init(struct wal_batch *batch);
void wal_batch_fini(struct wal_batch *batch);
bool wal_batch_is_empty(const struct wal_batch *batch);
void wal_batch_add_hard_state(struct wal_batch *batch, uint64_t term, uint64_t vote);
void wal_batch_add_entry(struct wal_batch *batch, const struct wal_entry *entry);
void wal_batch_forget_entries(struct wal_batch *batch); /* keeps term and vote */
void *wal_writer_run(void *arg);
/* Whether the writer has to leave a damaged segment, and can. The mutex is held. */
bool wal_writer_must_roll(const struct wal *wal);
void wal_note_written(struct wal *wal); /* updates wal->written; the mutex is held */
void wal_note_end(struct wal *wal);     /* updates wal->end_record; the mutex is held */
void wal_store_end(struct wal *wal, enum wal_end_record_write how); /* logs a failure */
void wal_begin_segment(struct wal *wal); /* the next one, without a batch; its name is not synced */

/* wal_helper.c */
/* Ends the process after an error of the disk (I1). */
[[noreturn]] void wal_fail(const struct wal *wal, const char *what, int error_number);
void wal_sync_folder(const struct wal *wal); /* ends the process if it fails */
void *wal_helper_run(void *arg);
void wal_take_reserve(struct wal *wal); /* at the writer: waits for one */
/* At the writer, when the disk is full: waits for a second. Ends the thread if the log is being
 * closed: what it did not write was never acknowledged. The mutex is held. */
void wal_wait_for_space(struct wal *wal);
/* Makes wal->floor durable unless it is, and then asks the helper to remove earlier segments. */
void wal_store_wanted_floor(struct wal *wal);

#endif
