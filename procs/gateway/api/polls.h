/* polls.h - long polls: reads that wait until their key is changed (GET /get with `after`, `wait`).
 *
 * A read that finds nothing new ends its step and waits: until the feed (watch/feed.h) reports a
 * change of the key, its time is over, its client leaves, or the process is about to stop.
 * Then the request reads again, with the token and the lease of that moment. One change may wake
 * thousands, so the loop serves them for POLLS_TURN_NS in each turn.
 */
#ifndef INSI_GATEWAY_POLLS_H
#define INSI_GATEWAY_POLLS_H

#include "procs/gateway/request/request.h"
#include "procs/gateway/watch/feed.h"

#define POLLS_MAX (1u << 16) /* above that: 429 */
#define POLLS_TURN_NS 1000000ull

struct polls;

struct polls *polls_new(uint64_t (*now_ns)(void));

/* ---- for a look() ---- */

struct poll_finding { /* what the read has found under the key */
    enum change_of of;
    struct slice key; /* in the request's memory */
    bool exists;
    uint64_t index;       /* of the write that set it */
    uint64_t state_index; /* of the state that was read */
};

/* Returns true if the look() is done with this: the request waits, or was refused. Otherwise it
 * answers with what it has found. */
bool poll_waits(struct request *request, const struct poll_finding *found);

/* ---- for the loop ---- */

void polls_end(struct polls *polls, bool (*ends)(void *request));
void polls_stop(struct polls *polls); /* all of them, and later ones do not wait */
/* This node receives no changes. Refuses the polls; those with consistency=stale only if
 * with_stale. why: a constant text for their clients. */
void polls_cut_off(struct polls *polls, bool with_stale, const char *why);
unsigned polls_count(const struct polls *polls);
void polls_tick(struct polls *polls);
uint64_t polls_due_ns(const struct polls *polls); /* UINT64_MAX: never */

#endif
