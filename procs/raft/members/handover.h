/* handover.h - hands over leadership before a planned stop.
 *
 * A node that has just started cannot lead until an election timeout and the margin have passed
 * (core/vote.c, rule 5), and a leader that hands over accepts no proposals. So this node continues
 * to lead until another voter has run for that long. Then it hands over to that voter. It gives up
 * after HANDOVER_WAIT_NS.
 *
 * Everything in the options is borrowed for life.
 */
#ifndef INSI_RAFT_HANDOVER_H
#define INSI_RAFT_HANDOVER_H

#include "base/config/config.h"
#include "ipc/loop.h"
#include "procs/raft/members/group.h"
#include "procs/raft/peers/peers.h"

struct handover_hooks {
    /* Asks the core to hand over to this voter. */
    enum raft_refusal (*transfer)(void *arg, uint64_t to);
    /* This node no longer leads, or no voter could take over in time. It must not lead again. */
    void (*ended)(void *arg, bool then_stop);
    void *arg;
};

struct handover_options {
    const struct config *config;
    const struct group *group;
    struct loop *loop;
    struct handover_hooks hooks;
};

struct handover_process { /* when another node's raft process was first seen */
    uint64_t id, start_id, since_ns;
};

struct handover {
    struct handover_options options;
    bool is_wanted, then_stop;
    uint64_t due_ns;
    struct loop_timer timer;
    struct handover_process processes[RAFT_MEMBERS_MAX];
};

void handover_init(struct handover *handover, const struct handover_options *options);

/* Starts to hand over. then_stop is passed on to ended. A second call only adds then_stop. */
void handover_begin(struct handover *handover, bool then_stop);
/* Role, term or leader have changed. */
void handover_on_role(struct handover *handover);
/* A peer is connected. It may be another process than before. */
void handover_note_process(struct handover *handover, const struct peer *peer);
/* At the leader: whether this member answers and has run for long enough to lead. */
bool handover_can_take_over(struct handover *handover, uint64_t id);

#endif
