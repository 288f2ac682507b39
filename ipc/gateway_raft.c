/* gateway_raft.c - the fields of the messages between gateways and raft. */
#include "ipc/gateway_raft.h"

#include "base/backup/archive/archive_format.h"
#include "base/limits.h"
#include "ipc/link_fields.h"

FIELDS_HOT msg_propose_fields(const struct fields *fields, struct msg_propose *msg)
{
    field_bytes(fields, &msg->entry, 1, LIMIT_ENTRY_BYTES);
}
LINK_MESSAGE(propose, MSG_PROPOSE)

static void msg_refuse_fields(const struct fields *fields, struct msg_refuse *msg)
{
    field_u64(fields, &msg->session);
    field_u64(fields, &msg->sequence);
    field_error(fields, &msg->error);
    fields_refuse_unless(fields, msg->error != 0);
}
LINK_MESSAGE(refuse, MSG_REFUSE)

static void msg_leader_fields(const struct fields *fields, struct msg_leader *msg)
{
    field_u64(fields, &msg->term);
    field_bool(fields, &msg->is_known);
}
LINK_MESSAGE(leader, MSG_LEADER)

static void msg_read_index_fields(const struct fields *fields, struct msg_read_index *msg)
{
    field_u64(fields, &msg->id);
}
LINK_MESSAGE(read_index, MSG_READ_INDEX)

static void msg_read_index_reply_fields(const struct fields *fields,
                                        struct msg_read_index_reply *msg)
{
    field_u64(fields, &msg->id);
    field_error(fields, &msg->error);
    field_u64(fields, &msg->index);
}
LINK_MESSAGE(read_index_reply, MSG_READ_INDEX_REPLY)

/* ---- /admin/cluster ---- */

static void msg_cluster_ask_fields(const struct fields *fields, struct msg_cluster_ask *msg)
{
    field_u64(fields, &msg->id);
}
LINK_MESSAGE(cluster_ask, MSG_CLUSTER_ASK)

void msg_cluster_member_fields(const struct fields *fields, struct msg_cluster_member *member)
{
    field_array(fields, 7);
    field_text(fields, &member->name, 0, LIMIT_NODE_ID_BYTES - 1);
    field_text(fields, &member->raft_address, 0, MSG_ADDRESS_BYTES - 1);
    field_text(fields, &member->http_address, 0, MSG_ADDRESS_BYTES - 1);
    field_bool(fields, &member->is_voter);
    field_enum(fields, &member->state, MSG_MEMBER_STATES);
    field_u64(fields, &member->match_index);
    field_u64(fields, &member->lag);
}

static void msg_cluster_release_fields(const struct fields *fields,
                                       struct msg_cluster_release *release)
{
    field_bool(fields, &release->is_known);
    field_u64(fields, &release->level);
    field_text(fields, &release->version, 0, MSG_RELEASE_BYTES - 1);
}

void msg_figures_set_unknown(struct msg_figures *figures)
{
    memset(figures, 0xff, sizeof(*figures)); /* MSG_FIGURE_UNKNOWN in each */
}

void msg_figures_fields(const struct fields *fields, struct msg_figures *figures)
{
    uint64_t *const known[] = {
#define X(name) &figures->name,
        MSG_FIGURE_LIST(X)
#undef X
    };
    uint32_t count = MSG_FIGURES;
    uint64_t newer = 0;
    field_list(fields, &count, 1, MSG_FIGURES_MAX);
    for (uint32_t i = 0; i < count; i++)
        field_u64(fields, i < MSG_FIGURES ? known[i] : &newer);
    for (uint32_t i = count; i < MSG_FIGURES; i++) /* the sender does not know them */
        *known[i] = MSG_FIGURE_UNKNOWN;
}

static void msg_cluster_worker_fields(const struct fields *fields,
                                      struct msg_cluster_worker *worker)
{
    field_array(fields, 3);
    field_u64(fields, &worker->applied_index);
    field_u64(fields, &worker->hash_index);
    field_bytes(fields, &worker->state_hash, 0, MSG_STATE_HASH_BYTES);
}

static void msg_cluster_answer_fields(const struct fields *fields, struct msg_cluster_answer *msg)
{
    field_u64(fields, &msg->id);
    field_bytes(fields, &msg->cluster_id, 0, MSG_CLUSTER_ID_BYTES);
    fields_refuse_unless(fields,
                         msg->cluster_id.len == 0 || msg->cluster_id.len == MSG_CLUSTER_ID_BYTES);
    field_text(fields, &msg->leader, 0, LIMIT_NODE_ID_BYTES - 1);
    field_u64(fields, &msg->term);
    field_bool(fields, &msg->is_of_leader);
    field_list(fields, &msg->member_count, 1, MSG_CLUSTER_MEMBERS);
    for (uint32_t i = 0; i < msg->member_count; i++)
        msg_cluster_member_fields(fields, &msg->members[i]);
    field_array(fields, 3 * msg->member_count);
    for (uint32_t i = 0; i < msg->member_count; i++)
        msg_cluster_release_fields(fields, &msg->releases[i]);
    field_array(fields, msg->member_count);
    for (uint32_t i = 0; i < msg->member_count; i++)
        msg_figures_fields(fields, &msg->figures[i]);
    field_u64(fields, &msg->commit_index);
    field_array(fields, PROC_WORKER_COUNT);
    for (unsigned i = 0; i < PROC_WORKER_COUNT; i++)
        msg_cluster_worker_fields(fields, &msg->workers[i]);
}
LINK_MESSAGE(cluster_answer, MSG_CLUSTER_ANSWER)

void msg_change_fields(const struct fields *fields, struct msg_change *msg)
{
    field_u64(fields, &msg->id);
    field_enum(fields, &msg->kind, MSG_CHANGE_KINDS);
    field_text(fields, &msg->name, 1, LIMIT_NODE_ID_BYTES - 1);
    field_text(fields, &msg->raft_address, 0, MSG_ADDRESS_BYTES - 1);
}
LINK_MESSAGE(change, MSG_CHANGE)

void msg_change_answer_fields(const struct fields *fields, struct msg_change_answer *msg)
{
    field_u64(fields, &msg->id);
    field_error(fields, &msg->error);
    field_text(fields, &msg->detail, 0, MSG_CHANGE_DETAIL_BYTES);
}
LINK_MESSAGE(change_answer, MSG_CHANGE_ANSWER)

/* ---- /admin/backup ---- */

static void msg_backup_ask_fields(const struct fields *fields, struct msg_backup_ask *msg)
{
    field_u64(fields, &msg->id);
    field_u64(fields, &msg->index);
}
LINK_MESSAGE(backup_ask, MSG_BACKUP_ASK)

static void msg_backup_answer_fields(const struct fields *fields, struct msg_backup_answer *msg)
{
    field_u64(fields, &msg->id);
    field_error(fields, &msg->error);
    field_u64(fields, &msg->index);
}
LINK_MESSAGE(backup_answer, MSG_BACKUP_ANSWER)

/* ---- /admin/log ---- */

static void msg_log_ask_fields(const struct fields *fields, struct msg_log_ask *msg)
{
    field_u64(fields, &msg->id);
    field_u64(fields, &msg->from);
    field_u64(fields, &msg->committed);
}
LINK_MESSAGE(log_ask, MSG_LOG_ASK)

static void msg_log_answer_fields(const struct fields *fields, struct msg_log_answer *msg)
{
    field_u64(fields, &msg->id);
    field_error(fields, &msg->error);
    field_bytes(fields, &msg->excerpt, 0, ARCHIVE_EXCERPT_BYTES_MAX);
}
LINK_MESSAGE(log_answer, MSG_LOG_ANSWER)
