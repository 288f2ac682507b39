/* slot.h - the loop of insic work, which takes jobs, keeps their leases, and settles them.
 *
 * Each of the --jobs slots is a process, a keeper of a pool (child.h), which handles one job after
 * the other. So all that a command starts has a known job, and ends with it. A delivery brings the
 * job to the user's code.
 */
#ifndef INSI_INSIC_WORK_SLOT_H
#define INSI_INSIC_WORK_SLOT_H

#include "insic/child/lease.h"
#include "insic/work/successor.h"

#define WORK_NAME_BYTES 128

struct work { /* one slot; zeroed before first use */
    /* set by the caller */
    struct client *client;
    const char *queue;
    char consumer[WORK_NAME_BYTES + 1]; /* the same in all slots, because a job can kill them all */
    bool is_burst;                      /* --burst */
    const char *job_timeout;            /* --job-timeout, as the user wrote it; NULL: none */
    uint64_t job_timeout_ms;
    unsigned slots; /* --jobs */

    /* for the delivery */
    json_t *job; /* the response to its pop; NULL: none */
    struct lease lease;
    uint64_t refusal_ms; /* a minute, unless a test shortens it */

    /* private to slot.c */
    struct work_pool *pool;
    struct successor successor;
    bool is_idle;               /* its last pop has found no job */
    uint64_t settings_until_ms; /* boot time until which the lease counts as that of the queue */
    bool is_limited;            /* the last empty pop was due to a rate limit */
    int error;                  /* the result of the thread that takes a job */
    bool has_noted_end;         /* of this attempt, among the failures of a burst */
    bool has_ended_burst;
    _Atomic bool has_results;
};

/* Both functions return 0, or what ends the slot: an error that they have reported, or minus an
 * exit status. */
struct work_delivery {
    /* Returns when the slot may take a job, or insic stops. After an ack it may do so at once. */
    int (*prepare)(void *arg);
    int (*deliver)(void *arg); /* renews the lease while the job runs, and settles it */
    void *arg;
};

/* Splits insic into its slots, and returns in each of them when it has ended. */
int work_serve(struct work *work, const struct work_delivery *delivery);

/* Makes later messages name the queue, and the job if there is one. */
void work_name_subject(const struct work *work);

/* A string of the job; NULL if it has none of this name. */
const char *work_text(const struct work *work, const char *member);

/* Takes the result of pthread_create. Returns E_IO after reporting a failure. */
int work_check_thread(int reason);

/* The pause after this many failed calls in a row: up to two seconds. */
uint64_t work_pause_ms(uint64_t failures);

/* The usual delay of the job after this attempt. */
uint64_t work_retry_delay_ms(const struct work *work);

/* Reports that this attempt has failed. */
void work_report_failure(const struct work *work, const char *cause);

/* ---- settling a job ---- */

/* Stop the renewals first. These functions retry during an outage, but only for --timeout once
 * insic stops. They return E_CONFLICT if the lease is lost, which does not end the slot, or an
 * error that they have reported. A request that a firewall refuses fails alone, so that is
 * reported, and no error. */

int work_ack(struct work *work);

/* Acks the job with these fields, which it takes, in one transaction with these calls, if any: JSON
 * objects with commas between them. It waits five minutes for space. Returns E_ABORTED, with the
 * reason in `problem`, if the fields or calls are refused. Then the job is not settled. */
int work_commit(struct work *work, json_t *fields, struct slice calls, char *problem,
                size_t problem_bytes);

/* Fails the attempt. The error is borrowed, and has the form of relay_error. */
int work_nack(struct work *work, json_t *error, uint64_t delay_ms);

/* Makes the job a dead letter. */
int work_nack_dead(struct work *work, json_t *error);

/* Returns the job, and the attempt does not count. */
int work_give_back(struct work *work, uint64_t delay_ms);

#endif
