/* handover.c - the steps of a leader that is about to stop. */
#include "procs/raft/members/handover.h"

#include "base/clock.h"

#define HANDOVER_WAIT_NS (NS_PER_S * 13 / 10) /* the supervisor waits 1.9 s */
#define HANDOVER_POLL_NS (20 * NS_PER_MS)
#define HANDOVER_DRIFT_PERCENT 15 /* more than the core's 10: this node saw the start later */

/* ---- who can take over ---- */

static struct handover_process *handover_find_process(struct handover *handover, uint64_t id)
{
    struct handover_process *oldest = &handover->processes[0];
    for (unsigned i = 0; i < RAFT_MEMBERS_MAX; i++) {
        struct handover_process *process = &handover->processes[i];
        if (process->id == id)
            return process;
        if (process->since_ns < oldest->since_ns)
            oldest = process;
    }
    return oldest;
}

void handover_note_process(struct handover *handover, const struct peer *peer)
{
    const struct peer_info *info = peer_info(peer);
    struct handover_process *process = handover_find_process(handover, info->id);
    if (process->id == info->id && process->start_id == info->start_id)
        return;
    *process = (struct handover_process){info->id, info->start_id, clock_boot_ns()};
}

static bool handover_has_lived(struct handover *handover, uint64_t id)
{
    const struct handover_process *process = handover_find_process(handover, id);
    uint64_t timeout_ms = handover->options.config->raft.election_timeout_ms;
    uint64_t grace_ns = timeout_ms * NS_PER_MS / 100 * (100 + HANDOVER_DRIFT_PERCENT);
    return process->id == id && clock_boot_ns() >= process->since_ns + grace_ns;
}

bool handover_can_take_over(struct handover *handover, uint64_t id)
{
    return group_is_active(handover->options.group, id) && handover_has_lived(handover, id);
}

/* The voter with the longest log; RAFT_NONE: none can lead now. any: one will be able to lead
 * soon. */
static uint64_t handover_find_target(struct handover *handover, bool *any)
{
    struct raft_peer_status peers[RAFT_MEMBERS_MAX];
    uint64_t target = RAFT_NONE, match = 0;
    uint32_t count = raft_peers(handover->options.group->core, clock_boot_ns(), peers);
    *any = false;
    for (uint32_t i = 0; i < count; i++) {
        if (!peers[i].voter || !peers[i].active)
            continue;
        *any = true;
        if (peers[i].match_index >= match && handover_has_lived(handover, peers[i].id)) {
            target = peers[i].id;
            match = peers[i].match_index;
        }
    }
    return target;
}

/* ---- handing over ---- */

static void handover_end(struct handover *handover)
{
    handover->is_wanted = false;
    handover->options.hooks.ended(handover->options.hooks.arg, handover->then_stop);
}

static void handover_on_timer(void *arg)
{
    struct handover *handover = arg;
    bool any = false;
    uint64_t target =
        group_leads(handover->options.group) ? handover_find_target(handover, &any) : RAFT_NONE;
    if (!any || clock_boot_ns() >= handover->due_ns) {
        handover_end(handover);
        return;
    }
    if (target != RAFT_NONE && !handover->options.group->is_transferring)
        (void)handover->options.hooks.transfer(handover->options.hooks.arg, target);
    loop_timer_set(handover->options.loop, &handover->timer, clock_boot_ns() + HANDOVER_POLL_NS);
}

void handover_on_role(struct handover *handover)
{
    if (handover->is_wanted && !group_leads(handover->options.group))
        loop_timer_set(handover->options.loop, &handover->timer,
                       loop_now_ns(handover->options.loop));
}

void handover_begin(struct handover *handover, bool then_stop)
{
    handover->then_stop |= then_stop;
    if (handover->is_wanted)
        return;
    handover->is_wanted = true;
    handover->due_ns = clock_boot_ns() + HANDOVER_WAIT_NS;
    handover_on_timer(handover);
}

void handover_init(struct handover *handover, const struct handover_options *options)
{
    *handover = (struct handover){.options = *options,
                                  .timer = {.fire = handover_on_timer, .arg = handover}};
}
