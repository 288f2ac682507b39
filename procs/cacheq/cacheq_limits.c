/* cacheq_limits.c - sets the limits of a scope, and keeps expired entries from using them up. */
#include "base/error.h"
#include "procs/cacheq/cacheq.h"

#define LIMITS_ROUND_EXPIRES 16 /* between two checks whether the write fits */
#define LIMITS_SCAN_ENTRIES 16384

/* A search for expired entries among those of one scope. */
struct limits_scan {
    uint64_t now_ms;
    unsigned left; /* entries that it may still read */
    bool has_found;
    size_t key_len;
    uint8_t key[LIMIT_KEY_BYTES]; /* that it found last */
};

static int limits_visit(struct slice key, const MDB_val *stored, void *arg)
{
    struct limits_scan *scan = arg;
    struct cache_view view;

    if (scan->left == 0)
        return E_CLOSED;
    scan->left--;
    int error = key.len <= sizeof(scan->key) ? cache_view_of(stored, &view) : E_CORRUPT;
    if (error != 0 || view.deadline_ms > scan->now_ms)
        return error;
    scan->has_found = true;
    scan->key_len = key.len;
    memcpy(scan->key, key.data, key.len);
    return E_CLOSED;
}

/* Removes the scope's next expired entry. E_NOT_FOUND: the search is over. */
static int limits_remove_own(struct cacheq *cacheq, const struct worker_turn *turn,
                             const struct scope *scope, struct limits_scan *scan)
{
    uint8_t bytes[KEY_SCOPED_BYTES];
    uint64_t due;

    scan->has_found = false;
    int error = key_scan(turn->txn, cacheq->cache, scope, slice_of(NULL, 0),
                         slice_of(scan->key, scan->key_len), limits_visit, scan);
    if (error != 0 || !scan->has_found)
        return error != 0 ? error : E_NOT_FOUND;
    const MDB_val key = {key_scoped(bytes, scope, slice_of(scan->key, scan->key_len)), bytes};
    error = cache_remove(cacheq, turn->txn, &key, &due);
    return error != 0 ? error : cache_changed(turn, CHANGE_EXPIRED, &key, slice_of(NULL, 0), due);
}

static int limits_judge(const struct worker_turn *turn, const struct command *command,
                        struct worker_result *result)
{
    *result = (struct worker_result){0};
    return usage_admit_put(turn, MAP_CACHE, command, CACHE_HEAD_BYTES + command->value.len, result);
}

/* Removes entries in the order of their deadlines until the write fits. Other scopes may have
 * millions that come first, so after some of them it searches the scope's own keys instead. */
static int limits_sweep(struct cacheq *cacheq, const struct worker_turn *turn,
                        const struct command *command, struct worker_result *result)
{
    struct limits_scan scan = {.now_ms = turn->stamp_ms, .left = LIMITS_SCAN_ENTRIES};
    unsigned removed = 0, wanted = 0;
    int error = 0;

    while (error == 0 && result->error != 0 && removed == wanted) {
        if (wanted < EXPIRE_STEP_ENTRIES) {
            wanted += LIMITS_ROUND_EXPIRES;
            error = expiry_remove_due(cacheq, turn, wanted, 0, &removed);
        } else {
            error = limits_remove_own(cacheq, turn, &command->scope, &scan);
        }
        if (error == 0)
            error = limits_judge(turn, command, result);
    }
    return error == E_NOT_FOUND ? 0 : error;
}

int cacheq_limits_admit(struct cacheq *cacheq, const struct worker_turn *turn,
                        const struct command *command, struct worker_result *result,
                        bool *has_swept)
{
    int error = limits_judge(turn, command, result);

    *has_swept = error == 0 && result->error != 0;
    return *has_swept ? limits_sweep(cacheq, turn, command, result) : error;
}

static int limits_set(struct cacheq *cacheq, const struct worker_turn *turn,
                      struct command *command, struct worker_result *result)
{
    (void)cacheq;
    return usage_set_limits(turn, command, result);
}

const struct cacheq_command cacheq_limits_commands[] = {
    {COMMAND_QUOTA_SET, limits_set},
    {0, NULL},
};
