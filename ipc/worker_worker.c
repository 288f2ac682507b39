/* worker_worker.c - the fields of the message between state workers. */
#include "ipc/worker_worker.h"

#include "ipc/link_fields.h"

static void msg_verdicts_fields(const struct fields *fields, struct msg_verdicts *msg)
{
    field_u64(fields, &msg->applied_index);
    field_u64(fields, &msg->forgotten_index);
    field_u64(fields, &msg->from_index);
    field_u64(fields, &msg->decided_index);
    field_u64(fields, &msg->accepted_index);
    field_list(fields, &msg->refused_count, 1, VERDICTS_REFUSED_MAX);
    for (uint32_t i = 0; i < msg->refused_count; i++)
        field_u64(fields, &msg->refused[i]);
}
LINK_MESSAGE(verdicts, MSG_VERDICTS)
