/* post_policy.h - when a slot of --post sends a probe, sends a job, or waits (post.h). Nothing here
 * sends, prints or reads a clock. All times are boot time.
 *
 * A probe keeps an outage from failing jobs. But at a rate limiter, it uses up a job's turn. So a
 * slot that has met a limiter is *throttled* until it has sent its next job.
 *
 *   event                  | next state              | next state if throttled
 *   -----------------------+-------------------------+------------------------
 *   POST_PROBE_PASSED      | POST_READY              | POST_THROTTLED
 *   POST_PROBE_FAILED      | POST_PROBING            | POST_THROTTLED_PROBING
 *   POST_PROBE_THROTTLED   | POST_THROTTLED_PROBING  | POST_THROTTLED_PROBING
 *   POST_JOB_PASSED        | POST_READY              | POST_READY
 *   POST_JOB_FAILED        | POST_PROBING            | POST_PROBING
 *   POST_JOB_THROTTLED     | POST_THROTTLED          | POST_THROTTLED
 *   POST_JOB_BANNED        | POST_THROTTLED_PROBING  | POST_THROTTLED_PROBING
 */
#ifndef INSI_INSIC_WORK_POST_POLICY_H
#define INSI_INSIC_WORK_POST_POLICY_H

#include "insic/work/reply.h"

#define POST_REST_MS 1000 /* after a 429 */

enum post_state {
    POST_PROBING,           /* the slot takes no job until a probe passes */
    POST_READY,             /* it takes jobs, and probes first unless its last outcome is fresh */
    POST_THROTTLED,         /* it takes jobs, and probes first only during a known outage */
    POST_THROTTLED_PROBING, /* it takes no job until a probe passes, and stays throttled */
};

enum post_event {
    POST_PROBE_PASSED,
    POST_PROBE_FAILED,
    POST_PROBE_THROTTLED, /* the probe got 429 */
    POST_JOB_PASSED,      /* the job got any outcome */
    POST_JOB_FAILED,      /* it got none; one of the next two follows if a limiter refused it */
    POST_JOB_THROTTLED,
    POST_JOB_BANNED, /* no outcome for five minutes; this comes only once until a job passes */
};

struct post_history { /* in memory that all slots share; zeroed at first */
    /* A bit for each class of statuses with which probes have failed since one has passed, and one
     * for an outage: a failure that cannot be due to a rate limiter. */
    _Atomic unsigned failures;
    _Atomic uint64_t outcome_ms;     /* time of the last outcome */
    _Atomic uint64_t job_outcome_ms; /* the same, without probes */
};

struct post_policy { /* one slot; the caller zeroes it, and sets the first two members */
    struct post_history *history;
    uint64_t refusal_ms; /* as in struct work */
    enum post_state state;
    bool was_unavailable;      /* its last job got REPLY_UNAVAILABLE */
    uint64_t trusted_until_ms; /* in POST_READY, a later job needs a probe */
    uint64_t rest_until_ms;    /* the slot sends nothing before */
    uint64_t lasting_429_ms;   /* time of its last POST_JOB_BANNED */
};

/* Whether the slot may take a job once it has rested. Otherwise it probes. */
bool post_policy_is_ready(const struct post_policy *policy);

/* Whether a probe must pass before the slot sends the job that it has taken. */
bool post_policy_needs_probe(const struct post_policy *policy, uint64_t now_ms);

/* Lets the slot rest at least until this time. */
void post_policy_rest(struct post_policy *policy, uint64_t until_ms);

/* Returns whether the reply is news to all slots: a new class of failure, or a recovery. */
bool post_policy_learn_probe(struct post_policy *policy, const struct route_reply *reply,
                             uint64_t now_ms);

enum post_limiter { POST_NO_LIMITER, POST_LIMITER, POST_LIMITER_IF_PROBE_PASSES };

/* Returns whether a rate limiter has refused the job. If so, call post_policy_throttle. */
enum post_limiter post_policy_learn_job(struct post_policy *policy, const struct route_reply *reply,
                                        uint64_t now_ms);
void post_policy_throttle(struct post_policy *policy, uint64_t now_ms);

#endif
