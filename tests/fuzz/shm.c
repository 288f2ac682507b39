/* shm.c - the records of items. */
#include <stdlib.h>

#include "shm/queue_records.h"
#include "shm/volatile.h"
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

const struct fuzz_target fuzz_targets[] = {{"item", try_item, give_items}, {NULL, NULL, NULL}};
