/* peer_cluster.c - encodes and decodes the messages about the cluster. */
#include "procs/raft/peers/peer_cluster.h"

#include "procs/raft/peers/peers.h"

static int peer_send_bare(struct peer *peer, enum peer_message number)
{
    struct pack *pack;
    int error = peer_begin(peer, number, &pack);
    return error != 0 ? error : peer_end(peer);
}

/* ---- proposals ---- */

FIELDS_HOT peer_forward_fields(const struct fields *fields, struct peer_forward *forward)
{
    field_u64(fields, &forward->term);
    field_bytes(fields, &forward->entry, 1, LIMIT_ENTRY_BYTES);
}
FIELDS_BOTH_WAYS(peer_forward, struct peer_forward, forward)
PEER_SEND(forward, PEER_FORWARD, peer_forward_pack, const struct peer_forward *, forward)

static void peer_forward_refused_fields(const struct fields *fields,
                                        struct peer_forward_refused *refused)
{
    field_u64(fields, &refused->session);
    field_u64(fields, &refused->sequence);
    field_error(fields, &refused->error);
    fields_refuse_unless(fields, refused->error != 0);
}
FIELDS_BOTH_WAYS(peer_forward_refused, struct peer_forward_refused, refused)
PEER_SEND(forward_refused, PEER_FORWARD_REFUSED, peer_forward_refused_pack,
          const struct peer_forward_refused *, refused)

int peer_send_forward_again(struct peer *peer)
{
    return peer_send_bare(peer, PEER_FORWARD_AGAIN);
}

static void peer_space_fields(const struct fields *fields, uint32_t *lacks)
{
    uint64_t all = *lacks;
    field_u64(fields, &all);
    *lacks = (uint32_t)all; /* ignores bits that later releases add */
}
FIELDS_OF_VALUE(peer_space, uint32_t, lacks)
PEER_SEND(space, PEER_SPACE, peer_space_pack, uint32_t, lacks)

static void peer_limits_fields(const struct fields *fields, struct peer_limits *limits)
{
    field_list(fields, &limits->count, 2, RAFT_MEMBERS_MAX);
    for (uint32_t i = 0; i < limits->count; i++) {
        field_u64(fields, &limits->list[i].id);
        field_u64(fields, &limits->list[i].bytes);
    }
}
FIELDS_BOTH_WAYS(peer_limits, struct peer_limits, limits)
PEER_SEND(limits, PEER_LIMITS, peer_limits_pack, const struct peer_limits *, limits)

static void peer_rival_fields(const struct fields *fields, struct wal_entry_id *start)
{
    field_u64(fields, &start->index);
    field_u64(fields, &start->term);
}
FIELDS_BOTH_WAYS(peer_rival, struct wal_entry_id, start)
PEER_SEND(rival, PEER_RIVAL, peer_rival_pack, const struct wal_entry_id *, start)

/* ---- joining ---- */

static void peer_root_scope_fields(const struct fields *fields, struct scope *scope)
{
    field_fixed(fields, scope->id, SCOPE_BYTES);
}
FIELDS_BOTH_WAYS(peer_root_scope, struct scope, scope)
PEER_SEND(root_scope, PEER_ROOT_SCOPE, peer_root_scope_pack, const struct scope *, scope)

static void peer_join_fields(const struct fields *fields, bool *has_log)
{
    field_bool(fields, has_log);
}
FIELDS_OF_VALUE(peer_join, bool, has_log)
PEER_SEND(join, PEER_JOIN, peer_join_pack, bool, has_log)

static void peer_join_answer_fields(const struct fields *fields, struct peer_join_answer *answer)
{
    field_enum(fields, &answer->verdict, PEER_VERDICTS);
    field_fixed(fields, answer->cluster, WAL_CLUSTER_BYTES);
    field_text(fields, &answer->leader, 0, LIMIT_NODE_ID_BYTES - 1);
    field_text(fields, &answer->leader_address, 0, MEMBER_ADDRESS_BYTES - 1);
}
FIELDS_BOTH_WAYS(peer_join_answer, struct peer_join_answer, answer)
PEER_SEND(join_answer, PEER_JOIN_ANSWER, peer_join_answer_pack, const struct peer_join_answer *,
          answer)

int peer_send_invite(struct peer *peer)
{
    return peer_send_bare(peer, PEER_INVITE);
}

static void peer_invite_answer_fields(const struct fields *fields, enum peer_invited *answer)
{
    field_enum(fields, answer, PEER_INVITED_ANSWERS);
}
FIELDS_OF_VALUE(peer_invite_answer, enum peer_invited, answer)
PEER_SEND(invite_answer, PEER_INVITE_ANSWER, peer_invite_answer_pack, enum peer_invited, answer)

/* ---- operators ---- */

static void peer_id_fields(const struct fields *fields, uint64_t *id)
{
    field_u64(fields, id);
}
FIELDS_OF_VALUE(peer_id, uint64_t, id)
PEER_SEND(status_ask, PEER_STATUS_ASK, peer_id_pack, uint64_t, id)

static void peer_status_fields(const struct fields *fields, struct peer_status *status)
{
    field_u64(fields, &status->id);
    field_u64(fields, &status->term);
    field_text(fields, &status->leader, 0, LIMIT_NODE_ID_BYTES - 1);
    field_list(fields, &status->member_count, 1, MSG_CLUSTER_MEMBERS);
    for (uint32_t i = 0; i < status->member_count; i++)
        msg_cluster_member_fields(fields, &status->members[i]);
}
FIELDS_BOTH_WAYS(peer_status, struct peer_status, status)
PEER_SEND(status_answer, PEER_STATUS_ANSWER, peer_status_pack, const struct peer_status *, status)

static void peer_change_fields(const struct fields *fields, struct msg_change *change)
{
    msg_change_fields(fields, change);
}
FIELDS_BOTH_WAYS(peer_change, struct msg_change, change)
PEER_SEND(change, PEER_CHANGE, peer_change_pack, const struct msg_change *, change)

static void peer_change_answer_fields(const struct fields *fields, struct msg_change_answer *answer)
{
    msg_change_answer_fields(fields, answer);
}
FIELDS_BOTH_WAYS(peer_change_answer, struct msg_change_answer, answer)
PEER_SEND(change_answer, PEER_CHANGE_ANSWER, peer_change_answer_pack,
          const struct msg_change_answer *, answer)

static void peer_release_fields(const struct fields *fields, struct slice *release)
{
    field_text(fields, release, 0, MSG_RELEASE_BYTES - 1);
}
FIELDS_OF_VALUE(peer_release, struct slice, release)
PEER_SEND(release, PEER_RELEASE, peer_release_pack, struct slice, release)

static void peer_figures_fields(const struct fields *fields, struct peer_figures *figures)
{
    field_list(fields, &figures->count, 2, RAFT_MEMBERS_MAX);
    for (uint32_t i = 0; i < figures->count; i++) {
        field_u64(fields, &figures->list[i].id);
        msg_figures_fields(fields, &figures->list[i].figures);
    }
}
FIELDS_BOTH_WAYS(peer_figures, struct peer_figures, figures)
PEER_SEND(figures, PEER_FIGURES, peer_figures_pack, const struct peer_figures *, figures)

/* ---- the cluster clock ---- */

PEER_SEND(delay, PEER_DELAY, peer_id_pack, uint64_t, delay_ns)
PEER_SEND(conflict, PEER_CONFLICT, peer_id_pack, uint64_t, index)
PEER_SEND(clock_ask, PEER_CLOCK_ASK, peer_id_pack, uint64_t, asked_ns)

static void peer_time_fields(const struct fields *fields, struct peer_time *time)
{
    field_u64(fields, &time->asked_ns);
    field_enum(fields, &time->source, CLOCK_SOURCES);
    field_u64(fields, &time->cluster_ns);
    field_u64(fields, &time->date_ms);
}
FIELDS_BOTH_WAYS(peer_time, struct peer_time, time)
PEER_SEND(time, PEER_TIME, peer_time_pack, const struct peer_time *, time)
