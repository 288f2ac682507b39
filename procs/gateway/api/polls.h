/* polls.h - long polls: reads that wait until their key is changed (GET /get with `after` and
 * `wait`), or until it exists (GET /cache/get with `wait`).
 *
 * A read that finds nothing new begins a long wait (request/hold.h), which the feed (watch/feed.h)
 * ends when the key changes. Then the request reads again, with the token and the lease of that
 * moment. One change may wake thousands, so the loop serves them for BUDGET_TURN_NS in each turn.
 */
#ifndef INSI_GATEWAY_POLLS_H
#define INSI_GATEWAY_POLLS_H

#include "procs/gateway/request/request.h"
#include "procs/gateway/watch/feed.h"

#define POLLS_MAX (1u << 16) /* scopes share them (base/model/share.h); above that: 429 */

struct polls *polls_new(struct timers *timers);

/* ---- for a read(), whose request->own then belongs to the poll ---- */

/* Whether the request has any of the parameters of a long poll. */
bool poll_is_wanted(const struct request *request);

struct poll_finding { /* the result of reading the key */
    enum change_of of;
    struct slice key; /* in the request's memory */
    bool exists;
    uint64_t index;       /* log index of the write that set it; a cache entry has none */
    uint64_t state_index; /* applied index of the state that was read */
};

/* True: the request waits, or was refused. False: the caller answers with what it has found. */
bool poll_waits(struct request *request, const struct poll_finding *found);

/* ---- for all polls of one worker's data ---- */

/* This node receives no changes. Refuses the polls; those with consistency=stale only if
 * with_stale. why: a constant text for their clients. */
void polls_cut_off(struct polls *polls, enum proc worker, bool with_stale, const char *why);
unsigned polls_count(const struct polls *polls, enum proc worker);

#endif
