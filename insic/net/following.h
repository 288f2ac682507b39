/* following.h - follows a stream of the API across servers.
 *
 * The stream comes from one server at a time. If the connection is lost, or the server refuses for
 * now (429, 5xx, a proxy, or a 401 that not all give), insic asks the next one: each once without a
 * pause, then with growing pauses. It resumes from the position that the caller has set. Before the
 * first server has accepted the request, insic asks each one only once, unless one responds with
 * 429. A server that misses two pings counts as lost.
 */
#ifndef INSI_INSIC_NET_FOLLOWING_H
#define INSI_INSIC_NET_FOLLOWING_H

#include "base/model/position.h"
#include "insic/net/client.h"
#include "insic/net/sse.h"

struct following { /* zeroed before first use */
    /* set by the caller */
    struct client *client;
    const char *path;  /* CLIENT_API "/events/stream" */
    const char *query; /* not empty */
    sse_event_fn on_event;
    void (*on_return)(void *arg); /* a server was found after a loss; may be NULL */
    void *arg;
    /* where the next stream resumes; see following_reach */
    struct position position;
    bool resumes;   /* false: the stream begins as the query says */
    bool has_moved; /* set by the caller: this stream has brought something new */

    /* private to following.c */
    struct sse sse;
    unsigned next;               /* the target to ask next */
    unsigned failed;             /* attempts since the last stream that worked */
    unsigned denials;            /* attempts in a row that got a 401 from INSI */
    const struct target *target; /* the target of this attempt */
    bool was_open;               /* a server has accepted the request before */
    bool is_lost;                /* the connection is lost, and insic has reported it */
    bool is_open;                /* the stream of this attempt has begun */
    uint64_t open_ms;
};

/* Everything up to this position has arrived. */
void following_reach(struct following *following, struct position position);

/* Returns only with an error: E_CLOSED if the reader of stdout has gone, otherwise after reporting
 * it. */
int following_run(struct following *following);

#endif
