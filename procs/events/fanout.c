/* fanout.c - moves subscribers between their states, and sends each event once per gateway, with
 * the list of the subscribers that get it. */
#include "procs/events/fanout.h"

#include <stdlib.h>

#include "base/bytes.h"
#include "base/check.h"
#include "base/error.h"
#include "base/log.h"
#include "base/model/topics.h"
#include "ipc/link_private.h"

/* ---- subscribers by topic ---- */

#define TOPIC_SUBSCRIBERS_FIRST 2

struct topic { /* a topic or prefix with subscribers */
    struct prefix_entry entry;
    struct fanout_pattern **patterns;
    unsigned count, capacity;
};

static void fanout_end_topic(struct prefix_entry *entry, void *)
{
    free(((struct topic *)entry)->patterns);
}

static void fanout_add_pattern(struct prefix_index *topics, struct fanout_subscriber *subscriber,
                               struct slice text)
{
    struct topic *topic = (struct topic *)prefix_index_get(
        topics, &subscriber->scope, topics_text(text), topics_is_prefix(text), sizeof(*topic));
    struct fanout_pattern *pattern = &subscriber->patterns[subscriber->pattern_count++];

    if (topic->count == topic->capacity)
        topic->patterns = mem_grow(topic->patterns, &topic->capacity, sizeof(topic->patterns[0]),
                                   TOPIC_SUBSCRIBERS_FIRST);
    *pattern = (struct fanout_pattern){subscriber, topic, topic->count};
    topic->patterns[topic->count++] = pattern;
}

/* Leaves out the patterns that others cover, so that an event finds the subscriber only once.
 * Among equal patterns, the last one stays. */
static void fanout_add_patterns(struct prefix_index *topics, struct fanout_subscriber *subscriber,
                                struct slice list)
{
    for (struct slice later = list, pattern; topics_next(&later, &pattern);) {
        bool is_covered = topics_any_covers(later, pattern);
        for (struct slice all = list, other; !is_covered && topics_next(&all, &other);)
            is_covered = topics_covers(other, pattern) && !slice_equal(other, pattern);
        if (!is_covered)
            fanout_add_pattern(topics, subscriber, pattern);
    }
}

static void fanout_remove_pattern(struct prefix_index *topics, const struct fanout_pattern *pattern)
{
    struct topic *topic = pattern->topic;
    struct fanout_pattern *last = topic->patterns[--topic->count];

    topic->patterns[pattern->slot] = last;
    last->slot = pattern->slot;
    if (topic->count > 0)
        return;
    free(topic->patterns);
    prefix_index_remove(topics, &topic->entry);
}

static void fanout_collect_topic(struct prefix_entry *entry, void *found)
{
    const struct topic *topic = (const struct topic *)entry;

    for (unsigned i = 0; i < topic->count; i++)
        fanout_subscriber_list_push(found, topic->patterns[i]->subscriber);
}

/* ---- positions and states ---- */

void fanout_check_send(struct fanout *fanout, int error)
{
    CHECK(error == 0 || error == E_PEER_DOWN || error == E_BUSY);
    if (error != E_BUSY || fanout->is_broken)
        return;
    fanout->is_broken = true;
    LOG_ERROR("feed_broken", LOG_U64("subscribers", fanout->subscribers.count),
              LOG_U64("queued_bytes", link_queued_bytes(fanout->link)));
}

/* Sends EVENT_OUTRUN, EVENT_DISMISSED, EVENT_CAUGHT_UP or EVENT_BEHIND. */
static void fanout_send_place(struct fanout *fanout, enum msg type, uint64_t number, uint64_t index)
{
    const struct msg_event_place place = {.subscriber = number, .index = index};

    if (type == MSG_EVENT_OUTRUN)
        fanout_check_send(fanout, msg_event_outrun_send(fanout->link, &place));
    else if (type == MSG_EVENT_DISMISSED)
        fanout_check_send(fanout, msg_event_dismissed_send(fanout->link, &place));
    else if (type == MSG_EVENT_CAUGHT_UP)
        fanout_check_send(fanout, msg_event_caught_up_send(fanout->link, &place));
    else
        fanout_check_send(fanout, msg_event_behind_send(fanout->link, &place));
}

/* Returns the position up to which the subscriber has been sent everything. */
static struct position fanout_place(const struct fanout *fanout,
                                    const struct fanout_subscriber *subscriber)
{
    struct position shared = {0};

    if (subscriber->state == FANOUT_LIVE)
        shared = fanout->live;
    else if (subscriber->state == FANOUT_READING)
        shared = fanout->sweep;
    return position_max(subscriber->position, shared);
}

static struct fanout_subscriber_queue *fanout_queue(struct fanout *fanout,
                                                    enum fanout_subscriber_state state)
{
    switch (state) {
    case FANOUT_READING:
        return &fanout->reading;
    case FANOUT_WAITING:
        return &fanout->waiting;
    case FANOUT_PARKED:
        return &fanout->parked;
    default:
        return NULL;
    }
}

static void fanout_leave_queue(struct fanout *fanout, struct fanout_subscriber *subscriber)
{
    struct fanout_subscriber_queue *queue = fanout_queue(fanout, subscriber->state);

    if (queue != NULL)
        fanout_subscriber_queue_take(queue, subscriber);
}

static void fanout_set_state(struct fanout *fanout, struct fanout_subscriber *subscriber,
                             enum fanout_subscriber_state state)
{
    fanout_leave_queue(fanout, subscriber);
    subscriber->state = state;
    struct fanout_subscriber_queue *queue = fanout_queue(fanout, state);
    if (queue != NULL)
        fanout_subscriber_queue_add(queue, subscriber);
}

static bool fanout_has_window(const struct fanout_subscriber *subscriber)
{
    return subscriber->unpaid < subscriber->window;
}

/* Adds a subscriber that is behind to the current sweep, if that has not passed its position.
 * Otherwise the subscriber waits for the next sweep. */
static void fanout_join_sweep(struct fanout *fanout, struct fanout_subscriber *subscriber)
{
    bool may_join =
        fanout->reading.count > 0 && !position_is_before(subscriber->position, fanout->sweep);

    fanout_set_state(fanout, subscriber, may_join ? FANOUT_READING : FANOUT_WAITING);
}

static void fanout_go_live(struct fanout *fanout, struct fanout_subscriber *subscriber)
{
    subscriber->position = position_max(subscriber->position, fanout->live);
    fanout_set_state(fanout, subscriber, FANOUT_LIVE);
    fanout_send_place(fanout, MSG_EVENT_CAUGHT_UP, subscriber->number, subscriber->position.index);
}

/* Parks a subscriber that has no window for the next event that it must get. */
static void fanout_park(struct fanout *fanout, struct fanout_subscriber *subscriber,
                        const struct ring_event *next)
{
    bool was_live = subscriber->state == FANOUT_LIVE;

    CHECK(ring_is_ahead(next, fanout_place(fanout, subscriber)));
    subscriber->position = ring_before(next);
    fanout_set_state(fanout, subscriber, FANOUT_PARKED);
    if (was_live)
        fanout_send_place(fanout, MSG_EVENT_BEHIND, subscriber->number, subscriber->position.index);
}

static void fanout_remove(struct fanout *fanout, struct fanout_subscriber *subscriber)
{
    fanout_leave_queue(fanout, subscriber);
    for (unsigned i = 0; i < subscriber->pattern_count; i++)
        fanout_remove_pattern(&fanout->topics, &subscriber->patterns[i]);
    fanout_subscribers_remove(&fanout->subscribers, subscriber);
}

static void fanout_outrun(struct fanout *fanout, struct fanout_subscriber *subscriber)
{
    fanout_send_place(fanout, MSG_EVENT_OUTRUN, subscriber->number,
                      fanout_place(fanout, subscriber).index);
    fanout_remove(fanout, subscriber);
}

/* ---- start and end ---- */

static void fanout_clear(struct fanout *fanout)
{
    prefix_index_fini(&fanout->topics, fanout_end_topic);
    fanout_subscribers_free(&fanout->subscribers);
    fanout_subscriber_list_free(&fanout->found);
    fanout_subscriber_list_free(&fanout->getting);
    buf_fini(&fanout->recipients);
}

void fanout_init(struct fanout *fanout)
{
    *fanout = (struct fanout){0};
    prefix_index_init(&fanout->topics);
    buf_init(&fanout->recipients, (size_t)EVENT_RECIPIENTS_MAX * EVENT_RECIPIENT_BYTES);
}

void fanout_begin(struct fanout *fanout, struct link *link, uint64_t applied_index)
{
    fanout_clear(fanout);
    fanout_init(fanout);
    fanout->link = link;
    fanout->live = position_at(applied_index);
    fanout->reached_index = applied_index;
}

void fanout_end(struct fanout *fanout)
{
    fanout_clear(fanout);
    fanout_init(fanout);
}

/* ---- messages of the gateway ---- */

/* Reports a gap if events after the subscriber's position may have been dropped. */
static void fanout_report_gap(struct fanout *fanout, const struct event_quota *quotas,
                              struct fanout_subscriber *subscriber)
{
    const uint64_t dropped_index = event_quota_dropped_index(quotas, &subscriber->scope);

    if (subscriber->position.index >= dropped_index)
        return;
    const struct msg_event_gap gap = {.subscriber = subscriber->number,
                                      .from = subscriber->position.index + 1,
                                      .to = dropped_index};
    fanout_check_send(fanout, msg_event_gap_send(fanout->link, &gap));
    subscriber->position = position_at(dropped_index);
}

static void fanout_place_after(struct fanout *fanout, const struct event_quota *quotas,
                               struct fanout_subscriber *subscriber)
{
    fanout_report_gap(fanout, quotas, subscriber);
    if (!position_is_before(subscriber->position, fanout->live))
        fanout_go_live(fanout, subscriber);
    else if (fanout_has_window(subscriber))
        fanout_join_sweep(fanout, subscriber);
    else
        fanout_set_state(fanout, subscriber, FANOUT_PARKED);
}

int fanout_subscribe(struct fanout *fanout, const struct event_quota *quotas,
                     const struct msg_subscribe *msg, uint64_t applied_index)
{
    struct msg_subscribed answer = {.subscriber = msg->subscriber,
                                    .index = msg->from_now ? applied_index : msg->after};

    if (fanout_subscribers_find(&fanout->subscribers, msg->subscriber) != NULL)
        return E_INVALID;
    if (fanout->subscribers.count >= EVENT_SUBSCRIBERS_MAX)
        answer.error = E_BUSY;
    fanout_check_send(fanout, msg_subscribed_send(fanout->link, &answer));
    if (answer.error != 0)
        return 0;
    struct fanout_subscriber *subscriber =
        fanout_subscribers_add(&fanout->subscribers, msg->subscriber, topics_count(msg->topic));
    subscriber->state = FANOUT_LIVE;
    subscriber->position = (struct position){answer.index, msg->from_now ? 0 : msg->after_extra};
    subscriber->owner = msg->owner;
    subscriber->scope = msg->scope;
    subscriber->window = msg->window;
    subscriber->unpaid = msg->unpaid;
    fanout_add_patterns(&fanout->topics, subscriber, msg->topic);
    if (!msg->from_now)
        fanout_place_after(fanout, quotas, subscriber);
    return 0;
}

void fanout_unsubscribe(struct fanout *fanout, uint64_t number)
{
    struct fanout_subscriber *subscriber = fanout_subscribers_find(&fanout->subscribers, number);

    if (subscriber != NULL)
        fanout_remove(fanout, subscriber);
}

struct fanout_owned {
    struct fanout *fanout;
    uint64_t owner;
};

static void fanout_collect_owned(struct table_entry *entry, void *arg)
{
    struct fanout_subscriber *subscriber = (struct fanout_subscriber *)entry;
    const struct fanout_owned *owned = arg;

    if (subscriber->owner == owned->owner)
        fanout_subscriber_list_push(&owned->fanout->found, subscriber);
}

unsigned fanout_dismiss(struct fanout *fanout, uint64_t owner)
{
    fanout->found.count = 0;
    table_visit(&fanout->subscribers, fanout_collect_owned, &(struct fanout_owned){fanout, owner});
    for (unsigned i = 0; i < fanout->found.count; i++) {
        struct fanout_subscriber *subscriber = fanout->found.items[i];
        fanout_send_place(fanout, MSG_EVENT_DISMISSED, subscriber->number,
                          fanout_place(fanout, subscriber).index);
        fanout_remove(fanout, subscriber);
    }
    return fanout->found.count;
}

static void fanout_pay(uint64_t *unpaid, uint64_t bytes)
{
    *unpaid -= bytes < *unpaid ? bytes : *unpaid;
}

void fanout_credit(struct fanout *fanout, uint64_t number, uint64_t bytes)
{
    if (number == 0) {
        fanout_pay(&fanout->unpaid, bytes);
        return;
    }
    struct fanout_subscriber *subscriber = fanout_subscribers_find(&fanout->subscribers, number);
    if (subscriber == NULL)
        return;
    fanout_pay(&subscriber->unpaid, bytes);
    if (subscriber->state == FANOUT_PARKED && fanout_has_window(subscriber))
        fanout_join_sweep(fanout, subscriber);
}

/* ---- live ---- */

/* Sends the event to the gathered subscribers. */
static bool fanout_flush(struct fanout *fanout, const struct ring_event *event,
                         uint64_t window_bytes)
{
    const struct msg_event msg = {.index = event->index,
                                  .extra = ring_after(event).extra,
                                  .emitted_ms = event->emitted_ms,
                                  .topic = event->topic,
                                  .data = event->data,
                                  .recipients = buf_slice(&fanout->recipients)};
    uint64_t cost = event_cost(event->topic.len, event->data.len);

    if (fanout->getting.count == 0)
        return true;
    if (fanout->unpaid >= window_bytes)
        return false;
    int error = msg_event_send(fanout->link, &msg);
    fanout_check_send(fanout, error);
    if (error != 0)
        return false;
    for (unsigned i = 0; i < fanout->getting.count; i++) {
        fanout->getting.items[i]->position = ring_after(event);
        fanout->getting.items[i]->unpaid += cost;
    }
    fanout->unpaid += event_message_cost(&msg);
    fanout->getting.count = 0;
    buf_clear(&fanout->recipients);
    return true;
}

static void fanout_gather(struct fanout *fanout, struct fanout_subscriber *subscriber)
{
    uint8_t number[EVENT_RECIPIENT_BYTES];

    bytes_put_u64(number, subscriber->number);
    CHECK(buf_append(&fanout->recipients, number, sizeof(number)) == 0);
    fanout_subscriber_list_push(&fanout->getting, subscriber);
}

/* Sends the event to all matching subscribers in this state that have not received it yet, and
 * parks those without window. Returns false if the link has no window (window_bytes are unpaid) or
 * accepts no more; call it again with the same event for the rest. */
static bool fanout_send(struct fanout *fanout, const struct ring_event *event,
                        enum fanout_subscriber_state state, uint64_t window_bytes)
{
    bool may_continue = true;

    fanout->found.count = 0;
    fanout->getting.count = 0;
    buf_clear(&fanout->recipients);
    prefix_index_match(&fanout->topics, &event->scope, event->topic, fanout_collect_topic,
                       &fanout->found);
    for (unsigned i = 0; i < fanout->found.count && may_continue; i++) {
        struct fanout_subscriber *subscriber = fanout->found.items[i];
        if (subscriber->state != state || !ring_is_ahead(event, subscriber->position))
            continue;
        if (subscriber->unpaid >= subscriber->window) {
            fanout_park(fanout, subscriber, event);
            continue;
        }
        fanout_gather(fanout, subscriber);
        if (fanout->getting.count == EVENT_RECIPIENTS_MAX)
            may_continue = fanout_flush(fanout, event, window_bytes);
    }
    return may_continue && fanout_flush(fanout, event, window_bytes);
}

struct fanout_run {
    struct fanout *fanout;
    struct position end; /* where the run stops */
    unsigned events;     /* events that may still be read */
    bool is_done;        /* everything up to the end was sent */
};

static unsigned fanout_live_count(const struct fanout *fanout)
{
    return fanout->subscribers.count - fanout->reading.count - fanout->waiting.count -
           fanout->parked.count;
}

static bool fanout_may_send_live(const struct fanout *fanout)
{
    return fanout->unpaid < EVENT_LINK_WINDOW_BYTES - FANOUT_SWEEP_BYTES;
}

bool fanout_has_unsent(const struct fanout *fanout, uint64_t applied_index)
{
    return fanout->link != NULL && !fanout->is_broken && fanout->live.index < applied_index &&
           fanout_may_send_live(fanout);
}

static int fanout_on_live_event(const struct ring_event *event, void *arg)
{
    struct fanout_run *run = arg;
    struct fanout *fanout = run->fanout;

    if (ring_is_ahead(event, run->end))
        return E_CLOSED;
    run->is_done =
        fanout_send(fanout, event, FANOUT_LIVE, EVENT_LINK_WINDOW_BYTES - FANOUT_SWEEP_BYTES);
    if (!run->is_done)
        return E_CLOSED;
    fanout->live = ring_after(event);
    return 0;
}

int fanout_run_live(struct fanout *fanout, const struct ring *ring, MDB_txn *txn,
                    uint64_t applied_index)
{
    struct fanout_run run = {.fanout = fanout, .end = position_at(applied_index), .is_done = true};
    int error = 0;

    if (!fanout_has_unsent(fanout, applied_index))
        return 0;
    if (fanout_live_count(fanout) > 0)
        error = ring_scan(ring, txn, fanout->live, fanout_on_live_event, &run);
    if (error == 0 && run.is_done)
        fanout->live = position_at(applied_index);
    return error;
}

/* ---- sweeps ---- */

bool fanout_has_sweep(const struct fanout *fanout)
{
    return fanout->link != NULL && !fanout->is_broken &&
           fanout->reading.count + fanout->waiting.count > 0 &&
           fanout->unpaid < EVENT_LINK_WINDOW_BYTES;
}

static void fanout_begin_sweep(struct fanout *fanout)
{
    fanout->sweep = position_at(UINT64_MAX);
    while (fanout->waiting.count > 0) {
        struct fanout_subscriber *subscriber = LIST_FIRST(&fanout->waiting.list);
        if (position_is_before(subscriber->position, fanout->sweep))
            fanout->sweep = subscriber->position;
        fanout_set_state(fanout, subscriber, FANOUT_READING);
    }
}

static int fanout_on_sweep_event(const struct ring_event *event, void *arg)
{
    struct fanout_run *run = arg;
    struct fanout *fanout = run->fanout;

    if (ring_is_ahead(event, run->end))
        return E_CLOSED;
    run->is_done = run->events > 0 && fanout->reading.count > 0 &&
                   fanout_send(fanout, event, FANOUT_READING, EVENT_LINK_WINDOW_BYTES);
    if (!run->is_done)
        return E_CLOSED;
    fanout->sweep = ring_after(event);
    run->events--;
    return 0;
}

int fanout_run_sweep(struct fanout *fanout, const struct ring *ring, MDB_txn *txn)
{
    struct fanout_run run = {
        .fanout = fanout, .end = fanout->live, .events = FANOUT_SWEEP_EVENTS, .is_done = true};

    if (!fanout_has_sweep(fanout))
        return 0;
    if (fanout->reading.count == 0)
        fanout_begin_sweep(fanout);
    int error = ring_scan(ring, txn, fanout->sweep, fanout_on_sweep_event, &run);
    if (error != 0 || !run.is_done)
        return error;
    while (fanout->reading.count > 0)
        fanout_go_live(fanout, LIST_FIRST(&fanout->reading.list));
    return 0;
}

/* ---- reached index ---- */

bool fanout_has_reached(const struct fanout *fanout)
{
    return fanout->link != NULL && !fanout->is_broken &&
           fanout->live.index > fanout->reached_index && fanout_live_count(fanout) > 0;
}

void fanout_send_reached(struct fanout *fanout)
{
    const struct msg_event_reached msg = {.index = fanout->live.index};

    if (!fanout_has_reached(fanout))
        return;
    fanout_check_send(fanout, msg_event_reached_send(fanout->link, &msg));
    fanout->reached_index = fanout->live.index;
}

/* ---- dropped events ---- */

static bool fanout_may_miss(const struct fanout *fanout, uint64_t index)
{
    return fanout->link != NULL && fanout->subscribers.count > 0 &&
           (index > fanout->live.index || fanout_live_count(fanout) < fanout->subscribers.count);
}

void fanout_on_drop(struct fanout *fanout, const struct ring_event *event)
{
    if (!fanout_may_miss(fanout, event->index))
        return;
    fanout->found.count = 0;
    prefix_index_match(&fanout->topics, &event->scope, event->topic, fanout_collect_topic,
                       &fanout->found);
    for (unsigned i = 0; i < fanout->found.count; i++) {
        if (ring_is_ahead(event, fanout_place(fanout, fanout->found.items[i])))
            fanout_outrun(fanout, fanout->found.items[i]);
    }
}

struct fanout_lost {
    struct fanout *fanout;
    const struct event_quota *quotas;
};

static void fanout_collect_lost(struct table_entry *entry, void *arg)
{
    struct fanout_subscriber *subscriber = (struct fanout_subscriber *)entry;
    const struct fanout_lost *lost = arg;

    if (fanout_place(lost->fanout, subscriber).index <
        event_quota_dropped_index(lost->quotas, &subscriber->scope))
        fanout_subscriber_list_push(&lost->fanout->found, subscriber);
}

void fanout_on_other_ring(struct fanout *fanout, const struct event_quota *quotas)
{
    struct fanout_lost lost = {fanout, quotas};

    if (fanout->link == NULL)
        return;
    fanout->found.count = 0;
    table_visit(&fanout->subscribers, fanout_collect_lost, &lost);
    for (unsigned i = 0; i < fanout->found.count; i++)
        fanout_outrun(fanout, fanout->found.items[i]);
}
