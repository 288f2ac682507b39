/* feeding.h - what the tests of events share: entries applied to a map of their own, two gateways
 * whose links have no socket, and clients that note what they are sent. */
#ifndef INSI_TESTS_UNIT_EVENTS_FEEDING_H
#define INSI_TESTS_UNIT_EVENTS_FEEDING_H

#include <criterion/criterion.h>

#include "base/error.h"
#include "procs/events/events.h"
#include "procs/worker/apply/applier.h"

#define GATEWAYS 2
#define CLIENTS 200000 /* connections 1 to CLIENTS - 1 of a gateway */
#define WINDOW (256u << 10)

struct client {
    uint64_t events, last_index; /* the number of events, and the index of the last one */
    struct position position;
    char *text; /* what it was sent since the last call of `heard`; NULL: nothing */
};

struct gateway {
    struct client *clients;
    uint64_t messages; /* EVENTs */
    uint64_t deliveries;
    uint64_t owed;    /* their event_message_cost */
    uint64_t reached; /* index of the last EVENT_REACHED */
    bool pays;        /* it credits the link's window after each read; true at first */
    size_t entries_of_largest_list;
};

extern struct events events;
extern struct applier applier;
extern struct gateway gateways[GATEWAYS];
extern const struct scope scope, other_scope;
extern uint64_t last_index; /* the log's last index */

void feeding_init(void); /* also swallows the log; both links are up */
void feeding_fini(void);
void feeding_restart(void); /* restarts the worker: what is not committed is lost, links are new */
void feeding_move(void); /* continues with a copy of the map, as after a snapshot; the links stay */
void feeding_reconnect(unsigned gateway);

/* ---- the log ---- */

uint64_t publish(const char *topic, const char *data); /* in scope: its index */
uint64_t publish_in(const struct scope *where, const char *topic, struct slice data);
uint64_t publish_at(const char *topic, const char *data, uint64_t date_ms);
/* A transaction with an event for each letter of `topics`, each with an earlier date. A '!' is a
 * call that is refused. */
uint64_t publish_together(const char *topics, struct slice data);
uint64_t other_entry(void); /* another worker's */
void raise_level(void);     /* to INSI_LEVEL */
int purge(const struct scope *where, uint64_t step);
extern int last_error; /* the error of the last entry that was applied */
void commit(void);     /* also does what follows a commit: live connections are sent what is new */

/* ---- messages from gateway 0, and their effects ---- */

void subscribe(uint64_t subscriber, const char *topic); /* from now, in scope, with WINDOW */
void subscribe_after(uint64_t subscriber, const char *topic, uint64_t after);
/* Adds the NUL after the last topic. Returns the result of unpack_end. */
int subscribe_as(unsigned gateway, const struct msg_subscribe *msg);
void unsubscribe(uint64_t subscriber);
void credit(uint64_t subscriber, uint64_t bytes);
void credit_as(unsigned gateway, uint64_t subscriber, uint64_t bytes);

/* Ends a turn: sends live events and a step of the sweeps, and reads them. True: there is more. */
bool turn(void);
void turns(void);        /* takes turns until there is no more */
void send_reached(void); /* as the worker's timer does */

/* What a subscriber of gateway 0 was sent since the last time: "+5 e6 e7 g1-4 l4 b7 o7", for
 * SUBSCRIBED, EVENT, EVENT_GAP, EVENT_CAUGHT_UP, EVENT_BEHIND, EVENT_OUTRUN; "!" and the error of
 * a SUBSCRIBED. An EVENT shows its position, such as "e7-2". */
const char *heard(uint64_t subscriber);
const char *heard_by(unsigned gateway, uint64_t subscriber);
extern char last_data[4096]; /* "topic=data@emitted" of the last EVENT */

#endif
