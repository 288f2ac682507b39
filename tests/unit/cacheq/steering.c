#include "steering.h"

#include <stdio.h>

#include "base/bytes.h"
#include "base/version.h"
#include "ipc/transaction.h"

struct job_id listed[LIMIT_BATCH_ITEMS];

static char formatted[8192];
static unsigned listed_count;

void raise_to(uint64_t level)
{
    cr_assert_eq(apply(&(struct command){.operation = COMMAND_LEVEL_RAISE, .level = level}), 0);
}

void steering_init(void)
{
    leasing_init();
    raise_to(JOB_ID_LEVEL);
}

MDB_txn *begin_reading(const char *key, struct queue_view *queue)
{
    MDB_txn *txn;
    caching_commit();
    cr_assert_eq(map_write_begin(applier.map, &txn), 0);
    if (key != NULL)
        cr_assert_eq(queue_get(txn, cacheq.queues, &scope, slice_text(key), queue), 0);
    return txn;
}

void end_reading(void)
{
    map_write_abort(applier.map);
}

/* ---- commands ---- */

struct command command_for(enum command_operation operation, const char *key)
{
    return (struct command){.operation = operation,
                            .scope = scope,
                            .key = slice_text(key),
                            .limit_bytes = LIMIT_NONE,
                            .count = 1,
                            .lease_ms = QUEUE_LEASE_KEPT,
                            .max_attempts = QUEUE_ATTEMPTS_KEPT};
}

struct command remove_command(const char *key, const struct job_id *jobs, unsigned count)
{
    static uint8_t bytes[LIMIT_BATCH_ITEMS * JOB_ID_BYTES];
    struct command command = command_for(COMMAND_QUEUE_REMOVE, key);
    command.jobs.data = bytes;
    for (unsigned i = 0; i < count; i++)
        command.jobs.len += job_id_put(bytes + command.jobs.len, &jobs[i]);
    return command;
}

struct command move_command(const char *key, const char *to, const struct job_id *jobs,
                            unsigned count)
{
    struct command command = remove_command(key, jobs, count);
    command.operation = COMMAND_QUEUE_MOVE;
    command.to = slice_text(to);
    return command;
}

struct command pause_command(const char *key, bool pauses)
{
    struct command command = command_for(COMMAND_QUEUE_CONFIGURE, key);
    command.pause = pauses ? COMMAND_PAUSE : COMMAND_RESUME;
    command.must_exist = true;
    return command;
}

struct command settle_command(enum command_operation operation, const char *key,
                              const struct lease_id *ids, unsigned count)
{
    static uint8_t bytes[LIMIT_BATCH_ITEMS * LEASE_ID_BYTES];
    struct command command = command_for(operation, key);
    for (size_t i = 0; i < count; i++)
        lease_id_put(bytes + i * LEASE_ID_BYTES, &ids[i]);
    command.leases = slice_of(bytes, (size_t)count * LEASE_ID_BYTES);
    return command;
}

int apply_together(const struct command *calls, unsigned count)
{
    return apply_together_within(TRANSACTION_TOUCHED_BYTES, calls, count);
}

int apply_together_within(uint64_t limit_bytes, const struct command *calls, unsigned count)
{
    struct buf list, call;
    struct pack pack;
    buf_init(&list, LIMIT_BODY_MAX);
    buf_init(&call, LIMIT_BODY_MAX);
    pack_init(&pack, &list);
    for (unsigned i = 0; i < count; i++) {
        buf_clear(&call);
        cr_assert_eq(command_encode(&call, &calls[i]), 0);
        pack_bytes(&pack, buf_slice(&call));
    }
    caching_commit();
    int error = apply(&(struct command){.operation = COMMAND_TRANSACTION,
                                        .scope = calls[0].scope,
                                        .limit_bytes = limit_bytes,
                                        .calls = buf_slice(&list)});
    buf_fini(&list);
    buf_fini(&call);
    return error;
}

const char *long_text(size_t len)
{
    static char text[(8u << 20) + 1];
    memset(text, 'x', len);
    text[len] = '\0';
    return text;
}

struct job_id push_job(const char *key, const char *item, uint64_t delay_ms)
{
    struct job_id job;
    cr_assert_eq(delay_ms > 0 ? push_later(key, item, delay_ms) : push(key, item), 0);
    (void)pushed_split(buf_slice(&applier.result.detail), &job);
    return job;
}

static uint64_t apply_and_count(struct command command)
{
    cr_assert_eq(apply(&command), 0);
    return bytes_get_u64(last_detail);
}

uint64_t move_jobs(const char *key, const char *to, const struct job_id *jobs, unsigned count)
{
    return apply_and_count(move_command(key, to, jobs, count));
}

uint64_t remove_jobs(const char *key, const struct job_id *jobs, unsigned count)
{
    return apply_and_count(remove_command(key, jobs, count));
}

bool last_more(void)
{
    return last_detail[8] != 0;
}

void set_paused(const char *key, bool pauses)
{
    (void)apply_and_count(pause_command(key, pauses));
}

void purge(const char *key)
{
    (void)apply_and_count(command_for(COMMAND_QUEUE_PURGE, key));
}

int fail(const char *key, struct lease_id lease, const char *error)
{
    struct command command = settle_command(COMMAND_QUEUE_NACK_ERROR, key, &lease, 1);
    command.error = slice_text(error);
    cr_assert_eq(apply(&command), 0);
    return applier.result.detail.len == 8 ? 0 : E_NOT_FOUND;
}

void sweep_all(void)
{
    while (cacheq.deleted_count > 0)
        cr_assert_eq(purge_queues(), 0);
}

void elapse(uint64_t ms)
{
    now_ms += ms;
    while (cacheq.wake_ms <= now_ms)
        (void)wake();
}

void set_quota(uint64_t bytes)
{
    uint8_t limits[COMMAND_LIMITS_BYTES];
    for (size_t at = 0; at < sizeof(limits); at += 8)
        bytes_put_u64(limits + at, bytes);
    cr_assert_eq(apply(&(struct command){.operation = COMMAND_QUOTA_SET,
                                         .scope = scope,
                                         .limits = slice_of(limits, sizeof(limits))}),
                 0);
}

/* ---- reading ---- */

uint64_t quota_used(void)
{
    struct quota quota;
    cr_assert_eq(quota_get(applier.map, begin_reading(NULL, NULL), &scope, &quota), 0);
    end_reading();
    return quota.used[QUOTA_QUEUES];
}

static void append_text(const char *mark, struct slice text)
{
    const size_t len = strlen(formatted);
    if (text.len > 0)
        snprintf(formatted + len, sizeof(formatted) - len, "%s%.*s", mark, (int)text.len,
                 (const char *)text.data);
}

static bool append_item(const struct queue_job *job, void *)
{
    char attempts[16] = "";
    if (queue_item_attempts(&job->item) > 0)
        snprintf(attempts, sizeof(attempts), "%u", queue_item_attempts(&job->item));
    append_text(listed_count > 0 ? "," : "", job->item.data);
    append_text("/", slice_text(attempts));
    append_text("!", queue_item_error(&job->item));
    append_text("<", job->item.from);
    listed[listed_count++] = job->item.job;
    return listed_count < LIMIT_BATCH_ITEMS;
}

const char *items(const char *key, enum queue_state state)
{
    struct queue_place place = {0};
    struct queue_view queue;
    bool has_more;
    MDB_txn *txn = begin_reading(key, &queue);
    formatted[0] = '\0';
    listed_count = 0;
    cr_assert_eq(
        queue_scan_items(applier.map, txn, &queue, state, &place, append_item, NULL, &has_more), 0);
    end_reading();
    if (has_more)
        append_text("", slice_text("..."));
    return formatted;
}

bool has_job(const char *key, struct job_id id)
{
    struct queue_view queue;
    struct queue_job job;
    MDB_txn *txn = begin_reading(key, &queue);
    int error = queue_find_job(applier.map, txn, &queue, &id, &job);
    end_reading();
    cr_assert(error == 0 || error == E_NOT_FOUND);
    return error == 0;
}

uint64_t ready_since(const char *key)
{
    struct queue_view queue;
    uint64_t since_ms;
    MDB_txn *txn = begin_reading(key, &queue);
    cr_assert_eq(
        queue_find_oldest(applier.map, txn, &queue, QUEUE_READY, &(struct queue_job){0}, &since_ms),
        0);
    end_reading();
    return since_ms;
}
