/* post.c - decides when a route gets probes and jobs, and settles each job by its reply. */
#include "insic/work/post.h"

#include <stdatomic.h>
#include <sys/param.h>

#include "base/clock.h"
#include "base/error.h"
#include "base/model/token.h"
#include "insic/child/relay.h"
#include "insic/text/print.h"
#include "insic/work/route.h"

#define POST_TRUST_MS 1000    /* after an outcome, a job needs no probe for this long */
#define POST_REST_MS 1000     /* after a 429 */
#define POST_QUIET_MS 600000  /* after this time without a 429, the next one is reported again */
#define POST_TURN_TIMES 5     /* a rate limiter lets a request pass within this many refusal_ms */
#define POST_CHECK_TRIES 3    /* of a probe with a wrong secret */
#define POST_CHECK_POLL_MS 50 /* while another slot sends those */
#define POST_LINE_BYTES 300   /* of a problem, in a message */

struct post_pool { /* in memory that all slots share */
    /* A bit for each class of statuses with which probes have failed since one has passed. */
    _Atomic unsigned failures;
    _Atomic bool has_outage;         /* one of those failures cannot be due to a rate limiter */
    _Atomic uint64_t quiet_until_ms; /* boot time until which a 429 is not reported */
    _Atomic uint64_t outcome_ms;     /* boot time of the last outcome */
    _Atomic uint64_t job_outcome_ms; /* the same, without probes */
    _Atomic bool has_reported_unused;
    _Atomic bool is_checking, is_checked; /* that the route refuses wrong secrets */
};

struct post { /* one slot; the times are boot time */
    struct work *work;
    struct work_route route;
    struct post_pool *pool;
    bool is_ready;             /* the slot may take a job */
    uint64_t trusted_until_ms; /* a later job needs a probe */
    uint64_t rest_until_ms;    /* the slot sends nothing before */
    bool was_unavailable;      /* its last job got REPLY_UNAVAILABLE */
    bool is_throttled;         /* its last job, or a probe since then, has met a rate limiter */
    uint64_t lasting_429_ms;   /* when it last began to wait for a probe after a lasting 429 */
};

/* ---- probes ---- */

/* Returns false if insic stops. */
static bool post_wait_until(uint64_t until_ms)
{
    while (!child_is_stopping()) {
        if (clock_boot_ms() >= until_ms)
            return true;
        child_pause(until_ms);
    }
    return false;
}

static void post_report_throttling(const struct post *post, const struct route_reply *reply)
{
    const uint64_t now_ms = clock_boot_ms();
    if (atomic_exchange(&post->pool->quiet_until_ms, now_ms + POST_QUIET_MS) <= now_ms)
        print_error("Warning",
                    "%s limits its rate (HTTP %ld), so jobs wait; exempt it from rate limiters",
                    post->route.target.name, reply->answer.status);
}

/* Another class of status is reported too, so that a late start does not hide a wrong secret. */
static void post_report_outage(const struct post *post, const struct route_reply *reply)
{
    const unsigned bit = 1u << (reply->answer.status / 100 % 10);
    const char *advice = route_advise(reply);
    if (reply->kind != REPLY_UNAVAILABLE)
        atomic_store(&post->pool->has_outage, true);
    if ((atomic_fetch_or(&post->pool->failures, bit) & bit) == 0)
        print_error(post->work->is_burst ? "Error" : "Warning",
                    "%s is not ready, so jobs wait: %.*s%s%s", post->route.target.name,
                    POST_LINE_BYTES, reply->problem, advice ? "; " : "", advice ? advice : "");
}

static void post_learn(struct post *post, const struct route_reply *reply)
{
    post->is_ready = reply_has_outcome(reply);
    post->trusted_until_ms = clock_boot_ms() + POST_TRUST_MS;
    if (post->is_ready)
        atomic_store(&post->pool->outcome_ms, clock_boot_ms());
}

static enum reply_kind post_probe(struct post *post)
{
    struct route_reply reply;
    route_probe(&post->route, post->route.secret, &reply);
    post_learn(post, &reply);
    if (reply.kind == REPLY_READY) {
        atomic_store(&post->pool->has_outage, false);
        if (atomic_exchange(&post->pool->failures, 0) != 0)
            print_note("The route is ready.");
    } else if (reply.kind == REPLY_THROTTLED) {
        post->is_throttled = true;
        post->rest_until_ms = clock_boot_ms() + reply.delay_ms;
        post_report_throttling(post, &reply);
    } else if (!child_is_stopping()) {
        post_report_outage(post, &reply);
    }
    return reply.kind;
}

/* Returns when the route is ready, or insic stops. A burst waits only for a rate limiter. */
static int post_await_route(struct post *post)
{
    const uint64_t burst_until_ms = clock_boot_ms() + post->work->client->options->timeout_ms;
    for (uint64_t failures = 1; post_wait_until(post->rest_until_ms) && !post->is_ready;
         failures++) {
        const enum reply_kind kind = post_probe(post);
        if (kind == REPLY_READY || child_is_stopping())
            break;
        const uint64_t next_ms = clock_boot_ms() + work_pause_ms(failures);
        post->rest_until_ms = MAX(post->rest_until_ms, next_ms);
        if (post->work->is_burst && kind != REPLY_THROTTLED)
            return E_IO;
        if (post->work->is_burst && post->rest_until_ms > burst_until_ms) {
            print_error("Error", "no probe passes the route's rate limit within --timeout");
            return E_IO;
        }
    }
    return 0;
}

/* A rate limiter or an outage proves nothing. But a route may also treat all strangers in that way,
 * so the tries are bounded. */
static bool post_accepts(struct post *post, const char *secret, const char *what)
{
    struct route_reply reply;
    for (unsigned tries = 1;; tries++) {
        route_probe(&post->route, secret, &reply);
        if (reply.kind == REPLY_READY || reply.kind == REPLY_INVALID || tries == POST_CHECK_TRIES)
            break;
        if (!post_wait_until(clock_boot_ms() + POST_REST_MS))
            return false;
    }
    if (reply.kind == REPLY_READY)
        print_error("Error",
                    "%s accepts a request %s, so anybody could send it jobs; it must compare the "
                    "header Authorization with INSI_POST_SECRET first",
                    post->route.target.name, what);
    else if (reply.kind != REPLY_INVALID)
        print_error("Warning", "cannot check that the route refuses a request %s: %.*s", what,
                    POST_LINE_BYTES, reply.problem);
    return reply.kind == REPLY_READY;
}

/* One slot checks, because many failed logins may get insic banned. The others wait for it. */
static int post_check_secret(struct post *post)
{
    char wrong[TOKEN_SECRET_BYTES];
    if (atomic_exchange(&post->pool->is_checking, true)) {
        while (!atomic_load(&post->pool->is_checked) && !child_is_stopping())
            child_pause(clock_boot_ms() + POST_CHECK_POLL_MS);
        return 0;
    }
    token_secret_new(wrong);
    if (post_accepts(post, wrong, "with a wrong secret") ||
        post_accepts(post, "", "without a secret"))
        return E_DENIED;
    atomic_store(&post->pool->is_checked, !child_is_stopping());
    return 0;
}

static int post_prepare(void *arg)
{
    struct post *post = arg;
    const int error = post_await_route(post);
    return post->is_ready ? post_check_secret(post) : error;
}

/* ---- settling a job ---- */

static int post_fail(struct post *post, const struct route_reply *reply, uint64_t delay_ms)
{
    char line[POST_LINE_BYTES + 1];
    json_t *text = relay_error(slice_text(reply->problem));
    const char *cause = json_string_value(text);
    snprintf(line, sizeof(line), "%.*s", (int)strcspn(cause, "\r\n"), cause);
    work_report_failure(post->work, line);
    const int error = reply->kind == REPLY_FAIL ? work_nack_dead(post->work, text)
                                                : work_nack(post->work, text, delay_ms);
    json_decref(text);
    return error;
}

static int post_commit(struct post *post, struct route_reply *reply)
{
    const int error = work_commit(post->work, reply->calls, reply->problem, sizeof(reply->problem));
    if (error != E_ABORTED)
        return error;
    reply_hide_secret(reply->problem, post->route.secret);
    return post_fail(post, reply, work_retry_delay_ms(post->work));
}

static bool post_has_recent_outcome(const struct post *post)
{
    return clock_boot_ms() <
           atomic_load(&post->pool->outcome_ms) + POST_TURN_TIMES * post->work->refusal_ms;
}

/* The next job gets no probe, because that would take its turn at the rate limiter. But if nothing
 * passes for long, the slot probes again: jobs that keep returning would hide a stalled queue. It
 * does so only once until a job passes, or probes would take every turn where turns are rare. */
static int post_throttle(struct post *post, const struct route_reply *reply)
{
    const bool has_waited = post->lasting_429_ms > atomic_load(&post->pool->job_outcome_ms);
    post_report_throttling(post, reply);
    post->is_ready = has_waited || post_has_recent_outcome(post);
    if (!post->is_ready)
        post->lasting_429_ms = clock_boot_ms();
    post->is_throttled = true;
    post->rest_until_ms = clock_boot_ms() + POST_REST_MS;
    return work_give_back(post->work, reply->has_delay ? reply->delay_ms : POST_REST_MS);
}

/* The handler may still run, so the job stays away for a lease. */
static int post_abandon(struct post *post, const struct route_reply *reply)
{
    struct work *work = post->work;
    const uint64_t delay_ms = work_retry_delay_ms(work);
    if (atomic_load(&work->lease.is_lost)) {
        print_error("Error", "the lease was lost, so the connection was closed: the job was "
                             "removed or moved, or another consumer has it");
        return 0;
    }
    if (child_is_ending())
        return work_give_back(work, work->lease.ttl_ms);
    return post_fail(post, reply, MAX(delay_ms, work->lease.ttl_ms));
}

static int post_settle(struct post *post, struct route_reply *reply)
{
    struct work *work = post->work;
    if (reply->unused[0] && !atomic_exchange(&post->pool->has_reported_unused, true))
        print_error("Warning", "ignoring the field \"%s\", which the route's outcome does not take",
                    reply->unused);
    switch (reply->kind) {
    case REPLY_DONE:
        return post_commit(post, reply);
    case REPLY_UNSENT:
    case REPLY_UNAVAILABLE:
        return work_give_back(work, 0);
    case REPLY_THROTTLED:
        return post_throttle(post, reply);
    case REPLY_BROKEN: /* a nack would clear the job's streak of crashes */
        print_error("Error", "the job returns when its lease ends: %.*s", POST_LINE_BYTES,
                    reply->problem);
        return 0;
    case REPLY_ABANDONED:
        return post_abandon(post, reply);
    default:
        break;
    }
    const uint64_t delay_ms = reply->has_delay ? reply->delay_ms : work_retry_delay_ms(work);
    return reply->kind == REPLY_POSTPONE ? work_give_back(work, delay_ms)
                                         : post_fail(post, reply, delay_ms);
}

/* ---- sending it ---- */

/* A job that an outage has failed must not fail again in a slot that has not met the outage yet. */
static bool post_may_send(struct post *post)
{
    if (post->is_throttled && !atomic_load(&post->pool->has_outage)) /* see post_throttle */
        return true;
    if (clock_boot_ms() < post->trusted_until_ms && atomic_load(&post->pool->failures) == 0)
        return true;
    return post_probe(post) == REPLY_READY && !child_is_stopping() &&
           !atomic_load(&post->work->lease.is_lost);
}

/* Maintenance refuses probes too. So a 503 comes from a rate limiter if a probe passes right after
 * it, or has passed between two of them. There, probes could otherwise take every turn. But if
 * nothing passes for long, maintenance has begun meanwhile. */
static bool post_meets_limiter(struct post *post)
{
    return (post->was_unavailable && post_has_recent_outcome(post)) ||
           post_probe(post) == REPLY_READY;
}

static void post_send(struct post *post, struct route_reply *reply)
{
    route_send_job(&post->route, reply);
    post_learn(post, reply);
    post->is_throttled = false;
    if (reply_has_outcome(reply))
        atomic_store(&post->pool->job_outcome_ms, clock_boot_ms());
    const bool is_unavailable = reply->kind == REPLY_UNAVAILABLE;
    if (is_unavailable && post_meets_limiter(post))
        reply->kind = REPLY_THROTTLED;
    post->was_unavailable = is_unavailable;
}

static int post_deliver(void *arg)
{
    struct post *post = arg;
    struct route_reply reply = {.kind = REPLY_UNSENT};
    if (post_may_send(post))
        post_send(post, &reply);
    lease_stop_renewals(&post->work->lease);
    const int error = post_settle(post, &reply);
    http_answer_fini(&reply.answer);
    return error;
}

int post_serve(struct work *work, const struct arguments *arguments)
{
    struct post post = {.work = work, .pool = child_share(sizeof(*post.pool))};
    int error = route_open(&post.route, work, arguments);
    work_name_subject(work);
    if (error == 0)
        error = work_serve(work, &(struct work_delivery){post_prepare, post_deliver, &post});
    route_close(&post.route);
    return error;
}
