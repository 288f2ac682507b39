/* page.c - takes the query of a list, and fills its page. */
#include "procs/gateway/api/page.h"

#include "base/clock.h"
#include "base/error.h"
#include "procs/gateway/json/write.h"
#include "procs/gateway/request/answer.h"
#include "procs/gateway/request/params.h"

#define PAGE_BYTES (4u << 20) /* of keys and values; a page ends early beyond */
#define PAGE_LIMIT_OTHERWISE 100

static void page_note_last(struct page *page, struct slice key)
{
    memcpy(page->place.last, key.data, key.len);
    page->place.last_len = key.len;
}

/* This key was passed over. Returns whether the walk may continue in this step. */
static bool page_pass(struct page *page, struct slice key)
{
    if (++page->seen % PAGE_LOOK_KEYS != 0 || clock_boot_ns() < page->until_ns)
        return true;
    page_note_last(page, key);
    page->is_unfinished = true;
    return false;
}

bool page_on_gone(struct slice key, void *arg)
{
    struct page *page = arg;
    if (page->place.passed < page->offset)
        return page_pass(page, key);
    if (++page->gone < PAGE_GONE_MAX)
        return true;
    page_note_last(page, key);
    page->has_more = true;
    return false;
}

bool page_add(struct page *page, struct slice key, size_t value_bytes, page_members_fn *put_members,
              const void *item)
{
    struct buf *out = page->out;
    if (page->place.passed < page->offset) {
        page->place.passed++;
        return page_pass(page, key);
    }
    if (page->count == page->limit ||
        (page->count > 0 && out->len + key.len + value_bytes > PAGE_BYTES)) {
        page->has_more = true;
        return false;
    }
    if (put_members == NULL) {
        json_put_string(out, NULL, key);
    } else {
        json_open_object(out, NULL);
        json_put_string(out, "key", key);
        put_members(out, item);
        json_close_object(out);
    }
    page_note_last(page, key);
    page->count++;
    page->error = out->error;
    return page->error == 0;
}

static void page_put_value(struct buf *out, const void *item)
{
    const struct value_view *value = item;
    json_put_value(out, "value", value->data);
}

bool page_on_key(struct slice key, const struct value_view *value, void *arg)
{
    struct page *page = arg;
    return page->with_values ? page_add(page, key, value->data.len, page_put_value, value)
                             : page_add(page, key, 0, NULL, NULL);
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

static bool page_take_query(struct page *page, struct request *request)
{
    struct slice unused;
    page->prefix = page->after = slice_of("", 0);
    bool resumes = query_find(&request->query, "after", &page->after);
    if (query_find(&request->query, "prefix", &page->prefix) && page->prefix.len > 0 &&
        !params_check_form(request, "prefix", page->prefix))
        return false;
    if (route_has(request->route, ROUTE_PAGES_AS_GO) && page->prefix.len > 0 &&
        ((const char *)page->prefix.data)[page->prefix.len - 1] == '*')
        page->prefix.len--;
    if (!params_narrow(request, "prefix", &page->prefix))
        return false;
    if (page->after.len > 0 && !params_check_form(request, "after", page->after))
        return false;
    if (!page_take_limit(page, request) || !page_take_offset(page, request) ||
        !params_flag(request, "values", &page->with_values))
        return false;
    if (resumes && query_find(&request->query, "offset", &unused)) {
        request_refuse(request, REPLY_BAD_REQUEST, "use either 'after' or 'offset', not both");
        return false;
    }
    return true;
}

/* Where the last step ended that counts, and where this one may note its end. */
static struct page_place *page_places(struct request *request)
{
    if (request->own == NULL)
        request->own = h2o_mem_alloc_pool(&request->http->pool, 2 * sizeof(struct page_place));
    return request->own;
}

void page_resume(struct page *page, const struct page_place *place)
{
    page->place.passed = place->passed;
    page->after = slice_of(place->last, place->last_len);
}

bool page_begin(struct page *page, struct request *request)
{
    *page = (struct page){.out = request_answer(request), .until_ns = clock_boot_ns() + STEP_NS};
    if (!page_take_query(page, request))
        return false;
    if (request->steps > 0)
        page_resume(page, &page_places(request)[request->steps % 2]);
    json_begin(page->out);
    json_open_array(page->out, "data");
    return true;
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
    json_close_array(page->out);
    if (page->has_more)
        json_put_string(page->out, "next", slice_of(page->place.last, page->place.last_len));
    json_end(page->out);
    request_reply(request);
    return 0;
}
