/* raft_worker.c - the fields of the messages between raft and state workers. */
#include "ipc/raft_worker.h"

#include "base/hash.h"
#include "base/limits.h"
#include "ipc/link_fields.h"

static void msg_resume_fields(const struct fields *fields, struct msg_resume *msg)
{
    field_u64(fields, &msg->applied_index);
    field_fixed(fields, msg->lineage, RAFT_LINEAGE_BYTES);
    field_u64(fields, &msg->state_hash);
    field_u64(fields, &msg->level);
}
LINK_MESSAGE(resume, MSG_RESUME)

static void msg_resume_ok_fields(const struct fields *fields, struct msg_resume_ok *msg)
{
    field_fixed(fields, msg->lineage, RAFT_LINEAGE_BYTES);
}
LINK_MESSAGE(resume_ok, MSG_RESUME_OK)

int msg_rebuild_send(struct link *link)
{
    struct pack *pack;
    int error = link_begin(link, MSG_REBUILD, &pack);
    return error == 0 ? link_end(link) : error;
}

int msg_rebuild_decode(struct unpack *body)
{
    return unpack_end(body);
}

FIELDS_HOT msg_apply_fields(const struct fields *fields, struct msg_apply *msg)
{
    field_u64(fields, &msg->index);
    field_u64(fields, &msg->term);
    field_u64(fields, &msg->stamp_ms);
    field_u64(fields, &msg->session);
    field_u64(fields, &msg->sequence);
    field_u64(fields, &msg->floor);
    field_bytes(fields, &msg->command, 1, LIMIT_ENTRY_BYTES);
    fields_refuse_unless(fields, msg->index != 0);
    field_enum(fields, &msg->workers, 1u << PROC_WORKER_COUNT);
}
LINK_MESSAGE(apply, MSG_APPLY)

static void msg_apply_end_fields(const struct fields *fields, struct msg_apply_end *msg)
{
    field_u64(fields, &msg->last_index);
}
LINK_MESSAGE(apply_end, MSG_APPLY_END)

static void msg_applied_fields(const struct fields *fields, struct msg_applied *msg)
{
    field_u64(fields, &msg->index);
    field_u64(fields, &msg->state_hash);
    field_u64(fields, &msg->checkpoint_index);
    field_u64(fields, &msg->checkpoint_hash);
    fields_refuse_unless(fields, msg->checkpoint_index <= msg->index &&
                                     msg->checkpoint_index % RAFT_CHECKPOINT == 0);
}
LINK_MESSAGE(applied, MSG_APPLIED)

static void msg_worker_propose_fields(const struct fields *fields, struct msg_worker_propose *msg)
{
    field_bytes(fields, &msg->command, 1, LIMIT_ENTRY_BYTES);
    field_bool(fields, &msg->is_for_all);
}
LINK_MESSAGE(worker_propose, MSG_WORKER_PROPOSE)

static void msg_role_fields(const struct fields *fields, struct msg_role *msg)
{
    field_bool(fields, &msg->is_leader);
    field_u64(fields, &msg->term);
    field_bool(fields, &msg->is_awaited);
}
LINK_MESSAGE(role, MSG_ROLE)

/* ---- snapshots ---- */

static void msg_snapshot_make_fields(const struct fields *fields, struct msg_snapshot_make *msg)
{
    field_u64(fields, &msg->index);
    field_u64(fields, &msg->reserve_bytes);
    field_text(fields, &msg->path, 0, RAFT_PATH_BYTES - 1);
    fields_refuse_unless(fields, msg->index != 0);
}
LINK_MESSAGE(snapshot_make, MSG_SNAPSHOT_MAKE)

static void msg_snapshot_made_fields(const struct fields *fields, struct msg_snapshot_made *msg)
{
    field_u64(fields, &msg->index);
    field_error(fields, &msg->error);
    field_u64(fields, &msg->bytes);
    field_bytes(fields, &msg->sum, 0, SHA256_BYTES);
    field_u64(fields, &msg->state_hash);
    fields_refuse_unless(fields, msg->sum.len == (msg->error == 0 ? SHA256_BYTES : 0));
}
LINK_MESSAGE(snapshot_made, MSG_SNAPSHOT_MADE)

static void msg_snapshot_drop_fields(const struct fields *fields, struct msg_snapshot_drop *msg)
{
    field_u64(fields, &msg->index);
}
LINK_MESSAGE(snapshot_drop, MSG_SNAPSHOT_DROP)

static void msg_snapshot_load_fields(const struct fields *fields, struct msg_snapshot_load *msg)
{
    field_u64(fields, &msg->index);
    field_u64(fields, &msg->bytes);
    field_bytes(fields, &msg->sum, SHA256_BYTES, SHA256_BYTES);
    field_u64(fields, &msg->state_hash);
    field_text(fields, &msg->path, 1, RAFT_PATH_BYTES - 1);
    fields_refuse_unless(fields, msg->index != 0);
}
LINK_MESSAGE(snapshot_load, MSG_SNAPSHOT_LOAD)

static void msg_snapshot_loaded_fields(const struct fields *fields, struct msg_snapshot_loaded *msg)
{
    field_u64(fields, &msg->index);
    field_error(fields, &msg->error);
}
LINK_MESSAGE(snapshot_loaded, MSG_SNAPSHOT_LOADED)
