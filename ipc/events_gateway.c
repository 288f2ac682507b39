/* events_gateway.c - the fields of the messages between the events worker and gateways. */
#include "ipc/events_gateway.h"

#include "base/model/topics.h"
#include "ipc/link_fields.h"

#define EVENT_LIST_BYTES ((size_t)EVENT_RECIPIENTS_MAX * EVENT_RECIPIENT_BYTES)

static_assert(LIMIT_BODY_MAX + EVENT_LIST_BYTES + 4096 < LIMIT_ENTRY_BYTES,
              "the largest EVENT is a message that a link takes");

static void field_subscriber(const struct fields *fields, uint64_t *number)
{
    field_u64(fields, number);
    fields_refuse_unless(fields, *number != 0);
}

static void field_extra(const struct fields *fields, uint64_t *extra)
{
    field_u64(fields, extra);
    fields_refuse_unless(fields, *extra <= POSITION_EXTRA_MAX);
}

/* ---- gateway -> events ---- */

static void msg_subscribe_fields(const struct fields *fields, struct msg_subscribe *msg)
{
    field_subscriber(fields, &msg->subscriber);
    field_fixed(fields, msg->scope.id, SCOPE_BYTES);
    field_bytes(fields, &msg->topic, 1, TOPICS_BYTES(EVENT_PATTERNS_MAX));
    field_bool(fields, &msg->from_now);
    field_u64(fields, &msg->after);
    field_u64(fields, &msg->window);
    field_u64(fields, &msg->unpaid);
    field_extra(fields, &msg->after_extra);
    field_u64(fields, &msg->owner);
    fields_refuse_unless(fields, topics_count(msg->topic) - 1 < EVENT_PATTERNS_MAX);
    fields_refuse_unless(fields, msg->window != 0);
}
LINK_MESSAGE(subscribe, MSG_SUBSCRIBE)

static void msg_unsubscribe_fields(const struct fields *fields, struct msg_unsubscribe *msg)
{
    field_subscriber(fields, &msg->subscriber);
}
LINK_MESSAGE(unsubscribe, MSG_UNSUBSCRIBE)

static void msg_event_credit_fields(const struct fields *fields, struct msg_event_credit *msg)
{
    field_u64(fields, &msg->subscriber);
    field_u64(fields, &msg->bytes);
}
LINK_MESSAGE(event_credit, MSG_EVENT_CREDIT)

static void msg_dismiss_fields(const struct fields *fields, struct msg_dismiss *msg)
{
    field_u64(fields, &msg->id);
    field_u64(fields, &msg->owner);
}
LINK_MESSAGE(dismiss, MSG_DISMISS)

/* ---- events -> gateway ---- */

static void msg_subscribed_fields(const struct fields *fields, struct msg_subscribed *msg)
{
    field_subscriber(fields, &msg->subscriber);
    field_u64(fields, &msg->index);
    field_error(fields, &msg->error);
}
LINK_MESSAGE(subscribed, MSG_SUBSCRIBED)

FIELDS_HOT msg_event_fields(const struct fields *fields, struct msg_event *msg)
{
    field_u64(fields, &msg->index);
    field_u64(fields, &msg->emitted_ms);
    field_bytes(fields, &msg->topic, 1, LIMIT_KEY_BYTES);
    field_bytes(fields, &msg->data, 0, LIMIT_BODY_MAX);
    field_bytes(fields, &msg->recipients, EVENT_RECIPIENT_BYTES, EVENT_LIST_BYTES);
    field_extra(fields, &msg->extra);
    fields_refuse_unless(fields, msg->index != 0);
    fields_refuse_unless(fields, msg->recipients.len % EVENT_RECIPIENT_BYTES == 0);
}
LINK_MESSAGE(event, MSG_EVENT)

static void msg_event_gap_fields(const struct fields *fields, struct msg_event_gap *msg)
{
    field_subscriber(fields, &msg->subscriber);
    field_u64(fields, &msg->from);
    field_u64(fields, &msg->to);
    fields_refuse_unless(fields, msg->from != 0 && msg->from <= msg->to);
}
LINK_MESSAGE(event_gap, MSG_EVENT_GAP)

static void msg_event_reached_fields(const struct fields *fields, struct msg_event_reached *msg)
{
    field_u64(fields, &msg->index);
}
LINK_MESSAGE(event_reached, MSG_EVENT_REACHED)

static void msg_dismiss_answer_fields(const struct fields *fields, struct msg_dismiss_answer *msg)
{
    field_u64(fields, &msg->id);
    field_u64(fields, &msg->count);
}
LINK_MESSAGE(dismiss_answer, MSG_DISMISS_ANSWER)

static void msg_event_place_fields(const struct fields *fields, struct msg_event_place *msg)
{
    field_subscriber(fields, &msg->subscriber);
    field_u64(fields, &msg->index);
}
LINK_SEND(event_outrun, MSG_EVENT_OUTRUN, event_place)
LINK_SEND(event_dismissed, MSG_EVENT_DISMISSED, event_place)
LINK_SEND(event_caught_up, MSG_EVENT_CAUGHT_UP, event_place)
LINK_SEND(event_behind, MSG_EVENT_BEHIND, event_place)
LINK_DECODE(event_place)
