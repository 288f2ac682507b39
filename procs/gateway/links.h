/* links.h - the gateway's links to raft and to the state workers.
 *
 * The modules of cluster/ and streams/ know no links. This one connects them: it gives each a wire
 * that sends its messages, and passes on the messages that arrive.
 */
#ifndef INSI_GATEWAY_LINKS_H
#define INSI_GATEWAY_LINKS_H

#include "ipc/link.h"
#include "procs/gateway/loop/evloop.h"
#include "procs/gateway/request/shared.h"

struct link_host { /* one link, and the socket that watches its descriptor */
    struct links *links;
    struct link *link;
    socket_t *watch;
    enum proc peer;
    bool is_paused; /* the gateway reads nothing from it now */
};

struct links {
    struct request_shared *shared;
    struct link_host raft, workers[PROC_WORKER_COUNT]; /* by PROC_WORKER_SLOT */
};

/* Begins to connect all links, and makes the members of shared that come from cluster/. Subscribers
 * and feeds must exist before the loop runs. Ends the process if a link cannot be created. */
void links_open(struct links *links, struct request_shared *shared, struct process *process,
                evloop_t *loop);

/* At the end of a turn: sends the questions of all reads, and the batch of every link. */
void links_flush(struct links *links);

struct link *links_find(const struct links *links, enum proc peer);

/* Reads from the events worker again, when subscribers are no longer behind. */
void links_resume_events(struct links *links);

/* Calls ready whenever the descriptor is readable. The caller still owns the descriptor. */
socket_t *links_watch(evloop_t *loop, int fd, socket_fn *ready, void *data);

#endif
