/* rejoin_policy.c - see rejoin_policy.h. */
#include "procs/raft/rejoin/rejoin_policy.h"

#include "procs/raft/core/mutation.h"

#define NO_LEADER "no leader of this node's cluster answers; start the other nodes"
#define NOT_REMOVED "no leader has removed this node's old raft id yet"
#define NOT_SPARED "the other voters are no majority that stores new entries; check their disks"
#define NOT_REPLACED                                                                               \
    "the cluster keeps the old member, which runs, or has another address; see 'A copy of a "      \
    "node' in the runbook"
#define FOREIGN "a peer belongs to another cluster, which may have replaced this one"
#define TOO_OLD "this release is too old for the cluster"
#define NO_MEMBER "this node is not a member of its peers' cluster"
#define SECOND "this is the second damage within a day"

static const struct rejoin_transition {
    enum rejoin_state from;
    enum rejoin_event event;
    struct rejoin_step step;
} rejoin_transitions[] = {
    {REJOIN_ASKING_LEADER, REJOIN_ON_READ_WORKS, {REJOIN_READABLE, NULL}},
    {REJOIN_ASKING_LEADER, REJOIN_ON_LEADER_NAMED, {REJOIN_ASKING_AS_OLD, NO_LEADER}},
    {REJOIN_ASKING_LEADER, REJOIN_ON_REMOVED, {REJOIN_ASKING_AS_OLD, NO_LEADER}},
    {REJOIN_ASKING_LEADER, REJOIN_ON_NAME_HELD, {REJOIN_ASKING_AS_OLD, NO_LEADER}},
    {REJOIN_ASKING_LEADER, REJOIN_ON_NOT_REPLACED, {REJOIN_ASKING_LEADER, NOT_REPLACED}},
    {REJOIN_ASKING_LEADER, REJOIN_ON_FOREIGN, {REJOIN_ASKING_LEADER, FOREIGN}},
    {REJOIN_ASKING_LEADER, REJOIN_ON_TOO_OLD, {REJOIN_REFUSED, TOO_OLD}},

    {REJOIN_ASKING_AS_OLD, REJOIN_ON_READ_WORKS, {REJOIN_READABLE, NULL}},
    {REJOIN_ASKING_AS_OLD, REJOIN_ON_MAJORITY_STAYS, {REJOIN_ASKING_AS_NEW, NOT_REMOVED}},
    {REJOIN_ASKING_AS_OLD,
     REJOIN_ON_FEW_MEMBERS,
     {REJOIN_ASKING_AS_OLD, "the cluster has fewer than three members"}},
    {REJOIN_ASKING_AS_OLD, REJOIN_ON_WAIT, {REJOIN_ASKING_AS_OLD, NOT_SPARED}},
    {REJOIN_ASKING_AS_OLD, REJOIN_ON_NOT_REPLACED, {REJOIN_ASKING_AS_OLD, NOT_REPLACED}},
    {REJOIN_ASKING_AS_OLD, REJOIN_ON_FOREIGN, {REJOIN_ASKING_AS_OLD, FOREIGN}},
    {REJOIN_ASKING_AS_OLD, REJOIN_ON_REMOVED, {REJOIN_REFUSED, NO_MEMBER}},
    {REJOIN_ASKING_AS_OLD,
     REJOIN_ON_NAME_HELD,
     {REJOIN_REFUSED, "another node has taken this node's place"}},
    {REJOIN_ASKING_AS_OLD, REJOIN_ON_TOO_OLD, {REJOIN_REFUSED, TOO_OLD}},

    {REJOIN_ASKING_AS_NEW, REJOIN_ON_ACCEPTED, {REJOIN_ACCEPTED, NULL}},
    {REJOIN_ASKING_AS_NEW, REJOIN_ON_NOT_REPLACED, {REJOIN_ASKING_AS_NEW, NOT_REPLACED}},
    {REJOIN_ASKING_AS_NEW, REJOIN_ON_NAME_HELD, {REJOIN_ASKING_AS_NEW, NOT_REPLACED}},
    {REJOIN_ASKING_AS_NEW, REJOIN_ON_FOREIGN, {REJOIN_ASKING_AS_NEW, FOREIGN}},
    {REJOIN_ASKING_AS_NEW, REJOIN_ON_REMOVED, {REJOIN_REFUSED, NO_MEMBER}},
    {REJOIN_ASKING_AS_NEW, REJOIN_ON_TOO_OLD, {REJOIN_REFUSED, TOO_OLD}},
};

struct rejoin_step rejoin_next_step(enum rejoin_state state, enum rejoin_event event)
{
    if (RAFT_MUTANT(READ_ERROR_PROVES) && event == REJOIN_ON_READ_WORKS)
        event = REJOIN_ON_NOTHING;
    for (size_t i = 0; i < sizeof(rejoin_transitions) / sizeof(rejoin_transitions[0]); i++)
        if (rejoin_transitions[i].from == state && rejoin_transitions[i].event == event)
            return rejoin_transitions[i].step;
    return (struct rejoin_step){state, NULL};
}

bool rejoin_state_is_final(enum rejoin_state state)
{
    return state >= REJOIN_ACCEPTED;
}

static struct rejoin_step rejoin_refusal(const char *reason)
{
    return (struct rejoin_step){REJOIN_REFUSED, reason};
}

struct rejoin_step rejoin_first_step(const struct rejoin_facts *facts)
{
    if (facts->is_halted)
        return rejoin_refusal("the operator has to decide what happens to this node's data");
    if (!facts->has_next && facts->node_count < REJOIN_MEMBERS)
        return rejoin_refusal("with fewer than three nodes, its data may be the only good copy");
    if (!facts->has_next && facts->is_mount_point)
        return rejoin_refusal("log/ or snapshots/ is a mount point, and cannot be set aside");
    if (!facts->has_next && facts->is_second)
        return (struct rejoin_step){facts->is_read_error ? REJOIN_REFUSED : REJOIN_HALTED, SECOND};
    if (!facts->has_identity)
        return rejoin_refusal(facts->has_next ? "cannot read the new identity"
                                              : "no file proves that the log belongs to this node");
    if (facts->is_overruled)
        return rejoin_refusal("--found-anew needs an intact log");
    if (facts->has_next)
        return (struct rejoin_step){REJOIN_ASKING_AS_NEW, NOT_REMOVED};
    return (struct rejoin_step){REJOIN_ASKING_LEADER, NO_LEADER};
}

enum rejoin_event rejoin_event_of_verdict(enum peer_verdict verdict)
{
    static const enum rejoin_event events[PEER_VERDICTS] = {
        [PEER_VERDICT_ASK_LEADER] = REJOIN_ON_LEADER_NAMED,
        [PEER_VERDICT_ACCEPTED] = REJOIN_ON_ACCEPTED,
        [PEER_VERDICT_WAIT] = REJOIN_ON_WAIT,
        [PEER_VERDICT_REMOVED] = REJOIN_ON_REMOVED,
        [PEER_VERDICT_FOREIGN] = REJOIN_ON_FOREIGN,
        [PEER_VERDICT_NAME_TAKEN] = REJOIN_ON_NOT_REPLACED,
        [PEER_VERDICT_OLD] = REJOIN_ON_TOO_OLD};
    return events[verdict];
}

/* After one and a half election timeouts, a leader that needs this node has stepped down (E7). */
enum rejoin_event rejoin_event_of_status(uint32_t member_count, uint64_t waited_ns,
                                         uint64_t election_timeout_ns)
{
    if (member_count < REJOIN_MEMBERS)
        return REJOIN_ON_FEW_MEMBERS;
    return waited_ns >= election_timeout_ns * 3 / 2 ? REJOIN_ON_MAJORITY_STAYS : REJOIN_ON_NOTHING;
}
