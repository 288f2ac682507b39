/* lease.h - keeps a lock or a job while a command runs.
 *
 * A thread renews the lease. The main thread watches the command, and ends it before anybody else
 * can hold the lease, whatever the network does meanwhile: the lease ends a time to live after
 * insic sent the last renewal that succeeded, or later. Boot time measures this, because it
 * includes the time for which the machine was suspended.
 */
#ifndef INSI_INSIC_CHILD_LEASE_H
#define INSI_INSIC_CHILD_LEASE_H

#include <pthread.h>
#include <semaphore.h>

#include "insic/child/child.h"
#include "insic/net/client.h"

#define LEASE_TTL_MS 30000 /* by default */
#define LEASE_TTL_MIN_MS 1000

struct lease { /* zeroed before first use */
    /* set by the caller */
    struct client *client;
    const char *path; /* API path that renews the lease */
    uint64_t ttl_ms;

    _Atomic uint64_t end_ms; /* boot time until which nobody else can hold it */
    _Atomic bool is_lost;    /* a server has refused a renewal for good */
    int error;               /* result of the last renewal; the client has its `problem` */

    /* private to lease.c */
    json_t *renewal;
    bool is_renewing;
    pthread_t thread;
    sem_t stop;
};

/* Call it when a request has got the lease. sent_ms: the boot time at which insic sent it. Takes
 * the body of a renewal. Call lease_fini after the last lease. */
void lease_begin(struct lease *lease, uint64_t sent_ms, json_t *renewal);
void lease_fini(struct lease *lease);

/* Whether enough time is left to start a command. Renews a lease that a wait has used up. */
bool lease_is_fresh(struct lease *lease);

/* Renews the lease if that is due, for a caller that makes calls itself. Returns the time after
 * which to call it again. */
uint64_t lease_keep(struct lease *lease);

/* Between these two calls the thread renews the lease, and only it may use the client. Call
 * child_split first. Starting returns 0, or the error of pthread_create. Both are idempotent. */
int lease_start_renewals(struct lease *lease);
void lease_stop_renewals(struct lease *lease);

/* The deadline of a struct child whose arg is the lease. */
struct child_deadline lease_deadline(void *arg);

#endif
