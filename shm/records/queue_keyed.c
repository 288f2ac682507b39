/* queue_keyed.c - see queue_keyed.h. Pure functions over a transaction. */
#include "shm/records/queue_keyed.h"

#include "base/bytes.h"
#include "base/error.h"
#include "shm/map/map_error.h"

/* A search takes a stage for each state before QUEUE_BLOCKED. */
enum keyed_stage {
    KEYED_HOLDER,
    KEYED_SEARCH_HOLDER,
    KEYED_BLOCKED = KEYED_SEARCH_HOLDER + QUEUE_BLOCKED,
    KEYED_SEARCH_DEAD,
    KEYED_END = KEYED_SEARCH_DEAD + QUEUE_BLOCKED
};

struct keyed_scan { /* each stage returns E_CLOSED if the scan ends within it */
    const struct map *map;
    MDB_txn *txn;
    const struct queue_view *queue;
    struct queue_keyed *keyed;
    queue_job_fn *visit;
    void *arg;
    unsigned skips;
    bool lacks_holder; /* the key is held, and a search has to find by whom */
};

static bool keyed_wants(const struct keyed_scan *scan, enum queue_state state)
{
    return (scan->keyed->states & 1u << state) != 0;
}

static int keyed_scan_holder(struct keyed_scan *scan)
{
    uint8_t bytes[QUEUE_ORDER_KEY_BYTES];
    MDB_val key = queue_order_key(bytes, scan->queue->id, scan->keyed->order_key), stored;
    struct queue_job job;
    struct job_id id;

    int error =
        map_error_of(mdb_get(scan->txn, map_database(scan->map, MAP_ORDER_KEYS), &key, &stored));
    scan->lacks_holder = error == 0 && stored.mv_size == 0;
    if (error != 0 || scan->lacks_holder)
        return error == E_NOT_FOUND ? 0 : error;
    if (!job_id_next(&(struct slice){stored.mv_data, stored.mv_size}, &id))
        return E_CORRUPT;
    error = queue_find_job(scan->map, scan->txn, scan->queue, &id, &job);
    if (error != 0)
        return error == E_NOT_FOUND ? E_CORRUPT : error;
    return !keyed_wants(scan, job.state) || scan->visit(&job, scan->arg) ? 0 : E_CLOSED;
}

static int keyed_scan_blocked(const struct keyed_scan *scan)
{
    struct queue_place *place = &scan->keyed->place;
    uint8_t bytes[QUEUE_ORDER_KEY_BYTES];
    struct queue_job job;

    while (keyed_wants(scan, QUEUE_BLOCKED)) {
        MDB_val stored, key = queue_order_place_key(bytes, scan->queue->id, scan->keyed->order_key,
                                                    place->number);
        const size_t len = key.mv_size - sizeof(place->number);
        int error = key_seek(scan->txn, map_database(scan->map, MAP_ORDER_KEYS), MDB_SET_RANGE,
                             &key, &stored);
        if (error != 0 || key.mv_size != len + sizeof(place->number) ||
            memcmp(key.mv_data, bytes, len) != 0)
            return error == E_NOT_FOUND ? 0 : error;
        const uint64_t number = bytes_get_key_u64((const uint8_t *)key.mv_data + len);
        error = queue_find_blocked(scan->map, scan->txn, scan->queue, number, &job);
        if (error != 0)
            return error == E_NOT_FOUND ? E_CORRUPT : error;
        if (!scan->visit(&job, scan->arg))
            return E_CLOSED;
        place->number = number + 1;
    }
    return 0;
}

/* Implements queue_job_fn. A search for the holder ends with it. */
static bool keyed_filter(const struct queue_job *job, void *arg)
{
    struct keyed_scan *scan = arg;
    const bool wants_dead = scan->keyed->stage >= KEYED_SEARCH_DEAD;

    if (!slice_equal(job->item.order_key, scan->keyed->order_key) ||
        queue_item_is_dead_letter(&job->item) != wants_dead)
        return ++scan->skips <= QUEUE_KEYED_SKIPS;
    if (!scan->visit(job, scan->arg))
        return false;
    scan->lacks_holder = false;
    return wants_dead;
}

static int keyed_search(struct keyed_scan *scan, enum queue_state state)
{
    bool has_more = false;

    int error = keyed_wants(scan, state)
                    ? queue_scan_items(scan->map, scan->txn, scan->queue, state,
                                       &scan->keyed->place, keyed_filter, scan, &has_more)
                    : 0;
    const bool has_found = scan->keyed->stage < KEYED_BLOCKED && !scan->lacks_holder;
    return error == 0 && has_more && !has_found ? E_CLOSED : error;
}

int queue_keyed_scan(const struct map *map, MDB_txn *txn, const struct queue_view *queue,
                     struct queue_keyed *keyed, queue_job_fn *visit, void *arg, bool *has_more)
{
    struct keyed_scan scan = {map, txn, queue, keyed, visit, arg, .lacks_holder = true};
    int error = 0;

    for (; keyed->stage < KEYED_END; keyed->stage++, keyed->place = (struct queue_place){0}) {
        if (keyed->stage == KEYED_HOLDER)
            error = keyed_scan_holder(&scan);
        else if (keyed->stage < KEYED_BLOCKED && scan.lacks_holder)
            error = keyed_search(&scan, (enum queue_state)(keyed->stage - KEYED_SEARCH_HOLDER));
        else if (keyed->stage == KEYED_BLOCKED)
            error = keyed_scan_blocked(&scan);
        else if (keyed->stage > KEYED_BLOCKED && !queue->has_key_index)
            error = keyed_search(&scan, (enum queue_state)(keyed->stage - KEYED_SEARCH_DEAD));
        if (error != 0)
            break;
    }
    *has_more = error == E_CLOSED;
    return *has_more ? 0 : error;
}
