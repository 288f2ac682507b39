/* subscribers_link.c - see subscribers.h: handles the messages of the events worker. */
#include "procs/gateway/streams/subscribers_private.h"

#include "base/error.h"

/* ---- the link -------------------------------------------------------------------------------- */

static void subscribers_subscribe_all(struct subscriber_list *list)
{
    struct subscriber *subscriber;
    TAILQ_FOREACH (subscriber, list, all) {
        if (subscriber->state != SUBSCRIBER_CLOSING)
            subscriber_subscribe(subscriber);
    }
}

void subscribers_on_up(struct subscribers *subscribers)
{
    subscribers->link_is_up = true;
    subscribers->reached = 0;
    subscribers->link_due = 0;
    subscribers->retry_ns = SUBSCRIBERS_NEVER;
    subscribers_subscribe_all(&subscribers->passing);
    subscribers_subscribe_all(&subscribers->open);
}

static void subscriber_raise_position(struct subscriber *subscriber, uint64_t index)
{
    subscriber->position = position_max(subscriber->position, position_at(index));
}

static void subscribers_note_down(struct subscriber_list *list, uint64_t reached)
{
    struct subscriber *subscriber;
    TAILQ_FOREACH (subscriber, list, all) {
        if (subscriber->is_subscribed && subscriber->is_live)
            subscriber_raise_position(subscriber, reached);
        subscriber->is_subscribed = subscriber->is_live = false;
        subscriber->outbox.due = 0;
        subscriber_look_full(subscriber);
    }
}

void subscribers_on_down(struct subscribers *subscribers)
{
    subscribers->link_is_up = false;
    subscribers_note_down(&subscribers->passing, subscribers->reached);
    subscribers_note_down(&subscribers->open, subscribers->reached);
}

/* Returns NULL also for a subscriber that the gateway has unsubscribed, whose last messages may
 * still arrive. */
static struct subscriber *subscribers_find_subscribed(const struct subscribers *subscribers,
                                                      uint64_t number)
{
    struct subscriber *subscriber = subscribers_find(subscribers, number);
    return subscriber != NULL && subscriber->is_subscribed ? subscriber : NULL;
}

/* ---- subscriptions --------------------------------------------------------------------------- */

static void subscribers_on_refused(struct subscriber *subscriber)
{
    subscriber->is_subscribed = false;
    if (subscriber->state == SUBSCRIBER_PLACING)
        subscriber_placed(subscriber, E_BUSY);
    else
        subscriber_close(subscriber, SUBSCRIBER_CODE_RESTART);
}

/* Follows the answer to the request, which still names the old position. So a client that loses its
 * connection before the gap comes back with that position, and gets the gap then. */
static void subscribers_rewind(struct subscribers *subscribers, const struct msg_subscribed *msg)
{
    struct subscriber *subscriber = subscribers_find_subscribed(subscribers, msg->subscriber);
    if (subscriber == NULL)
        return;
    struct frame *frame = frame_of_rewind(msg->index);
    subscriber->position = position_at(msg->index);
    subscriber_add(subscriber, frame);
    frame_unref(&frame);
}

void subscribers_on_subscribed(struct subscribers *subscribers, const struct msg_subscribed *msg)
{
    struct subscriber *subscriber = subscribers_find_subscribed(subscribers, msg->subscriber);
    if (subscriber == NULL)
        return;
    if (msg->error != 0) {
        subscribers_on_refused(subscriber);
        return;
    }
    if (subscriber->from_now && !subscriber->is_known && !subscribers->wire.is_of_watchers)
        subscriber->is_live = true; /* a watcher may be live already */
    subscriber->is_known = true;
    subscriber_raise_position(subscriber, msg->index);
    if (subscriber->state != SUBSCRIBER_PLACING)
        return;
    bool rewinds = subscriber->rewinds;
    subscriber_placed(subscriber, 0);
    if (rewinds)
        subscribers_rewind(subscribers, msg);
}

void subscribers_on_gap(struct subscribers *subscribers, const struct msg_event_gap *msg)
{
    struct subscriber *subscriber = subscribers_find_subscribed(subscribers, msg->subscriber);
    if (subscriber == NULL)
        return;
    struct frame *frame = frame_of_gap(msg->from, msg->to);
    subscriber_raise_position(subscriber, msg->to);
    subscriber_add(subscriber, frame);
    frame_unref(&frame);
}

void subscribers_on_outrun(struct subscribers *subscribers, const struct msg_event_place *msg)
{
    struct subscriber *subscriber = subscribers_find_subscribed(subscribers, msg->subscriber);
    if (subscriber == NULL)
        return;
    subscriber->is_subscribed = false;
    subscriber_close(subscriber, SUBSCRIBER_CODE_SLOW);
}

void subscribers_on_dismissed(struct subscribers *subscribers, const struct msg_event_place *msg)
{
    struct subscriber *subscriber = subscribers_find_subscribed(subscribers, msg->subscriber);
    if (subscriber == NULL)
        return;
    subscriber->is_subscribed = false;
    subscriber_close_soon(subscriber, SUBSCRIBER_CODE_NORMAL);
}

/* ---- events ---------------------------------------------------------------------------------- */

void subscribers_on_event(struct subscribers *subscribers, const struct msg_event *msg)
{
    struct frame *frame = NULL;
    size_t count = msg_event_recipient_count(msg);
    subscribers->link_due += event_message_cost(msg);
    for (size_t i = 0; i < count; i++) {
        struct subscriber *subscriber =
            subscribers_find_subscribed(subscribers, msg_event_recipient(msg, i));
        if (subscriber == NULL)
            continue;
        if (frame == NULL)
            frame = frame_of_event(msg);
        subscriber->position = position_max(subscriber->position, msg_event_position(msg));
        subscriber_add(subscriber, frame);
    }
    frame_unref(&frame);
}

void subscribers_on_frame(struct subscribers *subscribers, uint64_t number, struct frame *frame,
                          uint64_t index)
{
    struct subscriber *subscriber = subscribers_find_subscribed(subscribers, number);
    if (subscriber == NULL)
        return;
    if (frame_forgets_index(frame)) {
        subscriber->position = position_at(0);
        subscriber->is_live = false;
    }
    subscriber_raise_position(subscriber, index);
    subscriber_add(subscriber, frame);
}

void subscribers_pump(struct subscribers *subscribers)
{
    const struct subscribers_wire *wire = &subscribers->wire;
    struct subscriber *subscriber;
    while ((subscriber = TAILQ_FIRST(&subscribers->touched)) != NULL &&
           subscribers_have_time(subscribers))
        subscriber_pump(subscriber);
    subscribers->is_unfinished = subscriber != NULL;
    if (subscribers->is_unfinished)
        subscribers->rested_ns = subscribers_now(subscribers);
    if (!subscribers_are_behind(subscribers) && subscribers->link_due >= EVENT_LINK_CREDIT_BYTES &&
        wire->credit(wire->arg, 0, subscribers->link_due) == 0)
        subscribers->link_due = 0;
}

/* If subscribers still wait from an earlier batch, subscribers_tick serves them. */
void subscribers_on_batch_end(struct subscribers *subscribers)
{
    if (subscribers->is_unfinished)
        return;
    subscribers_begin_turn(subscribers);
    subscribers_pump(subscribers);
}

/* ---- how far it is --------------------------------------------------------------------------- */

void subscribers_on_reached(struct subscribers *subscribers, const struct msg_event_reached *msg)
{
    subscribers->reached = msg->index;
}

void subscribers_on_caught_up(struct subscribers *subscribers, const struct msg_event_place *msg)
{
    struct subscriber *subscriber = subscribers_find_subscribed(subscribers, msg->subscriber);
    if (subscriber == NULL)
        return;
    subscriber_raise_position(subscriber, msg->index);
    subscriber->is_live = true;
}

/* The index of the message covers everything that was reached while the subscriber was live. */
void subscribers_on_behind(struct subscribers *subscribers, const struct msg_event_place *msg)
{
    struct subscriber *subscriber = subscribers_find_subscribed(subscribers, msg->subscriber);
    if (subscriber == NULL)
        return;
    subscriber_raise_position(subscriber, msg->index);
    subscriber->is_live = false;
}
