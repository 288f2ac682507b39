/* The record of a queue keeps the bytes of release 1.0.0. */
#include <criterion/criterion.h>

#include "base/bytes.h"
#include "base/error.h"
#include "base/rng.h"
#include "shm/records/volatile.h"
#include "tests/unit/lib/rounds.h"

TestSuite(queue_record, .timeout = 60);

/* ---- the encoder of 1.0.0, which never changes ---- */

#define QUEUE_MORE_BYTES 40
#define QUEUE_PAUSED (1ull << 63)
#define QUEUE_HAS_LINE (1ull << 62)
#define QUEUE_HAS_PRIORITIES (1ull << 61)
#define QUEUE_HAS_ORDER (1ull << 60)
#define QUEUE_ORDER_BY_TOPIC (1ull << 59)
#define QUEUE_HAS_BOUNDS (1ull << 58)
#define QUEUE_HAS_KEY_INDEX (1ull << 57)
#define QUEUE_HAS_UPKEEP (1ull << 56)
#define QUEUE_HAS_COUNTERS (1ull << 47)
#define QUEUE_HAS_PAUSE_END (1ull << 46)
#define QUEUE_HAS_RATE (1ull << 45)
#define QUEUE_COUNTERS_BYTES 48
#define QUEUE_UPKEEP_BYTES 32
#define QUEUE_BOUNDS_BYTES 32
#define QUEUE_PRIORITY_SHIFT 48

static void queue_write_counters(uint8_t *out, const struct queue_counters *counters)
{
    bytes_put_u64(out, counters->pushed);
    bytes_put_u64(out + 8, counters->completed);
    bytes_put_u64(out + 16, counters->failed);
    bytes_put_u64(out + 24, counters->completed_ms);
    bytes_put_u64(out + 32, counters->run_ms);
    bytes_put_u64(out + 40, counters->timed_runs);
}

static size_t released_record(uint8_t *out, const struct queue_view *queue)
{
    const bool has_line = queue->waiters > 0 && queue->line != queue->id;
    const bool has_order = queue->blocked > 0 || queue->max_leased > 0;
    const size_t order_at = QUEUE_HEAD_BYTES + (has_line ? sizeof(queue->line) : 0);
    const bool has_bounds = (queue->suspects | queue->max_length | queue->expire_ms) != 0;
    const size_t bounds_at = order_at + (has_order ? QUEUE_ORDER_BYTES : 0);
    const size_t upkeep_at = bounds_at + (has_bounds ? QUEUE_BOUNDS_BYTES : 0);
    const bool has_upkeep =
        (queue->recheck_ms | queue->discarded | queue->expiries | queue->expiry_cursor) != 0;
    const size_t counters_at = upkeep_at + (has_upkeep ? QUEUE_UPKEEP_BYTES : 0);
    const struct queue_counters *counters = &queue->counters;
    const bool has_counters = (counters->pushed | counters->completed | counters->failed) != 0;
    const size_t pause_at = counters_at + (has_counters ? QUEUE_COUNTERS_BYTES : 0);
    const bool has_pause_end = queue->pause_end_ms != 0, has_rate = queue->rate.limit != 0;
    const size_t rate_at = pause_at + (has_pause_end ? sizeof(queue->pause_end_ms) : 0);
    const size_t head_len = rate_at + (has_rate ? QUEUE_RATE_BYTES : 0);
    uint8_t *more = out + head_len;

    bytes_put_u64(out, queue->id);
    bytes_put_u64(out + 8, queue->head);
    bytes_put_u64(out + 16, queue->tail);
    bytes_put_u64(
        out + 24,
        queue->waiters | (queue->is_paused ? QUEUE_PAUSED : 0) | (has_line ? QUEUE_HAS_LINE : 0) |
            (queue->has_priorities ? QUEUE_HAS_PRIORITIES : 0) | (has_order ? QUEUE_HAS_ORDER : 0) |
            (queue->order_by_topic ? QUEUE_ORDER_BY_TOPIC : 0) |
            (has_bounds ? QUEUE_HAS_BOUNDS : 0) | (queue->has_key_index ? QUEUE_HAS_KEY_INDEX : 0) |
            (has_upkeep ? QUEUE_HAS_UPKEEP : 0) | (has_counters ? QUEUE_HAS_COUNTERS : 0) |
            (has_pause_end ? QUEUE_HAS_PAUSE_END : 0) | (has_rate ? QUEUE_HAS_RATE : 0) |
            (uint64_t)(uint8_t)queue->delayed_priority << QUEUE_PRIORITY_SHIFT);
    bytes_put_u64(out + 32, queue->next_waiter);
    if (has_line)
        bytes_put_u64(out + QUEUE_HEAD_BYTES, queue->line);
    if (has_order) {
        bytes_put_u64(out + order_at, queue->blocked);
        bytes_put_u64(out + order_at + 8, queue->successors);
        bytes_put_u64(out + order_at + 16, queue->max_leased);
    }
    if (has_bounds) {
        bytes_put_u64(out + bounds_at, queue->suspects);
        bytes_put_u64(out + bounds_at + 8, queue->passed);
        bytes_put_u64(out + bounds_at + 16, queue->max_length);
        bytes_put_u64(out + bounds_at + 24, queue->expire_ms);
    }
    if (has_upkeep) {
        bytes_put_u64(out + upkeep_at, queue->recheck_ms);
        bytes_put_u64(out + upkeep_at + 8, queue->discarded);
        bytes_put_u64(out + upkeep_at + 16, queue->expiries);
        bytes_put_u64(out + upkeep_at + 24, queue->expiry_cursor);
    }
    if (has_counters)
        queue_write_counters(out + counters_at, counters);
    if (has_pause_end)
        bytes_put_u64(out + pause_at, queue->pause_end_ms);
    if (has_rate)
        queue_rate_write(out + rate_at, &queue->rate);
    if ((queue->leased | queue->delayed | queue->next_ms | queue->lease_ms | queue->max_attempts |
         queue->dead_len) == 0)
        return head_len;
    bytes_put_u64(more, queue->leased);
    bytes_put_u64(more + 8, queue->delayed);
    bytes_put_u64(more + 16, queue->next_ms);
    bytes_put_u64(more + 24, queue->lease_ms);
    bytes_put_u64(more + 32, queue->max_attempts);
    memcpy(more + QUEUE_MORE_BYTES, queue->dead, queue->dead_len);
    return head_len + QUEUE_MORE_BYTES + queue->dead_len;
}

/* ---- drawn records ---- */

/* Mostly 0, so that each section is often missing, and often there for one field alone. */
static uint64_t draw_number(struct rng *rng)
{
    return rng_below(rng, 4) == 0 ? rng_next(rng) : 0;
}

static struct queue_view draw_queue(struct rng *rng)
{
    struct queue_view queue = {0};
    uint64_t *numbers[] = {&queue.tail,
                           &queue.next_waiter,
                           &queue.leased,
                           &queue.delayed,
                           &queue.blocked,
                           &queue.successors,
                           &queue.max_leased,
                           &queue.suspects,
                           &queue.passed,
                           &queue.recheck_ms,
                           &queue.max_length,
                           &queue.expire_ms,
                           &queue.discarded,
                           &queue.expiries,
                           &queue.expiry_cursor,
                           &queue.next_ms,
                           &queue.lease_ms,
                           &queue.max_attempts,
                           &queue.pause_end_ms,
                           &queue.counters.pushed,
                           &queue.counters.completed,
                           &queue.counters.failed,
                           &queue.counters.completed_ms,
                           &queue.counters.run_ms,
                           &queue.counters.timed_runs};
    for (size_t i = 0; i < sizeof(numbers) / sizeof(numbers[0]); i++)
        *numbers[i] = draw_number(rng);
    queue.id = rng_next(rng);
    queue.line = queue.id - rng_below(rng, 2);
    queue.head = queue.tail / 2;
    queue.waiters = (uint32_t)draw_number(rng);
    queue.is_paused = rng_below(rng, 2);
    queue.has_priorities = rng_below(rng, 2);
    queue.order_by_topic = rng_below(rng, 2);
    queue.has_key_index = rng_below(rng, 2);
    queue.delayed_priority = (int8_t)((int)rng_below(rng, 19) - 9);
    queue.dead_len = draw_number(rng) % (LIMIT_KEY_BYTES + 1);
    for (size_t i = 0; i < queue.dead_len; i++)
        queue.dead[i] = (uint8_t)rng_next(rng);
    if (rng_below(rng, 2) == 0) {
        queue_rate_set(&queue.rate, 1000, 1500);
        for (uint64_t i = 0, count = rng_below(rng, 30); i < count; i++)
            queue_rate_count(&queue.rate, 70 * i);
    }
    return queue;
}

/* A count of 0 would end the list of groups. */
Test(queue_record, the_count_of_a_group_saturates)
{
    struct queue_rate rate = {10, 1500, 1, {{70, UINT32_MAX}}};
    queue_rate_count(&rate, 70);
    cr_assert_eq(rate.groups[0].count, UINT32_MAX);
}

Test(queue_record, drawn_records_are_written_and_read_as_in_1_0_0)
{
    struct rng rng = {108};
    for (unsigned i = 0; i < rounds(20000, 1000000); i++) {
        uint8_t released[QUEUE_RECORD_BYTES], bytes[QUEUE_RECORD_BYTES];
        const struct queue_view queue = draw_queue(&rng);
        const MDB_val stored = {released_record(released, &queue), released};
        const struct slice wanted = slice_of(released, stored.mv_size);
        cr_assert(slice_equal(slice_of(bytes, queue_record(bytes, &queue)), wanted), "round %u", i);

        struct queue_view read;
        memset(&read, 1, sizeof(read)); /* the fields of missing sections must become 0 */
        cr_assert_eq(queue_view_of(&stored, &read), 0, "round %u", i);
        cr_assert(slice_equal(slice_of(bytes, released_record(bytes, &read)), wanted), "round %u",
                  i);
        cr_assert_eq(read.waiters, queue.waiters);
        cr_assert_eq(read.line, queue.waiters > 0 ? queue.line : queue.id);
        cr_assert_eq(read.wake_ms, queue.next_ms);

        read.counters = (struct queue_counters){0};
        read.pause_end_ms = 0;
        cr_assert_eq(queue_counted_len(&stored), released_record(bytes, &read), "round %u", i);
    }
}

Test(queue_record, a_record_ends_after_its_sections_or_within_dead)
{
    uint8_t bytes[QUEUE_RECORD_BYTES + 1] = {0};
    struct queue_view queue = {.blocked = 1, .pause_end_ms = 2, .rate = {3, 4}};
    const size_t end_at = queue_record(bytes, &queue), dead_at = end_at + QUEUE_END_BYTES;
    for (size_t len = 0; len <= sizeof(bytes); len++) {
        const bool is_whole = len == end_at || (len >= dead_at && len <= dead_at + LIMIT_KEY_BYTES);
        cr_assert_eq(queue_view_of(&(MDB_val){len, bytes}, &queue), is_whole ? 0 : E_CORRUPT,
                     "%zu bytes", len);
    }
}
