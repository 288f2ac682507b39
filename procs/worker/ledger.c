/* ledger.c - see ledger.h. */
#include "procs/worker/ledger.h"

#include <string.h>

#include "base/bytes.h"
#include "base/check.h"
#include "base/error.h"
#include "procs/worker/applier.h"
#include "shm/map_error.h"
#include "shm/map_write.h"
#include "shm/volatile.h"

#define LEDGER_STEP_PAUSE_MS 1
#define LEDGER_ID_BYTES 8
#define LEDGER_RECORD_BYTES 40 /* for LMDB's own bytes, and pages that are not full */
#define LEDGER_INDEX_BYTES 64  /* for a second record that refers to this one */
#define LEDGER_MARK_BYTES 1    /* records of this size, in "later", hold no data and are free */

_Static_assert(COMMAND_LIMITS_BYTES == QUOTA_KINDS * sizeof(uint64_t), "one for each kind");

/* The databases that count, in the order of the census. It finds the owners of queues before their
 * items. Order and costs are part of the replicated state: a change needs a new level. */
static const struct ledger_source {
    enum map_database database;
    enum map_kind map_kind;
    enum quota_kind kind;
    bool has_index;
    bool is_by_queue; /* keys begin with the id of a queue instead of a scope */
} ledger_sources[] = {
    {MAP_VALUES_DB, MAP_VALUES, QUOTA_VALUES, .has_index = false},
    {MAP_ATOMICS, MAP_VALUES, QUOTA_VALUES, .has_index = false},
    {MAP_LOCKS, MAP_VALUES, QUOTA_VALUES, .has_index = true},
    {MAP_CACHE, MAP_VOLATILE, QUOTA_CACHE, .has_index = true},
    {MAP_QUEUES, MAP_VOLATILE, QUOTA_QUEUES, .has_index = true},
    {MAP_ITEMS, MAP_VOLATILE, QUOTA_QUEUES, .is_by_queue = true},
    {MAP_HELD, MAP_VOLATILE, QUOTA_QUEUES, .has_index = true, .is_by_queue = true},
    {MAP_LATER, MAP_VOLATILE, QUOTA_QUEUES, .is_by_queue = true},
};
#define LEDGER_SOURCES (sizeof(ledger_sources) / sizeof(ledger_sources[0]))

static const struct ledger_source *ledger_source(enum map_database database)
{
    size_t i = 0;

    while (i + 1 < LEDGER_SOURCES && ledger_sources[i].database != database)
        i++;
    CHECK(ledger_sources[i].database == database);
    return &ledger_sources[i];
}

uint64_t ledger_cost(enum map_database database, size_t key_len, size_t stored_len)
{
    if (stored_len <= LEDGER_MARK_BYTES)
        return 0;
    return key_len + stored_len + LEDGER_RECORD_BYTES +
           (ledger_source(database)->has_index ? LEDGER_INDEX_BYTES : 0);
}

/* ---- accounts ---- */

static int ledger_write_back(struct ledger *ledger, MDB_txn *txn, unsigned slot)
{
    const struct ledger_account *account = &ledger->accounts[slot];

    if ((ledger->changed & 1ull << slot) == 0)
        return 0;
    ledger->changed &= ~(1ull << slot);
    return quota_put(ledger->map, txn, &account->scope, &account->quota);
}

static unsigned ledger_slot(const struct scope *scope)
{
    return scope->id[0] % LEDGER_ACCOUNTS; /* scopes are random */
}

/* *out is valid until another account is opened. */
static int ledger_open(struct ledger *ledger, MDB_txn *txn, const struct scope *scope,
                       struct quota **out)
{
    const unsigned slot = ledger_slot(scope);
    struct ledger_account *account = &ledger->accounts[slot];

    *out = &account->quota;
    if ((ledger->loaded & 1ull << slot) != 0 && memcmp(&account->scope, scope, sizeof(*scope)) == 0)
        return 0;
    int error = ledger_write_back(ledger, txn, slot);
    ledger->loaded |= 1ull << slot;
    account->scope = *scope;
    return error != 0 ? error : quota_get(ledger->map, txn, scope, *out);
}

static int ledger_open_to_change(struct ledger *ledger, MDB_txn *txn, const struct scope *scope,
                                 struct quota **out)
{
    int error = ledger_open(ledger, txn, scope, out);

    ledger->changed |= 1ull << ledger_slot(scope);
    return error;
}

static int ledger_book(struct ledger *ledger, MDB_txn *txn, const struct scope *scope,
                       enum quota_kind kind, uint64_t old_bytes, uint64_t new_bytes)
{
    struct quota *quota;

    int error = ledger_open_to_change(ledger, txn, scope, &quota);
    if (error != 0)
        return error;
    if (quota->used[kind] < old_bytes)
        return E_CORRUPT;
    quota->used[kind] = quota->used[kind] - old_bytes + new_bytes;
    return 0;
}

int ledger_charge(const struct worker_turn *turn, const struct scope *scope, enum quota_kind kind,
                  uint64_t bytes)
{
    return ledger_book(&turn->applier->ledger, turn->txn, scope, kind, 0, bytes);
}

int ledger_refund(const struct worker_turn *turn, const struct scope *scope, enum quota_kind kind,
                  uint64_t bytes)
{
    return ledger_book(&turn->applier->ledger, turn->txn, scope, kind, bytes, 0);
}

/* ---- owners of records ---- */

static int ledger_put_owner(const struct ledger *ledger, MDB_txn *txn, uint64_t id,
                            const struct scope *scope)
{
    uint8_t bytes[LEDGER_ID_BYTES];
    MDB_val key = {sizeof(bytes), bytes}, stored = {SCOPE_BYTES, (void *)scope->id};

    bytes_put_key_u64(bytes, id);
    return map_put(txn, map_database(ledger->map, MAP_OWNERS), &key, &stored, 0);
}

int ledger_add_queue(const struct worker_turn *turn, uint64_t id, const struct scope *scope)
{
    if (turn->level < command_level(COMMAND_QUOTA_COUNT))
        return 0;
    return ledger_put_owner(&turn->applier->ledger, turn->txn, id, scope);
}

int ledger_remove_queue(const struct worker_turn *turn, uint64_t id)
{
    uint8_t bytes[LEDGER_ID_BYTES];
    MDB_val key = {sizeof(bytes), bytes};

    bytes_put_key_u64(bytes, id);
    return map_delete_any(turn->txn, map_database(turn->applier->map, MAP_OWNERS), &key);
}

/* E_NOT_FOUND: the record belongs to a queue that was deleted before the census found it. */
static int ledger_find_owner(const struct ledger *ledger, MDB_txn *txn,
                             const struct ledger_source *source, const MDB_val *key,
                             struct scope *out)
{
    MDB_val id = {LEDGER_ID_BYTES, key->mv_data}, owner = *key;

    if (source->is_by_queue) {
        int found = mdb_get(txn, map_database(ledger->map, MAP_OWNERS), &id, &owner);
        if (found != 0)
            return found == MDB_NOTFOUND ? E_NOT_FOUND : map_error_unless_done("get", found);
    }
    if (owner.mv_size < SCOPE_BYTES)
        return E_CORRUPT;
    memcpy(out->id, owner.mv_data, SCOPE_BYTES);
    return 0;
}

/* ---- the census ---- */

static MDB_val ledger_census_key(struct ledger *ledger)
{
    return (MDB_val){bytes_get_u32(ledger->census.key_len), ledger->census.key};
}

static int ledger_count_record(struct ledger *ledger, MDB_txn *txn,
                               const struct ledger_source *source, const MDB_val *key,
                               const MDB_val *stored)
{
    struct queue_view queue;
    struct scope scope = {0};

    int error = ledger_find_owner(ledger, txn, source, key, &scope);
    if (error == 0 && source->database == MAP_QUEUES) {
        error = queue_view_of(stored, &queue);
        if (error == 0)
            error = ledger_put_owner(ledger, txn, queue.id, &scope);
    }
    if (error != 0)
        return error == E_NOT_FOUND ? 0 : error;
    return ledger_book(ledger, txn, &scope, source->kind, 0,
                       ledger_cost(source->database, key->mv_size, stored->mv_size));
}

/* Counts up to *left records. E_NOT_FOUND: the database has no more. */
static int ledger_count_records(struct ledger *ledger, const struct ledger_source *source,
                                MDB_cursor *cursor, unsigned *left)
{
    MDB_val key = ledger_census_key(ledger), stored;

    int found = mdb_cursor_get(cursor, &key, &stored, key.mv_size > 0 ? MDB_SET_RANGE : MDB_FIRST);
    for (; found == 0 && *left > 0; --*left) {
        int error = ledger_count_record(ledger, mdb_cursor_txn(cursor), source, &key, &stored);
        if (error != 0)
            return error;
        found = mdb_cursor_get(cursor, &key, &stored, MDB_NEXT);
    }
    if (found != 0)
        return found == MDB_NOTFOUND ? E_NOT_FOUND : map_error_unless_done("cursor", found);
    if (key.mv_size > sizeof(ledger->census.key))
        return E_CORRUPT;
    bytes_put_u32(ledger->census.key_len, (uint32_t)key.mv_size);
    memmove(ledger->census.key, key.mv_data, key.mv_size);
    return 0;
}

static int ledger_count_stage(struct ledger *ledger, MDB_txn *txn, unsigned *left)
{
    const struct ledger_source *source = &ledger_sources[ledger->census.stage];
    MDB_cursor *cursor;

    if (source->map_kind != map_kind(ledger->map))
        return E_NOT_FOUND;
    const MDB_dbi database = map_database(ledger->map, source->database);
    int error = map_error_unless_done("cursor", mdb_cursor_open(txn, database, &cursor));
    if (error != 0)
        return error;
    error = ledger_count_records(ledger, source, cursor, left);
    mdb_cursor_close(cursor);
    return error;
}

int ledger_count(struct ledger *ledger, MDB_txn *txn)
{
    struct quota_census *census = &ledger->census;
    unsigned left = LEDGER_STEP_RECORDS;

    ledger->steps++;
    while (census->stage < LEDGER_SOURCES && left > 0) {
        int error = ledger_count_stage(ledger, txn, &left);
        if (error == E_NOT_FOUND)
            *census = (struct quota_census){.stage = (uint8_t)(census->stage + 1)};
        else if (error != 0)
            return error;
    }
    if (census->stage >= LEDGER_SOURCES)
        census->stage = QUOTA_CENSUS_DONE;
    return quota_census_put(ledger->map, txn, census);
}

static uint64_t ledger_next_step(const void *state, struct command *command)
{
    const struct applier *applier = state;

    if (applier->ledger.census.stage == QUOTA_CENSUS_DONE ||
        applier->level < command_level(COMMAND_QUOTA_COUNT))
        return UINT64_MAX;
    *command = (struct command){.operation = COMMAND_QUOTA_COUNT};
    return 0;
}

void ledger_init_census(struct sweeper *sweeper, const struct applier *applier)
{
    sweeper_init(sweeper, &(struct sweeper_job){ledger_next_step, applier, &applier->ledger.steps,
                                                LEDGER_STEP_PAUSE_MS});
}

static bool ledger_has_counted(struct ledger *ledger, MDB_txn *txn,
                               const struct ledger_source *source, const MDB_val *key)
{
    const ptrdiff_t stage = source - ledger_sources;
    const MDB_val next = ledger_census_key(ledger);

    if (stage != ledger->census.stage)
        return stage < ledger->census.stage;
    return mdb_cmp(txn, map_database(ledger->map, source->database), key, &next) < 0;
}

/* ---- transactions ---- */

/* Implements map_resize_fn. */
static int ledger_on_resize(void *arg, MDB_txn *txn, enum map_database database, const MDB_val *key,
                            size_t old_len, size_t new_len)
{
    const struct ledger_source *source = ledger_source(database);
    const uint64_t old_bytes = ledger_cost(database, key->mv_size, old_len);
    const uint64_t new_bytes = ledger_cost(database, key->mv_size, new_len);
    struct ledger *ledger = arg;
    struct scope scope = {0};

    if (old_bytes == new_bytes || !ledger_has_counted(ledger, txn, source, key))
        return 0;
    int error = ledger_find_owner(ledger, txn, source, key, &scope);
    if (error != 0)
        return error == E_NOT_FOUND ? 0 : error;
    return ledger_book(ledger, txn, &scope, source->kind, old_bytes, new_bytes);
}

int ledger_load(struct ledger *ledger, struct map *map, MDB_txn *txn)
{
    uint64_t databases = 0;

    *ledger = (struct ledger){.map = map};
    for (size_t i = 0; i < LEDGER_SOURCES; i++)
        databases |= 1ull << ledger_sources[i].database;
    map_set_meter(map, (struct map_meter){databases, ledger_on_resize, ledger});
    return quota_census_get(map, txn, &ledger->census);
}

/* A step of the census is never rolled back (applier_can_rehearse). */
void ledger_rewind(struct ledger *ledger)
{
    ledger->loaded = ledger->changed = 0;
}

int ledger_store(struct ledger *ledger, MDB_txn *txn)
{
    int error = 0;

    for (unsigned slot = 0; error == 0 && ledger->changed != 0; slot++)
        error = ledger_write_back(ledger, txn, slot);
    ledger->loaded = 0; /* the kind's store may change the records */
    return error;
}

/* ---- limits ---- */

int ledger_room(const struct worker_turn *turn, const struct scope *scope, enum quota_kind kind,
                uint64_t *out)
{
    struct quota *quota;

    int error = ledger_open(&turn->applier->ledger, turn->txn, scope, &quota);
    *out = quota->limit[kind];
    if (*out != QUOTA_NONE)
        *out = *out > quota->used[kind] ? *out - quota->used[kind] : 0;
    return error;
}

void ledger_refuse(enum quota_kind kind, struct worker_result *result)
{
    result->error = E_QUOTA_EXCEEDED;
    result->detail = slice_text(quota_name(kind));
}

int ledger_admit(const struct worker_turn *turn, const struct scope *scope, enum quota_kind kind,
                 uint64_t more_bytes, struct worker_result *result)
{
    uint64_t room;

    int error = ledger_room(turn, scope, kind, &room);
    if (error == 0 && more_bytes > room)
        ledger_refuse(kind, result);
    return error;
}

int ledger_admit_put(const struct worker_turn *turn, enum map_database database,
                     const struct command *command, size_t stored_len, struct worker_result *result)
{
    const enum quota_kind kind = ledger_source(database)->kind;
    const size_t key_len = SCOPE_BYTES + command->key.len;
    const uint64_t bytes = ledger_cost(database, key_len, stored_len);
    uint64_t room;
    MDB_val old;

    int error = ledger_room(turn, &command->scope, kind, &room);
    if (error != 0 || bytes <= room)
        return error;
    error = key_find(turn->txn, map_database(turn->applier->map, database), &command->scope,
                     command->key, &old);
    if (error != 0 || bytes > room + ledger_cost(database, key_len, old.mv_size))
        ledger_refuse(kind, result);
    return error == E_NOT_FOUND ? 0 : error;
}

int ledger_set_limits(const struct worker_turn *turn, const struct command *command,
                      struct worker_result *result)
{
    struct ledger *ledger = &turn->applier->ledger;
    const uint8_t *limits = command->value.data;
    struct quota *quota;

    if (ledger->census.stage != QUOTA_CENSUS_DONE) {
        result->error = E_QUOTA_COUNTING;
        return 0;
    }
    int error = ledger_open_to_change(ledger, turn->txn, &command->scope, &quota);
    for (unsigned kind = 0; kind < QUOTA_KINDS; kind++) {
        const uint64_t limit = bytes_get_u64(limits + kind * sizeof(limit));
        if (limit != QUOTA_KEPT)
            quota->limit[kind] = limit;
    }
    return error;
}

int ledger_remove_limits(const struct worker_turn *turn, const struct scope *scope)
{
    struct quota *quota;

    int error = ledger_open_to_change(&turn->applier->ledger, turn->txn, scope, &quota);
    for (unsigned kind = 0; kind < QUOTA_KINDS; kind++)
        quota->limit[kind] = QUOTA_NONE;
    return error;
}
