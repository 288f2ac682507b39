/* feed.c - see feed.h. Sending is in fanout.c. */
#include "procs/events/feed.h"

#include "base/check.h"
#include "base/error.h"
#include "procs/events/fanout.h"

/* ---- positions and states ---- */

/* Returns the position up to which the subscriber has been sent everything. */
static struct position feed_place(const struct feed *feed, const struct feed_subscriber *subscriber)
{
    struct position shared = {0};

    if (subscriber->state == FEED_LIVE)
        shared = feed->live;
    else if (subscriber->state == FEED_READING)
        shared = feed->sweep;
    return position_max(subscriber->position, shared);
}

static struct feed_subscriber_queue *feed_queue(struct feed *feed, enum feed_subscriber_state state)
{
    switch (state) {
    case FEED_READING:
        return &feed->reading;
    case FEED_WAITING:
        return &feed->waiting;
    case FEED_PARKED:
        return &feed->parked;
    default:
        return NULL;
    }
}

static void feed_leave_queue(struct feed *feed, struct feed_subscriber *subscriber)
{
    struct feed_subscriber_queue *queue = feed_queue(feed, subscriber->state);

    if (queue != NULL)
        feed_subscriber_queue_take(queue, subscriber);
}

static void feed_set_state(struct feed *feed, struct feed_subscriber *subscriber,
                           enum feed_subscriber_state state)
{
    feed_leave_queue(feed, subscriber);
    subscriber->state = state;
    struct feed_subscriber_queue *queue = feed_queue(feed, state);
    if (queue != NULL)
        feed_subscriber_queue_add(queue, subscriber);
}

static bool feed_has_window(const struct feed_subscriber *subscriber)
{
    return subscriber->unpaid < subscriber->window;
}

/* Lets a subscriber that is behind read on. It joins the current sweep if that has not passed its
 * position, and otherwise waits for the next one. */
static void feed_read_on(struct feed *feed, struct feed_subscriber *subscriber)
{
    bool may_join =
        feed->reading.count > 0 && !position_is_before(subscriber->position, feed->sweep);

    feed_set_state(feed, subscriber, may_join ? FEED_READING : FEED_WAITING);
}

static void feed_go_live(struct feed *feed, struct feed_subscriber *subscriber)
{
    subscriber->position = position_max(subscriber->position, feed->live);
    feed_set_state(feed, subscriber, FEED_LIVE);
    fanout_tell_place(feed, MSG_EVENT_CAUGHT_UP, subscriber->number, subscriber->position.index);
}

void feed_park(struct feed *feed, struct feed_subscriber *subscriber, const struct ring_event *next)
{
    bool was_live = subscriber->state == FEED_LIVE;

    CHECK(ring_is_ahead(next, feed_place(feed, subscriber)));
    subscriber->position = ring_before(next);
    feed_set_state(feed, subscriber, FEED_PARKED);
    if (was_live)
        fanout_tell_place(feed, MSG_EVENT_BEHIND, subscriber->number, subscriber->position.index);
}

static void feed_remove(struct feed *feed, struct feed_subscriber *subscriber)
{
    feed_leave_queue(feed, subscriber);
    topics_remove(&feed->topics, subscriber);
    feed_subscribers_remove(&feed->subscribers, subscriber);
}

static void feed_outrun(struct feed *feed, struct feed_subscriber *subscriber)
{
    fanout_tell_place(feed, MSG_EVENT_OUTRUN, subscriber->number,
                      feed_place(feed, subscriber).index);
    feed_remove(feed, subscriber);
}

/* ---- start and end ---- */

static void feed_clear(struct feed *feed)
{
    topics_free(&feed->topics);
    feed_subscribers_free(&feed->subscribers);
    feed_subscriber_list_free(&feed->found);
    feed_subscriber_list_free(&feed->getting);
    buf_fini(&feed->recipients);
}

void feed_init(struct feed *feed)
{
    *feed = (struct feed){0};
    prefix_index_init(&feed->topics);
    buf_init(&feed->recipients, (size_t)EVENT_RECIPIENTS_MAX * EVENT_RECIPIENT_BYTES);
}

void feed_begin(struct feed *feed, struct link *link, uint64_t applied_index)
{
    feed_clear(feed);
    feed_init(feed);
    feed->link = link;
    feed->live = position_at(applied_index);
    feed->told_index = applied_index;
}

void feed_end(struct feed *feed)
{
    feed_clear(feed);
    feed_init(feed);
}

/* ---- messages of the gateway ---- */

/* Reports a gap if events after the subscriber's position may have been dropped. */
static void feed_report_gap(struct feed *feed, const struct event_quota *shares,
                            struct feed_subscriber *subscriber)
{
    const uint64_t dropped_index = event_quota_dropped_index(shares, &subscriber->scope);

    if (subscriber->position.index >= dropped_index)
        return;
    const struct msg_event_gap gap = {.subscriber = subscriber->number,
                                      .from = subscriber->position.index + 1,
                                      .to = dropped_index};
    fanout_note(feed, msg_event_gap_send(feed->link, &gap));
    subscriber->position = position_at(dropped_index);
}

static void feed_place_after(struct feed *feed, const struct event_quota *shares,
                             struct feed_subscriber *subscriber)
{
    feed_report_gap(feed, shares, subscriber);
    if (!position_is_before(subscriber->position, feed->live))
        feed_go_live(feed, subscriber);
    else if (feed_has_window(subscriber))
        feed_read_on(feed, subscriber);
    else
        feed_set_state(feed, subscriber, FEED_PARKED);
}

int feed_subscribe(struct feed *feed, const struct event_quota *shares,
                   const struct msg_subscribe *msg, uint64_t applied_index)
{
    struct msg_subscribed answer = {.subscriber = msg->subscriber,
                                    .index = msg->from_now ? applied_index : msg->after};

    if (feed_subscribers_find(&feed->subscribers, msg->subscriber) != NULL)
        return E_INVALID;
    if (feed->subscribers.count >= EVENT_SUBSCRIBERS_MAX)
        answer.error = E_BUSY;
    fanout_note(feed, msg_subscribed_send(feed->link, &answer));
    if (answer.error != 0)
        return 0;
    struct feed_subscriber *subscriber = feed_subscribers_add(&feed->subscribers, msg->subscriber);
    subscriber->state = FEED_LIVE;
    subscriber->position = (struct position){answer.index, msg->from_now ? 0 : msg->after_extra};
    subscriber->owner = msg->owner;
    subscriber->scope = msg->scope;
    subscriber->window = msg->window;
    subscriber->unpaid = msg->unpaid;
    topics_add(&feed->topics, subscriber, &msg->scope, msg->topic);
    if (!msg->from_now)
        feed_place_after(feed, shares, subscriber);
    return 0;
}

void feed_unsubscribe(struct feed *feed, uint64_t number)
{
    struct feed_subscriber *subscriber = feed_subscribers_find(&feed->subscribers, number);

    if (subscriber != NULL)
        feed_remove(feed, subscriber);
}

struct feed_owned {
    struct feed *feed;
    uint64_t owner;
};

static void feed_look_for_owned(struct table_entry *entry, void *arg)
{
    struct feed_subscriber *subscriber = (struct feed_subscriber *)entry;
    const struct feed_owned *owned = arg;

    if (subscriber->owner == owned->owner)
        feed_subscriber_list_push(&owned->feed->found, subscriber);
}

unsigned feed_dismiss(struct feed *feed, uint64_t owner)
{
    feed->found.count = 0;
    table_visit(&feed->subscribers, feed_look_for_owned, &(struct feed_owned){feed, owner});
    for (unsigned i = 0; i < feed->found.count; i++) {
        struct feed_subscriber *subscriber = feed->found.items[i];
        fanout_tell_place(feed, MSG_EVENT_DISMISSED, subscriber->number,
                          feed_place(feed, subscriber).index);
        feed_remove(feed, subscriber);
    }
    return feed->found.count;
}

static void feed_pay(uint64_t *unpaid, uint64_t bytes)
{
    *unpaid -= bytes < *unpaid ? bytes : *unpaid;
}

void feed_credit(struct feed *feed, uint64_t number, uint64_t bytes)
{
    if (number == 0) {
        feed_pay(&feed->unpaid, bytes);
        return;
    }
    struct feed_subscriber *subscriber = feed_subscribers_find(&feed->subscribers, number);
    if (subscriber == NULL)
        return;
    feed_pay(&subscriber->unpaid, bytes);
    if (subscriber->state == FEED_PARKED && feed_has_window(subscriber))
        feed_read_on(feed, subscriber);
}

/* ---- live ---- */

struct feed_run {
    struct feed *feed;
    struct position end; /* later events are not committed yet, or not for a sweep */
    unsigned events;     /* events that may still be read */
    bool is_done;        /* everything up to the end was sent */
};

static unsigned feed_live_count(const struct feed *feed)
{
    return feed->subscribers.count - feed->reading.count - feed->waiting.count - feed->parked.count;
}

static bool feed_may_send_live(const struct feed *feed)
{
    return feed->unpaid < EVENT_LINK_WINDOW_BYTES - FEED_SWEEP_BYTES;
}

bool feed_has_news(const struct feed *feed, uint64_t applied_index)
{
    return feed->link != NULL && !feed->is_broken && feed->live.index < applied_index &&
           feed_may_send_live(feed);
}

static int feed_on_live_event(const struct ring_event *event, void *arg)
{
    struct feed_run *run = arg;
    struct feed *feed = run->feed;

    if (ring_is_ahead(event, run->end))
        return E_CLOSED;
    run->is_done = fanout_send(feed, event, FEED_LIVE, EVENT_LINK_WINDOW_BYTES - FEED_SWEEP_BYTES);
    if (!run->is_done)
        return E_CLOSED;
    feed->live = ring_after(event);
    return 0;
}

int feed_run_live(struct feed *feed, const struct ring *ring, MDB_txn *txn, uint64_t applied_index)
{
    struct feed_run run = {.feed = feed, .end = position_at(applied_index), .is_done = true};
    int error = 0;

    if (!feed_has_news(feed, applied_index))
        return 0;
    if (feed_live_count(feed) > 0)
        error = ring_scan(ring, txn, feed->live, feed_on_live_event, &run);
    if (error == 0 && run.is_done)
        feed->live = position_at(applied_index);
    return error;
}

/* ---- sweeps ---- */

bool feed_has_sweep(const struct feed *feed)
{
    return feed->link != NULL && !feed->is_broken &&
           feed->reading.count + feed->waiting.count > 0 && feed->unpaid < EVENT_LINK_WINDOW_BYTES;
}

static void feed_begin_sweep(struct feed *feed)
{
    feed->sweep = position_at(UINT64_MAX);
    for (struct feed_subscriber *at = feed->waiting.first; at != NULL; at = at->next) {
        if (position_is_before(at->position, feed->sweep))
            feed->sweep = at->position;
        at->state = FEED_READING;
    }
    feed->reading = feed->waiting;
    feed->waiting = (struct feed_subscriber_queue){0};
}

static int feed_on_sweep_event(const struct ring_event *event, void *arg)
{
    struct feed_run *run = arg;
    struct feed *feed = run->feed;

    if (ring_is_ahead(event, run->end))
        return E_CLOSED;
    run->is_done = run->events > 0 && feed->reading.count > 0 &&
                   fanout_send(feed, event, FEED_READING, EVENT_LINK_WINDOW_BYTES);
    if (!run->is_done)
        return E_CLOSED;
    feed->sweep = ring_after(event);
    run->events--;
    return 0;
}

int feed_run_sweep(struct feed *feed, const struct ring *ring, MDB_txn *txn)
{
    struct feed_run run = {
        .feed = feed, .end = feed->live, .events = FEED_SWEEP_EVENTS, .is_done = true};

    if (!feed_has_sweep(feed))
        return 0;
    if (feed->reading.count == 0)
        feed_begin_sweep(feed);
    int error = ring_scan(ring, txn, feed->sweep, feed_on_sweep_event, &run);
    if (error != 0 || !run.is_done)
        return error;
    while (feed->reading.first != NULL)
        feed_go_live(feed, feed->reading.first);
    return 0;
}

/* ---- reached index ---- */

bool feed_has_reached(const struct feed *feed)
{
    return feed->link != NULL && !feed->is_broken && feed->live.index > feed->told_index &&
           feed_live_count(feed) > 0;
}

void feed_tell_reached(struct feed *feed)
{
    const struct msg_event_reached msg = {.index = feed->live.index};

    if (!feed_has_reached(feed))
        return;
    fanout_note(feed, msg_event_reached_send(feed->link, &msg));
    feed->told_index = feed->live.index;
}

/* ---- dropped events ---- */

static bool feed_may_miss(const struct feed *feed, uint64_t index)
{
    return feed->link != NULL && feed->subscribers.count > 0 &&
           (index > feed->live.index || feed_live_count(feed) < feed->subscribers.count);
}

void feed_on_drop(struct feed *feed, const struct ring_event *event)
{
    if (!feed_may_miss(feed, event->index))
        return;
    feed->found.count = 0;
    topics_match(&feed->topics, &event->scope, event->topic, &feed->found);
    for (unsigned i = 0; i < feed->found.count; i++) {
        if (ring_is_ahead(event, feed_place(feed, feed->found.items[i])))
            feed_outrun(feed, feed->found.items[i]);
    }
}

struct feed_lost {
    struct feed *feed;
    const struct event_quota *shares;
};

static void feed_look_for_lost(struct table_entry *entry, void *arg)
{
    struct feed_subscriber *subscriber = (struct feed_subscriber *)entry;
    const struct feed_lost *lost = arg;

    if (feed_place(lost->feed, subscriber).index <
        event_quota_dropped_index(lost->shares, &subscriber->scope))
        feed_subscriber_list_push(&lost->feed->found, subscriber);
}

void feed_on_other_ring(struct feed *feed, const struct event_quota *shares)
{
    struct feed_lost lost = {feed, shares};

    if (feed->link == NULL)
        return;
    feed->found.count = 0;
    table_visit(&feed->subscribers, feed_look_for_lost, &lost);
    for (unsigned i = 0; i < feed->found.count; i++)
        feed_outrun(feed, feed->found.items[i]);
}
