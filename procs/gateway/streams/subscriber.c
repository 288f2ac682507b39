/* subscriber.c - the life of one subscriber: its place, its subscription, writes, pings, its
 * end. */
#include "procs/gateway/streams/subscriber.h"

#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/error.h"
#include "base/log.h"
#include "base/model/share.h"
#include "shm/pages/metrics.h"

#define SUBSCRIBERS_FIRST_CAPACITY 16
#define SUBSCRIBER_SLOW_LOG_S 60
#define SUBSCRIBER_SHARE_BASE 4096 /* a higher limit has no more spare places than this one */

static struct subscriber_list *subscriber_list_of(struct subscriber *subscriber)
{
    struct subscribers *subscribers = subscriber->subscribers;
    return subscriber->state == SUBSCRIBER_OPEN ? &subscribers->open : &subscribers->passing;
}

static void subscriber_set_state(struct subscriber *subscriber, enum subscriber_state state)
{
    struct subscriber_list *list = subscriber_list_of(subscriber);
    TAILQ_REMOVE(list, subscriber, all);
    heap_remove(&subscriber->subscribers->pings, &subscriber->ping_slot);
    subscriber->state = state;
    list = subscriber_list_of(subscriber);
    TAILQ_INSERT_TAIL(list, subscriber, all);
}

static void subscriber_set_deadline(struct subscriber *subscriber, uint64_t ms)
{
    struct subscribers *subscribers = subscriber->subscribers;
    subscriber->deadline_ns = subscribers_now(subscribers) + ms * NS_PER_MS;
    subscribers_check_by(subscribers, &subscribers->late_ns, subscriber->deadline_ns);
}

/* ---- places and counts ---- */

static void subscribers_take_place(struct subscribers *subscribers, struct subscriber *subscriber)
{
    if (subscribers->first_free == subscribers->place_capacity) {
        unsigned old_capacity = subscribers->place_capacity;
        subscribers->places = mem_grow(subscribers->places, &subscribers->place_capacity,
                                       sizeof(*subscribers->places), SUBSCRIBERS_FIRST_CAPACITY);
        for (unsigned i = old_capacity; i < subscribers->place_capacity; i++)
            subscribers->places[i] = (struct subscriber_place){.next_free = i + 1};
        subscribers->first_free = old_capacity;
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

static void subscribers_number(struct subscriber *subscriber)
{
    struct subscriber_place *place = &subscriber->subscribers->places[subscriber->place];
    place->uses++;
    CHECK(place->uses > 0);
    subscriber->number = (uint64_t)place->uses << 32 | subscriber->place;
}

/* Several instances share the gauge of watchers. */
static void subscribers_set_count(struct subscribers *subscribers, unsigned count)
{
    struct metric_gauge *gauge =
        subscribers->wire.is_of_watchers ? &metrics->watchers : &metrics->subscribers;
    metric_set(gauge, metric_get(&gauge->value) + count - subscribers->count);
    subscribers->count = count;
}

static void subscriber_forget_apikey(struct subscriber *subscriber)
{
    if (subscriber->apikey == NULL)
        return;
    TAILQ_REMOVE(&subscriber->apikey->subscribers, subscriber, same_apikey);
    apikey_ref_release(&subscriber->subscribers->apikeys, &subscriber->apikey);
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
    subscriber_forget_apikey(subscriber);
    subscribers_free_place(subscribers, subscriber);
    traffic_remove_subscriber(subscriber->scope_count);
    if (subscriber->visitor_traffic != NULL)
        traffic_remove_visitor_subscriber(subscriber->visitor_traffic, &subscriber->scope,
                                          subscriber->visitor);
    subscriber_count_give_back(subscribers->node_count);
    subscribers_set_count(subscribers, subscribers->count - 1);
    free(subscriber->topic);
    free(subscriber);
}

/* ---- the subscription ---- */

void subscriber_subscribe(struct subscriber *subscriber)
{
    struct subscribers *subscribers = subscriber->subscribers;
    const struct subscribers_wire *wire = &subscribers->wire;
    const uint8_t *token_hash = subscriber->apikey != NULL ? subscriber->apikey->hash : NULL;
    subscribers_number(subscriber);
    subscriber->outbox.due = 0; /* both sides count again from 0: it owes what still waits here */
    const struct msg_subscribe msg = {.subscriber = subscriber->number,
                                      .scope = subscriber->scope,
                                      .topic = slice_of(subscriber->topic, subscriber->topic_len),
                                      .from_now = subscriber->from_now && !subscriber->is_known,
                                      .after = subscriber->position.index,
                                      .after_extra = subscriber->position.extra,
                                      .window = subscriber->window,
                                      .unpaid = outbox_unpaid(&subscriber->outbox),
                                      .owner = event_owner(token_hash)};
    int error = wire->subscribe(wire->arg, &msg);
    CHECK(error == 0 || error == E_PEER_DOWN || error == E_BUSY);
    subscriber->is_subscribed = error == 0;
    if (error == E_BUSY)
        subscribers_retry_soon(subscribers);
}

/* If the link does not accept this, the worker continues to send events, which the gateway
 * ignores. */
void subscriber_unsubscribe(struct subscriber *subscriber)
{
    const struct subscribers_wire *wire = &subscriber->subscribers->wire;
    if (subscriber->is_subscribed)
        wire->unsubscribe(wire->arg, subscriber->number);
    subscriber->is_subscribed = false;
}

static void subscriber_pay(struct subscriber *subscriber)
{
    const struct subscribers_wire *wire = &subscriber->subscribers->wire;
    if (!subscriber->is_subscribed) {
        subscriber->outbox.due = 0; /* the worker will count again from 0 */
        return;
    }
    uint64_t bytes = outbox_take_credit(&subscriber->outbox, subscriber->window);
    if (bytes > 0 && wire->credit(wire->arg, subscriber->number, bytes) == E_BUSY)
        subscriber->outbox.due += bytes; /* it is sent after the next write */
}

/* ---- slow clients ---- */

static void subscriber_set_full(struct subscriber *subscriber, bool is_full)
{
    struct subscribers *subscribers = subscriber->subscribers;
    if (subscriber->is_full == is_full)
        return;
    subscriber->is_full = is_full;
    if (!is_full) {
        TAILQ_REMOVE(&subscribers->full, subscriber, full);
        return;
    }
    uint64_t now_ns = subscribers_now(subscribers);
    TAILQ_INSERT_TAIL(&subscribers->full, subscriber, full);
    subscriber->full_since_ns = now_ns;
    subscriber->taken_full = subscriber->transport->taken(subscriber);
    subscribers_check_by(subscribers, &subscribers->stall_ns,
                         now_ns + SUBSCRIBER_STALL_CHECK_MS * NS_PER_MS);
}

void subscriber_update_full(struct subscriber *subscriber)
{
    subscriber_set_full(subscriber, subscriber->state == SUBSCRIBER_OPEN &&
                                        outbox_unpaid(&subscriber->outbox) >= subscriber->window);
}

/* ---- writing ---- */

static void subscriber_set_touched(struct subscriber *subscriber, bool is_touched)
{
    if (subscriber->is_touched == is_touched)
        return;
    subscriber->is_touched = is_touched;
    if (is_touched)
        TAILQ_INSERT_TAIL(&subscriber->subscribers->touched, subscriber, touched);
    else
        TAILQ_REMOVE(&subscriber->subscribers->touched, subscriber, touched);
}

void subscriber_add(struct subscriber *subscriber, struct frame *frame)
{
    outbox_add(&subscriber->outbox, frame);
    if (subscriber->state != SUBSCRIBER_OPEN)
        return;
    if (!subscriber->is_writing)
        subscriber_set_touched(subscriber, true);
    subscriber_update_full(subscriber);
}

static unsigned subscriber_put(const struct subscriber *subscriber, const struct frame *frame,
                               struct slice *pieces)
{
    if (subscriber->transport->is_stream) {
        frame_of_stream(frame, pieces);
        return FRAME_STREAM_PIECES;
    }
    pieces[0] = frame_of_websocket(frame);
    return 1;
}

bool subscriber_has_index(const struct subscriber *subscriber)
{
    return subscriber->position.index > 0 || !subscriber->subscribers->wire.is_of_watchers;
}

/* The position includes what waits here, so a ping has it only when the outbox is empty. Nor does
 * it in the middle of an index, because the last complete index would move the client back. */
static struct slice subscriber_ping_bytes(struct subscriber *subscriber)
{
    const struct subscriber_transport *transport = subscriber->transport;
    struct position position = subscriber->position;
    if (subscriber->is_live)
        position = position_max(position, position_at(subscriber->subscribers->reached));
    if (position.index == 0 || position.extra > 0 || !outbox_is_empty(&subscriber->outbox) ||
        transport->ping_at == NULL)
        return transport->ping;
    return transport->ping_at(subscriber, position.index);
}

static void subscriber_write(struct subscriber *subscriber)
{
    struct slice pieces[SUBSCRIBER_WRITE_PIECES];
    struct frame *frames[SUBSCRIBER_WRITE_FRAMES];
    unsigned count = 0;
    if (subscriber->urgent != NULL)
        pieces[count++] = frame_of_websocket(subscriber->urgent);
    subscriber->urgent_written = subscriber->urgent;
    subscriber->urgent = NULL;
    if (subscriber->wants_ping)
        pieces[count++] = subscriber_ping_bytes(subscriber);
    subscriber->wants_ping = false;
    unsigned gathered =
        outbox_gather(&subscriber->outbox, frames, SUBSCRIBER_WRITE_FRAMES, SUBSCRIBER_WRITE_BYTES);
    for (unsigned i = 0; i < gathered; i++)
        count += subscriber_put(subscriber, frames[i], pieces + count);
    if (count == 0)
        return;
    subscriber->is_writing = true;
    subscriber->transport->write(subscriber, pieces, count);
}

void subscriber_pump(struct subscriber *subscriber)
{
    subscriber_set_touched(subscriber, false);
    if (subscriber->is_writing)
        return;
    if (subscriber->state == SUBSCRIBER_OPEN) {
        subscriber_write(subscriber);
    } else if (subscriber->state == SUBSCRIBER_CLOSING && !subscriber->has_sent_goodbye) {
        subscriber->has_sent_goodbye = true;
        subscriber->transport->close(subscriber, subscriber->code);
    }
}

void subscriber_written(struct subscriber *subscriber)
{
    CHECK(subscriber->is_writing);
    subscriber->is_writing = false;
    frame_unref(&subscriber->urgent_written);
    metric_add(subscriber->subscribers->wire.is_of_watchers ? &metrics->watch_frames_delivered_total
                                                            : &metrics->events_delivered_total,
               subscriber->outbox.gathered);
    outbox_written(&subscriber->outbox);
    subscriber_pay(subscriber);
    subscriber_update_full(subscriber);
    /* Others may be in line for their turn. */
    if (subscriber->subscribers->is_unfinished && !outbox_is_empty(&subscriber->outbox))
        subscriber_set_touched(subscriber, true);
    else
        subscriber_pump(subscriber);
}

void subscriber_send_first(struct subscriber *subscriber, struct frame *frame)
{
    frame_unref(&subscriber->urgent);
    subscriber->urgent = frame;
    subscriber_pump(subscriber);
}

/* ---- its life ---- */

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
    subscriber->wants_positions = params->wants_positions;
    subscriber->window = subscribers->config->sessions.send_buffer_bytes;
    subscriber->deadline_ns = params->deadline_ns;
    subscriber->placed = params->placed;
    subscriber->arg = params->arg;
    if (params->token_hash != NULL) {
        subscriber->apikey =
            apikey_ref_take(&subscribers->apikeys, params->token_hash, params->token_deadline_ms);
        TAILQ_INSERT_HEAD(&subscriber->apikey->subscribers, subscriber, same_apikey);
    }
    return subscriber;
}

/* Scopes share the node's places. The spare ones are bounded, because they take their descriptors
 * from HTTP_REQUEST_FDS. */
static bool subscriber_take_seat(const struct subscribers *subscribers,
                                 const struct subscriber_params *params)
{
    const uint64_t limit = subscribers->config->sessions.max_connections;
    const struct share share = share_of(MIN(limit, SUBSCRIBER_SHARE_BASE));
    if (subscriber_count_take(subscribers->node_count, limit))
        return true;
    return params->traffic != NULL &&
           traffic_subscribers(params->traffic, &params->scope) < share.little &&
           subscriber_count_take(subscribers->node_count, limit + share.spare);
}

/* A token without a limit counts, too, because another one of its subject may have one. */
static enum traffic_verdict subscriber_count_visitor(const struct subscriber_params *params)
{
    const bool has_limit = params->most_of_visitor != 0;
    if (params->visitor == 0)
        return TRAFFIC_UNCOUNTED;
    const enum traffic_verdict verdict =
        traffic_add_visitor_subscriber(params->traffic, &params->scope, params->visitor,
                                       has_limit ? params->most_of_visitor : UINT64_MAX);
    if (verdict == TRAFFIC_UNCOUNTED && has_limit)
        metric_add(&metrics->token_uncounted_total, 1);
    return verdict;
}

int subscriber_begin(struct subscribers *subscribers, const struct subscriber_params *params,
                     struct subscriber **out)
{
    *out = NULL;
    if (subscribers->is_stopping)
        return E_CLOSED;
    if (!subscriber_take_seat(subscribers, params))
        return E_BUSY;
    const enum traffic_verdict of_visitor = subscriber_count_visitor(params);
    if (of_visitor == TRAFFIC_REFUSED) {
        subscriber_count_give_back(subscribers->node_count);
        return E_DENIED;
    }
    struct traffic_count *scope_count = NULL;
    if (params->traffic != NULL && !traffic_add_subscriber(params->traffic, &params->scope,
                                                           params->most_in_scope, &scope_count)) {
        if (of_visitor == TRAFFIC_COUNTED)
            traffic_remove_visitor_subscriber(params->traffic, &params->scope, params->visitor);
        subscriber_count_give_back(subscribers->node_count);
        return E_QUOTA_EXCEEDED;
    }
    struct subscriber *subscriber = subscriber_new(subscribers, params);
    subscriber->scope_count = scope_count;
    subscriber->visitor_traffic = of_visitor == TRAFFIC_COUNTED ? params->traffic : NULL;
    subscriber->visitor = params->visitor;
    subscribers_take_place(subscribers, subscriber);
    TAILQ_INSERT_TAIL(&subscribers->passing, subscriber, all);
    subscribers_set_count(subscribers, subscribers->count + 1);
    subscribers_check_by(subscribers, &subscribers->late_ns, subscriber->deadline_ns);
    if (subscriber->apikey != NULL)
        subscribers_check_by(subscribers, &subscribers->apikeys_ns,
                             subscribers_now(subscribers) + APIKEY_REFS_CHECK_MS * NS_PER_MS);
    subscriber_subscribe(subscriber);
    *out = subscriber;
    return 0;
}

void subscriber_placed(struct subscriber *subscriber, int error)
{
    subscriber_placed_fn *placed = subscriber->placed;
    void *arg = subscriber->arg;
    CHECK(subscriber->state == SUBSCRIBER_PLACING);
    if (error != 0) {
        subscriber_unsubscribe(subscriber);
        subscriber_free(subscriber);
    } else {
        subscriber_set_state(subscriber, SUBSCRIBER_OPENING);
        subscriber_set_deadline(subscriber, SUBSCRIBER_GOODBYE_MS);
    }
    placed(arg, error);
}

void subscriber_leave(struct subscriber *subscriber)
{
    CHECK(subscriber->state == SUBSCRIBER_PLACING);
    subscriber_unsubscribe(subscriber);
    subscriber_free(subscriber);
}

void subscriber_open(struct subscriber *subscriber)
{
    if (subscriber->state == SUBSCRIBER_OPENING) {
        subscriber_set_state(subscriber, SUBSCRIBER_OPEN);
        subscriber->pinged_ns = subscriber->checked_ns = subscribers_now(subscriber->subscribers);
        subscriber_plan_ping(subscriber);
        subscriber->taken = subscriber->transport->taken(subscriber);
        subscriber_update_full(subscriber);
    }
    subscriber->is_opened = true;
    subscriber_pump(subscriber);
}

static uint64_t subscriber_goodbye_ms(const struct subscriber *subscriber)
{
    if (subscriber->subscribers->is_stopping)
        return SUBSCRIBER_GOODBYE_STOP_MS;
    return subscriber->code == SUBSCRIBER_CODE_SLOW ? SUBSCRIBER_GOODBYE_SLOW_MS
                                                    : SUBSCRIBER_GOODBYE_MS;
}

/* The subscriber is already closing. If the process is about to end, this shortens its deadline. */
static void subscriber_hurry(struct subscriber *subscriber)
{
    uint64_t last_ns =
        subscribers_now(subscriber->subscribers) + SUBSCRIBER_GOODBYE_STOP_MS * NS_PER_MS;
    if (subscriber->subscribers->is_stopping && subscriber->deadline_ns > last_ns)
        subscriber_set_deadline(subscriber, SUBSCRIBER_GOODBYE_STOP_MS);
}

static void subscriber_log_slow(struct subscribers *subscribers)
{
    subscribers->slow_count++;
    metric_add(subscribers->wire.is_of_watchers ? &metrics->watchers_closed_slow_total
                                                : &metrics->subscribers_closed_slow_total,
               1);
    if (!log_limit_allows(&subscribers->slow_log_limit, subscribers_now(subscribers),
                          SUBSCRIBER_SLOW_LOG_S * NS_PER_S))
        return;
    LOG_WARN(subscribers->wire.is_of_watchers ? "watchers_too_slow" : "subscribers_too_slow",
             LOG_U64("count", subscribers->slow_count));
    subscribers->slow_count = 0;
}

/* Returns true if a goodbye has to be sent. */
static bool subscriber_begin_to_close(struct subscriber *subscriber, unsigned code)
{
    if (subscriber->state == SUBSCRIBER_PLACING) {
        subscriber_placed(subscriber, code == SUBSCRIBER_CODE_REVOKED ? E_SCOPE_GONE : E_CLOSED);
        return false;
    }
    if (subscriber->state == SUBSCRIBER_CLOSING) {
        subscriber_hurry(subscriber);
        return false;
    }
    subscriber->code = code;
    if (code == SUBSCRIBER_CODE_SLOW)
        subscriber_log_slow(subscriber->subscribers);
    subscriber_unsubscribe(subscriber);
    subscriber_forget_apikey(subscriber);
    subscriber_set_full(subscriber, false);
    subscriber_set_state(subscriber, SUBSCRIBER_CLOSING);
    subscriber_set_deadline(subscriber, subscriber_goodbye_ms(subscriber));
    outbox_drop(&subscriber->outbox);
    frame_unref(&subscriber->urgent);
    subscriber->wants_ping = false;
    return subscriber->is_opened;
}

void subscriber_close(struct subscriber *subscriber, unsigned code)
{
    if (subscriber_begin_to_close(subscriber, code))
        subscriber_pump(subscriber);
}

void subscriber_close_soon(struct subscriber *subscriber, unsigned code)
{
    if (!subscriber_begin_to_close(subscriber, code))
        return;
    subscriber_set_touched(subscriber, true);
    timer_set_by(&subscriber->subscribers->timer, 0);
}

void subscriber_goodbye_sent(struct subscriber *subscriber)
{
    subscriber_set_deadline(subscriber, SUBSCRIBER_LINGER_MS);
}

void subscriber_lost(struct subscriber *subscriber)
{
    subscriber_unsubscribe(subscriber);
    subscriber_free(subscriber);
}

void subscriber_take_written(struct subscriber *subscriber, struct outbox *out)
{
    CHECK(subscriber->urgent_written == NULL); /* streams have no control frames */
    outbox_drop(&subscriber->outbox);
    *out = subscriber->outbox;
    subscriber->outbox = (struct outbox){0};
}

void subscriber_abort(struct subscriber *subscriber)
{
    subscriber_unsubscribe(subscriber);
    subscriber->transport->abort(subscriber);
    subscriber_free(subscriber);
}

/* ---- signs of life ---- */

void subscriber_on_input(struct subscriber *subscriber)
{
    subscriber->awaits_sign = false;
}

/* Whether the client has shown no sign of life since the last check. */
static bool subscriber_is_dead(const struct subscriber *subscriber, uint64_t taken)
{
    bool has_taken = taken != subscriber->taken;
    if (subscriber->is_writing && subscriber->was_writing)
        return !has_taken;
    if (subscriber->transport->answers_pings)
        return subscriber->awaits_sign;
    return subscriber->awaits_sign && !has_taken;
}

uint64_t subscriber_ping_interval_ms(const struct subscriber *subscriber)
{
    uint64_t longest_ms = subscriber->subscribers->config->sessions.ping_interval_ms;
    return subscriber->ping_ms != 0 && subscriber->ping_ms < longest_ms ? subscriber->ping_ms
                                                                        : longest_ms;
}

void subscriber_plan_ping(struct subscriber *subscriber)
{
    struct subscribers *subscribers = subscriber->subscribers;
    uint64_t due_ns = subscriber->pinged_ns + subscriber_ping_interval_ms(subscriber) * NS_PER_MS;
    heap_set(&subscribers->pings, subscriber, &subscriber->ping_slot, due_ns);
    timer_set_by(&subscribers->timer, due_ns);
}

/* If bytes wait for the client, taking them is its sign of life. A ping would only queue after
 * them. */
void subscriber_ping(struct subscriber *subscriber, uint64_t now_ns)
{
    uint64_t check_ms = subscriber->subscribers->config->sessions.ping_interval_ms;
    if (now_ns - subscriber->checked_ns >= check_ms * NS_PER_MS) {
        uint64_t taken = subscriber->transport->taken(subscriber);
        if (subscriber_is_dead(subscriber, taken)) {
            subscriber_abort(subscriber);
            return;
        }
        subscriber->taken = taken;
        subscriber->checked_ns = now_ns;
        subscriber->was_writing = subscriber->is_writing;
        subscriber->awaits_sign = !subscriber->is_writing;
    }
    subscriber->pinged_ns = now_ns;
    subscriber_plan_ping(subscriber);
    subscriber->wants_ping = !subscriber->is_writing;
    subscriber_pump(subscriber);
}
