/* inflow.c - see inflow.h: the part that is the same for all versions of HTTP. */
#include "base/check.h"
#include "base/clock.h"
#include "procs/gateway/http/inflow_private.h"

#define INFLOW_TOO_MANY "too many uploads are in progress"

/* ---- life ------------------------------------------------------------------------------------ */

static void inflow_forget_early(struct inflow *inflow)
{
    inflow->http->inflow_early -= inflow->early;
    inflow->early = 0;
}

static void inflow_release(struct inflow *inflow)
{
    inflow_forget_early(inflow);
    inflow->http->inflow_room -= inflow->room;
    inflow->room = inflow->taken = 0;
    buf_fini(&inflow->bytes);
}

static void inflow_on_gone(void *memory)
{
    struct inflow *inflow = memory;
    h2o_linklist_unlink(&inflow->link);
    h2o_timeout_unlink(&inflow->wake);
    inflow_release(inflow);
}

static void inflow_on_wake(h2o_timeout_entry_t *entry)
{
    struct inflow *inflow = H2O_STRUCT_FROM_MEMBER(struct inflow, wake, entry);
    if (!inflow->is_answered)
        inflow->ready(inflow->arg);
}

static void inflow_wake(struct inflow *inflow)
{
    struct http *http = inflow->http;
    if (inflow->ready != NULL && !h2o_timeout_is_linked(&inflow->wake))
        h2o_timeout_link(http->loop, &http->context.zero_timeout, &inflow->wake);
}

struct inflow *inflow_new(h2o_req_t *request, const struct inflow_source *source, size_t size,
                          uint64_t length)
{
    struct http_connection *connection = http_connection_of(request);
    struct inflow *inflow = h2o_mem_alloc_shared(&request->pool, size, inflow_on_gone);
    memset(inflow, 0, size);
    inflow->http = connection->http;
    inflow->request = request;
    inflow->source = source;
    inflow->length = length;
    inflow->credit_ns = HTTP_REQUEST_MS * NS_PER_MS;
    inflow->wake.cb = inflow_on_wake;
    buf_init(&inflow->bytes, INFLOW_ROOM_BYTES);
    h2o_linklist_insert(&connection->inflows, &inflow->link);
    return inflow;
}

struct inflow *inflow_find(const h2o_req_t *request)
{
    h2o_linklist_t *all = &http_connection_of(request)->inflows;
    for (h2o_linklist_t *at = all->next; at != all; at = at->next) {
        struct inflow *inflow = H2O_STRUCT_FROM_MEMBER(struct inflow, link, at);
        if (inflow->request == request)
            return inflow;
    }
    return NULL;
}

static void inflow_on_answer(h2o_filter_t *filter, h2o_req_t *request, h2o_ostream_t **slot)
{
    struct inflow *inflow = inflow_find(request);
    (void)filter;
    if (inflow != NULL) {
        inflow->is_answered = true;
        if (inflow->source != NULL && inflow->source->on_answer != NULL)
            inflow->source->on_answer(inflow, slot);
        inflow_release(inflow); /* a client may be slow to take its answer */
    }
    h2o_setup_next_ostream(request, slot);
}

void inflow_register(h2o_pathconf_t *path)
{
    h2o_create_filter(path, sizeof(h2o_filter_t))->on_setup_ostream = inflow_on_answer;
}

/* ---- for sources ----------------------------------------------------------------------------- */

void inflow_fail(struct inflow *inflow, enum reply_error error, const char *message)
{
    if (inflow_fault(inflow) == NULL)
        inflow->fault = (struct inflow_fault){error, message};
    inflow_wake(inflow);
}

static void inflow_earn(struct inflow *inflow, size_t len)
{
    const int64_t most_ns = INFLOW_PAUSE_MS * NS_PER_MS;
    inflow->credit_ns += (int64_t)(len * NS_PER_S / HTTP_BODY_BYTES_PER_S);
    if (inflow->credit_ns > most_ns)
        inflow->credit_ns = most_ns;
}

/* Over HTTP/2, a window may arrive before the token has been checked. Such bytes have a room of
 * their own, so that strangers cannot use up that of the uploads. */
static bool inflow_count_early(struct inflow *inflow, size_t len)
{
    if (inflow->http->inflow_early + len > INFLOW_ROOM_BYTES)
        return false;
    inflow->http->inflow_early += len;
    inflow->early += len;
    return true;
}

void inflow_add(struct inflow *inflow, struct slice bytes)
{
    inflow->arrived += bytes.len;
    if (inflow->arrived > inflow->length)
        inflow_fail(inflow, REPLY_BAD_REQUEST, "the body is longer than its Content-Length");
    if (bytes.len == 0 || inflow->is_answered || inflow_fault(inflow) != NULL)
        return;
    if (inflow->taken > 0)
        buf_consume(&inflow->bytes, inflow->taken);
    inflow->taken = 0;
    if ((inflow->ready == NULL && !inflow_count_early(inflow, bytes.len)) ||
        buf_append(&inflow->bytes, bytes.data, bytes.len) != 0)
        inflow_fail(inflow, REPLY_RATE_LIMITED, INFLOW_TOO_MANY);
    inflow_earn(inflow, bytes.len);
    inflow_wake(inflow);
}

void inflow_end(struct inflow *inflow)
{
    if (inflow->length != INFLOW_UNKNOWN_LENGTH && inflow->arrived < inflow->length)
        inflow_fail(inflow, REPLY_BAD_REQUEST, "the body is shorter than its Content-Length");
    inflow->is_complete = true;
    inflow_wake(inflow);
}

size_t inflow_space(const struct inflow *inflow)
{
    size_t waiting = inflow_peek(inflow).len;
    bool is_wanted = inflow->ready != NULL && !inflow->is_complete && !inflow->is_answered &&
                     inflow_fault(inflow) == NULL;
    return is_wanted && waiting < INFLOW_WINDOW_BYTES ? INFLOW_WINDOW_BYTES - waiting : 0;
}

void inflow_sweep(const h2o_req_t *request)
{
    struct inflow *inflow = inflow_find(request);
    if (inflow == NULL || inflow_space(inflow) < INFLOW_WINDOW_BYTES / 2)
        return;
    inflow->credit_ns -= (int64_t)(HTTP_SWEEP_MS * NS_PER_MS);
    if (inflow->credit_ns < 0)
        inflow_fail(inflow, REPLY_BAD_REQUEST, HTTP_BODY_TOO_SLOW);
}

/* ---- for handlers ---------------------------------------------------------------------------- */

struct inflow *inflow_of(h2o_req_t *request)
{
    struct inflow *inflow = inflow_find(request);
    if (inflow != NULL)
        return inflow;
    inflow = inflow_new(request, NULL, sizeof(*inflow), request->entity.len);
    inflow_add(inflow, slice_of(request->entity.base, request->entity.len));
    inflow_end(inflow);
    return inflow;
}

uint64_t inflow_length(const struct inflow *inflow)
{
    return inflow->length;
}

uint64_t inflow_arrived_bytes(const h2o_req_t *request)
{
    const struct inflow *inflow = inflow_find(request);
    return inflow != NULL ? inflow->arrived : request->entity.len;
}

static void inflow_invite(struct inflow *inflow)
{
    if (inflow_space(inflow) > 0)
        inflow->source->invite(inflow);
}

void inflow_start(struct inflow *inflow, bool gets_spare, inflow_fn *ready, void *arg)
{
    size_t room = inflow->length < INFLOW_WINDOW_BYTES ? inflow->length : INFLOW_WINDOW_BYTES;
    if (inflow->ready != NULL)
        return;
    inflow->ready = ready;
    inflow->arg = arg;
    if (inflow->http->inflow_room + room >
        INFLOW_ROOM_BYTES + (gets_spare ? INFLOW_SPARE_BYTES : 0)) {
        inflow_fail(inflow, REPLY_RATE_LIMITED, INFLOW_TOO_MANY);
        return;
    }
    inflow->http->inflow_room += room;
    inflow->room = room;
    inflow_forget_early(inflow);
    inflow_invite(inflow);
    inflow_wake(inflow);
}

struct slice inflow_peek(const struct inflow *inflow)
{
    struct slice bytes = buf_slice(&inflow->bytes);
    slice_cut(&bytes, inflow->taken);
    return bytes;
}

void inflow_take(struct inflow *inflow, size_t len)
{
    CHECK(len <= inflow_peek(inflow).len);
    inflow->taken += len;
    inflow_invite(inflow);
}

bool inflow_is_complete(const struct inflow *inflow)
{
    return inflow->is_complete && inflow_fault(inflow) == NULL;
}

const struct inflow_fault *inflow_fault(const struct inflow *inflow)
{
    return inflow->fault.message != NULL ? &inflow->fault : NULL;
}
