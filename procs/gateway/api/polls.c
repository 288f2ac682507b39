/* polls.c - see polls.h. */
#include "procs/gateway/api/polls.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/error.h"
#include "procs/gateway/http/h2o/await.h"
#include "procs/gateway/request/params.h"

struct poll { /* in the request's memory, and freed with it */
    struct polls *polls;
    struct request *request;
    struct feed *feed;
    struct feed_poll change;
    uint64_t after, end_ns;
    bool has_changed;    /* since `after`, or that is not known */
    bool is_over;        /* the client gets what there is */
    const char *cut_off; /* why it is refused; NULL: it is not */
    struct poll_line *line;
    TAILQ_ENTRY(poll) next;
};

TAILQ_HEAD(poll_line, poll);

struct polls {
    uint64_t (*now_ns)(void);
    struct poll_line waiting; /* in order of their ends */
    struct poll_line woken;
    unsigned count;
    bool is_stopping;
};

/* ---- lines ----------------------------------------------------------------------------------- */

static void poll_leave_line(struct poll *poll)
{
    if (poll->line == NULL)
        return;
    TAILQ_REMOVE(poll->line, poll, next);
    poll->line = NULL;
    poll->polls->count--;
}

/* Most polls wait for the same time, so their place is at the end. */
static void poll_join_waiting(struct poll *poll)
{
    struct polls *polls = poll->polls;
    struct poll *before = TAILQ_LAST(&polls->waiting, poll_line);
    while (before != NULL && before->end_ns > poll->end_ns)
        before = TAILQ_PREV(before, poll_line, next);
    if (before != NULL)
        TAILQ_INSERT_AFTER(&polls->waiting, before, poll, next);
    else
        TAILQ_INSERT_HEAD(&polls->waiting, poll, next);
    poll->line = &polls->waiting;
    polls->count++;
}

static void poll_wake(struct poll *poll)
{
    struct polls *polls = poll->polls;
    feed_poll_end(poll->feed, &poll->change);
    poll_leave_line(poll);
    TAILQ_INSERT_TAIL(&polls->woken, poll, next);
    poll->line = &polls->woken;
    polls->count++;
}

/* ---- one poll -------------------------------------------------------------------------------- */

static void poll_on_changed(void *arg)
{
    struct poll *poll = arg;
    poll->has_changed = true;
    poll_wake(poll);
}

static void poll_on_left(void *arg)
{
    struct poll *poll = arg;
    poll->is_over = true;
    if (poll->line == &poll->polls->waiting)
        poll_wake(poll);
}

static void poll_on_gone(void *memory)
{
    struct poll *poll = memory;
    feed_poll_end(poll->feed, &poll->change);
    poll_leave_line(poll);
}

static void poll_begin(struct request *request)
{
    struct poll *poll = request->poll;
    poll_join_waiting(poll);
    http_tell_left(request->http, poll_on_left, poll);
    feed_poll_begin(poll->feed, &poll->change);
}

/* Takes `after` and `wait` when the request reads for the first time. NULL after a refusal, and for
 * a request that does not wait. */
static struct poll *poll_take(struct request *request, const struct poll_finding *found)
{
    const struct params_seconds wanted = {"wait", "the limit", 0, LIMIT_QUEUE_WAIT_MS,
                                          REPLY_BAD_REQUEST};
    struct request_shared *shared = request->shared;
    uint64_t after, wait_ms;
    struct slice text;
    if (request->poll != NULL)
        return request->poll;
    if (!params_number(request, "after", 0, 0, INT64_MAX, &after) ||
        !params_query_seconds(request, &wanted, &wait_ms) || wait_ms == 0 ||
        !query_find(&request->query, "after", &text))
        return NULL;
    struct poll *poll = h2o_mem_alloc_shared(&request->http->pool, sizeof(*poll), poll_on_gone);
    *poll = (struct poll){.polls = shared->polls,
                          .request = request,
                          .feed = shared->feeds[PROC_WORKER_SLOT(request->route->worker)],
                          .after = after,
                          .end_ns = request->began_ns + wait_ms * NS_PER_MS};
    poll->change = (struct feed_poll){.changed = poll_on_changed,
                                      .arg = poll,
                                      .of = found->of,
                                      .scope = request->who.scope,
                                      .key = found->key};
    request->poll = poll;
    request->may_wait = true;
    return poll;
}

/* Whether the client knows this already: the value is not newer than `after`, or the key was absent
 * then and nobody has set it since. */
static bool poll_found_nothing_new(const struct poll *poll, const struct poll_finding *found)
{
    return found->exists ? found->index <= poll->after : !poll->has_changed;
}

bool poll_waits(struct request *request, const struct poll_finding *found)
{
    struct poll *poll = poll_take(request, found);
    if (poll == NULL)
        return request->verdict == REQUEST_ANSWERED;
    if (poll->is_over || poll->polls->is_stopping || poll->polls->now_ns() >= poll->end_ns ||
        !poll_found_nothing_new(poll, found))
        return false;
    if (request_is_of_outcast(request))
        return true;
    if (poll->polls->count >= POLLS_MAX) {
        request_refuse_later(request, "too many requests wait for changes", 0);
        return true;
    }
    /* This state has no newer value, so the feed need not look for one up to here. */
    poll->change.after = found->exists ? found->state_index : poll->after;
    poll->has_changed = false;
    request_pause(request, poll_begin);
    return true;
}

/* ---- all of them ----------------------------------------------------------------------------- */

void polls_end(struct polls *polls, bool (*ends)(void *request))
{
    for (struct poll *poll = TAILQ_FIRST(&polls->waiting), *next; poll != NULL; poll = next) {
        next = TAILQ_NEXT(poll, next);
        if (!ends(poll->request))
            continue;
        poll->is_over = true;
        poll_wake(poll);
    }
}

static bool poll_always_ends(void *request)
{
    (void)request;
    return true;
}

void polls_stop(struct polls *polls)
{
    polls->is_stopping = true;
    polls_end(polls, poll_always_ends);
}

void polls_cut_off(struct polls *polls, bool with_stale, const char *why)
{
    for (struct poll *poll = TAILQ_FIRST(&polls->waiting), *next; poll != NULL; poll = next) {
        next = TAILQ_NEXT(poll, next);
        if (poll->request->is_stale && !with_stale)
            continue;
        poll->cut_off = why;
        poll_wake(poll);
    }
}

unsigned polls_count(const struct polls *polls)
{
    return polls->count;
}

void polls_tick(struct polls *polls)
{
    uint64_t now_ns = polls->now_ns(), until_ns = now_ns + POLLS_TURN_NS;
    struct poll *poll;
    while ((poll = TAILQ_FIRST(&polls->waiting)) != NULL && poll->end_ns <= now_ns) {
        poll->is_over = true;
        poll_wake(poll);
    }
    while ((poll = TAILQ_FIRST(&polls->woken)) != NULL && now_ns < until_ns) {
        poll_leave_line(poll);
        if (poll->cut_off != NULL)
            request_cut_off(poll->request, poll->cut_off);
        else
            request_resume(poll->request);
        now_ns = polls->now_ns();
    }
}

uint64_t polls_due_ns(const struct polls *polls)
{
    const struct poll *first = TAILQ_FIRST(&polls->waiting);
    if (!TAILQ_EMPTY(&polls->woken))
        return 0;
    return first != NULL ? first->end_ns : UINT64_MAX;
}

struct polls *polls_new(uint64_t (*now_ns)(void))
{
    struct polls *polls = mem_alloc(sizeof(*polls));
    polls->now_ns = now_ns;
    TAILQ_INIT(&polls->waiting);
    TAILQ_INIT(&polls->woken);
    return polls;
}
