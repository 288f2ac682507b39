/* worker_gateway.c - the fields of the messages between state workers and gateways. */
#include "ipc/worker_gateway.h"

#include "base/limits.h"
#include "ipc/link_fields.h"

static void msg_session_fields(const struct fields *fields, struct msg_session *msg)
{
    field_u64(fields, &msg->session);
    fields_refuse_unless(fields, msg->session != 0);
}
LINK_MESSAGE(session, MSG_SESSION)

FIELDS_HOT msg_result_fields(const struct fields *fields, struct msg_result *msg)
{
    field_u64(fields, &msg->session);
    field_u64(fields, &msg->sequence);
    field_u64(fields, &msg->index);
    field_error(fields, &msg->error);
    field_bytes(fields, &msg->detail, 0, LIMIT_RESULT_BYTES);
}
LINK_MESSAGE(result, MSG_RESULT)

static void msg_recall_fields(const struct fields *fields, struct msg_recall *msg)
{
    field_u64(fields, &msg->session);
    field_u64(fields, &msg->sequence);
}
LINK_MESSAGE(recall, MSG_RECALL)

static void msg_wait_applied_fields(const struct fields *fields, struct msg_wait_applied *msg)
{
    field_u64(fields, &msg->index);
}
LINK_MESSAGE(wait_applied, MSG_WAIT_APPLIED)

static void msg_applied_at_fields(const struct fields *fields, struct msg_applied_at *msg)
{
    field_u64(fields, &msg->index);
}
LINK_MESSAGE(applied_at, MSG_APPLIED_AT)

static void msg_map_damaged_fields(const struct fields *fields, struct msg_map_damaged *msg)
{
    field_u64(fields, &msg->generation);
}
LINK_MESSAGE(map_damaged, MSG_MAP_DAMAGED)
