/* read_requests.h - read-index requests of gateways, until the core answers them.
 *
 * All requests of a turn share one READ event of the core, so one answer may serve many requests.
 * Pure.
 */
#ifndef INSI_RAFT_READ_REQUESTS_H
#define INSI_RAFT_READ_REQUESTS_H

#include <stddef.h>
#include <stdint.h>

#define READ_REQUESTS_MAX (64u << 10) /* open at a time; more are refused */

struct request_origin {  /* where the answer goes */
    uint32_t gateway;    /* index */
    uint32_t connection; /* no other connection gets the answer */
    uint64_t id;         /* the gateway's number of the request */
};

struct read_requests {
    struct read_request *list; /* in ascending order of read_id; requests without one come last */
    size_t count;
    unsigned capacity;
    size_t asked;     /* number of requests that have a read_id */
    uint64_t read_id; /* the last one given */
};

bool read_requests_add(struct read_requests *requests, const struct request_origin *origin);

/* Gives all new requests one read_id, and returns it for the READ event. 0: there are none. */
uint64_t read_requests_ask(struct read_requests *requests);

/* Calls answer for every request with this read_id, and removes them. */
typedef void read_requests_answer_fn(const struct request_origin *origin, void *arg);
void read_requests_answer(struct read_requests *requests, uint64_t read_id,
                          read_requests_answer_fn *answer, void *arg);

void read_requests_fini(struct read_requests *requests);

#endif
