/* subscribers.c - see subscribers.h: all subscribers, their places and their times. */
#include "procs/gateway/streams/subscribers_private.h"

#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/error.h"
#include "base/log.h"
#include "shm/metrics.h"

#define SUBSCRIBERS_FIRST_ROOM 16
#define SUBSCRIBERS_WINDOW_PARTS 4
#define SUBSCRIBERS_LOOK 16 /* subscribers to serve before it looks at the clock again */

uint64_t subscribers_now(const struct subscribers *subscribers)
{
    return subscribers->wire.now_ns(subscribers->wire.arg);
}

void subscribers_begin_turn(struct subscribers *subscribers)
{
    uint64_t now_ns = subscribers_now(subscribers), room_ns = SUBSCRIBERS_TURN_NS;
    if (subscribers->is_unfinished && now_ns - subscribers->rested_ns > room_ns)
        room_ns = now_ns - subscribers->rested_ns;
    subscribers->until_ns =
        now_ns + (room_ns < SUBSCRIBERS_TURN_MAX_NS ? room_ns : SUBSCRIBERS_TURN_MAX_NS);
    subscribers->done = 0;
}

bool subscribers_have_time(struct subscribers *subscribers)
{
    return subscribers->done++ % SUBSCRIBERS_LOOK != 0 ||
           subscribers_now(subscribers) < subscribers->until_ns;
}

void subscribers_look_by(uint64_t *when, uint64_t due_ns)
{
    if (due_ns < *when)
        *when = due_ns;
}

/* ---- places ---------------------------------------------------------------------------------- */

static void subscribers_take_place(struct subscribers *subscribers, struct subscriber *subscriber)
{
    if (subscribers->first_free == subscribers->place_room) {
        unsigned old_room = subscribers->place_room;
        subscribers->places = mem_grow(subscribers->places, &subscribers->place_room,
                                       sizeof(*subscribers->places), SUBSCRIBERS_FIRST_ROOM);
        for (unsigned i = old_room; i < subscribers->place_room; i++)
            subscribers->places[i] = (struct subscriber_place){.next_free = i + 1};
        subscribers->first_free = old_room;
    }
    subscriber->place = subscribers->first_free;
    struct subscriber_place *place = &subscribers->places[subscriber->place];
    subscribers->first_free = place->next_free;
    place->subscriber = subscriber;
}

static void subscribers_free_place(struct subscribers *subscribers, struct subscriber *subscriber)
{
    struct subscriber_place *place = &subscribers->places[subscriber->place];
    place->subscriber = NULL;
    place->next_free = subscribers->first_free;
    subscribers->first_free = subscriber->place;
}

void subscribers_number(struct subscriber *subscriber)
{
    struct subscriber_place *place = &subscriber->subscribers->places[subscriber->place];
    place->uses++;
    CHECK(place->uses > 0);
    subscriber->number = (uint64_t)place->uses << 32 | subscriber->place;
}

struct subscriber *subscribers_find(const struct subscribers *subscribers, uint64_t number)
{
    uint64_t place = number & UINT32_MAX;
    if (place >= subscribers->place_room)
        return NULL;
    struct subscriber *subscriber = subscribers->places[place].subscriber;
    return subscriber != NULL && subscriber->number == number ? subscriber : NULL;
}

/* ---- coming and going ------------------------------------------------------------------------ */

static struct subscriber *subscriber_new(struct subscribers *subscribers,
                                         const struct subscriber_params *params)
{
    struct subscriber *subscriber = mem_alloc(sizeof(*subscriber));
    subscriber->subscribers = subscribers;
    subscriber->scope = params->scope;
    subscriber->topic = mem_copy(params->topic.data, params->topic.len);
    subscriber->topic_len = (uint32_t)params->topic.len;
    subscriber->from_now = params->from_now;
    subscriber->rewinds = params->rewinds;
    subscriber->is_stale = params->is_stale;
    subscriber->ping_ms = params->ping_ms;
    subscriber->position = (struct position){params->after, params->after_extra};
    subscriber->position_end = params->position_end;
    subscriber->window = subscribers->config->sessions.send_buffer_bytes;
    subscriber->deadline_ns = params->deadline_ns;
    subscriber->placed = params->placed;
    subscriber->arg = params->arg;
    if (params->token_hash != NULL) {
        subscriber->key = subscriber_key_take(&subscribers->keys, params->token_hash);
        LIST_INSERT_HEAD(&subscriber->key->subscribers, subscriber, same_key);
    }
    return subscriber;
}

/* Several instances share the gauge of watchers. */
static void subscribers_set_count(struct subscribers *subscribers, unsigned count)
{
    struct metric_gauge *gauge =
        subscribers->wire.is_of_watchers ? &metrics->watchers : &metrics->subscribers;
    metric_set(gauge, metric_get(&gauge->value) + count - subscribers->count);
    subscribers->count = count;
}

int subscriber_begin(struct subscribers *subscribers, const struct subscriber_params *params,
                     struct subscriber **out)
{
    *out = NULL;
    if (subscribers->is_stopping)
        return E_CLOSED;
    if (!subscriber_count_take(subscribers->seats, subscribers->config->sessions.max_connections))
        return E_BUSY;
    struct traffic_seat *seat = NULL;
    if (params->traffic != NULL &&
        !traffic_take_seat(params->traffic, &params->scope, params->most_in_scope, &seat)) {
        subscriber_count_give_back(subscribers->seats);
        return E_QUOTA_EXCEEDED;
    }
    struct subscriber *subscriber = subscriber_new(subscribers, params);
    subscriber->seat = seat;
    subscribers_take_place(subscribers, subscriber);
    TAILQ_INSERT_TAIL(&subscribers->passing, subscriber, all);
    subscribers_set_count(subscribers, subscribers->count + 1);
    subscribers_look_by(&subscribers->late_ns, subscriber->deadline_ns);
    if (subscriber->key != NULL)
        subscribers_look_by(&subscribers->keys_ns,
                            subscribers_now(subscribers) + SUBSCRIBER_KEYS_LOOK_MS * NS_PER_MS);
    subscriber_subscribe(subscriber);
    *out = subscriber;
    return 0;
}

void subscriber_forget_key(struct subscriber *subscriber)
{
    if (subscriber->key == NULL)
        return;
    LIST_REMOVE(subscriber, same_key);
    subscriber_key_release(&subscriber->subscribers->keys, &subscriber->key);
}

void subscriber_free(struct subscriber *subscriber)
{
    struct subscribers *subscribers = subscriber->subscribers;
    bool is_open = subscriber->state == SUBSCRIBER_OPEN;
    TAILQ_REMOVE(is_open ? &subscribers->open : &subscribers->passing, subscriber, all);
    if (subscriber->is_touched)
        TAILQ_REMOVE(&subscribers->touched, subscriber, touched);
    if (subscriber->is_full)
        TAILQ_REMOVE(&subscribers->full, subscriber, full);
    heap_remove(&subscribers->pings, &subscriber->ping_slot);
    outbox_fini(&subscriber->outbox);
    frame_unref(&subscriber->urgent);
    frame_unref(&subscriber->urgent_written);
    subscriber_forget_key(subscriber);
    subscribers_free_place(subscribers, subscriber);
    traffic_give_back(subscriber->seat);
    subscriber_count_give_back(subscribers->seats);
    subscribers_set_count(subscribers, subscribers->count - 1);
    free(subscriber->topic);
    free(subscriber);
}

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

/* ---- times ----------------------------------------------------------------------------------- */

static void subscriber_end_late(struct subscriber *subscriber)
{
    struct subscribers *subscribers = subscriber->subscribers;
    if (subscriber->state == SUBSCRIBER_OPEN)
        return;
    if (subscriber->deadline_ns > subscribers_now(subscribers))
        subscribers_look_by(&subscribers->late_ns, subscriber->deadline_ns);
    else if (subscriber->state == SUBSCRIBER_PLACING)
        subscriber_placed(subscriber, E_TIMEOUT);
    else
        subscriber_abort(subscriber);
}

static uint64_t subscribers_ping_due(const struct subscribers *subscribers)
{
    const struct heap_entry *first = heap_first(&subscribers->pings);
    if (first == NULL)
        return SUBSCRIBERS_NEVER;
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
    while (subscribers_ping_due(subscribers) <= now_ns && subscribers_have_time(subscribers))
        subscriber_ping(heap_first(&subscribers->pings)->item, now_ns);
}

static void subscribers_look_at_stalls(struct subscribers *subscribers, uint64_t now_ns)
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
                                ? SUBSCRIBERS_NEVER
                                : now_ns + SUBSCRIBER_STALL_LOOK_MS * NS_PER_MS;
}

static void subscribers_look_at_keys(struct subscribers *subscribers, uint64_t now_ns)
{
    const struct subscribers_wire *wire = &subscribers->wire;
    if (subscribers->keys.count > 0 && wire->look_at_keys(wire->arg, &subscribers->keys))
        subscribers->keys_ns = now_ns;
    else
        subscribers->keys_ns = subscribers->keys.count > 0
                                   ? now_ns + SUBSCRIBER_KEYS_LOOK_MS * NS_PER_MS
                                   : SUBSCRIBERS_NEVER;
}

static void subscribers_close_revoked(struct subscribers *subscribers)
{
    struct subscriber_key *key;
    while ((key = LIST_FIRST(&subscribers->keys.gone)) != NULL &&
           subscribers_have_time(subscribers))
        subscriber_close_soon(LIST_FIRST(&key->subscribers), SUBSCRIBER_CODE_REVOKED);
}

static void subscriber_subscribe_if_not(struct subscriber *subscriber)
{
    if (!subscriber->is_subscribed && subscriber->state != SUBSCRIBER_CLOSING)
        subscriber_subscribe(subscriber);
}

void subscribers_tick(struct subscribers *subscribers)
{
    uint64_t now_ns = subscribers_now(subscribers);
    if (subscribers->late_ns <= now_ns) {
        subscribers->late_ns = SUBSCRIBERS_NEVER;
        subscribers_each(subscribers, subscriber_end_late);
    }
    if (subscribers->retry_ns <= now_ns) {
        subscribers->retry_ns = SUBSCRIBERS_NEVER;
        if (subscribers->link_is_up)
            subscribers_each(subscribers, subscriber_subscribe_if_not);
    }
    if (subscribers->stall_ns <= now_ns)
        subscribers_look_at_stalls(subscribers, now_ns);
    if (subscribers->keys_ns <= now_ns)
        subscribers_look_at_keys(subscribers, now_ns);
    subscribers_begin_turn(subscribers);
    subscribers_close_revoked(subscribers);
    subscribers_ping(subscribers, now_ns);
    subscribers_pump(subscribers);
}

uint64_t subscribers_due_ns(const struct subscribers *subscribers)
{
    /* Those in line may all have left. Then the next turn finds out that nobody is behind. */
    bool has_work = subscribers->is_unfinished || !TAILQ_EMPTY(&subscribers->touched);
    const uint64_t dues[] = {subscribers->late_ns,
                             subscribers->retry_ns,
                             subscribers->stall_ns,
                             subscribers->keys_ns,
                             LIST_EMPTY(&subscribers->keys.gone) ? SUBSCRIBERS_NEVER : 0,
                             has_work ? 0 : SUBSCRIBERS_NEVER,
                             subscribers_ping_due(subscribers)};
    uint64_t due_ns = SUBSCRIBERS_NEVER;
    for (unsigned i = 0; i < sizeof(dues) / sizeof(dues[0]); i++)
        due_ns = dues[i] < due_ns ? dues[i] : due_ns;
    return due_ns;
}

/* ---- life ------------------------------------------------------------------------------------ */

struct subscribers *subscribers_new(const struct config *config, struct subscriber_count *seats,
                                    const struct subscribers_wire *wire)
{
    struct subscribers *subscribers = mem_alloc(sizeof(*subscribers));
    subscribers->config = config;
    subscribers->seats = seats;
    subscribers->wire = *wire;
    subscribers->ping_interval_ms = config->sessions.ping_interval_ms;
    TAILQ_INIT(&subscribers->open);
    TAILQ_INIT(&subscribers->passing);
    TAILQ_INIT(&subscribers->touched);
    TAILQ_INIT(&subscribers->full);
    subscribers->late_ns = subscribers->stall_ns = subscribers->keys_ns = subscribers->retry_ns =
        SUBSCRIBERS_NEVER;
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
    subscriber_keys_fini(&(*subscribers)->keys);
    heap_free(&(*subscribers)->pings);
    free((*subscribers)->places);
    free(*subscribers);
    *subscribers = NULL;
}
