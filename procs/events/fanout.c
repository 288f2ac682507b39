/* fanout.c - see fanout.h. */
#include "procs/events/fanout.h"

#include "base/check.h"
#include "base/error.h"
#include "base/log.h"

void fanout_note(struct feed *feed, int error)
{
    CHECK(error == 0 || error == E_PEER_DOWN || error == E_BUSY);
    if (error != E_BUSY || feed->is_broken)
        return;
    feed->is_broken = true;
    LOG_ERROR("feed_broken", LOG_U64("subscribers", feed->subscribers.count),
              LOG_U64("queued_bytes", link_queued_bytes(feed->link)));
}

void fanout_tell_place(struct feed *feed, enum msg type, uint64_t number, uint64_t index)
{
    const struct msg_event_place place = {.subscriber = number, .index = index};

    if (type == MSG_EVENT_OUTRUN)
        fanout_note(feed, msg_event_outrun_send(feed->link, &place));
    else if (type == MSG_EVENT_DISMISSED)
        fanout_note(feed, msg_event_dismissed_send(feed->link, &place));
    else if (type == MSG_EVENT_CAUGHT_UP)
        fanout_note(feed, msg_event_caught_up_send(feed->link, &place));
    else
        fanout_note(feed, msg_event_behind_send(feed->link, &place));
}

/* Sends the event to the gathered subscribers. */
static bool fanout_flush(struct feed *feed, const struct ring_event *event, uint64_t window_bytes)
{
    const struct msg_event msg = {.index = event->index,
                                  .extra = ring_after(event).extra,
                                  .emitted_ms = event->emitted_ms,
                                  .topic = event->topic,
                                  .data = event->data,
                                  .recipients = buf_slice(&feed->recipients)};
    uint64_t cost = event_cost(event->topic.len, event->data.len);

    if (feed->getting.count == 0)
        return true;
    if (feed->unpaid >= window_bytes)
        return false;
    int error = msg_event_send(feed->link, &msg);
    fanout_note(feed, error);
    if (error != 0)
        return false;
    for (unsigned i = 0; i < feed->getting.count; i++) {
        feed->getting.items[i]->position = ring_after(event);
        feed->getting.items[i]->unpaid += cost;
    }
    feed->unpaid += event_message_cost(&msg);
    feed->getting.count = 0;
    buf_clear(&feed->recipients);
    return true;
}

static void fanout_gather(struct feed *feed, struct feed_subscriber *subscriber)
{
    uint8_t number[EVENT_RECIPIENT_BYTES];

    bytes_put_u64(number, subscriber->number);
    CHECK(buf_append(&feed->recipients, number, sizeof(number)) == 0);
    feed_subscriber_list_push(&feed->getting, subscriber);
}

bool fanout_send(struct feed *feed, const struct ring_event *event,
                 enum feed_subscriber_state state, uint64_t window_bytes)
{
    bool may_go_on = true;

    feed->found.count = 0;
    feed->getting.count = 0;
    buf_clear(&feed->recipients);
    topics_match(&feed->topics, &event->scope, event->topic, &feed->found);
    for (unsigned i = 0; i < feed->found.count && may_go_on; i++) {
        struct feed_subscriber *subscriber = feed->found.items[i];
        if (subscriber->state != state || !ring_is_ahead(event, subscriber->position))
            continue;
        if (subscriber->unpaid >= subscriber->window) {
            feed_park(feed, subscriber, event);
            continue;
        }
        fanout_gather(feed, subscriber);
        if (feed->getting.count == EVENT_RECIPIENTS_MAX)
            may_go_on = fanout_flush(feed, event, window_bytes);
    }
    return may_go_on && fanout_flush(feed, event, window_bytes);
}
