/* lease.c - renews a lock or the lease of a job. */
#include "insic/child/lease.h"

#include <stdatomic.h>
#include <time.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/error.h"

#define LEASE_PAUSE_MS 200 /* the pause after a renewal that failed */

/* Fractions of the time to live: after the last renewal, and before the end of the lease. */
#define LEASE_RENEWS_AFTER(ttl_ms) ((ttl_ms) / 3)
#define LEASE_TERM_BEFORE(ttl_ms) ((ttl_ms) / 4)  /* SIGTERM to the command */
#define LEASE_KILL_BEFORE(ttl_ms) ((ttl_ms) / 10) /* SIGKILL */

void lease_begin(struct lease *lease, uint64_t sent_ms, json_t *renewal)
{
    json_decref(lease->renewal);
    lease->renewal = renewal;
    lease->error = 0;
    atomic_store(&lease->end_ms, sent_ms + lease->ttl_ms);
    atomic_store(&lease->is_lost, false);
}

void lease_fini(struct lease *lease)
{
    json_decref(lease->renewal);
    lease->renewal = NULL;
}

/* A renewal takes at most --timeout, because the command may end while no node responds. */
static int lease_renew(struct lease *lease, bool is_urgent)
{
    uint64_t sent_ms = clock_boot_ms(), most_ms = lease->client->options->timeout_ms;
    uint64_t timeout_ms = LEASE_RENEWS_AFTER(lease->ttl_ms);
    json_t *answer = NULL, *refusal = NULL;
    const struct call call = {.path = lease->path,
                              .body = json_incref(lease->renewal),
                              .timeout_ms = timeout_ms < most_ms ? timeout_ms : most_ms,
                              .is_urgent = is_urgent,
                              .refusal = &refusal};
    int error = client_call(lease->client, &call, &answer);
    if (error == 0)
        atomic_store(&lease->end_ms, sent_ms + lease->ttl_ms);
    if (error == E_CONFLICT || client_refusal_is(refusal, "QUEUE_NOT_FOUND"))
        atomic_store(&lease->is_lost, true);
    json_decref(answer);
    json_decref(refusal);
    lease->error = error;
    return error;
}

bool lease_is_fresh(struct lease *lease)
{
    return clock_boot_ms() + 2 * LEASE_TERM_BEFORE(lease->ttl_ms) < atomic_load(&lease->end_ms) ||
           lease_renew(lease, false) == 0;
}

/* Waits up to wait_ms for lease_stop_renewals. Returns whether it was called. */
static bool lease_is_stopped(struct lease *lease, uint64_t wait_ms)
{
    struct timespec until;
    CHECK(clock_gettime(CLOCK_MONOTONIC, &until) == 0);
    until.tv_sec += (time_t)(wait_ms / 1000);
    until.tv_nsec += (long)(wait_ms % 1000) * 1000000;
    until.tv_sec += until.tv_nsec / 1000000000;
    until.tv_nsec %= 1000000000;
    return sem_clockwait(&lease->stop, CLOCK_MONOTONIC, &until) == 0;
}

/* Returns the time until the next renewal, counted from when the last successful one was sent. */
static uint64_t lease_pause_ms(struct lease *lease)
{
    uint64_t next_ms =
        atomic_load(&lease->end_ms) - lease->ttl_ms + LEASE_RENEWS_AFTER(lease->ttl_ms);
    uint64_t now_ms = clock_boot_ms();
    return next_ms > now_ms ? next_ms - now_ms : 0;
}

uint64_t lease_keep(struct lease *lease)
{
    if (atomic_load(&lease->is_lost))
        return UINT64_MAX;
    bool has_failed = lease_pause_ms(lease) == 0 && lease_renew(lease, true) != 0;
    return has_failed ? LEASE_PAUSE_MS : lease_pause_ms(lease);
}

static void *lease_run_renewals(void *arg)
{
    struct lease *lease = arg;
    uint64_t pause_ms = lease_pause_ms(lease);
    while (!lease_is_stopped(lease, pause_ms)) {
        pause_ms = lease_renew(lease, true) != 0 ? LEASE_PAUSE_MS : lease_pause_ms(lease);
        if (atomic_load(&lease->is_lost)) {
            child_wake();
            break;
        }
    }
    return NULL;
}

int lease_start_renewals(struct lease *lease)
{
    if (lease->is_renewing)
        return 0;
    CHECK(sem_init(&lease->stop, 0, 0) == 0);
    int reason = pthread_create(&lease->thread, NULL, lease_run_renewals, lease);
    lease->is_renewing = reason == 0;
    return reason;
}

void lease_stop_renewals(struct lease *lease)
{
    if (!lease->is_renewing)
        return;
    lease->is_renewing = false;
    CHECK(sem_post(&lease->stop) == 0);
    CHECK(pthread_join(lease->thread, NULL) == 0);
    CHECK(sem_destroy(&lease->stop) == 0);
}

struct child_deadline lease_deadline(void *arg)
{
    struct lease *lease = arg;
    uint64_t end_ms = atomic_load(&lease->end_ms);
    if (atomic_load(&lease->is_lost))
        return (struct child_deadline){0, 0};
    return (struct child_deadline){end_ms - LEASE_TERM_BEFORE(lease->ttl_ms),
                                   end_ms - LEASE_KILL_BEFORE(lease->ttl_ms)};
}
