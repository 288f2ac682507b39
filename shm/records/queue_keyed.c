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

/* Visits the blocked items, or the dead letters, that "order_keys" lists under the key. */
static int keyed_scan_listed(struct keyed_scan *scan, bool are_dead)
{
    struct queue_place *place = &scan->keyed->place;
    uint8_t bytes[QUEUE_ORDER_KEY_BYTES] = {};
    struct queue_job job;

    while (are_dead || keyed_wants(scan, QUEUE_BLOCKED)) {
        MDB_val stored, key = (are_dead ? queue_dead_place_key : queue_order_place_key)(
                            bytes, scan->queue->id, scan->keyed->order_key, place->number);
        const size_t len = key.mv_size - sizeof(place->number);
        int error = key_seek(scan->txn, map_database(scan->map, MAP_ORDER_KEYS), MDB_SET_RANGE,
                             &key, &stored);
        if (error != 0 || key.mv_size != len + sizeof(place->number) ||
            memcmp(key.mv_data, bytes, len) != 0)
            return error == E_NOT_FOUND ? 0 : error;
        const uint64_t number = bytes_get_key_u64((const uint8_t *)key.mv_data + len);
        if (stored.mv_size != are_dead)
            return E_CORRUPT;
        error = are_dead
                    ? queue_find_number(scan->map, scan->txn, scan->queue,
                                        queue_number_with(number, *(const int8_t *)stored.mv_data),
                                        &job)
                    : queue_find_blocked(scan->map, scan->txn, scan->queue, number, &job);
        if (error != 0)
            return error == E_NOT_FOUND ? E_CORRUPT : error;
        if (keyed_wants(scan, job.state) ? !scan->visit(&job, scan->arg)
                                         : ++scan->skips > QUEUE_KEYED_SKIPS)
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

/* Runs the stages before `end`. */
static int keyed_run(struct keyed_scan *scan, enum keyed_stage end)
{
    struct queue_keyed *keyed = scan->keyed;
    int error = 0;

    for (; keyed->stage < end; keyed->stage++, keyed->place = (struct queue_place){0}) {
        if (keyed->stage == KEYED_HOLDER)
            error = keyed_scan_holder(scan);
        else if (keyed->stage < KEYED_BLOCKED && scan->lacks_holder)
            error = keyed_search(scan, (enum queue_state)(keyed->stage - KEYED_SEARCH_HOLDER));
        else if (keyed->stage == KEYED_BLOCKED)
            error = keyed_scan_listed(scan, false);
        else if (keyed->stage > KEYED_BLOCKED && !scan->queue->has_key_index)
            error = keyed_search(scan, (enum queue_state)(keyed->stage - KEYED_SEARCH_DEAD));
        else if (keyed->stage == KEYED_SEARCH_DEAD)
            error = keyed_scan_listed(scan, true);
        if (error != 0)
            break;
    }
    return error;
}

int queue_keyed_scan(const struct map *map, MDB_txn *txn, const struct queue_view *queue,
                     struct queue_keyed *keyed, queue_job_fn *visit, void *arg, bool *has_more)
{
    struct keyed_scan scan = {map, txn, queue, keyed, visit, arg, .lacks_holder = true};

    int error = keyed_run(&scan, KEYED_END);
    *has_more = error == E_CLOSED;
    return *has_more ? 0 : error;
}

struct keyed_wanted {
    struct keyed_scan scan;
    struct slice from;
    struct queue_job *found;
    int verdict; /* E_NOT_FOUND: none so far */
};

/* Implements queue_job_fn. */
static bool keyed_note_wanted(const struct queue_job *job, void *arg)
{
    struct keyed_wanted *wanted = arg;
    struct keyed_scan *scan = &wanted->scan;
    struct slice from;

    const int error = queue_find_origin(scan->map, scan->txn, scan->queue, &job->item, &from);
    if (error == 0 && !slice_equal(from, wanted->from))
        return ++scan->skips <= QUEUE_KEYED_SKIPS;
    wanted->verdict = error;
    *wanted->found = *job;
    return false;
}

int queue_keyed_find(const struct map *map, MDB_txn *txn, const struct queue_view *queue,
                     struct slice order_key, struct slice from, struct queue_job *out,
                     unsigned *skips)
{
    struct queue_keyed keyed = {order_key, ~0u,
                                .stage = from.len > 0 ? KEYED_SEARCH_DEAD : KEYED_HOLDER};
    struct keyed_wanted wanted = {
        {map, txn, queue, &keyed, keyed_note_wanted, .arg = &wanted}, from, out, E_NOT_FOUND};

    int error = keyed_run(&wanted.scan, from.len > 0 ? KEYED_END : KEYED_BLOCKED);
    *skips = wanted.scan.skips;
    if (error == E_CLOSED && wanted.verdict == E_NOT_FOUND)
        return E_TOO_LARGE;
    return error == 0 || error == E_CLOSED ? wanted.verdict : error;
}
