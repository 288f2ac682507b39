/* trio.h - a simulated node: the three state workers with real maps, in one thread. The test
 * decides when entries and messages arrive, and when a worker dies. */
#ifndef INSI_TESTS_UNIT_VERDICTS_TRIO_H
#define INSI_TESTS_UNIT_VERDICTS_TRIO_H

#include <criterion/criterion.h>

#include "base/error.h"
#include "procs/cacheq/cacheq.h"
#include "procs/events/events.h"
#include "procs/storage/storage.h"
#include "procs/worker/apply/verdicts.h"

#define TRIO_ENTRIES 2048
#define TRIO_LIMIT_BYTES (9u << 20) /* the limit of each part */
#define TRIO_WIRE 16                /* messages under way from one worker to another */

enum { STORAGE, CACHEQ, EVENTS }; /* PROC_WORKER_SLOT */

struct trio_entry {
    uint64_t session, sequence, floor;
    struct slice parts[PROC_WORKER_COUNT]; /* empty: none */
    /* the results of its last application */
    int errors[PROC_WORKER_COUNT];
    bool is_accepted[PROC_WORKER_COUNT];
};

struct trio_wire {
    struct msg_verdicts messages[TRIO_WIRE];
    unsigned sent, received;
};

struct trio_worker {
    struct map *map;
    struct applier applier;
    struct verdicts verdicts;
    struct backlog backlog;
    uint64_t streamed_index;
    enum verdicts_step step; /* the step of the last shared entry */
    struct trio_wire from[PROC_WORKER_COUNT];
};

enum trio_fault {
    TRIO_NO_FAULT,
    TRIO_REFUSAL_LOST,  /* a message lacks its refusals */
    TRIO_VERDICT_LOST,  /* a message does not arrive, although the link stays up */
    TRIO_APPLIED_TWICE, /* storage applies each call twice */
    TRIO_NOT_REWOUND,   /* cacheq keeps its memory after a rollback */
};

extern struct trio {
    char folder[64];
    struct board *board;
    struct storage storage;
    struct cacheq cacheq;
    struct events events;
    struct trio_worker workers[PROC_WORKER_COUNT];
    struct trio_entry log[TRIO_ENTRIES]; /* by index */
    uint64_t last_index;
    unsigned message_count, disagreements;
    uint64_t undone_evictions; /* evictions that rollbacks have undone */
    enum trio_fault fault;
} trio;

/* The log begins with the raise of the level, sessions 1 and 2, and the queue "q". */
void trio_init(void);
void trio_fini(void);

/* These append to the log. Calls go to the workers that apply them. */
struct trio_entry *trio_write(struct command command);
struct trio_entry *trio_transaction(const struct command *calls, unsigned count);
struct trio_entry *trio_repeat(const struct trio_entry *entry);
/* Gives all parts of an entry an idempotency key. */
void trio_add_key(struct trio_entry *entry, uint64_t key);
/* The same for a slot of a transaction. As at a gateway, storage then always gets a part. */
void trio_add_slot(struct trio_entry *entry, uint64_t name, uint64_t number);

void trio_stream(unsigned slot, uint64_t entries);
bool trio_transmit(unsigned from, unsigned to); /* false: no message is under way */
/* Applies items of the backlog; does not commit the last ones. */
void trio_apply(unsigned slot, unsigned items);
void trio_end_turn(unsigned slot); /* commits, and sends what the worker owes */
void trio_kill(unsigned slot, bool loses_map);
/* Runs until nothing happens any more. False: a worker has not reached the end of the log. */
bool trio_settle(void);

struct command call_add(int64_t delta); /* exact, to the counter "n" */
struct command call_push(void);
struct command call_take(void);
struct command call_publish(void);
unsigned trio_worker_of(const struct command *command);

int64_t trio_counter(void);
uint64_t trio_records(unsigned slot, enum map_database database);

#endif
