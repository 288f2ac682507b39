/* successor.h - pops a slot's next job in the request of an ack, so that a job takes one sync.
 *
 * If the pipeline fails, both calls are repeated alone, with their idempotency keys. So a lost
 * response neither looks like a lost lease, nor costs the next job an attempt.
 * Nothing here reports a failed pop: the slot's next pop meets what lasts.
 */
#ifndef INSI_INSIC_WORK_SUCCESSOR_H
#define INSI_INSIC_WORK_SUCCESSOR_H

#include "insic/net/client.h"

constexpr uint64_t SUCCESSOR_TIMEOUT_MS = 6000; /* other writes hold a response up for this long */
constexpr uint64_t SUCCESSOR_LEASE_MIN_MS = 15000; /* a shorter lease could end meanwhile */

struct successor {           /* zeroed before first use */
    json_t *job;             /* the response to the pop, which the caller may take; nullptr: none */
    uint64_t sent_ms;        /* boot time of the pop */
    uint64_t alone_until_ms; /* boot time; acks go alone after a pipeline has failed */

    /* private to successor.c */
    json_t *pop; /* its body, while its outcome is unknown */
    struct client_write ack_write, pop_write;
};

/* Sends an ack, whose body is its text, and a pop, whose body it takes. Returns whether the ack has
 * succeeded. If not, the caller sends `ack` alone, which then has the key and the slot. */
bool successor_pop_with(struct successor *successor, struct client *client, struct call *ack,
                        json_t *pop);

/* These two keep the client's `problem`. */

/* Repeats the pop if its outcome is unknown. */
void successor_recover(struct successor *successor, struct client *client);

/* Returns the job, if there is one, without a failed attempt. */
void successor_give_back(struct successor *successor, struct client *client, const char *queue);

/* Gives up a pop whose outcome is unknown. Its job returns when its lease ends. */
void successor_give_up(struct successor *successor);

#endif
