#include "leasing.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/bytes.h"

struct lease_id leases[LIMIT_BATCH_ITEMS];
uint64_t last_done;
int last_error;

static char formatted[4096];

void raise_level(void)
{
    cr_assert_eq(apply(&(struct command){.operation = COMMAND_LEVEL_RAISE, .level = 1}), 0);
}

void leasing_init(void)
{
    caching_init();
    raise_level();
    cr_assert_eq(queue_new("q"), 0);
}

bool is_same_lease(struct lease_id a, struct lease_id b)
{
    return a.queue == b.queue && a.number == b.number && a.hand == b.hand;
}

static struct command of(enum command_operation operation, const char *key)
{
    return (struct command){
        .operation = operation, .scope = scope, .key = slice_text(key), .limit_bytes = LIMIT_NONE};
}

int queue_set(const char *key, int64_t lease_ms, int64_t max_attempts, const char *dead)
{
    struct command command = of(COMMAND_QUEUE_SET, key);
    command.lease_ms = lease_ms < 0 ? QUEUE_LEASE_KEPT : (uint64_t)lease_ms;
    command.max_attempts = max_attempts < 0 ? QUEUE_ATTEMPTS_KEPT : (uint64_t)max_attempts;
    command.dead = dead != NULL ? slice_text(dead) : slice_of(NULL, 0);
    return apply(&command);
}

int push_later(const char *key, const char *item, uint64_t delay_ms)
{
    struct command command = of(COMMAND_QUEUE_DELAY, key);
    command.value = slice_text(item);
    command.delay_ms = delay_ms;
    return apply(&command);
}

static const char *format_items(struct slice result)
{
    struct popped popped;
    size_t len = 0;
    formatted[0] = '\0';
    for (unsigned i = 0; popped_next(&result, &popped); i++) {
        leases[i] = popped.id;
        len += (size_t)snprintf(formatted + len, sizeof(formatted) - len, "%s%.*s/%u",
                                i > 0 ? "," : "", (int)popped.value.len,
                                (const char *)popped.value.data, popped.attempt);
        cr_assert_lt(len, sizeof(formatted));
    }
    cr_assert_eq(result.len, 0);
    return formatted;
}

const char *take(const char *key, uint64_t lease_ms, uint64_t count)
{
    struct command command = of(COMMAND_QUEUE_TAKE, key);
    command.lease_ms = lease_ms;
    command.count = count;
    int error = apply(&command);
    cr_assert(error == 0 || error == E_QUEUE_EMPTY, "%s", error_name(error));
    return format_items(error == 0 ? last_items() : slice_of(NULL, 0));
}

static struct command once_of(const char *once, uint64_t body_hash, const char *key,
                              uint64_t lease_ms)
{
    static uint8_t hash[IDEMPOTENCY_HASH_BYTES];
    struct command command = of(COMMAND_QUEUE_TAKE_IDEMPOTENT, key);
    snprintf((char *)hash, sizeof(hash), "%s", once);
    command.idempotency_hash = slice_of(hash, sizeof(hash));
    command.body_hash = body_hash;
    command.lease_ms = lease_ms;
    command.count = 1;
    return command;
}

const char *take_once(const char *once, uint64_t body_hash, const char *key, uint64_t lease_ms,
                      uint64_t count)
{
    struct command command = once_of(once, body_hash, key, lease_ms);
    command.count = count;
    last_error = apply(&command);
    return format_items(last_error == 0 || last_error == E_REPLAYED ? last_items()
                                                                    : slice_of(NULL, 0));
}

uint64_t wait_once(uint64_t session, const char *once, const char *key, uint64_t lease_ms)
{
    struct command command = once_of(once, 1, key, lease_ms);
    command.wait_ms = 60000;
    cr_assert_eq(apply_as(session, &command), E_WAITING);
    return last_sequence(session);
}

uint64_t wait_to_take(uint64_t session, const char *key, uint64_t wait_ms, uint64_t lease_ms)
{
    struct command command = of(COMMAND_QUEUE_TAKE, key);
    command.lease_ms = lease_ms;
    command.wait_ms = wait_ms;
    command.count = 1;
    cr_assert_eq(apply_as(session, &command), E_WAITING);
    return last_sequence(session);
}

const char *given(void)
{
    struct session_result result;
    uint64_t session, sequence;
    cr_assert_eq(applier.effects.deferred_count, 1);
    applier_deferred(&applier, 0, &session, &sequence, &result);
    cr_assert_eq(result.error, 0);
    return format_items(result.detail);
}

const char *recalled(uint64_t session, uint64_t sequence)
{
    int error = remembered(session, sequence);
    cr_assert(error == 0 || error == E_QUEUE_EMPTY, "%s", error_name(error));
    return format_items(error == 0 ? last_items() : slice_of(NULL, 0));
}

static int do_with(struct command *command, struct lease_id lease)
{
    uint8_t id[LEASE_ID_BYTES];
    lease_id_put(id, &lease);
    command->leases = slice_of(id, sizeof(id));
    int error = apply(command);
    if (error != 0)
        return error;
    last_done = bytes_get_u64(applier.result.detail.data);
    cr_assert(applier.result.detail.len == 8 ||
              memcmp(applier.result.detail.data + 8, id, sizeof(id)) == 0);
    return applier.result.detail.len == 8 ? 0 : E_NOT_FOUND;
}

int ack(const char *key, struct lease_id lease)
{
    struct command command = of(COMMAND_QUEUE_ACK, key);
    return do_with(&command, lease);
}

int nack(const char *key, struct lease_id lease, uint64_t delay_ms)
{
    struct command command = of(COMMAND_QUEUE_NACK, key);
    command.delay_ms = delay_ms;
    return do_with(&command, lease);
}

int give_back(const char *key, struct lease_id lease)
{
    struct command command = of(COMMAND_QUEUE_NACK, key);
    command.uncounted = true;
    return do_with(&command, lease);
}

int refund(const char *key, struct lease_id lease, uint64_t delay_ms)
{
    struct command command = of(COMMAND_QUEUE_NACK_REFUND, key);
    command.delay_ms = delay_ms;
    return do_with(&command, lease);
}

int extend(const char *key, struct lease_id lease, uint64_t lease_ms)
{
    struct command command = of(COMMAND_QUEUE_EXTEND, key);
    command.lease_ms = lease_ms;
    return do_with(&command, lease);
}

unsigned long wake(void)
{
    cr_assert_eq(apply(&(struct command){.operation = COMMAND_QUEUE_WAKE}), 0);
    return strtoul(last_detail, NULL, 10);
}

const char *lengths(const char *key)
{
    struct queue_view queue;
    MDB_txn *txn;
    caching_commit();
    cr_assert_eq(map_write_begin(applier.map, &txn), 0);
    int error = queue_get(txn, cacheq.queues, &scope, slice_text(key), &queue);
    map_write_abort(applier.map);
    if (error == E_QUEUE_NOT_FOUND)
        return "none";
    cr_assert_eq(error, 0);
    snprintf(formatted, sizeof(formatted), "%llu %llu %llu",
             (unsigned long long)(queue.tail - queue.head), (unsigned long long)queue.leased,
             (unsigned long long)queue.delayed);
    return formatted;
}
