/* excerpts.h - reads committed entries for an archiver (GET /admin/log), and remembers which ones
 * it will need next.
 *
 * One request waits at a time, and others get E_BUSY. A pause follows each read, so that an
 * archiver that catches up leaves most of the loop's time to writes. Everything that the struct
 * points to is borrowed for life.
 */
#ifndef INSI_RAFT_EXCERPTS_H
#define INSI_RAFT_EXCERPTS_H

#include "procs/raft/gateways/gateways.h"
#include "procs/raft/workers/worker_streams.h"

struct excerpts {
    /* Set by the caller, with everything else zeroed. */
    const struct worker_streams *streams;
    struct wal *wal;
    struct gateways *gateways;
    const struct board *board;
    struct loop *loop;

    struct request_origin origin; /* this and the next: the request that waits */
    struct msg_log_ask ask;
    struct loop_timer read_timer; /* runs while the request waits */
    uint64_t pause_end_ns;
    uint64_t wanted_index;          /* the log should keep the entries from here on; 0: none */
    struct loop_timer wanted_timer; /* forgets an archiver that has stopped asking */
};

void excerpts_init(struct excerpts *excerpts);
void excerpts_ask(struct excerpts *excerpts, const struct request_origin *origin,
                  const struct msg_log_ask *ask);

#endif
