/* Locks: who holds them by the stamps of the log, who waits, and in which order they are served. */
#include <stdio.h>
#include <stdlib.h>

#include "base/bytes.h"
#include "shm/records/locks.h"
#include "shm/records/waiters.h"
#include "storing.h"

#define SESSION 0xa000
#define DEAD_SESSION 0xb000

static uint64_t now_ms, sequences[2], last_index;
static size_t last_detail_len;
static struct buf encoded;

/* As a command of a session; 0: without one. */
static int apply_as(uint64_t session, const struct command *command)
{
    struct session_result result;
    uint64_t sequence = session != 0 ? ++sequences[session == DEAD_SESSION] : 0;
    buf_clear(&encoded);
    cr_assert_eq(command_encode(&encoded, command), 0);
    const struct msg_apply entry = {.index = next_index++,
                                    .term = 1,
                                    .stamp_ms = now_ms,
                                    .session = session,
                                    .sequence = sequence,
                                    .command = buf_slice(&encoded)};
    cr_assert_eq(applier_apply(&applier, &entry, &result), 0);
    cr_assert_lt(result.detail.len, sizeof(last_detail));
    memset(last_detail, 0, sizeof(last_detail));
    if (result.detail.len > 0)
        memcpy(last_detail, result.detail.data, result.detail.len);
    last_detail_len = result.detail.len;
    last_index = result.index;
    return result.error;
}

static void begin(void)
{
    storing_init();
    buf_init(&encoded, LIMIT_ENTRY_BYTES);
    now_ms = 100000;
    cr_assert_eq(apply_as(SESSION, &(struct command){.operation = COMMAND_SESSION_OPEN}), 0);
    cr_assert_eq(apply_as(DEAD_SESSION, &(struct command){.operation = COMMAND_SESSION_OPEN}), 0);
}

static void end(void)
{
    buf_fini(&encoded);
    storing_fini();
}

TestSuite(locks, .init = begin, .fini = end, .timeout = 60);

static struct command of(enum command_operation operation, const char *key)
{
    return (struct command){.operation = operation, .scope = scope, .key = slice_text(key)};
}

/* The fence, or 0 if somebody else holds the lock. */
static uint64_t acquire(const char *key, uint64_t ttl_ms, uint64_t limit, const char *owner)
{
    struct command command = of(COMMAND_LOCK_ACQUIRE, key);
    command.ttl_ms = ttl_ms;
    command.count = limit;
    command.owner = slice_text(owner);
    int error = apply_as(0, &command);
    cr_assert(error == 0 || error == E_CONFLICT);
    return error == 0 ? last_index : 0;
}

/* The sequence of an acquisition that waits. */
static uint64_t wait_for(uint64_t session, const char *key, uint64_t limit, uint64_t wait_ms)
{
    struct command command = of(COMMAND_LOCK_ACQUIRE, key);
    command.ttl_ms = 1000;
    command.count = limit;
    command.wait_ms = wait_ms;
    cr_assert_eq(apply_as(session, &command), E_WAITING);
    return sequences[session == DEAD_SESSION];
}

static int release(const char *key, uint64_t fence)
{
    struct command command = of(COMMAND_LOCK_RELEASE, key);
    command.fence = fence;
    return apply_as(0, &command);
}

static int renew(const char *key, uint64_t fence, uint64_t ttl_ms)
{
    struct command command = of(COMMAND_LOCK_RENEW, key);
    command.fence = fence;
    command.ttl_ms = ttl_ms;
    return apply_as(0, &command);
}

static int wake(void)
{
    return apply_as(0, &(struct command){.operation = COMMAND_LOCK_WAKE});
}

/* The last result of a waiter: its fence; 0 if it waits; or its error, negative. */
static int64_t result_of(uint64_t session, uint64_t sequence)
{
    struct session_result result;
    storing_commit();
    cr_assert_eq(applier_recall(&applier, session, sequence, &result), 0);
    if (result.error == E_WAITING)
        return 0;
    return result.error == 0 ? (int64_t)result.index : -result.error;
}

/* "owner-ttl,owner-ttl+waiters": the holders whose time is not over. */
static const char *show(const char *key)
{
    static char text[256];
    struct lock_view lock = {0};
    struct lock_holder holder;
    size_t len = 0;
    MDB_txn *txn;
    storing_commit();
    cr_assert_eq(map_write_begin(applier.map, &txn), 0);
    int error = lock_get(txn, storage.locks, &scope, slice_text(key), &lock);
    cr_assert(error == 0 || error == E_NOT_FOUND);
    text[0] = '\0';
    while (lock_holder_next(&lock.holders, &holder)) {
        if (holder.deadline_ms > now_ms)
            len += (size_t)snprintf(text + len, sizeof(text) - len, "%s%.*s-%d", len > 0 ? "," : "",
                                    (int)holder.owner.len, (const char *)holder.owner.data,
                                    (int)(holder.deadline_ms - now_ms));
    }
    map_write_abort(applier.map);
    snprintf(text + len, sizeof(text) - len, "+%d", (int)lock.waiters);
    return text;
}

static uint64_t count(MDB_dbi database)
{
    MDB_stat stat;
    MDB_txn *txn;
    storing_commit();
    cr_assert_eq(map_write_begin(applier.map, &txn), 0);
    cr_assert_eq(mdb_stat(txn, database, &stat), 0);
    map_write_abort(applier.map);
    return stat.ms_entries;
}

static void expect_nothing_left(void)
{
    cr_assert_eq(count(storage.locks), 0);
    cr_assert_eq(count(storage.lock_wakes), 0);
    cr_assert_eq(count(storage.waiting.waiters), 0);
    cr_assert_eq(count(storage.waiting.waiting), 0);
    cr_assert_eq(storage.waiting.session_count, 0);
}

Test(locks, a_lock_ends_exactly_at_its_deadline)
{
    uint64_t fence = acquire("l", 1000, 1, "ada");
    cr_assert_eq(fence, next_index - 1);
    now_ms += 999;
    cr_assert_eq(acquire("l", 1000, 1, "bob"), 0);
    cr_assert_eq(bytes_get_u64(last_detail), 1);
    cr_assert_str_eq(last_detail + 8, "ada");
    cr_assert_eq(renew("l", fence, 500), 0);
    now_ms += 500;
    cr_assert_str_eq(show("l"), "+0");
    cr_assert_eq(renew("l", fence, 500), E_LOCK_LOST);
    cr_assert_eq(release("l", fence), E_LOCK_LOST);
    uint64_t next = acquire("l", 1000, 1, "bob");
    cr_assert_gt(next, fence);
    cr_assert_eq(release("l", fence), E_LOCK_LOST);
    cr_assert_str_eq(show("l"), "bob-1000+0");
    cr_assert_eq(release("l", next), 0);
    expect_nothing_left();
}

Test(locks, a_wake_removes_what_nobody_waits_for)
{
    acquire("a", 1000, 1, "");
    acquire("b", 1500, 1, "");
    now_ms += 1500;
    cr_assert_eq(wake(), 0);
    cr_assert_eq(count(storage.locks), 2); /* they may stay for a second */
    cr_assert_eq(storage.lock_wake_ms, now_ms + 500);
    now_ms += 500;
    cr_assert_eq(wake(), 0);
    cr_assert_str_eq(last_detail, "1");
    now_ms += 500;
    cr_assert_eq(wake(), 0);
    expect_nothing_left();
    cr_assert_eq(storage.lock_wake_ms, UINT64_MAX);
}

Test(locks, a_waiter_does_not_wait_for_the_removal_of_other_locks)
{
    char key[16];
    for (unsigned i = 0; i < 1000; i++) {
        snprintf(key, sizeof(key), "%u", i);
        acquire(key, 1000, 1, "");
    }
    acquire("l", 5000, 1, "");
    uint64_t waiter = wait_for(SESSION, "l", 1, 60000);
    now_ms += 5000;
    cr_assert_eq(apply_as(SESSION, &(struct command){.operation = COMMAND_LOCK_WAIT_RENEW}), 0);
    cr_assert_eq(wake(), 0);
    cr_assert_eq(result_of(SESSION, waiter), (int64_t)next_index - 1);
    cr_assert_leq(storage.lock_wake_ms, now_ms); /* more is due */
    for (unsigned i = 0; i < 4; i++)
        cr_assert_eq(wake(), 0);
    cr_assert_eq(count(storage.locks), 1);
    cr_assert_eq(storage.lock_wake_ms, now_ms + 2000);
}

Test(locks, waiters_are_served_in_order_by_releases_and_deadlines)
{
    uint64_t fence = acquire("l", 1000, 1, "");
    uint64_t first = wait_for(SESSION, "l", 1, 60000), second = wait_for(SESSION, "l", 1, 60000);
    uint64_t third = wait_for(SESSION, "l", 1, 60000);
    cr_assert_eq(release("l", fence), 0);
    cr_assert_eq(result_of(SESSION, first), (int64_t)next_index - 1);
    cr_assert_eq(result_of(SESSION, second), 0);
    cr_assert_eq(storage.lock_wake_ms, now_ms + 1000);
    now_ms += 1000;
    cr_assert_eq(apply_as(SESSION, &(struct command){.operation = COMMAND_LOCK_WAIT_RENEW}), 0);
    cr_assert_eq(wake(), 0);
    cr_assert_eq(result_of(SESSION, second), (int64_t)next_index - 1);
    cr_assert_eq(acquire("l", 1000, 1, ""), 0);
    cr_assert_eq(release("l", (uint64_t)result_of(SESSION, second)), 0);
    cr_assert_eq(release("l", (uint64_t)result_of(SESSION, third)), 0);
    expect_nothing_left();
}

Test(locks, an_acquisition_serves_those_who_came_first)
{
    acquire("l", 1000, 1, "");
    uint64_t waiter = wait_for(SESSION, "l", 1, 60000);
    now_ms += 1000;
    cr_assert_eq(acquire("l", 1000, 1, ""), 0);
    cr_assert_eq(result_of(SESSION, waiter), (int64_t)next_index - 1);
}

Test(locks, a_cancelled_waiter_lets_the_next_one_in)
{
    uint64_t fence = acquire("s", 60000, 3, "ada");
    uint64_t exclusive = wait_for(SESSION, "s", 1, 60000), other = wait_for(SESSION, "s", 3, 60000);
    cr_assert_eq(result_of(SESSION, other), 0);
    const struct command cancel = {.operation = COMMAND_LOCK_CANCEL, .sequence = exclusive};
    cr_assert_eq(apply_as(SESSION, &cancel), 0);
    cr_assert_eq(bytes_get_u64(last_detail), 1000); /* that holder ends first */
    cr_assert_eq(result_of(SESSION, exclusive), -E_WAIT_OVER);
    cr_assert_eq(result_of(SESSION, other), (int64_t)next_index - 1);
    cr_assert_eq(apply_as(SESSION, &cancel), E_NOT_FOUND);
    cr_assert_eq(release("s", fence), 0);
    cr_assert_str_eq(show("s"), "-1000+0");
}

Test(locks, an_entry_gives_a_fence_to_one_holder)
{
    uint64_t fence = acquire("s", 60000, 1, ""), waiters[3];
    for (unsigned i = 0; i < 3; i++)
        waiters[i] = wait_for(SESSION, "s", 3, 60000);
    cr_assert_eq(release("s", fence), 0);
    cr_assert_eq(result_of(SESSION, waiters[0]), (int64_t)next_index - 1);
    for (unsigned i = 1; i < 3; i++) {
        cr_assert_eq(result_of(SESSION, waiters[i]), 0);
        cr_assert_eq(storage.lock_wake_ms, now_ms + 1);
        now_ms++;
        cr_assert_eq(wake(), 0);
        cr_assert_eq(result_of(SESSION, waiters[i]), (int64_t)next_index - 1);
    }
    cr_assert_gt(storage.lock_wake_ms, now_ms + 900);
}

/* Renews for 5 s in the entry that gives a free place to a waiter. Returns the ttl of the
 * result. */
static uint64_t renew_beside_a_waiter(void)
{
    uint64_t fence = acquire("s", 60000, 2, "");
    cr_assert_neq(acquire("s", 100, 2, ""), 0);
    uint64_t waiter = wait_for(SESSION, "s", 2, 60000);
    now_ms += 100;
    cr_assert_eq(renew("s", fence, 5000), 0);
    cr_assert_eq(last_detail_len, 8);
    cr_assert_eq(result_of(SESSION, waiter), (int64_t)last_index);
    return bytes_get_u64(last_detail);
}

Test(locks, a_renewal_answers_with_its_own_ttl)
{
    cr_assert_eq(renew_beside_a_waiter(), 5000);
}

Test(locks, below_level_3_a_renewal_has_the_result_of_older_nodes)
{
    applier.level = 2;
    cr_assert_eq(renew_beside_a_waiter(), 1000);
}

Test(locks, waiters_of_a_dead_gateway_get_nothing)
{
    uint64_t fence = acquire("s", 60000, 2, "");
    uint64_t dead = wait_for(DEAD_SESSION, "s", 1, 60000), live = wait_for(SESSION, "s", 2, 60000);
    now_ms += QUEUE_WAIT_LEASE_MS - 1;
    cr_assert_eq(apply_as(SESSION, &(struct command){.operation = COMMAND_LOCK_WAIT_RENEW}), 0);
    cr_assert_eq(wake(), 0);
    cr_assert_eq(result_of(SESSION, live), 0);
    cr_assert_eq(waiting_lease_end_ms(&storage.waiting), now_ms + 1);
    now_ms++;
    cr_assert_eq(wake(), 0);
    cr_assert_eq(result_of(DEAD_SESSION, dead), -E_WAIT_OVER);
    cr_assert_eq(result_of(SESSION, live), (int64_t)next_index - 1);
    cr_assert_eq(release("s", fence), 0);
}

/* With an idempotency key of one letter; the body is known by its hash. */
static int acquire_once(uint64_t session, const char *key, char once, uint64_t body_hash)
{
    uint8_t hash[IDEMPOTENCY_HASH_BYTES] = {(uint8_t)once};
    struct command command = of(COMMAND_LOCK_ACQUIRE_IDEMPOTENT, key);
    command.ttl_ms = 1000;
    command.count = 1;
    command.wait_ms = 60000;
    command.idempotency_hash = slice_of(hash, sizeof(hash));
    command.body_hash = body_hash;
    return apply_as(session, &command);
}

Test(locks, a_repeated_acquisition_gets_the_same_fence_while_it_holds_the_lock)
{
    struct replay replay;
    cr_assert_eq(acquire_once(SESSION, "l", 'a', 7), 0);
    uint64_t fence = last_index;
    now_ms += 400;
    cr_assert_eq(acquire_once(DEAD_SESSION, "l", 'a', 7), E_REPLAYED);
    cr_assert_eq(replay_decode(&replay, slice_of(last_detail, last_detail_len)), 0);
    cr_assert_eq(replay.index, fence);
    cr_assert_eq(replay.error, 0);
    cr_assert_eq(bytes_get_u64(replay.detail.data), 600);
    cr_assert_eq(acquire_once(SESSION, "l", 'a', 8), E_KEY_REUSED);
    cr_assert_eq(acquire_once(SESSION, "l", 'b', 7), E_WAITING);
    cr_assert_eq(release("l", fence), 0);
    cr_assert_eq(acquire_once(SESSION, "l", 'a', 7), E_WAITING);
    cr_assert_str_eq(show("l"), "-1000+1");
}

Test(locks, a_repeated_acquisition_takes_the_place_of_the_one_that_waits)
{
    uint64_t fence = acquire("l", 60000, 1, "");
    cr_assert_eq(acquire_once(DEAD_SESSION, "l", 'a', 7), E_WAITING);
    uint64_t first = sequences[1], second = wait_for(SESSION, "l", 1, 60000);
    cr_assert_eq(acquire_once(SESSION, "l", 'a', 8), E_KEY_REUSED);
    cr_assert_eq(acquire_once(SESSION, "l", 'a', 7), E_WAITING);
    uint64_t repeated = sequences[0];
    cr_assert_eq(result_of(DEAD_SESSION, first), -E_CONFLICT);
    cr_assert_str_eq(show("l"), "-60000+2");
    cr_assert_eq(release("l", fence), 0);
    cr_assert_eq(result_of(SESSION, repeated), (int64_t)next_index - 1);
    cr_assert_eq(result_of(SESSION, second), 0);
}

static int give_back(const char *key, uint64_t fence)
{
    struct command command = of(COMMAND_LOCK_GIVE_BACK, key);
    command.fence = fence;
    return apply_as(0, &command);
}

Test(locks, a_lock_is_released_when_all_its_grants_are_given_back)
{
    cr_assert_eq(acquire_once(SESSION, "l", 'a', 7), 0);
    const uint64_t fence = last_index, next = wait_for(SESSION, "l", 1, 60000);
    cr_assert_eq(acquire_once(DEAD_SESSION, "l", 'a', 7), E_REPLAYED);
    cr_assert_eq(acquire_once(DEAD_SESSION, "l", 'a', 8), E_KEY_REUSED);
    storing_commit();
    storing_restart();
    cr_assert_eq(give_back("l", fence), 0);
    cr_assert_eq(result_of(SESSION, next), 0);
    cr_assert_eq(give_back("l", fence), 0);
    cr_assert_eq(result_of(SESSION, next), (int64_t)next_index - 1);
    cr_assert_eq(give_back("l", fence), E_LOCK_LOST);
    cr_assert_eq(acquire_once(SESSION, "l", 'a', 7), E_WAITING);
}

Test(locks, a_waiter_that_took_the_place_of_its_copy_has_the_only_grant)
{
    const uint64_t fence = acquire("l", 60000, 1, "");
    cr_assert_eq(acquire_once(DEAD_SESSION, "l", 'a', 7), E_WAITING);
    cr_assert_eq(acquire_once(SESSION, "l", 'a', 7), E_WAITING);
    cr_assert_eq(release("l", fence), 0);
    cr_assert_eq(give_back("l", last_index), 0);
    expect_nothing_left();
}

Test(locks, the_holders_of_a_semaphore_count_their_grants_separately)
{
    uint8_t hash[IDEMPOTENCY_HASH_BYTES] = {0};
    struct command command = of(COMMAND_LOCK_ACQUIRE_IDEMPOTENT, "s");
    const uint64_t first = next_index;
    command.ttl_ms = 1000;
    command.count = 3;
    command.idempotency_hash = slice_of(hash, sizeof(hash));
    for (const char *owner = "abcb"; *owner != '\0'; owner++) {
        hash[0] = (uint8_t)*owner;
        command.owner = slice_of(owner, 1);
        apply_as(SESSION, &command);
    }
    for (uint64_t fence = first; fence < first + 3; fence++)
        cr_assert_eq(give_back("s", fence), 0);
    cr_assert_str_eq(show("s"), "b-1000+0");
}

Test(locks, a_lock_that_was_renewed_is_not_given_back)
{
    cr_assert_eq(acquire_once(SESSION, "l", 'a', 7), 0);
    const uint64_t fence = last_index;
    cr_assert_eq(renew("l", fence, 500), 0);
    cr_assert_eq(acquire_once(SESSION, "l", 'a', 7), E_REPLAYED);
    for (unsigned i = 0; i < 2; i++)
        cr_assert_eq(give_back("l", fence), 0);
    cr_assert_str_eq(show("l"), "-500+0");
}

Test(locks, a_lock_from_below_level_7_is_not_given_back)
{
    applier.level = 6;
    cr_assert_eq(acquire_once(SESSION, "l", 'a', 7), 0);
    const uint64_t fence = last_index;
    cr_assert_eq(give_back("l", fence), E_BAD_COMMAND);
    applier.level = 7;
    cr_assert_eq(acquire_once(SESSION, "l", 'a', 7), E_REPLAYED);
    for (unsigned i = 0; i < 2; i++)
        cr_assert_eq(give_back("l", fence), 0);
    cr_assert_str_eq(show("l"), "-1000+0");
}

Test(locks, a_lock_with_too_many_grants_to_count_is_not_given_back)
{
    cr_assert_eq(acquire_once(SESSION, "l", 'a', 7), 0);
    const uint64_t fence = last_index;
    for (unsigned i = 0; i <= UINT16_MAX; i++)
        cr_assert_eq(acquire_once(0, "l", 'a', 7), E_REPLAYED);
    cr_assert_eq(give_back("l", fence), 0);
    cr_assert_str_eq(show("l"), "-1000+0");
}

static int carry(uint64_t sequence)
{
    return apply_as(SESSION,
                    &(struct command){.operation = COMMAND_LOCK_WAIT_CARRY, .sequence = sequence});
}

Test(locks, a_carried_waiter_keeps_its_place_and_its_key_across_a_restart)
{
    uint64_t fence = acquire("l", 60000, 1, "");
    cr_assert_eq(acquire_once(SESSION, "l", 'a', 7), E_WAITING);
    uint64_t first = sequences[0], second = wait_for(SESSION, "l", 1, 60000);
    cr_assert_eq(carry(first), E_WAITING);
    uint64_t carried = sequences[0];
    cr_assert_eq(carry(first), E_NOT_FOUND);
    cr_assert_str_eq(show("l"), "-60000+2");
    storing_restart();
    cr_assert_eq(release("l", fence), 0);
    cr_assert_eq(result_of(SESSION, carried), (int64_t)next_index - 1);
    cr_assert_eq(result_of(SESSION, second), 0);
    cr_assert_eq(carry(carried), E_NOT_FOUND);
    cr_assert_eq(acquire_once(DEAD_SESSION, "l", 'a', 7), E_REPLAYED);
}

Test(locks, a_deleted_scope_takes_its_locks_along)
{
    struct command command = {.operation = COMMAND_APIKEY_CREATE,
                              .scope = scope,
                              .name = slice_text("name"),
                              .apikey_hash = slice_of("0123456789abcdef0123456789abcdef", 32)};
    cr_assert_eq(apply_as(0, &command), 0);
    acquire("l", 60000, 1, "");
    acquire("other", 60000, 1, "");
    uint64_t waiter = wait_for(SESSION, "l", 1, 60000);
    for (unsigned i = 0; i < SCOPE_PURGE_KEYS; i++) {
        char key[16];
        snprintf(key, sizeof(key), "%u", i);
        struct command set = of(COMMAND_VALUE_SET, key);
        cr_assert_eq(apply_as(0, &set), 0);
    }
    command =
        (struct command){.operation = COMMAND_APIKEY_DELETE, .apikey_hash = command.apikey_hash};
    cr_assert_eq(apply_as(0, &command), 0);
    command = (struct command){.operation = COMMAND_SCOPE_PURGE, .scope = scope};
    cr_assert_eq(apply_as(0, &command), 0);
    cr_assert_eq(result_of(SESSION, waiter), -E_SCOPE_GONE);
    expect_nothing_left();
}

/* ---- any order of commands ---- */

#define STEPS 4000
#define LOCKS 3
#define LAST_FENCES 16

/* Does something at random. The fences are those of this run, which are the same in each one. */
static void do_something(uint64_t fences[LAST_FENCES], unsigned *fence_count)
{
    static const char *const keys[LOCKS] = {"a", "b", "c"};
    const char *key = keys[rand() % LOCKS];
    uint64_t session = rand() % 5 == 0 ? DEAD_SESSION : SESSION;
    uint64_t fence = fences[(unsigned)rand() % LAST_FENCES];
    struct command command = of(COMMAND_LOCK_ACQUIRE, key);
    command.ttl_ms = 1 + (uint64_t)(rand() % 400);
    command.count = 1 + (uint64_t)(rand() % 3);
    command.wait_ms = (uint64_t)(rand() % 3) * 200;
    command.fence = fence;
    uint8_t once[IDEMPOTENCY_HASH_BYTES] = {(uint8_t)(rand() % 4)};
    command.idempotency_hash = slice_of(once, sizeof(once));
    command.body_hash = rand() % 5 == 0;
    if (rand() % 3 == 0)
        command.operation = COMMAND_LOCK_ACQUIRE_IDEMPOTENT;
    now_ms += (uint64_t)(rand() % 40);
    switch (rand() % 8) {
    case 0:
    case 1:
        command.operation = rand() % 4 == 0 ? COMMAND_LOCK_GIVE_BACK : COMMAND_LOCK_RELEASE;
        break;
    case 2:
        command.operation = COMMAND_LOCK_RENEW;
        break;
    case 3:
        command = (struct command){.operation = COMMAND_LOCK_WAIT_RENEW};
        break;
    case 4:
        command = (struct command){.operation = COMMAND_LOCK_WAKE};
        break;
    case 5:
        command.operation = COMMAND_LOCK_CANCEL;
        command.scope = (struct scope){{0}};
        command.sequence = sequences[session == DEAD_SESSION] - (uint64_t)(rand() % 5);
        break;
    default:
        break;
    }
    apply_as(session, &command);
    fences[(*fence_count)++ % LAST_FENCES] = last_index;
}

/* Never more holders than the smallest limit, and every fence once. */
static void check_holders(const char *key)
{
    struct lock_view lock = {0};
    struct lock_holder holder;
    uint64_t last = 0, holders = 0, limit = UINT64_MAX;
    MDB_txn *txn;
    storing_commit();
    cr_assert_eq(map_write_begin(applier.map, &txn), 0);
    int error = lock_get(txn, storage.locks, &scope, slice_text(key), &lock);
    cr_assert(error == 0 || error == E_NOT_FOUND);
    while (lock_holder_next(&lock.holders, &holder)) {
        cr_assert_gt(holder.fence, last);
        last = holder.fence;
        if (holder.deadline_ms <= now_ms)
            continue;
        holders++;
        limit = holder.limit < limit ? holder.limit : limit;
    }
    cr_assert(holders == 0 || holders <= limit, "%d holders, limit %d", (int)holders, (int)limit);
    map_write_abort(applier.map);
}

/* When no LOCK_WAKE is due, the first waiter cannot have the lock. */
static void check_first_waiter(const char *key)
{
    struct apply_context context = {.stamp_ms = now_ms, .sessions = applier.sessions};
    struct lock_view lock = {0};
    struct lock_holder holder;
    struct waiter waiter;
    uint64_t holders = 0;
    storing_commit();
    cr_assert_eq(map_write_begin(applier.map, &context.txn), 0);
    int error = lock_get(context.txn, storage.locks, &scope, slice_text(key), &lock);
    cr_assert(error == 0 || error == E_NOT_FOUND);
    if (lock.waiters > 0) {
        cr_assert_eq(waiting_first(&storage.waiting, context.txn, lock.line, &waiter), 0);
        uint64_t limit = bytes_get_u32(waiter.params + 8) & ~LOCK_IDEMPOTENCY_BIT;
        while (lock_holder_next(&lock.holders, &holder)) {
            holders += holder.deadline_ms > now_ms;
            if (holder.deadline_ms > now_ms && holder.limit < limit)
                limit = holder.limit;
        }
        cr_assert(holders >= limit || !waiting_is_live(&storage.waiting, &context, &waiter));
    }
    map_write_abort(applier.map);
}

static void check_waiters(void)
{
    for (; storage.lock_wake_ms <= now_ms + 1; now_ms++)
        cr_assert_eq(wake(), 0);
    check_first_waiter("a");
    check_first_waiter("b");
    check_first_waiter("c");
}

Test(locks, nobody_is_forgotten_in_a_line)
{
    uint64_t fences[LAST_FENCES] = {0};
    unsigned fence_count = 0;
    srand(4);
    for (unsigned i = 0; i < STEPS; i++) {
        do_something(fences, &fence_count);
        if (rand() % 3 == 0)
            check_waiters();
    }
}

/* restarts: the worker is killed now and then, after a commit. */
static uint64_t run(unsigned seed, bool restarts)
{
    uint64_t fences[LAST_FENCES] = {0};
    unsigned fence_count = 0;
    srand(seed);
    for (unsigned i = 0; i < STEPS; i++) {
        do_something(fences, &fence_count);
        if (!restarts)
            continue;
        check_holders("a");
        check_holders("b");
        check_holders("c");
        if (i % 97 == 0)
            storing_restart();
    }
    storing_commit();
    return applier.state_hash;
}

Test(locks, the_same_log_reaches_the_same_state_state_whatever_is_restarted)
{
    for (unsigned seed = 1; seed <= 3; seed++) {
        uint64_t hash = run(seed, false);
        end();
        memset(sequences, 0, sizeof(sequences));
        begin();
        cr_assert_eq(run(seed, true), hash, "seed %u", seed);
        now_ms += 100000;
        for (unsigned i = 0; i < 10; i++, now_ms += 1000)
            cr_assert_eq(wake(), 0);
        expect_nothing_left();
        end();
        memset(sequences, 0, sizeof(sequences));
        begin();
    }
}

static void count_waiter(const struct waiter_view *, void *arg)
{
    ++*(unsigned *)arg;
}

/* As a gateway counts them at this time. */
static unsigned count_live(const char *key, uint64_t at_ms)
{
    struct waiters_reader reader = {.waiters = storage.waiting.waiters,
                                    .waiting = storage.waiting.waiting,
                                    .now_ms = at_ms,
                                    .lease_ms = QUEUE_WAIT_LEASE_MS};
    struct lock_view lock;
    unsigned live = 0;
    storing_commit();
    cr_assert_eq(map_write_begin(applier.map, &reader.txn), 0);
    cr_assert_eq(lock_get(reader.txn, storage.locks, &scope, slice_text(key), &lock), 0);
    cr_assert_eq(waiters_scan(&reader, lock.line, count_waiter, &live), 0);
    map_write_abort(applier.map);
    return live;
}

Test(locks, readers_leave_out_waiters_that_have_ended_but_are_not_removed_yet)
{
    const uint64_t began_ms = now_ms;
    acquire("l", 60000, 1, "");
    acquire("other", 60000, 1, "");
    wait_for(SESSION, "l", 1, 500);
    wait_for(DEAD_SESSION, "l", 1, 60000);
    now_ms += 100;
    wait_for(SESSION, "l", 1, 60000);
    wait_for(SESSION, "other", 1, 60000);
    cr_assert_eq(count_live("l", began_ms + 499), 3);
    cr_assert_eq(count_live("l", began_ms + 500), 2);
    cr_assert_eq(count_live("l", began_ms + QUEUE_WAIT_LEASE_MS), 1);
    cr_assert_eq(count_live("l", now_ms + QUEUE_WAIT_LEASE_MS), 0);
    cr_assert_eq(count_live("other", now_ms), 1);
}
