/* events_link.c - see events_link.h. */
#include "procs/gateway/events_link.h"

#include "procs/gateway/gateway.h"

/* ---- the subscribers' wire ------------------------------------------------------------------- */

static struct link *events_link_find(void *arg)
{
    const struct subscriber_source *audience = arg;
    return links_find(audience->gateway, PROC_EVENTS);
}

static int events_link_send_subscribe(void *arg, const struct msg_subscribe *msg)
{
    return msg_subscribe_send(events_link_find(arg), msg);
}

static int events_link_send_unsubscribe(void *arg, uint64_t number)
{
    return msg_unsubscribe_send(events_link_find(arg), &(struct msg_unsubscribe){number});
}

static int events_link_send_credit(void *arg, uint64_t number, uint64_t bytes)
{
    return msg_event_credit_send(events_link_find(arg), &(struct msg_event_credit){number, bytes});
}

const struct subscribers_wire events_link_wire = {.subscribe = events_link_send_subscribe,
                                                  .unsubscribe = events_link_send_unsubscribe,
                                                  .credit = events_link_send_credit};

/* ---- what comes in --------------------------------------------------------------------------- */

static struct subscribers *events_link_subscribers(const struct gateway *gateway)
{
    return request_subscribers(&gateway->shared, PROC_EVENTS);
}

void events_link_on_up(struct gateway *gateway)
{
    subscribers_on_up(events_link_subscribers(gateway));
    admin_rpc_on_up(&gateway->shared.dismissals);
}

void events_link_on_down(struct gateway *gateway)
{
    subscribers_on_down(events_link_subscribers(gateway));
    admin_rpc_on_down(&gateway->shared.dismissals);
}

static void events_link_on_place(struct gateway *gateway, struct unpack *body,
                                 void (*on_place)(struct subscribers *,
                                                  const struct msg_event_place *))
{
    struct msg_event_place msg;
    if (msg_event_place_decode(&msg, body) == 0)
        on_place(events_link_subscribers(gateway), &msg);
}

static void events_link_on_subscribed(struct gateway *gateway, struct unpack *body)
{
    struct msg_subscribed msg;
    if (msg_subscribed_decode(&msg, body) == 0)
        subscribers_on_subscribed(events_link_subscribers(gateway), &msg);
}

static void events_link_on_event(struct gateway *gateway, struct unpack *body)
{
    struct msg_event msg;
    if (msg_event_decode(&msg, body) == 0)
        subscribers_on_event(events_link_subscribers(gateway), &msg);
}

static void events_link_on_gap(struct gateway *gateway, struct unpack *body)
{
    struct msg_event_gap msg;
    if (msg_event_gap_decode(&msg, body) == 0)
        subscribers_on_gap(events_link_subscribers(gateway), &msg);
}

static void events_link_on_reached(struct gateway *gateway, struct unpack *body)
{
    struct msg_event_reached msg;
    if (msg_event_reached_decode(&msg, body) == 0)
        subscribers_on_reached(events_link_subscribers(gateway), &msg);
}

static void events_link_on_dismiss_answer(struct gateway *gateway, struct unpack *body)
{
    struct msg_dismiss_answer msg;
    if (msg_dismiss_answer_decode(&msg, body) == 0)
        admin_rpc_on_dismissed(&gateway->shared.dismissals, &msg);
}

bool events_link_on_message(struct gateway *gateway, enum msg type, struct unpack *body)
{
    switch (type) {
    case MSG_SUBSCRIBED:
        events_link_on_subscribed(gateway, body);
        return true;
    case MSG_EVENT:
        events_link_on_event(gateway, body);
        return true;
    case MSG_EVENT_GAP:
        events_link_on_gap(gateway, body);
        return true;
    case MSG_EVENT_REACHED:
        events_link_on_reached(gateway, body);
        return true;
    case MSG_EVENT_OUTRUN:
        events_link_on_place(gateway, body, subscribers_on_outrun);
        return true;
    case MSG_EVENT_CAUGHT_UP:
        events_link_on_place(gateway, body, subscribers_on_caught_up);
        return true;
    case MSG_EVENT_BEHIND:
        events_link_on_place(gateway, body, subscribers_on_behind);
        return true;
    case MSG_EVENT_DISMISSED:
        events_link_on_place(gateway, body, subscribers_on_dismissed);
        return true;
    case MSG_DISMISS_ANSWER:
        events_link_on_dismiss_answer(gateway, body);
        return true;
    default:
        return false;
    }
}

void events_link_on_batch_end(struct gateway *gateway)
{
    subscribers_on_batch_end(events_link_subscribers(gateway));
}
