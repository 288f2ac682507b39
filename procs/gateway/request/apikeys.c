/* apikeys.c - trust in the map's API keys, their last use, and the search for ended ones. */
#include "procs/gateway/request/apikeys.h"

#include <string.h>

#include "base/check.h"
#include "base/error.h"

#define APIKEYS_USES_MAX 512
#define APIKEYS_HOUR_MS 3600000
#define APIKEYS_TIMEOUT_NS (1 * NS_PER_S) /* short, because a gateway that stops waits for it */
#define APIKEYS_PAUSE_NS (5 * NS_PER_S)

struct apikey_uses {
    struct inflight *inflight;
    struct token_id ids[APIKEYS_USES_MAX];
    unsigned count, proposed; /* the first ones are in flight */
    uint64_t hour_ms;         /* the date at which this hour began */
    uint64_t pause_until_ns;  /* end of the pause after a failure */
};

struct apikeys {
    uint64_t fresh_ns; /* the map shows all that was revoked before this time */
    struct apikey_uses uses;
};

struct apikeys *apikeys_new(struct inflight *inflight)
{
    struct apikeys *apikeys = mem_alloc(sizeof(*apikeys));
    apikeys->uses.inflight = inflight;
    return apikeys;
}

/* ---- the last use ---- */

static void apikey_uses_on_outcome(void *arg, const struct inflight_outcome *outcome);

static void apikey_uses_give_up(struct apikey_uses *uses)
{
    uses->count = uses->proposed = 0;
    uses->pause_until_ns = clock_boot_ns() + APIKEYS_PAUSE_NS;
}

static void apikey_uses_propose(struct apikey_uses *uses)
{
    const struct command command = {.operation = COMMAND_APIKEY_USED,
                                    .apikey_ids =
                                        slice_of(uses->ids, uses->count * sizeof(*uses->ids)),
                                    .created_ms = uses->hour_ms};
    struct buf bytes;
    uint64_t ticket;
    buf_init(&bytes, LIMIT_ENTRY_BYTES);
    CHECK(command_encode(&bytes, &command) == 0);
    const struct entry_part part = {PROC_STORAGE, buf_slice(&bytes)};
    const struct inflight_write write = {.parts = &part,
                                         .part_count = 1,
                                         .origin = INFLIGHT_NO_ORIGIN,
                                         .deadline_ns = clock_boot_ns() + APIKEYS_TIMEOUT_NS,
                                         .done = apikey_uses_on_outcome,
                                         .arg = uses};
    uses->proposed = uses->count;
    if (inflight_add(uses->inflight, &write, &ticket) != 0)
        apikey_uses_give_up(uses);
    buf_fini(&bytes);
}

static void apikey_uses_on_outcome(void *arg, const struct inflight_outcome *outcome)
{
    struct apikey_uses *uses = arg;
    if (outcome->error != 0) {
        apikey_uses_give_up(uses);
        return;
    }
    uses->count -= uses->proposed;
    memmove(uses->ids, uses->ids + uses->proposed, uses->count * sizeof(*uses->ids));
    uses->proposed = 0;
    if (uses->count > 0)
        apikey_uses_propose(uses);
}

static void apikey_uses_note(struct apikey_uses *uses, struct token_id id, uint64_t hour_ms)
{
    if (uses->count == APIKEYS_USES_MAX || clock_boot_ns() < uses->pause_until_ns)
        return;
    for (unsigned i = 0; i < uses->count; i++) {
        if (token_id_equal(&uses->ids[i], &id))
            return;
    }
    uses->ids[uses->count++] = id;
    uses->hour_ms = hour_ms;
    if (uses->proposed == 0)
        apikey_uses_propose(uses);
}

/* The dates of nodes differ a little, so a record of the next hour counts, too. */
static void apikeys_note_hour(struct request *request)
{
    struct request_shared *shared = request->shared;
    const uint64_t used_ms = request->who.used_ms;
    const uint64_t hour_ms = board_date_ms(shared->board) / APIKEYS_HOUR_MS * APIKEYS_HOUR_MS;
    if (used_ms != hour_ms && used_ms != hour_ms + APIKEYS_HOUR_MS &&
        board_has_date(shared->board) && reads_leader_is_known(request_reads(shared, PROC_STORAGE)))
        apikey_uses_note(&shared->apikeys->uses, token_id_of(request->token_hash), hour_ms);
}

/* ---- trust ---- */

bool apikeys_are_trusted(const struct request *request)
{
    return request->began_ns <= request->shared->apikeys->fresh_ns + APIKEYS_TRUST_NS;
}

void apikeys_note_use(struct request *request)
{
    struct apikeys *apikeys = request->shared->apikeys;
    if (request->read.mode != READ_STALE && request->began_ns > apikeys->fresh_ns)
        apikeys->fresh_ns = request->began_ns;
    apikeys_note_hour(request);
}

/* ---- API keys that have ended ---- */

static int apikeys_find_token(struct map *map, MDB_txn *txn, void *arg)
{
    const struct request *request = arg;
    struct identity who;
    return auth_find_apikey(request->shared->board, map, txn, request->token_hash, &request->claims,
                            &who);
}

/* A map that is being rebuilt may lack the key, so it must have reached all that it has shown. */
bool apikeys_has_ended(struct request *request)
{
    const struct request_shared *shared = request->shared;
    return !request->who.is_root && read_now(request_reads(shared, PROC_STORAGE), READ_STALE,
                                             board_read_shown(shared->board, PROC_STORAGE),
                                             apikeys_find_token, request) == E_NOT_FOUND;
}

struct apikeys_scan {
    const struct request_shared *shared;
    struct apikey_refs *keys;
};

static int apikeys_find_ended(struct map *map, MDB_txn *txn, void *arg)
{
    const struct apikeys_scan *scan = arg;
    struct apikey_refs *keys = scan->keys;
    struct apikey_ref *key;
    struct budget budget = budget_begin(scan->shared->timers, STEP_NS);
    while (budget_allows_item(&budget) && (key = apikey_refs_next(keys)) != NULL) {
        struct identity who;
        const struct signed_token claims = {.deadline_ms = key->deadline_ms};
        int error = auth_find_apikey(scan->shared->board, map, txn, key->hash, &claims, &who);
        if (error == E_NOT_FOUND)
            apikey_ref_set_gone(keys, key);
        else if (error != 0 && error != E_BUSY) /* a later round knows cluster time */
            return error;
    }
    return 0;
}

/* A map that is being rebuilt lacks keys that were not deleted. So this trusts a map only if it has
 * reached the highest index that this node has ever applied. */
bool apikeys_check(const struct request_shared *shared, struct apikeys_check *check,
                   struct apikey_refs *keys)
{
    uint64_t applied_index = board_read_applied(shared->board, PROC_STORAGE);
    uint64_t shown_index = board_read_shown(shared->board, PROC_STORAGE);
    if (!keys->is_in_round) {
        /* The log removes an API key at its deadline, but knows nothing of a short-lived token. */
        const bool is_due = keys->deadline_ms != 0 && board_has_cluster_time(shared->board) &&
                            board_cluster_time_ms(shared->board) >= keys->deadline_ms;
        if ((applied_index == check->index && !is_due) || applied_index < shown_index)
            return false;
        check->index = 0; /* until the round is complete */
        check->round_index = applied_index;
        apikey_refs_begin_round(keys);
    }
    if (read_now(request_reads(shared, PROC_STORAGE), READ_AT_INDEX, shown_index,
                 apikeys_find_ended, &(struct apikeys_scan){shared, keys}) != 0)
        keys->is_in_round = false; /* the next round checks all keys */
    else if (!keys->is_in_round)
        check->index = check->round_index;
    return keys->is_in_round;
}
