/* subscribers.c - serves all subscribers in turns, and handles the messages of the events
 * worker. */
#include "procs/gateway/streams/subscribers.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/error.h"
#include "base/log.h"

#define SUBSCRIBERS_WINDOW_PARTS 4

/* ---- turns ---- */

static void subscribers_begin_turn(struct subscribers *subscribers)
{
    uint64_t now_ns = subscribers_now(subscribers), ns = BUDGET_TURN_NS;
    if (subscribers->is_unfinished && now_ns - subscribers->paused_ns > ns)
        ns = now_ns - subscribers->paused_ns;
    subscribers->budget = budget_begin(subscribers->timer.timers,
                                       ns < SUBSCRIBERS_TURN_MAX_NS ? ns : SUBSCRIBERS_TURN_MAX_NS);
}

/* The worker may send nothing until it has this credit, so a refusal needs a timer. */
static void subscribers_pay_link(struct subscribers *subscribers)
{
    const struct subscribers_wire *wire = &subscribers->wire;
    int error = wire->credit(wire->arg, 0, subscribers->link_due);
    if (error == 0)
        subscribers->link_due = 0;
    else if (error == E_BUSY)
        subscribers_retry_soon(subscribers);
}

static void subscribers_pump(struct subscribers *subscribers)
{
    struct subscriber *subscriber;
    while ((subscriber = TAILQ_FIRST(&subscribers->touched)) != NULL &&
           budget_allows_item(&subscribers->budget))
        subscriber_pump(subscriber);
    subscribers->is_unfinished = subscriber != NULL;
    if (subscribers->is_unfinished) {
        subscribers->paused_ns = subscribers_now(subscribers);
        timer_set_by(&subscribers->timer, 0);
    }
    if (!subscribers_are_behind(subscribers) && subscribers->link_due >= EVENT_LINK_CREDIT_BYTES)
        subscribers_pay_link(subscribers);
}

/* ---- closing all ---- */

/* call may free its subscriber, but no other one. */
static void subscribers_each(struct subscribers *subscribers,
                             void (*call)(struct subscriber *subscriber))
{
    struct subscriber_list *lists[] = {&subscribers->passing, &subscribers->open};
    for (unsigned i = 0; i < 2; i++) {
        struct subscriber *last = TAILQ_LAST(lists[i], subscriber_list);
        for (struct subscriber *subscriber = TAILQ_FIRST(lists[i]), *next; subscriber != NULL;
             subscriber = next) {
            bool is_last = subscriber == last;
            next = is_last ? NULL : TAILQ_NEXT(subscriber, all);
            call(subscriber);
        }
    }
}

static void subscriber_close_for_restart(struct subscriber *subscriber)
{
    subscriber_close_soon(subscriber, SUBSCRIBER_CODE_RESTART);
}

static void subscribers_log_closed(const struct subscribers *subscribers, unsigned count,
                                   const char *reason)
{
    if (count > 0)
        LOG_INFO(subscribers->wire.is_of_watchers ? "watchers_closed" : "subscribers_closed",
                 LOG_U64("count", count), LOG_STR("reason", reason));
}

/* Subscribers that are not OPEN yet have a deadline of their own. */
void subscribers_cut_off(struct subscribers *subscribers, bool with_stale, const char *reason)
{
    unsigned count = 0;
    for (struct subscriber *subscriber = TAILQ_FIRST(&subscribers->open), *next; subscriber != NULL;
         subscriber = next) {
        next = TAILQ_NEXT(subscriber, all);
        if (subscriber->is_stale && !with_stale)
            continue;
        subscriber_close_for_restart(subscriber);
        count++;
    }
    subscribers_log_closed(subscribers, count, reason);
}

void subscribers_stop(struct subscribers *subscribers)
{
    subscribers->is_stopping = true;
    subscribers_log_closed(subscribers, subscribers->count, "stop");
    subscribers_each(subscribers, subscriber_close_for_restart);
    subscribers_begin_turn(subscribers);
    subscribers_pump(subscribers);
}

unsigned subscribers_count(const struct subscribers *subscribers)
{
    return subscribers->count;
}

/* A quarter of a small window counts like a full write, so that nobody's window fills up just
 * because it is not its turn. */
bool subscribers_are_behind(const struct subscribers *subscribers)
{
    const struct subscriber *first = TAILQ_FIRST(&subscribers->touched);
    if (!subscribers->is_unfinished || first == NULL)
        return false;
    return first->outbox.count >= SUBSCRIBER_WRITE_FRAMES ||
           first->outbox.queued >= SUBSCRIBER_WRITE_BYTES ||
           first->outbox.queued >= first->window / SUBSCRIBERS_WINDOW_PARTS;
}

/* ---- times ---- */

static void subscriber_end_late(struct subscriber *subscriber)
{
    struct subscribers *subscribers = subscriber->subscribers;
    if (subscriber->state == SUBSCRIBER_OPEN)
        return;
    if (subscriber->deadline_ns > subscribers_now(subscribers))
        subscribers_check_by(subscribers, &subscribers->late_ns, subscriber->deadline_ns);
    else if (subscriber->state == SUBSCRIBER_PLACING)
        subscriber_placed(subscriber, E_TIMEOUT);
    else
        subscriber_abort(subscriber);
}

static uint64_t subscribers_ping_due(const struct subscribers *subscribers)
{
    const struct heap_entry *first = heap_first(&subscribers->pings);
    if (first == NULL)
        return TIMER_NEVER;
    return subscribers->ping_interval_ms == subscribers->config->sessions.ping_interval_ms
               ? first->key
               : 0;
}

static void subscribers_ping(struct subscribers *subscribers, uint64_t now_ns)
{
    struct subscriber *subscriber;
    if (subscribers->ping_interval_ms != subscribers->config->sessions.ping_interval_ms) {
        subscribers->ping_interval_ms = subscribers->config->sessions.ping_interval_ms;
        TAILQ_FOREACH (subscriber, &subscribers->open, all)
            subscriber_plan_ping(subscriber);
    }
    while (subscribers_ping_due(subscribers) <= now_ns && budget_allows_item(&subscribers->budget))
        subscriber_ping(heap_first(&subscribers->pings)->item, now_ns);
}

static void subscribers_check_stalls(struct subscribers *subscribers, uint64_t now_ns)
{
    for (struct subscriber *subscriber = TAILQ_FIRST(&subscribers->full), *next; subscriber != NULL;
         subscriber = next) {
        uint64_t taken = subscriber->transport->taken(subscriber);
        next = TAILQ_NEXT(subscriber, full);
        if (taken != subscriber->taken_full) {
            subscriber->taken_full = taken;
            subscriber->full_since_ns = now_ns;
        } else if (now_ns - subscriber->full_since_ns >= SUBSCRIBER_STALL_MS * NS_PER_MS) {
            subscriber_close(subscriber, SUBSCRIBER_CODE_SLOW);
        }
    }
    subscribers->stall_ns = TAILQ_EMPTY(&subscribers->full)
                                ? TIMER_NEVER
                                : now_ns + SUBSCRIBER_STALL_CHECK_MS * NS_PER_MS;
}

static void subscribers_check_apikeys(struct subscribers *subscribers, uint64_t now_ns)
{
    const struct subscribers_wire *wire = &subscribers->wire;
    if (subscribers->apikeys.table.count > 0 &&
        wire->check_apikeys(wire->arg, &subscribers->apikeys))
        subscribers->apikeys_ns = now_ns;
    else
        subscribers->apikeys_ns = subscribers->apikeys.table.count > 0
                                      ? now_ns + APIKEY_REFS_CHECK_MS * NS_PER_MS
                                      : TIMER_NEVER;
}

static void subscribers_close_revoked(struct subscribers *subscribers)
{
    struct apikey_ref *key;
    while ((key = TAILQ_FIRST(&subscribers->apikeys.gone)) != NULL &&
           budget_allows_item(&subscribers->budget))
        subscriber_close_soon(TAILQ_FIRST(&key->subscribers), SUBSCRIBER_CODE_REVOKED);
}

static void subscriber_subscribe_if_not(struct subscriber *subscriber)
{
    if (!subscriber->is_subscribed && subscriber->state != SUBSCRIBER_CLOSING)
        subscriber_subscribe(subscriber);
}

static uint64_t subscribers_due_ns(const struct subscribers *subscribers)
{
    /* Those in line may all have left. Then the next turn finds out that nobody is behind. */
    bool has_work = subscribers->is_unfinished || !TAILQ_EMPTY(&subscribers->touched);
    const uint64_t dues[] = {subscribers->late_ns,
                             subscribers->retry_ns,
                             subscribers->stall_ns,
                             subscribers->apikeys_ns,
                             TAILQ_EMPTY(&subscribers->apikeys.gone) ? TIMER_NEVER : 0,
                             has_work ? 0 : TIMER_NEVER,
                             subscribers_ping_due(subscribers)};
    uint64_t due_ns = TIMER_NEVER;
    for (unsigned i = 0; i < sizeof(dues) / sizeof(dues[0]); i++)
        due_ns = dues[i] < due_ns ? dues[i] : due_ns;
    return due_ns;
}

static void subscribers_on_timer(void *arg)
{
    struct subscribers *subscribers = arg;
    uint64_t now_ns = subscribers_now(subscribers);
    if (subscribers->late_ns <= now_ns) {
        subscribers->late_ns = TIMER_NEVER;
        subscribers_each(subscribers, subscriber_end_late);
    }
    if (subscribers->retry_ns <= now_ns) {
        subscribers->retry_ns = TIMER_NEVER;
        if (subscribers->link_is_up)
            subscribers_each(subscribers, subscriber_subscribe_if_not);
    }
    if (subscribers->stall_ns <= now_ns)
        subscribers_check_stalls(subscribers, now_ns);
    if (subscribers->apikeys_ns <= now_ns)
        subscribers_check_apikeys(subscribers, now_ns);
    subscribers_begin_turn(subscribers);
    subscribers_close_revoked(subscribers);
    subscribers_ping(subscribers, now_ns);
    subscribers_pump(subscribers);
    timer_set(&subscribers->timer, subscribers_due_ns(subscribers));
    if (subscribers->wire.on_turn != NULL)
        subscribers->wire.on_turn(subscribers->wire.arg);
}

void subscribers_on_reload(struct subscribers *subscribers)
{
    timer_set_by(&subscribers->timer, subscribers_ping_due(subscribers));
}

/* ---- life ---- */

struct subscribers *subscribers_new(const struct config *config,
                                    struct subscriber_count *node_count, struct timers *timers,
                                    const struct subscribers_wire *wire)
{
    struct subscribers *subscribers = mem_alloc(sizeof(*subscribers));
    subscribers->config = config;
    subscribers->node_count = node_count;
    subscribers->wire = *wire;
    timer_init(&subscribers->timer, timers, subscribers_on_timer, subscribers);
    subscribers->ping_interval_ms = config->sessions.ping_interval_ms;
    TAILQ_INIT(&subscribers->open);
    TAILQ_INIT(&subscribers->passing);
    TAILQ_INIT(&subscribers->touched);
    TAILQ_INIT(&subscribers->full);
    subscribers->late_ns = subscribers->stall_ns = subscribers->apikeys_ns = subscribers->retry_ns =
        TIMER_NEVER;
    return subscribers;
}

static void subscriber_end(struct subscriber *subscriber)
{
    if (subscriber->transport != NULL)
        subscriber->transport->abort(subscriber);
    subscriber_free(subscriber);
}

void subscribers_free(struct subscribers **subscribers)
{
    if (*subscribers == NULL)
        return;
    subscribers_each(*subscribers, subscriber_end);
    apikey_refs_fini(&(*subscribers)->apikeys);
    timer_clear(&(*subscribers)->timer);
    heap_free(&(*subscribers)->pings);
    free((*subscribers)->places);
    free(*subscribers);
    *subscribers = NULL;
}

/* ---- the link ---- */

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
    subscribers->retry_ns = TIMER_NEVER;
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
        subscriber_update_full(subscriber);
    }
}

void subscribers_on_down(struct subscribers *subscribers)
{
    subscribers->link_is_up = false;
    subscribers_note_down(&subscribers->passing, subscribers->reached);
    subscribers_note_down(&subscribers->open, subscribers->reached);
    timer_set_by(&subscribers->timer,
                 subscribers_due_ns(subscribers)); /* a batch may be cut short */
}

static struct subscriber *subscribers_find(const struct subscribers *subscribers, uint64_t number)
{
    uint64_t place = number & UINT32_MAX;
    if (place >= subscribers->place_capacity)
        return NULL;
    struct subscriber *subscriber = subscribers->places[place].subscriber;
    return subscriber != NULL && subscriber->number == number ? subscriber : NULL;
}

/* Returns NULL also for a subscriber that the gateway has unsubscribed, whose last messages may
 * still arrive. */
static struct subscriber *subscribers_find_subscribed(const struct subscribers *subscribers,
                                                      uint64_t number)
{
    struct subscriber *subscriber = subscribers_find(subscribers, number);
    return subscriber != NULL && subscriber->is_subscribed ? subscriber : NULL;
}

/* ---- subscriptions ---- */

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

/* ---- events ---- */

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

/* If subscribers still wait from an earlier batch, the timer serves them. */
void subscribers_on_batch_end(struct subscribers *subscribers)
{
    if (subscribers->is_unfinished)
        return;
    subscribers_begin_turn(subscribers);
    subscribers_pump(subscribers);
}

/* ---- how far it is ---- */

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
