/* reads.c - opens a worker's map, applies the rule of reads.h, and keeps the reads that wait in one
 * list. Each of them has a state, which names what it waits for. */
#include "procs/gateway/cluster/reads.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/error.h"
#include "base/log.h"
#include "base/os/path.h"
#include "shm/map/map_crashes.h"

#define READ_OPEN_TRIES 4 /* attempts to open a map that the worker replaces meanwhile */

enum read_state {
    READ_WAITS_FOR_MAP,
    READ_WAITS_TO_ASK,
    READ_WAITS_FOR_ANSWER,
    READ_WAITS_FOR_WORKER,
    READ_STATE_COUNT
};

struct reads {
    const struct board *board;
    struct read_wire wire;
    enum map_kind kind;
    enum proc worker;
    char memory_folder[PATH_BYTES], disk_folder[PATH_BYTES];
    const char *folder; /* one of them, for this generation */

    struct map *map; /* NULL: not open */
    uint64_t generation;
    int open_error;                      /* error of the last attempt, so that it is logged once */
    bool is_damaged, is_damage_reported; /* both refer to this generation of the map */

    TAILQ_HEAD(read_line, read_wait) line; /* in order of arrival */
    unsigned counts[READ_STATE_COUNT];
    struct share_ledger count;

    /* raft */
    bool raft_is_up, leader_is_known;
    uint64_t questions;
    struct timer ask_pause; /* while it is set, no question is sent */

    /* the worker */
    bool worker_is_up;
    bool is_awaiting;         /* it will send APPLIED_AT ... */
    uint64_t awaited_index;   /* ... until it has reached this */
    uint64_t wanted_index;    /* the highest index that a read waits for */
    struct timer await_pause; /* while it is set, no WAIT_APPLIED is sent */
};

/* ---- the map ---- */

/* Returns the error for the caller: E_BUSY if the map is going to be rebuilt. */
static int reads_judge(struct reads *reads, int error)
{
    if (error != E_CORRUPT || !board_may_repair(reads->board, reads->worker))
        return error;
    LOG_ERROR("map_damaged", LOG_STR("folder", reads->folder));
    reads->is_damaged = true;
    reads->is_damage_reported = false;
    return E_BUSY;
}

static bool reads_open_map(struct reads *reads)
{
    uint64_t generation = board_read_generation(reads->board, reads->worker);
    if (reads->generation == generation && (reads->map != NULL || reads->is_damaged))
        return !reads->is_damaged;
    reads->is_damaged = false;
    map_close(&reads->map);
    reads->generation = generation;
    if (generation == 0 || board_map_is_withdrawn(reads->board, reads->worker))
        return false;
    reads->folder = board_read_place(reads->board, reads->worker) == BOARD_PLACE_DISK
                        ? reads->disk_folder
                        : reads->memory_folder;
    map_crashes_set_reading(reads->folder);
    int error = map_open_reader(&reads->map, reads->folder, reads->kind);
    map_crashes_set_reading(NULL);
    if (board_map_is_withdrawn(reads->board, reads->worker) ||
        board_read_generation(reads->board, reads->worker) != generation) {
        map_close(&reads->map); /* its files were being replaced meanwhile */
        return false;
    }
    if (error != 0 && error != E_NOT_FOUND && error != reads->open_error)
        LOG_ERROR("map_open_failed", LOG_STR("folder", reads->folder),
                  LOG_STR("error", error_name(error)));
    reads->open_error = error;
    return reads_judge(reads, error) == 0;
}

/* Opens the map and reads its worker's applied index. The index is valid for this map, because a
 * worker that replaces its map resets the index first, and raises the generation afterwards. */
static bool reads_open_at(struct reads *reads, uint64_t *applied_index)
{
    for (unsigned tries = 0; tries < READ_OPEN_TRIES; tries++) {
        if (!reads_open_map(reads))
            return false;
        *applied_index = board_read_applied(reads->board, reads->worker);
        if (board_read_generation(reads->board, reads->worker) == reads->generation)
            return true;
    }
    return false;
}

static uint64_t reads_floor(const struct reads *reads)
{
    uint64_t floor = board_read_floor(reads->board, reads->worker);
    return reads->worker == PROC_EVENTS && floor == BOARD_INDEX_UNKNOWN ? 0 : floor;
}

bool reads_are_rebuilding(const struct reads *reads)
{
    return reads->is_damaged ||
           board_read_applied(reads->board, reads->worker) < reads_floor(reads);
}

/* The floor is loaded last, because a worker raises it before it begins a new map. */
static int reads_visit(struct reads *reads, enum read_mode mode, uint64_t index,
                       read_visit_fn *visit, void *arg)
{
    MDB_txn *txn = NULL;
    uint64_t applied_index;
    if (!reads_open_at(reads, &applied_index) || applied_index < index)
        return E_BUSY;
    if (mode == READ_STALE && applied_index < reads_floor(reads))
        return E_BUSY;
    map_crashes_set_reading(reads->folder);
    int error = map_read_begin(reads->map, &txn);
    if (error == 0) {
        error = visit(reads->map, txn, arg);
        map_read_end(reads->map);
    }
    map_crashes_set_reading(NULL);
    return reads_judge(reads, error);
}

/* ---- the rule ---- */

static bool reads_lease_holds(const struct reads *reads, const struct board_lease *lease)
{
    return lease->lease_end_ns == BOARD_LEASE_FOREVER ||
           (lease->lease_end_ns != 0 && timers_now(reads->wire.timers) < lease->lease_end_ns);
}

static int reads_by_lease(struct reads *reads, uint64_t least_index, read_visit_fn *visit,
                          void *arg)
{
    struct board_lease before, after;
    if (board_read_lease(reads->board, &before) != 0 || !reads_lease_holds(reads, &before))
        return E_BUSY;
    uint64_t shown_index = board_read_shown(reads->board, reads->worker);
    uint64_t index = before.commit_index > shown_index ? before.commit_index : shown_index;
    int error = reads_visit(reads, READ_LINEARIZABLE, index > least_index ? index : least_index,
                            visit, arg);
    if (error != 0)
        return error;
    if (board_read_lease(reads->board, &after) != 0 || after.epoch != before.epoch ||
        after.term != before.term || !reads_lease_holds(reads, &after))
        return E_BUSY;
    return 0;
}

int read_now(struct reads *reads, enum read_mode mode, uint64_t index, read_visit_fn *visit,
             void *arg)
{
    if (mode == READ_LINEARIZABLE)
        return reads_by_lease(reads, index, visit, arg);
    return reads_visit(reads, mode, index, visit, arg);
}

/* ---- waiting ---- */

static void reads_set_state(struct reads *reads, struct read_wait *read, enum read_state state)
{
    reads->counts[read->state]--;
    reads->counts[state]++;
    read->state = (uint8_t)state;
}

static enum read_state read_first_state(enum read_mode mode)
{
    return mode == READ_STALE      ? READ_WAITS_FOR_MAP
           : mode == READ_AT_INDEX ? READ_WAITS_FOR_WORKER
                                   : READ_WAITS_TO_ASK;
}

static void read_wait_end(void *arg)
{
    struct read_wait *read = arg;
    wait_end(&read->wait);
    read->reads->counts[read->state]--;
    share_give_back(&read->count);
    TAILQ_REMOVE(&read->reads->line, read, line);
}

static void read_wait_wake(struct read_wait *read, int error)
{
    read_wait_end(read);
    read->wake(read->arg, error, read->state == READ_WAITS_FOR_WORKER ? READ_AT_INDEX : read->mode,
               read->index);
}

static void read_wait_expire(void *arg)
{
    read_wait_wake(arg, E_NO_LEADER);
}

int read_wait_begin(struct reads *reads, struct read_wait *read, enum read_mode mode,
                    uint64_t index)
{
    static const struct wait_kind kind = {.cancel = read_wait_end, .expire = read_wait_expire};
    CHECK(!wait_is_open(&read->wait));
    if (!share_ledger_admits(&reads->count, share_of(READ_WAITS_MAX), &read->owner, 1))
        return E_BUSY;
    uint64_t floor = mode == READ_STALE ? reads_floor(reads) : 0;
    if (floor > index && floor != BOARD_INDEX_UNKNOWN)
        index = floor;
    wait_begin(&read->wait, &kind, read, reads->wire.timers, read->deadline_ns);
    read->reads = reads;
    read->count = share_take(&reads->count, &read->owner, 1);
    read->mode = mode;
    read->state = (uint8_t)read_first_state(mode);
    read->index = index;
    if (mode != READ_LINEARIZABLE && index > reads->wanted_index)
        reads->wanted_index = index;
    reads->counts[read->state]++;
    TAILQ_INSERT_TAIL(&reads->line, read, line);
    return 0;
}

bool read_wait_has_index(const struct read_wait *read)
{
    return wait_is_open(&read->wait) && read->state == READ_WAITS_FOR_WORKER;
}

/* Wakes every wait for which ready returns true. A wake may begin new waits, which go to the end of
 * the list and are not checked now. It must not end other waits. */
static void reads_wake(struct reads *reads, bool (*ready)(struct reads *, struct read_wait *))
{
    struct read_wait *last = TAILQ_LAST(&reads->line, read_line);
    for (struct read_wait *read = TAILQ_FIRST(&reads->line), *next; read != NULL; read = next) {
        bool is_last = read == last;
        next = TAILQ_NEXT(read, line);
        if (ready(reads, read))
            read_wait_wake(read, 0);
        if (is_last)
            return;
    }
}

int reads_visit_nothing(struct map *, MDB_txn *, void *)
{
    return 0;
}

static bool read_has_needs(const struct reads *reads, const struct read_wait *read)
{
    return (!read->needs_time || board_has_cluster_time(reads->board)) &&
           (!read->needs_level || board_knows_level(reads->board));
}

static bool read_has_index(struct reads *reads, struct read_wait *read)
{
    return (read->state == READ_WAITS_FOR_MAP || read->state == READ_WAITS_FOR_WORKER) &&
           read_has_needs(reads, read) &&
           read->index <= board_read_applied(reads->board, reads->worker);
}

static bool read_may_try(struct reads *reads, struct read_wait *read)
{
    return read->state == READ_WAITS_TO_ASK && read_has_needs(reads, read);
}

static bool reads_wait_for_worker(const struct reads *reads)
{
    return reads->counts[READ_WAITS_FOR_MAP] + reads->counts[READ_WAITS_FOR_WORKER] > 0;
}

/* If reads wait for the worker, checks how far it is, and wakes those that need no more. */
static void reads_check_map(struct reads *reads)
{
    uint64_t applied_index;
    if (!reads_wait_for_worker(reads) || !reads_open_at(reads, &applied_index))
        return;
    reads_wake(reads, read_has_index);
}

/* ---- raft ---- */

/* Whether this node has a lease, so that reads can be tried at once. */
static bool reads_has_lease(struct reads *reads)
{
    return reads_by_lease(reads, 0, reads_visit_nothing, NULL) == 0;
}

/* Raft notifies a worker when the log reaches the index of an answer. A new raft process does not
 * know these indexes. */
static void reads_ask_again(struct reads *reads)
{
    struct read_wait *read;
    TAILQ_FOREACH (read, &reads->line, line) {
        if (read->state == READ_WAITS_FOR_WORKER) {
            read->mode = READ_LINEARIZABLE;
            reads_set_state(reads, read, READ_WAITS_TO_ASK);
        }
    }
}

void reads_on_leader(struct reads *reads, bool is_known)
{
    if (!reads->raft_is_up)
        reads_ask_again(reads);
    reads->raft_is_up = true;
    reads->leader_is_known = is_known;
    timer_clear(&reads->ask_pause);
    if (is_known && reads->counts[READ_WAITS_TO_ASK] > 0 && reads_has_lease(reads))
        reads_wake(reads, read_may_try);
}

void reads_on_raft_down(struct reads *reads)
{
    reads->raft_is_up = false;
    reads->leader_is_known = false;
    timer_clear(&reads->ask_pause);
    struct read_wait *read;
    TAILQ_FOREACH (read, &reads->line, line) {
        if (read->state == READ_WAITS_FOR_ANSWER)
            reads_set_state(reads, read, READ_WAITS_TO_ASK);
    }
}

void reads_on_answer(struct reads *reads, uint64_t question, int error, uint64_t index)
{
    bool is_answered = false;
    struct read_wait *read;
    TAILQ_FOREACH (read, &reads->line, line) {
        if (read->state != READ_WAITS_FOR_ANSWER || read->question > question)
            continue;
        if (error == 0) {
            /* Reads of earlier questions can use this index too, because it was taken later. */
            read->index = index;
            reads_set_state(reads, read, READ_WAITS_FOR_WORKER);
            is_answered = true;
        } else if (read->question == question) {
            reads_set_state(reads, read, READ_WAITS_TO_ASK);
            timer_set_in(&reads->ask_pause, READ_RETRY_MS);
        }
    }
    if (!is_answered)
        return;
    if (index > reads->wanted_index)
        reads->wanted_index = index;
    reads_check_map(reads);
}

static void reads_ask(struct reads *reads)
{
    if (reads->counts[READ_WAITS_TO_ASK] == 0 || !reads->leader_is_known ||
        timer_is_set(&reads->ask_pause))
        return;
    uint64_t question = reads->questions + 1;
    if (reads->wire.ask(reads->wire.arg, question) != 0) {
        timer_set_in(&reads->ask_pause, READ_RETRY_MS);
        return;
    }
    reads->questions = question;
    struct read_wait *read;
    TAILQ_FOREACH (read, &reads->line, line) {
        if (read->state == READ_WAITS_TO_ASK) {
            read->question = question;
            reads_set_state(reads, read, READ_WAITS_FOR_ANSWER);
        }
    }
}

/* ---- the worker ---- */

void reads_on_worker_up(struct reads *reads)
{
    reads->worker_is_up = true;
    reads->is_awaiting = false; /* it has forgotten earlier WAIT_APPLIEDs */
    reads->is_damage_reported = false;
    timer_clear(&reads->await_pause);
    reads_check_map(reads);
}

void reads_on_worker_down(struct reads *reads)
{
    reads->worker_is_up = false;
}

/* If reads still wait although the worker is far enough, the map cannot be opened, or cluster time
 * is unknown. Checks again after a moment. */
void reads_on_applied(struct reads *reads, uint64_t index)
{
    if (index >= reads->awaited_index)
        reads->is_awaiting = false;
    reads_check_map(reads);
    if (!reads->is_awaiting && reads_wait_for_worker(reads) && index >= reads->wanted_index)
        timer_set_in(&reads->await_pause, READ_RETRY_MS);
}

static void reads_await(struct reads *reads)
{
    if (!reads_wait_for_worker(reads))
        reads->wanted_index = 0;
    if (!reads_wait_for_worker(reads) || !reads->worker_is_up ||
        timer_is_set(&reads->await_pause) ||
        (reads->is_awaiting && reads->wanted_index <= reads->awaited_index))
        return;
    if (reads->wire.await(reads->wire.arg, reads->wanted_index) != 0) {
        timer_set_in(&reads->await_pause, READ_RETRY_MS);
        return;
    }
    reads->is_awaiting = true;
    reads->awaited_index = reads->wanted_index;
}

/* ---- turns ---- */

/* A file that was replaced takes its space until every gateway has closed it, and the next read may
 * come much later. */
static void reads_close_replaced(struct reads *reads)
{
    if (board_read_generation(reads->board, reads->worker) == reads->generation)
        return;
    map_close(&reads->map);
    reads->is_damaged = false;
}

void reads_flush(struct reads *reads)
{
    reads_close_replaced(reads);
    if (reads->is_damaged && !reads->is_damage_reported && reads->worker_is_up)
        reads->is_damage_reported =
            reads->wire.report_damage(reads->wire.arg, reads->generation) == 0;
    reads_ask(reads);
    reads_await(reads);
}

/* The timer has woken the loop, and reads_flush sends what has to be repeated. */
static void reads_on_pause_over(void *)
{
}

unsigned reads_waiting(const struct reads *reads)
{
    unsigned count = 0;
    for (unsigned i = 0; i < READ_STATE_COUNT; i++)
        count += reads->counts[i];
    return count;
}

/* ---- why a read could not be served ---- */

const char *read_broken(const struct board *board, enum proc worker)
{
    static const char *const texts[PROC_COUNT] = {
        [PROC_RAFT] = "the raft process of this node cannot start; its log says why",
        [PROC_STORAGE] = "the storage process of this node cannot start; its log says why",
        [PROC_CACHEQ] = "the cacheq process of this node cannot start; its log says why",
        [PROC_EVENTS] = "the events process of this node cannot start; its log says why",
    };
    uint32_t broken = board_broken(board);
    if (broken & 1u << PROC_RAFT)
        return texts[PROC_RAFT];
    return broken & 1u << worker ? texts[worker] : NULL;
}

/* A worker that waits for space stops all progress, because a leader announces only what all its
 * workers have applied. NULL: no worker waits for space. */
static const char *reads_full(const struct reads *reads)
{
    for (enum proc worker = PROC_FIRST_WORKER; worker <= PROC_LAST_WORKER; worker++)
        if (board_read_lack(reads->board, worker) == BOARD_LACKS_ALL)
            return "this node's disk is full, and its data cannot be updated";
    return NULL;
}

const char *reads_hanging(const struct reads *reads)
{
    return reads->wire.hang_ms && board_log_write_ms(reads->board) > *reads->wire.hang_ms
               ? "this node's disk does not finish a write"
               : nullptr;
}

/* A fault of this node explains any wait, whatever that waits for. */
static const char *reads_fault(const struct reads *reads)
{
    const char *cause = read_broken(reads->board, reads->worker);
    cause = cause ? cause : reads_full(reads);
    return cause ? cause : reads_hanging(reads);
}

const char *reads_obstacle(const struct reads *reads)
{
    struct board_lease lease;
    const char *cause = reads_fault(reads);
    if (cause)
        return cause;
    if (!reads->raft_is_up)
        return "this node's raft process is starting";
    if (reads->leader_is_known)
        return "the leader could not confirm that it leads";
    switch (board_read_lease(reads->board, &lease) == 0 ? lease.standing : BOARD_STANDING_MEMBER) {
    case BOARD_STANDING_WAITING:
        return "this node has not joined a cluster yet";
    case BOARD_STANDING_NAME_TAKEN:
        return "this node was not let in, because a member with its name was still running";
    case BOARD_STANDING_CLUSTER_FULL:
        return "this node was not let in, because the cluster has its maximum number of members";
    case BOARD_STANDING_OLD_RELEASE:
        return "this node was not let in, because its release is too old for the cluster";
    case BOARD_STANDING_OTHER_PREFIX:
        return "this node has not joined a cluster, because a peer has another rootPrefix";
    default:
        return "no leader is known";
    }
}

const char *read_wait_obstacle(const struct reads *reads, const struct read_wait *read)
{
    const char *cause = reads_fault(reads);
    if (cause)
        return cause;
    if ((read->state == READ_WAITS_FOR_MAP || read->state == READ_WAITS_FOR_WORKER) &&
        !read_has_needs(reads, read))
        return board_has_cluster_time(reads->board)
                   ? "this node does not know the cluster's level yet"
                   : "this node does not know the cluster's time yet";
    if (read->state == READ_WAITS_FOR_MAP && reads_are_rebuilding(reads))
        return "this node is rebuilding its data";
    switch ((enum read_state)read->state) {
    case READ_WAITS_FOR_MAP:
        return read->index > 0 ? "a state worker of this node is behind the others"
                               : "a state worker of this node is starting";
    case READ_WAITS_FOR_WORKER:
        return "this node's data is behind the leader's";
    default:
        return reads_obstacle(reads);
    }
}

bool reads_leader_is_known(const struct reads *reads)
{
    return reads->leader_is_known;
}

/* ---- life ---- */

struct reads *reads_new(const struct board *board, const char *memory_folder,
                        const char *disk_folder, enum map_kind kind, enum proc worker,
                        const struct read_wire *wire)
{
    struct reads *reads = mem_alloc(sizeof(*reads));
    reads->board = board;
    reads->wire = *wire;
    reads->kind = kind;
    reads->worker = worker;
    timer_init(&reads->ask_pause, wire->timers, reads_on_pause_over, NULL);
    timer_init(&reads->await_pause, wire->timers, reads_on_pause_over, NULL);
    TAILQ_INIT(&reads->line);
    CHECK(snprintf(reads->memory_folder, PATH_BYTES, "%s", memory_folder) < PATH_BYTES);
    CHECK(snprintf(reads->disk_folder, PATH_BYTES, "%s", disk_folder) < PATH_BYTES);
    return reads;
}

void reads_free(struct reads **reads)
{
    if (*reads == NULL)
        return;
    timer_clear(&(*reads)->ask_pause);
    timer_clear(&(*reads)->await_pause);
    map_close(&(*reads)->map);
    share_ledger_free(&(*reads)->count);
    free(*reads);
    *reads = NULL;
}
