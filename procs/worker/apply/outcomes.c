/* outcomes.c - the outcomes of shared entries, in memory and in the map. */
#include "procs/worker/apply/outcomes.h"

#include "base/bytes.h"
#include "base/error.h"
#include "shm/map/map_write.h"
#include "shm/records/keys.h"

#define OUTCOMES_BLOCK 64 /* indexes in one record */
#define OUTCOMES_KEY_BYTES 9
#define OUTCOMES_WITH_BYTES 24
#define OUTCOMES_STEP_BLOCKS 256 /* blocks that one commit removes for each sibling */

static const char outcomes_meta[] = "outcomes";

struct outcomes_block {
    uint64_t first_index; /* UINT64_MAX: there is no such block */
    uint64_t bits;
};

static MDB_val outcomes_key(uint8_t bytes[OUTCOMES_KEY_BYTES], unsigned sibling, uint64_t index)
{
    bytes[0] = (uint8_t)sibling;
    bytes_put_key_u64(bytes + 1, index / OUTCOMES_BLOCK);
    return (MDB_val){OUTCOMES_KEY_BYTES, bytes};
}

/* Finds the block of this index, or else the next one. */
static int outcomes_seek(const struct outcomes *outcomes, MDB_txn *txn, unsigned sibling,
                         uint64_t index, struct outcomes_block *block)
{
    uint8_t bytes[OUTCOMES_KEY_BYTES];
    MDB_val key = outcomes_key(bytes, sibling, index), stored;

    *block = (struct outcomes_block){.first_index = UINT64_MAX};
    int error =
        key_seek(txn, map_database(outcomes->map, MAP_REFUSALS), MDB_SET_RANGE, &key, &stored);
    if (error != 0)
        return error == E_NOT_FOUND ? 0 : error;
    if (key.mv_size != OUTCOMES_KEY_BYTES || stored.mv_size != sizeof(block->bits))
        return E_CORRUPT;
    const uint8_t *found = key.mv_data;
    if (found[0] == sibling) {
        block->first_index = bytes_get_key_u64(found + 1) * OUTCOMES_BLOCK;
        block->bits = bytes_get_u64(stored.mv_data);
    }
    return 0;
}

int outcomes_load(struct outcomes *outcomes, const struct map *map, MDB_txn *txn)
{
    uint8_t bytes[PROC_WORKER_COUNT][OUTCOMES_WITH_BYTES];

    *outcomes = (struct outcomes){.map = map};
    int error = map_meta_get_bytes(map, txn, outcomes_meta, bytes, sizeof(bytes));
    for (unsigned i = 0; i < PROC_WORKER_COUNT; i++) {
        outcomes->with[i].applied_index = bytes_get_u64(bytes[i]);
        outcomes->with[i].refused_index = bytes_get_u64(bytes[i] + 8);
        outcomes->with[i].forgotten_index = bytes_get_u64(bytes[i] + 16);
    }
    return error;
}

static int outcomes_add_refusal(struct outcomes *outcomes, MDB_txn *txn, unsigned sibling,
                                uint64_t index)
{
    uint8_t key_bytes[OUTCOMES_KEY_BYTES], bytes[sizeof(uint64_t)];
    MDB_val key = outcomes_key(key_bytes, sibling, index), stored = {sizeof(bytes), bytes};
    struct outcomes_block block;

    int error = outcomes_seek(outcomes, txn, sibling, index, &block);
    if (error != 0)
        return error;
    outcomes->with[sibling].refused_index = index;
    bytes_put_u64(bytes, block.bits | 1ull << index % OUTCOMES_BLOCK);
    return map_put(txn, map_database(outcomes->map, MAP_REFUSALS), &key, &stored, 0);
}

int outcomes_add(struct outcomes *outcomes, MDB_txn *txn, unsigned siblings, uint64_t index,
                 bool is_applied)
{
    int error = 0;

    outcomes->is_changed = true;
    for (unsigned i = 0; i < PROC_WORKER_COUNT && error == 0; i++) {
        if ((siblings & 1u << i) == 0)
            continue;
        if (is_applied)
            outcomes->with[i].applied_index = index;
        else
            error = outcomes_add_refusal(outcomes, txn, i, index);
    }
    return error;
}

int outcomes_list(const struct outcomes *outcomes, MDB_txn *txn, unsigned sibling,
                  struct msg_verdicts *msg)
{
    struct outcomes_block block;

    for (uint64_t next = msg->from_index + 1;; next = block.first_index + OUTCOMES_BLOCK) {
        int error = outcomes_seek(outcomes, txn, sibling, next, &block);
        if (error != 0 || block.first_index == UINT64_MAX)
            return error;
        for (unsigned bit = 0; bit < OUTCOMES_BLOCK; bit++) {
            const uint64_t index = block.first_index + bit;
            if ((block.bits >> bit & 1) == 0 || index < next)
                continue;
            if (msg->refused_count == VERDICTS_REFUSED_MAX) {
                msg->decided_index = msg->accepted_index = index - 1;
                return 0;
            }
            msg->refused[msg->refused_count++] = index;
        }
    }
}

/* Sets *has_more if the step ended early. */
static int outcomes_forget(struct outcomes *outcomes, MDB_txn *txn, unsigned sibling,
                           uint64_t log_start, bool *has_more)
{
    for (unsigned removed = 0; removed < OUTCOMES_STEP_BLOCKS; removed++) {
        uint8_t bytes[OUTCOMES_KEY_BYTES];
        struct outcomes_block block;
        int error = outcomes_seek(outcomes, txn, sibling, 0, &block);
        if (error != 0 || block.first_index / OUTCOMES_BLOCK >= log_start / OUTCOMES_BLOCK)
            return error;
        MDB_val key = outcomes_key(bytes, sibling, block.first_index);
        error = map_delete(txn, map_database(outcomes->map, MAP_REFUSALS), &key);
        if (error != 0)
            return error;
        outcomes->with[sibling].forgotten_index = block.first_index + OUTCOMES_BLOCK - 1;
        outcomes->is_changed = true;
    }
    *has_more = true;
    return 0;
}

int outcomes_store(struct outcomes *outcomes, MDB_txn *txn, uint64_t log_start)
{
    uint8_t bytes[PROC_WORKER_COUNT][OUTCOMES_WITH_BYTES];
    bool has_more = false;

    for (unsigned i = 0; i < PROC_WORKER_COUNT && log_start > outcomes->log_start; i++) {
        int error = outcomes_forget(outcomes, txn, i, log_start, &has_more);
        if (error != 0)
            return error;
    }
    if (!has_more)
        outcomes->log_start = log_start;
    if (!outcomes->is_changed)
        return 0;
    outcomes->is_changed = false;
    for (unsigned i = 0; i < PROC_WORKER_COUNT; i++) {
        bytes_put_u64(bytes[i], outcomes->with[i].applied_index);
        bytes_put_u64(bytes[i] + 8, outcomes->with[i].refused_index);
        bytes_put_u64(bytes[i] + 16, outcomes->with[i].forgotten_index);
    }
    return map_meta_put_bytes(outcomes->map, txn, outcomes_meta, bytes, sizeof(bytes));
}
