#include "trio.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/bytes.h"
#include "base/check.h"
#include "base/version.h"
#include "ipc/transaction.h"
#include "procs/cacheq/admission.h"
#include "procs/cacheq/eviction.h"
#include "shm/pages/board.h"
#include "tests/unit/lib/scratch.h"

struct trio trio;

static int apply_to_storage(void *arg, const struct apply_context *context, struct command *command,
                            struct worker_result *result)
{
    if (trio.fault == TRIO_APPLIED_TWICE && context->is_transaction) {
        cr_assert_eq(storage_apply(arg, context, command, result), 0);
        worker_result_clear(result);
    }
    return storage_apply(arg, context, command, result);
}

static int rewind_cacheq(void *arg, const struct map *map, MDB_txn *txn)
{
    trio.undone_evictions += trio.cacheq.evictions;
    const uint64_t used_bytes = trio.cacheq.used_bytes;

    int error = cacheq_rewind(arg, map, txn);
    if (trio.fault == TRIO_NOT_REWOUND && used_bytes > trio.cacheq.used_bytes)
        trio.cacheq.used_bytes = used_bytes;
    return error;
}

static const struct worker_kind kinds[PROC_WORKER_COUNT] = {
    {PROC_STORAGE, MAP_VALUES, .load = storage_load, .rewind = storage_rewind,
     .apply = apply_to_storage, .arg = &trio.storage},
    {PROC_CACHEQ, MAP_VOLATILE, .load = cacheq_load, .rewind = rewind_cacheq, .apply = cacheq_apply,
     .judge_part = admission_judge_part, .finish = eviction_finish, .store = cacheq_store,
     .arg = &trio.cacheq},
    {PROC_EVENTS, MAP_EVENTS, .load = events_load, .rewind = events_rewind, .apply = events_apply,
     .store = events_store, .arg = &trio.events},
};

/* ---- the log ---- */

struct command call_add(int64_t delta)
{
    return (struct command){COMMAND_ATOMIC_ADD_EXACT, .key = slice_text("n"), .delta = delta};
}

struct command call_push(void)
{
    return (struct command){COMMAND_QUEUE_PUSH, .key = slice_text("q"), .limit_bytes = UINT64_MAX};
}

struct command call_take(void)
{
    return (struct command){COMMAND_QUEUE_TAKE, .key = slice_text("q"), .count = 1};
}

struct command call_publish(void)
{
    return (struct command){COMMAND_EVENT_PUBLISH, .key = slice_text("t"),
                            .value = slice_text("1")};
}

unsigned trio_worker_of(const struct command *command)
{
    const char initial = command_name((int)command->operation)[0];

    return initial == 'E' ? EVENTS : initial == 'Q' || initial == 'C' ? CACHEQ : STORAGE;
}

/* The caller frees the bytes. */
static struct slice encode(struct command command)
{
    struct buf bytes;

    buf_init(&bytes, LIMIT_ENTRY_BYTES);
    cr_assert_eq(command_encode(&bytes, &command), 0);
    if (command_is_wrapper((int)command.operation))
        cr_assert_eq(buf_append(&bytes, command.inner.data, command.inner.len), 0);
    return buf_slice(&bytes);
}

static struct trio_entry *append(void)
{
    const uint64_t index = ++trio.last_index;

    cr_assert_lt(index, TRIO_ENTRIES);
    trio.log[index] =
        (struct trio_entry){.session = 1, .sequence = index, .floor = index - index % 8};
    return &trio.log[index];
}

static void append_for_all(uint64_t session, struct command command)
{
    struct trio_entry *entry = append();

    entry->session = session;
    for (unsigned i = 0; i < PROC_WORKER_COUNT; i++)
        entry->parts[i] = encode(command);
}

struct trio_entry *trio_write(struct command command)
{
    struct trio_entry *entry = append();

    entry->parts[trio_worker_of(&command)] = encode(command);
    return entry;
}

struct trio_entry *trio_transaction(const struct command *calls, unsigned count)
{
    struct trio_entry *entry = append();

    for (unsigned worker = 0; worker < PROC_WORKER_COUNT; worker++) {
        struct buf list;
        struct pack pack;
        buf_init(&list, LIMIT_ENTRY_BYTES);
        pack_init(&pack, &list);
        for (unsigned i = 0; i < count; i++) {
            if (trio_worker_of(&calls[i]) != worker)
                continue;
            const struct slice call = encode(calls[i]);
            pack_bytes(&pack, call);
            free((void *)call.data);
        }
        if (list.len > 0)
            entry->parts[worker] = encode((struct command){
                COMMAND_TRANSACTION, .calls = buf_slice(&list), .limit_bytes = TRIO_LIMIT_BYTES});
        buf_fini(&list);
    }
    return entry;
}

struct trio_entry *trio_repeat(const struct trio_entry *entry)
{
    struct trio_entry *copy = append();

    *copy = *entry;
    for (unsigned i = 0; i < PROC_WORKER_COUNT; i++) {
        if (entry->parts[i].len > 0)
            copy->parts[i].data = mem_copy(entry->parts[i].data, entry->parts[i].len);
    }
    return copy;
}

static void wrap(struct trio_entry *entry, uint64_t name, struct command wrapper)
{
    uint8_t hash[IDEMPOTENCY_HASH_BYTES] = {0};

    bytes_put_key_u64(hash, name);
    wrapper.idempotency_hash = slice_of(hash, sizeof(hash));
    wrapper.max_idempotency_keys = TRIO_ENTRIES;
    wrapper.limit_bytes = TRIO_LIMIT_BYTES;
    for (unsigned i = 0; i < PROC_WORKER_COUNT; i++) {
        wrapper.inner = entry->parts[i];
        if (wrapper.inner.len == 0)
            continue;
        entry->parts[i] = encode(wrapper);
        free((void *)wrapper.inner.data);
    }
}

void trio_add_key(struct trio_entry *entry, uint64_t key)
{
    wrap(entry, key, (struct command){.operation = COMMAND_IDEMPOTENT_KEY});
}

void trio_add_slot(struct trio_entry *entry, uint64_t name, uint64_t number)
{
    if (entry->parts[STORAGE].len == 0)
        entry->parts[STORAGE] = encode((struct command){.operation = COMMAND_TRANSACTION});
    wrap(entry, name, (struct command){COMMAND_IDEMPOTENT_SLOT, .slot_number = number});
}

/* ---- the workers ---- */

static void start(unsigned slot, bool is_empty)
{
    struct trio_worker *worker = &trio.workers[slot];
    char folder[PATH_BYTES];

    snprintf(folder, sizeof(folder), "%s/%u", trio.folder, slot);
    if (is_empty)
        cr_assert_eq(path_remove_tree(folder), 0);
    cr_assert_eq(map_open_writer(&worker->map, folder, kinds[slot].map_kind), 0);
    cr_assert_eq(applier_open(&worker->applier, worker->map, &kinds[slot]), 0);
    worker->applier.board = trio.board;
    worker->applier.changes.retention_bytes = 1 << 20;
    worker->streamed_index = worker->applier.last_index;
    verdicts_init(&worker->verdicts, &worker->applier);
}

static void stop(struct trio_worker *worker)
{
    backlog_clear(&worker->backlog);
    applier_close(&worker->applier);
    map_close(&worker->map);
}

void trio_init(void)
{
    char path[PATH_BYTES];

    memset(&trio, 0, sizeof(trio));
    scratch_make(trio.folder, "trio");
    snprintf(path, sizeof(path), "%s/board", trio.folder);
    cr_assert_eq(board_create(path), 0);
    cr_assert_eq(board_open(&trio.board, path, true), 0);
    events_init(&trio.events);
    trio.events.retention_bytes = 1 << 20;
    for (unsigned i = 0; i < PROC_WORKER_COUNT; i++)
        start(i, true);
    append_for_all(0, (struct command){COMMAND_LEVEL_RAISE, .level = INSI_LEVEL});
    append_for_all(1, (struct command){.operation = COMMAND_SESSION_OPEN});
    append_for_all(2, (struct command){.operation = COMMAND_SESSION_OPEN});
    trio_write(
        (struct command){COMMAND_QUEUE_NEW, .key = slice_text("q"), .limit_bytes = UINT64_MAX});
}

void trio_fini(void)
{
    for (unsigned i = 0; i < PROC_WORKER_COUNT; i++) {
        stop(&trio.workers[i]);
        for (uint64_t index = 1; index <= trio.last_index; index++)
            free((void *)trio.log[index].parts[i].data);
    }
    storage_free(&trio.storage);
    cacheq_free(&trio.cacheq);
    events_free(&trio.events);
    board_close(&trio.board);
    path_remove_tree(trio.folder);
}

void trio_kill(unsigned slot, bool loses_map)
{
    stop(&trio.workers[slot]);
    start(slot, loses_map);
    for (unsigned i = 0; i < PROC_WORKER_COUNT; i++) {
        struct trio_wire *in = &trio.workers[slot].from[i], *out = &trio.workers[i].from[slot];
        in->received = in->sent;
        out->received = out->sent;
        verdicts_on_link_up(&trio.workers[i].verdicts, slot);
    }
}

static unsigned workers_of(const struct trio_entry *from)
{
    struct entry entry = {0};

    for (unsigned i = 0; i < PROC_WORKER_COUNT; i++) {
        if (from->parts[i].len > 0)
            entry.parts[entry.part_count++] = (struct entry_part){kinds[i].proc, from->parts[i]};
    }
    return transaction_workers(&entry);
}

void trio_stream(unsigned slot, uint64_t entries)
{
    struct trio_worker *worker = &trio.workers[slot];

    for (; entries > 0 && worker->streamed_index < trio.last_index; entries--) {
        const uint64_t index = ++worker->streamed_index;
        const struct trio_entry *entry = &trio.log[index];
        const struct msg_apply apply = {index,
                                        1,
                                        1000,
                                        entry->session,
                                        entry->sequence,
                                        entry->floor,
                                        entry->parts[slot],
                                        workers_of(entry)};
        if (apply.command.len > 0)
            backlog_push(&worker->backlog,
                         &(struct backlog_item){.type = MSG_APPLY, .apply = apply});
    }
}

void trio_apply(unsigned slot, unsigned items)
{
    struct trio_worker *worker = &trio.workers[slot];
    struct applier *applier = &worker->applier;

    for (; items > 0 && worker->backlog.first != NULL; items--) {
        const struct msg_apply *entry = &worker->backlog.first->apply;
        struct session_result result;
        if (applier_must_commit(applier, entry->command) ||
            (entry->workers != 0 && verdicts_will_rehearse(&worker->verdicts, entry)))
            CHECK(applier_commit(applier) == 0);
        worker->step = VERDICTS_APPLY;
        if (entry->workers != 0)
            CHECK(verdicts_decide(&worker->verdicts, worker->backlog.first, &worker->step) == 0);
        if (worker->step == VERDICTS_WAIT || worker->step == VERDICTS_FORGOTTEN)
            return;
        CHECK((worker->step == VERDICTS_VETO ? applier_veto : applier_apply)(applier, entry,
                                                                             &result) == 0);
        trio.disagreements += entry->workers != 0 && !verdicts_pass(&worker->verdicts, entry);
        trio.log[entry->index].errors[slot] = result.error;
        trio.log[entry->index].is_accepted[slot] = applier->part.state == PART_ACCEPTED;
        backlog_pop(&worker->backlog);
    }
}

void trio_end_turn(unsigned slot)
{
    struct trio_worker *worker = &trio.workers[slot];

    CHECK(applier_commit(&worker->applier) == 0);
    for (unsigned to = 0; to < PROC_WORKER_COUNT; to++) {
        struct trio_wire *wire = &trio.workers[to].from[slot];
        if (to == slot || !worker->verdicts.siblings[to].is_owed ||
            wire->sent - wire->received == TRIO_WIRE)
            continue;
        CHECK(verdicts_compose(&worker->verdicts, to, &wire->messages[wire->sent++ % TRIO_WIRE]) ==
              0);
        trio.message_count++;
    }
}

bool trio_transmit(unsigned from, unsigned to)
{
    struct trio_wire *wire = &trio.workers[to].from[from];

    if (wire->received == wire->sent)
        return false;
    struct msg_verdicts *msg = &wire->messages[wire->received++ % TRIO_WIRE];
    if (trio.fault == TRIO_REFUSAL_LOST)
        msg->refused_count = 0;
    if (trio.fault != TRIO_VERDICT_LOST || wire->received % 10 != 0)
        verdicts_receive(&trio.workers[to].verdicts, from, msg);
    return true;
}

bool trio_settle(void)
{
    bool is_busy = true, is_complete = false;

    while (is_busy) {
        is_busy = false;
        is_complete = true;
        for (unsigned i = 0; i < PROC_WORKER_COUNT; i++) {
            trio_stream(i, TRIO_ENTRIES);
            trio_apply(i, TRIO_ENTRIES);
            trio_end_turn(i);
            is_complete = is_complete && trio.workers[i].backlog.first == NULL;
            for (unsigned to = 0; to < PROC_WORKER_COUNT; to++)
                is_busy |= trio_transmit(i, to);
        }
    }
    return is_complete;
}

/* ---- their state ---- */

int64_t trio_counter(void)
{
    struct map *map = trio.workers[STORAGE].map;
    struct atomic_view counter = {0};
    MDB_txn *txn;

    cr_assert_eq(map_write_begin(map, &txn), 0);
    int error =
        atomic_get(txn, trio.storage.atomics, &(struct scope){0}, slice_text("n"), &counter);
    map_write_abort(map);
    cr_assert(error == 0 || error == E_NOT_FOUND);
    return counter.value;
}

uint64_t trio_records(unsigned slot, enum map_database database)
{
    struct map *map = trio.workers[slot].map;
    MDB_stat stat;
    MDB_txn *txn;

    cr_assert_eq(map_write_begin(map, &txn), 0);
    cr_assert_eq(mdb_stat(txn, map_database(map, database), &stat), 0);
    map_write_abort(map);
    return stat.ms_entries;
}
