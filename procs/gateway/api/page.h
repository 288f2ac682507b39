/* page.h - one page of a list of keys: of values, cache entries, counters, locks, queues or blobs.
 *
 * The page itself is read in one transaction. Skipping a large offset takes several steps
 * (steps.h), each in a transaction of its own that continues after the last key of the one before.
 * So a key that exists all the time counts once. One that comes or goes meanwhile counts if it
 * exists when its place is passed.
 */
#ifndef INSI_GATEWAY_PAGE_H
#define INSI_GATEWAY_PAGE_H

#include "base/limits.h"
#include "procs/gateway/request/request.h"

#define PAGE_OFFSET_MAX 1000000 /* above that: 400. About 50 ms of work */
#define PAGE_UNLISTED_MAX 20000 /* records that a page reads besides its items: about 1 ms */
/* Major faults that end a page, counted after its first LIMIT_SCAN_ITEMS items. */
#define PAGE_DISK_READS_MAX 100
#define PAGE_BATCH_KEYS 64 /* keys between two checks of the clock, or of page faults */

struct page_place {  /* how far a walk has come */
    uint64_t passed; /* keys that count for the offset */
    size_t last_len;
    uint8_t last[LIMIT_KEY_BYTES]; /* the next step or page begins after it */
};

struct page {
    struct buf *out; /* response_begin */
    struct key_range range;
    uint64_t offset, limit;
    bool with_values, with_details;
    uint64_t until_ns; /* boot time: the step ends, unless the offset was reached */
    long faults;       /* the thread's major faults when the page had LIMIT_SCAN_ITEMS items */
    struct page_place place;
    uint64_t seen, unlisted, count; /* keys in this batch; PAGE_UNLISTED_MAX; items */
    size_t left_out_bytes;          /* size of a value that is not in `out` (long_answer.h) */
    bool has_more, is_unfinished;
    int error;
};

static inline bool page_has_objects(const struct page *page)
{
    return page->with_values || page->with_details;
}

/* Parses the query, and begins the answer. False after a refusal. */
bool page_begin(struct page *page, struct request *request);

/* Continues where a step ended. The place outlives the step that begins now. */
void page_resume(struct page *page, const struct page_place *place);

/* Offers the next key of the walk. If it belongs in the page, its item is the key alone, or an
 * object with "key" and what put_members adds. value_bytes: an estimate of that, if it may be
 * large. False: the walk has to end. */
typedef void page_members_fn(struct buf *out, const void *item);
bool page_add(struct page *page, struct slice key, size_t value_bytes, page_members_fn *put_members,
              const void *item);

/* page_add for values, as a value_visit_fn; arg: the page. */
bool page_on_key(struct slice key, const struct value_view *value, void *arg);

/* This many records were read for the key, such as the waiters of a lock; page_add may have come
 * before. The page ends after PAGE_UNLISTED_MAX, and the next one continues after this key. The
 * next page may be empty. False: the walk has to end. */
bool page_count_records(struct page *page, struct slice key, uint64_t records);

/* Like page_count_records, for one expired entry, as a cache_gone_fn; arg: the page. */
bool page_on_expired(struct slice key, void *arg);

/* Builds the answer, or asks for the next step. error: the walk's. Returns 0, E_IO or E_CORRUPT. */
int page_end(struct page *page, struct request *request, int error);

/* ---- a list whose items have no keys: the caller walks it, and writes each item ---- */

bool page_begin_unkeyed(struct page *page, struct request *request); /* takes only "limit" */

/* Counts an item of about this size. False: it belongs to the next page. */
bool page_admit(struct page *page, size_t bytes);

void page_note_last(struct page *page, struct slice key); /* the text of "next" */

/* In place of page_end, for an answer with further members: the caller adds them, and ends it. */
void page_end_items(struct page *page);

#endif
