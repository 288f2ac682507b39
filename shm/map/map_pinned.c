/* map_pinned.c - holds the read transactions that pin old values, until these are copied. */
#include "shm/map/map_pinned.h"

#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "base/check.h"
#include "shm/map/map_ahead.h"

#define MAP_PINNED_FIRST 4

static void pinned_mark(uint8_t *into, enum map_kept state)
{
    atomic_store_explicit((_Atomic uint8_t *)into, (uint8_t)state, memory_order_release);
}

bool map_pinned_is_whole(const uint8_t *into)
{
    return atomic_load_explicit((_Atomic uint8_t *)(uintptr_t)into, memory_order_acquire) !=
           MAP_KEPT_MISSING;
}

static void pinned_release(struct map_pinned *pinned)
{
    if (pinned->count > 0 || pinned->txn == NULL)
        return;
    mdb_txn_abort(pinned->txn);
    pinned->txn = NULL;
}

int map_pinned_add(struct map_pinned *pinned, MDB_env *env, const MDB_val *value, uint8_t *into)
{
    int error = pinned->txn == NULL ? mdb_txn_begin(env, NULL, MDB_RDONLY, &pinned->txn) : 0;

    if (error != 0) {
        pinned->txn = NULL;
        return error;
    }
    if (pinned->count == pinned->capacity)
        pinned->list =
            mem_grow(pinned->list, &pinned->capacity, sizeof(pinned->list[0]), MAP_PINNED_FIRST);
    pinned->list[pinned->count++] =
        (struct map_pinned_value){.from = value->mv_data, .into = into, .bytes = value->mv_size};
    pinned->missing_bytes += value->mv_size;
    pinned_mark(into, MAP_KEPT_MISSING);
    return 0;
}

static void pinned_remove(struct map_pinned *pinned, unsigned at)
{
    struct map_pinned_value *value = &pinned->list[at];

    pinned->missing_bytes -= value->bytes - value->copied;
    pinned->count--;
    if (at < pinned->committed)
        pinned->committed--;
    memmove(value, value + 1, (pinned->count - at) * sizeof(*value));
}

void map_pinned_drop(struct map_pinned *pinned, const uint8_t *into)
{
    for (unsigned i = 0; i < pinned->count; i++) {
        if (pinned->list[i].into != into)
            continue;
        pinned_remove(pinned, i);
        return;
    }
}

void map_pinned_settle(struct map_pinned *pinned, bool is_committed)
{
    while (!is_committed && pinned->count > pinned->committed)
        pinned_remove(pinned, pinned->count - 1);
    pinned->committed = pinned->count;
    pinned_release(pinned);
}

size_t map_pinned_step(struct map_pinned *pinned, size_t max_bytes)
{
    CHECK(pinned->count > 0 && pinned->committed == pinned->count);
    struct map_pinned_value *value = &pinned->list[0];
    const size_t left = value->bytes - value->copied;
    const size_t bytes = MIN(left, max_bytes);
    const size_t ahead_bytes = MIN(left, 2 * bytes); /* this piece and the next one */

    map_ahead_value(value->from + value->copied, ahead_bytes);
    map_ahead_value(value->into + 1 + value->copied, ahead_bytes);
    memcpy(value->into + 1 + value->copied, value->from + value->copied, bytes);
    value->copied += bytes;
    pinned->missing_bytes -= bytes;
    if (value->copied == value->bytes) {
        pinned_mark(value->into, MAP_KEPT_RECORD);
        pinned_remove(pinned, 0);
        pinned_release(pinned);
    }
    return bytes;
}

void map_pinned_free(struct map_pinned *pinned)
{
    pinned->count = 0;
    pinned_release(pinned);
    free(pinned->list);
    *pinned = (struct map_pinned){0};
}
