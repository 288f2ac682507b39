/* shm.c - the records of items, queues, batches and runs, and LMDB's pages. */
#include <stdlib.h>

#include "base/bytes.h"
#include "shm/map/map_pages.h"
#include "shm/map/map_private.h"
#include "shm/records/queue_batches.h"
#include "shm/records/queue_items.h"
#include "shm/records/queue_records.h"
#include "shm/records/queue_runs.h"
#include "shm/records/volatile.h"
#include "tests/fuzz/fuzz.h"

static int read_leased(struct slice record, struct leased_item *out)
{
    uint8_t bytes[QUEUE_PART_BYTES];
    const MDB_val key = queue_part_key(bytes, 1, 2), stored = {record.len, (void *)record.data};
    return leased_item_read(&key, &stored, out);
}

static struct slice write_leased(const struct leased_item *leased)
{
    const size_t len = leased_item_len(leased);
    uint8_t *record = mem_alloc(len);
    leased_item_write(record, leased);
    return slice_of(record, len);
}

/* All databases store an item in the same way, and "held" has the most around it. */
static void try_item(struct slice input)
{
    static struct queue_item_texts texts;
    struct leased_item leased;
    if (read_leased(input, &leased) != 0)
        return;
    queue_item_copy_texts(&leased.item, &texts);
    const struct slice first = write_leased(&leased);
    CHECK(read_leased(first, &leased) == 0);
    const struct slice second = write_leased(&leased);
    CHECK(slice_equal(first, second));
    free((void *)first.data);
    free((void *)second.data);
}

static void give_items(void (*add)(struct slice seed))
{
    struct leased_item leased = {{.index = 7, .pushed_ms = 1000, .data = slice_text("data")},
                                 .until_ms = 2000};
    for (unsigned full = 0; full < 2; full++) {
        const struct slice record = write_leased(&leased);
        add(record);
        free((void *)record.data);
        leased.since_ms = leased.hold_ms = leased.lease_ms = leased.item.suspect_ms = 1500;
        leased.is_idempotent = leased.has_hold_scope = leased.item.is_moved = true;
        leased.item.job = (struct job_id){1, 2, 3, 4};
#define SAMPLE_TEXT slice_text("text")
#define SAMPLE_NUMBER 300
#define X(tag, kind, member, most) leased.item.member = SAMPLE_##kind;
        QUEUE_ITEM_FIELDS(X)
#undef X
    }
}

static void try_queue(struct slice input)
{
    uint8_t first[QUEUE_RECORD_BYTES], second[QUEUE_RECORD_BYTES];
    struct queue_view queue;
    if (queue_view_of(&(MDB_val){input.len, (void *)input.data}, &queue) != 0)
        return;
    if (queue.rate.limit != 0) {
        queue_rate_count(&queue.rate, queue.id);
        queue_rate_set(&queue.rate, queue.rate.limit, (uint32_t)queue.next_waiter | 1);
        CHECK(queue.rate.group_count <= QUEUE_RATE_GROUPS);
    }
    const size_t len = queue_record(first, &queue);
    CHECK(len <= sizeof(first) && queue_view_of(&(MDB_val){len, first}, &queue) == 0);
    CHECK(slice_equal(slice_of(first, len), slice_of(second, queue_record(second, &queue))));
}

/* Each combination of the eight optional parts. */
static void give_queues(void (*add)(struct slice seed))
{
    uint8_t record[QUEUE_RECORD_BYTES];
    for (unsigned parts = 0; parts < 256; parts++) {
        const struct queue_view queue = {.line = parts & 1,
                                         .blocked = parts & 2,
                                         .max_length = parts & 4,
                                         .discarded = parts & 8,
                                         .counters.pushed = parts & 32,
                                         .pause_end_ms = parts & 64,
                                         .rate = {parts & 128, 150, 2, {{10, 1}, {100, 127}}},
                                         .dead_len = parts & 16 ? LIMIT_KEY_BYTES : 0};
        add(slice_of(record, queue_record(record, &queue)));
    }
}

/* Each record of a batch has only one form. */
static void try_batch(struct slice input)
{
    const MDB_val stored = {input.len, (void *)input.data};
    uint8_t *record = mem_alloc(input.len + 1), key_bytes[BATCH_PART_KEY_BYTES];
    const MDB_val key = batch_part_key(key_bytes, 1, &(struct job_id){2, 3, 4, 5});
    struct batch_failure failure;
    struct batch_view batch;
    struct batch_part part;
    if (batch_view_of(&(struct scope){0}, slice_text("name"), &stored, &batch) == 0) {
        uint8_t whole[BATCH_RECORD_BYTES];
        CHECK(slice_equal(input, slice_of(whole, batch_record(whole, &batch))));
    }
    if (batch_part_read(&key, &stored, &part) == 0) {
        batch_part_write(record, &part);
        CHECK(slice_equal(input, slice_of(record, BATCH_PART_HEAD_BYTES + part.queue.len)));
    }
    if (batch_failure_read(&stored, &failure) == 0) {
        batch_failure_write(record, &failure);
        CHECK(slice_equal(input, slice_of(record, batch_failure_len(&failure))));
    }
    free(record);
}

/* The failure also reads as a part. */
static void give_batches(void (*add)(struct slice seed))
{
    const struct batch_view batch = {
        .id = 1, .open = 2, .prefix_len = 3, .then_len = LIMIT_KEY_BYTES};
    const struct batch_failure failure = {
        DEPARTURE_DEAD, {1, 300, 70000, 4}, slice_text("why"), slice_text("value"), 5};
    uint8_t record[BATCH_RECORD_BYTES];
    add(slice_of(record, batch_record(record, &batch)));
    batch_failure_write(record, &failure);
    add(slice_of(record, batch_failure_len(&failure)));
}

static void try_run(struct slice input)
{
    struct run run;
    if (run_read(1, &(MDB_val){input.len, (void *)input.data}, &run) != 0)
        return;
    uint8_t *record = mem_alloc(input.len);
    CHECK(run_len(&run) == input.len);
    run_write(record, &run);
    CHECK(slice_equal(input, slice_of(record, input.len)));
    free(record);
}

static void give_runs(void (*add)(struct slice seed))
{
    const struct run run = {.outcome = RUN_FAILED,
                            .job = {1, 300, 70000, 4},
                            .consumer = slice_text("web1"),
                            .error = slice_text("why"),
                            .value = slice_text("value")};
    uint8_t record[128];
    run_write(record, &run);
    add(slice_of(record, run_len(&run)));
}

static struct slice found;

/* Replaces LMDB's function, because the decoders of "origins" and "unique" fetch their records. */
int mdb_get(MDB_txn *, MDB_dbi, MDB_val *, MDB_val *data)
{
    *data = (MDB_val){found.len, (void *)found.data};
    return 0;
}

static void try_origin_and_unique(struct slice input)
{
    static const struct map map = {.kind = MAP_VOLATILE};
    uint8_t record[JOB_ID_BYTES + 8];
    struct slice name;
    struct job_id job;
    uint64_t count, renewed_ms;
    found = input;
    if (queue_get_origin(&map, NULL, &(struct queue_view){0}, 1, &name, &count) == 0)
        CHECK(name.len > 0 && name.len <= LIMIT_KEY_BYTES && count == bytes_get_u64(input.data) &&
              slice_equal(name, slice_of((const uint8_t *)input.data + 8, input.len - 8)));
    if (queue_get_unique(&map, NULL, 1, slice_text("name"), &job, &renewed_ms) != 0)
        return;
    const size_t len = job_id_put(record, &job);
    bytes_put_u64(record + len, renewed_ms);
    CHECK(
        slice_equal(input, slice_of(record, input.len == len && renewed_ms == 0 ? len : len + 8)));
}

/* A job without and with renewed_ms, and the longest origin. */
static void give_origins_and_uniques(void (*add)(struct slice seed))
{
    uint8_t record[8 + LIMIT_KEY_BYTES] = {0};
    const size_t len = job_id_put(record, &(struct job_id){1, 300, 70000, 4});
    add(slice_of(record, len));
    add(slice_of(record, len + 8));
    add(slice_of(record, sizeof(record)));
}

/* ---- LMDB's pages: the input is a map's file ---- */

#define PAGE_BYTES 256
#define FILE_PAGES 12
#define FREE_WANTED 50

struct search {
    struct slice file;
    uint8_t filler; /* after the end of each page */
    unsigned announced;
    uint64_t trace;
};

static void announce_pages(void *arg, uint64_t first, uint64_t count)
{
    struct search *search = arg;
    CHECK(count > 0 && count <= search->file.len / PAGE_BYTES &&
          first <= search->file.len / PAGE_BYTES - count);
    CHECK(++search->announced < 4 * MAP_PAGES_DEPTH_MAX + 4 * FREE_WANTED);
    search->trace = (search->trace * 31 + first) * 31 + count;
}

static bool read_page(void *arg, uint64_t number, unsigned level, uint8_t *out)
{
    const struct search *search = arg;
    CHECK(number < search->file.len / PAGE_BYTES && level <= MAP_PAGES_DEPTH_MAX + 1);
    memcpy(out, (const uint8_t *)search->file.data + number * PAGE_BYTES, PAGE_BYTES);
    memset(out + PAGE_BYTES, search->filler, MAP_PAGES_BYTES_MAX - PAGE_BYTES);
    return true;
}

static struct search search_pages(struct slice file, uint8_t filler)
{
    struct search search = {.file = file, .filler = filler};
    const struct map_pages pages = {PAGE_BYTES, file.len / PAGE_BYTES, 0, announce_pages, read_page,
                                    &search};
    const struct map_tree tree = map_pages_find_tree(&pages, "values");
    map_pages_follow_key(&pages, tree, slice_text("a"), 4ul * PAGE_BYTES);
    map_pages_follow_key(&pages, tree, slice_text("large"), 4ul * PAGE_BYTES);
    map_pages_announce_free(&pages, FREE_WANTED);
    return search;
}

/* A search ends, stays within the file, and depends on no byte beyond a page. */
static void try_pages(struct slice input)
{
    CHECK(search_pages(input, 0).trace == search_pages(input, 1).trace);
}

/* Appends a node to a branch (kind 1) or a leaf (2). head: its first six bytes. Returns where its
 * value goes. */
static uint8_t *add_node(uint8_t file[][PAGE_BYTES], unsigned number, uint8_t kind, uint64_t head,
                         const char *key)
{
    uint8_t *page = file[number];
    const size_t end = page[12] != 0 ? page[12] : 16, at = 32 + (end - 16) * 40;
    const struct slice name = slice_text(key);
    bytes_put_u64(page, number);
    page[10] = kind;
    page[12] = (uint8_t)(end + 2);
    page[end] = (uint8_t)at;
    bytes_put_u64(page + at, head | (uint64_t)name.len << 48);
    memcpy(page + at + 8, name.data, name.len);
    return page + at + 8 + name.len;
}

static void put_tree(uint8_t *out, uint8_t depth, uint8_t root)
{
    out[6] = depth;
    out[40] = root;
}

static void give_pages(void (*add)(struct slice seed))
{
    const uint64_t large = 1ull << 32;
    uint8_t file[FILE_PAGES][PAGE_BYTES] = {0};
    bytes_put_u64(file[0] + 16, 0x1BEEFC0DE);
    put_tree(file[0] + 40, 2, 8);
    put_tree(file[0] + 88, 1, 2);
    put_tree(add_node(file, 2, 2, 48, "values"), 2, 3);
    add_node(file, 3, 1, 4, "");
    add_node(file, 3, 1, 5, "k");
    add_node(file, 4, 2, 10, "a");
    add_node(file, 5, 2, 10, "k");
    *add_node(file, 5, 2, large | 300, "large") = 6;
    add_node(file, 8, 1, 9, "");
    uint8_t *list = add_node(file, 9, 2, 24, "commit 1");
    list[0] = 2;
    list[8] = list[16] = 1;
    *add_node(file, 9, 2, large | 328, "commit 2") = 10;
    file[10][16] = 40; /* its list continues on the next page */
    const struct slice seed = slice_of(file, sizeof(file));
    CHECK(search_pages(seed, 0).announced == 2 + 2 + 3 + 3 + 2 + 3 + 40);
    add(seed);
}

const struct fuzz_target fuzz_targets[] = {
    {"pages", try_pages, give_pages},
    {"item", try_item, give_items},
    {"queue", try_queue, give_queues},
    {"batch", try_batch, give_batches},
    {"run", try_run, give_runs},
    {"origin-unique", try_origin_and_unique, give_origins_and_uniques},
    {NULL, NULL, NULL}};
