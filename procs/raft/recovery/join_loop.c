/* join_loop.c - see join_loop.h. */
#include "procs/raft/recovery/join_loop.h"

#include <string.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/model/token.h"
#include "base/version.h"
#include "procs/raft/peers/peer_cluster.h"

#define JOIN_LOOP_ASK_NS (NS_PER_S / 10)

static void join_loop_on_heard(void *, struct peer *peer)
{
    (void)peer; /* the next round asks it */
}

static void join_loop_on_timer(void *arg)
{
    struct join_loop *join = arg;
    peers_seek(join->peers, peers_are_listening(join->peers)); /* answers come to the listener */
    for (struct peer *peer = NULL; (peer = peers_next(join->peers, peer));)
        (void)peer_send_join(peer, join->has_log);
    loop_timer_set(join->loop, &join->timer, loop_now_ns(join->loop) + JOIN_LOOP_ASK_NS);
    join->tick(join->arg);
}

static void join_loop_on_turn_end(void *arg)
{
    peers_flush(arg);
}

int join_loop_run(struct join_loop *join)
{
    struct peers_options options = {.config = &join->process->config,
                                    .node = join->process->node,
                                    .raft_id = join->raft_id,
                                    .start_id = join->process->start_id,
                                    .level = INSI_LEVEL,
                                    .rejoins = join->rejoins,
                                    .hooks = {.up = join->up,
                                              .heard = join_loop_on_heard,
                                              .message = join->message,
                                              .arg = join->arg}};
    memcpy(options.cluster, join->cluster, WAL_CLUSTER_BYTES);
    join->loop = loop_new();
    const int error = peers_new(&join->peers, &options, join->loop);
    if (error == 0) {
        peers_listen(join->peers);
        if (join->attached)
            process_attach(join->attached, join->loop);
        CHECK(loop_add_runner(join->loop, join_loop_on_turn_end, join->peers) == 0);
        join->timer = (struct loop_timer){.fire = join_loop_on_timer, .arg = join};
        loop_timer_set(join->loop, &join->timer, clock_boot_ns());
        loop_run(join->loop);
        loop_timer_clear(join->loop, &join->timer);
    }
    peers_free(&join->peers);
    loop_free(&join->loop);
    return error;
}

uint64_t join_loop_random_id(void)
{
    uint64_t id = RAFT_NONE;
    while (id == RAFT_NONE)
        token_random(&id, sizeof(id));
    return id;
}
