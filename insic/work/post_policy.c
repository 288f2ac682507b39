/* post_policy.c - the transitions, and which event a reply is. */
#include "insic/work/post_policy.h"

#include <stdatomic.h>
#include <sys/param.h>

#define POST_TRUST_MS 1000     /* after an outcome, a job needs no probe for this long */
#define POST_TURN_TIMES 5      /* a rate limiter lets a request pass within this many refusal_ms */
#define POST_OUTAGE (1u << 10) /* in failures, above the classes of statuses */

static enum post_state post_next_state(enum post_state state, enum post_event event)
{
    const bool is_throttled = state == POST_THROTTLED || state == POST_THROTTLED_PROBING;
    switch (event) {
    case POST_PROBE_PASSED:
        return is_throttled ? POST_THROTTLED : POST_READY;
    case POST_PROBE_FAILED:
        return is_throttled ? POST_THROTTLED_PROBING : POST_PROBING;
    case POST_JOB_PASSED:
        return POST_READY;
    case POST_JOB_FAILED:
        return POST_PROBING;
    case POST_JOB_THROTTLED:
        return POST_THROTTLED;
    case POST_PROBE_THROTTLED:
    case POST_JOB_BANNED:
        return POST_THROTTLED_PROBING;
    }
    return state;
}

bool post_policy_is_ready(const struct post_policy *policy)
{
    return policy->state == POST_READY || policy->state == POST_THROTTLED;
}

/* A job that an outage has failed must not fail again in a slot that has not met the outage yet. */
bool post_policy_needs_probe(const struct post_policy *policy, uint64_t now_ms)
{
    const unsigned failures = atomic_load(&policy->history->failures);
    if (policy->state == POST_THROTTLED)
        return (failures & POST_OUTAGE) != 0;
    return failures != 0 || now_ms >= policy->trusted_until_ms;
}

void post_policy_rest(struct post_policy *policy, uint64_t until_ms)
{
    policy->rest_until_ms = MAX(policy->rest_until_ms, until_ms);
}

static void post_learn_outcome(struct post_policy *policy, uint64_t now_ms)
{
    policy->trusted_until_ms = now_ms + POST_TRUST_MS;
    atomic_store(&policy->history->outcome_ms, now_ms);
}

static bool post_has_recent_outcome(const struct post_policy *policy, uint64_t now_ms)
{
    return now_ms <
           atomic_load(&policy->history->outcome_ms) + POST_TURN_TIMES * policy->refusal_ms;
}

bool post_policy_learn_probe(struct post_policy *policy, const struct route_reply *reply,
                             uint64_t now_ms)
{
    if (reply->kind == REPLY_READY) {
        policy->state = post_next_state(policy->state, POST_PROBE_PASSED);
        post_learn_outcome(policy, now_ms);
        return atomic_exchange(&policy->history->failures, 0) != 0;
    }
    if (reply->kind == REPLY_THROTTLED) {
        policy->state = post_next_state(policy->state, POST_PROBE_THROTTLED);
        post_policy_rest(policy, now_ms + reply->delay_ms);
        return false;
    }
    /* Each class of status is news, so that a late start does not hide a wrong secret. */
    const unsigned bit = 1u << (reply->answer.status / 100 % 10);
    const unsigned bits = reply->kind == REPLY_UNAVAILABLE ? bit : bit | POST_OUTAGE;
    policy->state = post_next_state(policy->state, POST_PROBE_FAILED);
    return (atomic_fetch_or(&policy->history->failures, bits) & bit) == 0;
}

/* Maintenance refuses probes too. So a 503 comes from a rate limiter if a probe passes right after
 * it, or has passed between two of them. There, probes could otherwise take every turn. But if
 * nothing passes for long, maintenance has begun meanwhile. */
enum post_limiter post_policy_learn_job(struct post_policy *policy, const struct route_reply *reply,
                                        uint64_t now_ms)
{
    const bool has_passed = reply_has_outcome(reply), was_unavailable = policy->was_unavailable;
    policy->state = post_next_state(policy->state, has_passed ? POST_JOB_PASSED : POST_JOB_FAILED);
    policy->was_unavailable = reply->kind == REPLY_UNAVAILABLE;
    if (has_passed) {
        post_learn_outcome(policy, now_ms);
        atomic_store(&policy->history->job_outcome_ms, now_ms);
    }
    if (reply->kind != REPLY_UNAVAILABLE)
        return reply->kind == REPLY_THROTTLED ? POST_LIMITER : POST_NO_LIMITER;
    if (was_unavailable && post_has_recent_outcome(policy, now_ms))
        return POST_LIMITER;
    return POST_LIMITER_IF_PROBE_PASSES;
}

/* If nothing passes for long, the slot probes again: jobs that keep returning would hide a stalled
 * queue. It does so only once until a job passes, or probes would take every turn where turns are
 * rare. A job sets job_outcome_ms after outcome_ms, and this reads them in reverse order. Otherwise
 * a job that passes meanwhile in another slot could cause a ban. */
void post_policy_throttle(struct post_policy *policy, uint64_t now_ms)
{
    const bool has_waited = policy->lasting_429_ms > atomic_load(&policy->history->job_outcome_ms);
    const bool is_ban = !has_waited && !post_has_recent_outcome(policy, now_ms);
    policy->state = post_next_state(policy->state, is_ban ? POST_JOB_BANNED : POST_JOB_THROTTLED);
    if (is_ban)
        policy->lasting_429_ms = now_ms;
    post_policy_rest(policy, now_ms + POST_REST_MS);
}
