/* queues.h - what the calls of queues share with those of jobs and events, and with the metrics.
 * Functions that read the map return 0, E_IO or E_CORRUPT. */
#ifndef INSI_GATEWAY_API_QUEUES_H
#define INSI_GATEWAY_API_QUEUES_H

#include "procs/gateway/request/request.h"
#include "shm/records/queue_items.h"

/* Reads the queue that the query names. With *found false, there is a refusal or an error. */
int queues_find(struct request *request, struct map *map, MDB_txn *txn, struct queue_view *queue,
                bool *found);
void queues_refuse_missing(struct request *request, struct slice key);

struct queues_state {
    uint64_t ready, leased, delayed, blocked;
    uint64_t oldest_ms, oldest_blocked_ms; /* as queue_find_oldest finds them; 0: there is none */
    bool knows_oldest;                     /* not before the node knows cluster time */
    bool knows_oldest_blocked;             /* the same, if any item is blocked */
    bool is_paused;
    uint64_t resumes_in_ms, pause_ms; /* queue_resumes_in_ms; what is left of pause_for */

    const struct queue_counters *counters; /* borrowed from the queue; NULL in a transaction */
    uint64_t waiting;
    uint64_t last_completed_ms; /* how long ago that was */
    bool knows_last_completed;
};
int queues_measure(const struct board *board, struct map *map, MDB_txn *txn,
                   const struct queue_view *queue, struct queues_state *out);

struct queues_dead {
    struct slice name; /* empty: none was named, and the default one does not exist */
    uint64_t length;   /* its ready items; 0 if it was deleted */
    uint8_t space[LIMIT_KEY_BYTES];
};

/* Finds the dead-letter queue of a queue, as lists and metrics show it. */
int queues_find_dead(const struct board *board, struct map *map, MDB_txn *txn,
                     const struct scope *scope, const struct queue_view *queue,
                     struct queues_dead *out);

/* The `version` for request_put_read. The items of one transaction or move share their index. */
uint64_t queues_item_version(const struct queue_item *item);

/* Takes the "headers" of a push or a publish, in the request's memory. False after a refusal. */
bool queues_take_headers(struct request *request, struct slice *out);

/* Takes a field of 1 to `most` bytes, if the body has it. False after a refusal. */
bool queues_take_name(struct request *request, const char *field, size_t most, struct slice *out);

/* The same for a field that must have the "job" of an item, as a command's `jobs`. */
bool queues_take_id(struct request *request, const char *field, struct slice *out);

/* The same for the options of a push that a signal with "start" has too. */
bool queues_take_job(struct request *request, struct command *command);

#endif
