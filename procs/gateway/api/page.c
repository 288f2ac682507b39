/* page.c - takes the query of a list, and fills its page. */
#include "procs/gateway/api/page.h"

#include <sys/resource.h>

#include "base/clock.h"
#include "base/error.h"
#include "procs/gateway/json/write.h"
#include "procs/gateway/request/answer.h"
#include "procs/gateway/request/params.h"

#define PAGE_BYTES (4u << 20) /* key and value bytes; above that, a page ends early */
#define PAGE_LIMIT_OTHERWISE 100

void page_note_last(struct page *page, struct slice key)
{
    memcpy(page->place.last, key.data, key.len);
    page->place.last_len = key.len;
}

/* This key was passed over. Returns whether the walk may continue in this step. */
static bool page_pass(struct page *page, struct slice key, uint64_t records)
{
    page->seen += records;
    if (page->seen < PAGE_BATCH_KEYS)
        return true;
    page->seen = 0;
    if (clock_boot_ns() < page->until_ns)
        return true;
    page_note_last(page, key);
    page->is_unfinished = true;
    return false;
}

bool page_count_records(struct page *page, struct slice key, uint64_t records)
{
    if (page->place.passed < page->offset)
        return page_pass(page, key, records);
    page->unlisted += records;
    if (page->unlisted < PAGE_UNLISTED_MAX)
        return true;
    page_note_last(page, key);
    page->has_more = true;
    return false;
}

bool page_on_expired(struct slice key, void *arg)
{
    return page_count_records(arg, key, 1);
}

/* Keys that come from the disk take a thousand times as long as others, and the loop waits for
 * them. This counts faults, not time, so that a busy machine gives a page of the same size. */
static bool page_waits_for_disk(struct page *page)
{
    struct rusage usage;
    if (page->count < LIMIT_SCAN_ITEMS || (page->count - LIMIT_SCAN_ITEMS) % PAGE_BATCH_KEYS != 0 ||
        getrusage(RUSAGE_THREAD, &usage) != 0)
        return false;
    if (page->count == LIMIT_SCAN_ITEMS)
        page->faults = usage.ru_majflt;
    return usage.ru_majflt - page->faults >= PAGE_DISK_READS_MAX;
}

bool page_admit(struct page *page, size_t bytes)
{
    if (page->count == page->limit || page_waits_for_disk(page) ||
        (page->count > 0 && page->out->len + page->left_out_bytes + bytes > PAGE_BYTES)) {
        page->has_more = true;
        return false;
    }
    page->count++;
    return true;
}

bool page_add(struct page *page, struct slice key, size_t value_bytes, page_members_fn *put_members,
              const void *item)
{
    struct buf *out = page->out;
    if (page->place.passed < page->offset) {
        page->place.passed++;
        return page_pass(page, key, 1);
    }
    if (!page_admit(page, key.len + value_bytes))
        return false;
    if (put_members == NULL) {
        json_put_string(out, NULL, key);
    } else {
        json_open_object(out, NULL);
        json_put_string(out, "key", key);
        put_members(out, item);
        json_close_object(out);
    }
    page_note_last(page, key);
    page->error = out->error;
    return page->error == 0;
}

struct page_value {
    const struct page *page;
    const struct value_view *value;
};

static void page_put_value(struct buf *out, const void *item)
{
    const struct page_value *listed = item;
    if (listed->page->with_values)
        json_put_value(out, "value", listed->value->data);
    if (listed->page->with_details) {
        json_put_uint(out, "index", listed->value->index);
        json_put_uint(out, "bytes", listed->value->data.len);
    }
}

bool page_on_key(struct slice key, const struct value_view *value, void *arg)
{
    struct page *page = arg;
    const struct page_value listed = {page, value};
    return page_add(page, key, page->with_values ? value->data.len : 0,
                    page_has_objects(page) ? page_put_value : NULL, &listed);
}

static bool page_take_offset(struct page *page, struct request *request)
{
    if (!params_number(request, "offset", 0, 0, INT64_MAX, &page->offset))
        return false;
    if (page->offset <= PAGE_OFFSET_MAX)
        return true;
    request_refuse(request, REPLY_BAD_REQUEST,
                   "'offset' is above 1000000; send 'next' of the last page as 'after' instead");
    return false;
}

static bool page_take_limit(struct page *page, struct request *request)
{
    struct slice text;
    page->limit = PAGE_LIMIT_OTHERWISE;
    if (route_has(request->route, ROUTE_PAGES_AS_GO) &&
        query_find(&request->query, "limit", &text) && slice_equal(text, slice_text("0")))
        return true;
    return params_limit(request, PAGE_LIMIT_OTHERWISE, &page->limit);
}

/* A bound only narrows the list, so it may be outside the token's prefix. */
static bool page_take_bound(struct request *request, const char *name, struct slice *out)
{
    return !query_find(&request->query, name, out) || out->len == 0 ||
           params_check_form(request, name, *out);
}

static bool page_take_range(struct page *page, struct request *request)
{
    struct key_range *range = &page->range;
    if (!page_take_bound(request, "prefix", &range->prefix))
        return false;
    if (route_has(request->route, ROUTE_PAGES_AS_GO) && range->prefix.len > 0 &&
        ((const char *)range->prefix.data)[range->prefix.len - 1] == '*')
        range->prefix.len--;
    if (!params_narrow(request, "prefix", &range->prefix) ||
        !page_take_bound(request, "after", &range->after))
        return false;
    return !route_has(request->route, ROUTE_RANGES) ||
           (page_take_bound(request, "from", &range->from) &&
            page_take_bound(request, "to", &range->to) &&
            params_flag(request, "reverse", &range->is_reverse) &&
            params_flag(request, "details", &page->with_details));
}

static bool page_take_query(struct page *page, struct request *request)
{
    struct slice unused;
    if (!page_take_range(page, request) || !page_take_limit(page, request) ||
        !page_take_offset(page, request) || !params_flag(request, "values", &page->with_values))
        return false;
    if (query_find(&request->query, "after", &unused) &&
        query_find(&request->query, "offset", &unused)) {
        request_refuse(request, REPLY_BAD_REQUEST, "use either 'after' or 'offset', not both");
        return false;
    }
    return true;
}

/* Returns two places: the end of the last valid step, and a spare one for this step's end. */
static struct page_place *page_places(struct request *request)
{
    if (request->own == NULL)
        request->own = http_alloc(request->http, 2 * sizeof(struct page_place));
    return request->own;
}

void page_resume(struct page *page, const struct page_place *place)
{
    page->place.passed = place->passed;
    page->range.after = slice_of(place->last, place->last_len);
}

static void page_open(struct page *page, struct request *request)
{
    *page = (struct page){.out = response_begin(request), .until_ns = clock_boot_ns() + STEP_NS};
    json_begin(page->out);
    json_open_array(page->out, "data");
}

bool page_begin_unkeyed(struct page *page, struct request *request)
{
    page_open(page, request);
    return page_take_limit(page, request);
}

bool page_begin(struct page *page, struct request *request)
{
    page_open(page, request);
    if (!page_take_query(page, request))
        return false;
    if (request->steps > 0)
        page_resume(page, &page_places(request)[request->steps % 2]);
    return true;
}

void page_end_items(struct page *page)
{
    json_close_array(page->out);
    if (page->has_more)
        json_put_string(page->out, "next", slice_of(page->place.last, page->place.last_len));
}

int page_end(struct page *page, struct request *request, int error)
{
    error = error != 0 ? error : page->error;
    if (error != 0)
        return error;
    if (page->is_unfinished) {
        page_places(request)[(request->steps + 1) % 2] = page->place;
        request_again(request);
        return 0;
    }
    page_end_items(page);
    json_end(page->out);
    response_ok(request);
    return 0;
}
