/* events_gateway.h - the messages between the events worker and a gateway.
 *
 * Events. An event is a COMMAND_EVENT_PUBLISH that was applied. Its index is that of the entry, its
 * date comes from shm/records/event_dates.h, its topic is the command's key, and its data is the
 * command's value: one JSON text without line breaks, which the worker never parses. Nobody could
 * subscribe to a topic that ends in '*', so the gateway refuses to publish to one; the worker
 * treats it like any other.
 *
 * Transactions. The events of a transaction share its index. Each has an EVENT of its own, and a
 * window may fill up between two of them. So EVENT and SUBSCRIBE carry an exact position
 * (base/model/position.h). All other messages name the last index that is complete.
 *
 * Subscribers. A subscriber has one subscription. The gateway chooses its number, which is never 0
 * and never used twice on one link. SUBSCRIBE names a scope, and in `topic` a list of patterns
 * (base/model/topics.h), which may overlap. The subscriber gets all events that match any of them
 * and come after its beginning, each once and in index order:
 *   - with from_now, everything after what the worker has applied by then; `after` does not count.
 *     An event that anybody publishes after SUBSCRIBED has arrived is certain to come, because it
 *     gets a higher index;
 *   - otherwise everything after `after`: first what is retained, then what follows. `after` may be
 *     ahead of what the worker has applied (it was a read index, or the worker was restarted). Then
 *     nothing is sent up to it.
 * The worker answers with SUBSCRIBED before it sends anything else for this subscriber; its index
 * is the beginning. With an error there is no subscription: E_BUSY, the link has
 * EVENT_SUBSCRIBERS_MAX. EVENT_GAP comes next, at most once, if the worker no longer retains
 * everything after `after`. The events with indexes `from` to `to` (both included) were dropped,
 * and it is unknown whether any of them was of this topic. All later events have indexes above
 * `to`. UNSUBSCRIBE ends a subscription, and may name one that has ended. Events that were in
 * flight still arrive.
 *
 * EVENT lists its recipients: the subscribers of this link that get the event now. Subscribers that
 * are behind get it later, and one message has at most EVENT_RECIPIENTS_MAX. So a link may carry an
 * event more than once, but each subscriber gets it once. The gateway ignores recipients that it
 * has unsubscribed.
 *
 * Live and behind. A subscriber is *live* when it has been sent everything that exists. It is
 * *behind* while it reads retained events: after SUBSCRIBE with `after`, and after its window was
 * full. It is live from SUBSCRIBED (from_now) or EVENT_CAUGHT_UP until EVENT_BEHIND. The index of
 * these messages says up to where it has been sent everything. EVENT_REACHED: all live subscribers
 * have been sent everything up to this index. The worker sends it a few times a second while the
 * index grows.
 *
 * The window of a subscriber. Each EVENT costs each recipient event_cost. The gateway returns this
 * cost with EVENT_CREDIT after it has written the bytes; it waits until a quarter of the window is
 * due. A subscriber gets an EVENT only while it owes less than `window`, so one event may exceed
 * the window, whatever its size. `unpaid` is what it owes at SUBSCRIBE, for events from before the
 * link was lost that still wait in the gateway. A subscriber with a full window is behind. If the
 * worker has to drop from its ring what such a subscriber needs next, EVENT_OUTRUN ends the
 * subscription: everything up to its index has been sent. So no event is ever skipped silently.
 *
 * The window of the link. Each EVENT costs the link event_message_cost. The gateway pays this back,
 * with EVENT_CREDIT for subscriber 0, when it has handled the message, whatever became of the
 * recipients. Each credit wakes the worker, so the gateway sends one at the end of a received batch
 * when EVENT_LINK_CREDIT_BYTES are due. The window has EVENT_LINK_WINDOW_BYTES, and the same rule
 * holds for it. So a gateway that does not read costs no memory; meanwhile its subscribers wait,
 * and may be outrun.
 *
 * Dismissing. DISMISS ends all subscriptions of one token, at all gateways of the node. The worker
 * sends EVENT_DISMISSED for each of them, and then DISMISS_ANSWER to the gateway that asked.
 *
 * After the link was down, the worker knows no subscriber of this gateway, and both windows are
 * empty again. The gateway subscribes each one again, with `after` as the highest position that it
 * knows of: that of SUBSCRIBED, EVENT, EVENT_CAUGHT_UP, EVENT_BEHIND, `to` of EVENT_GAP, and that
 * of EVENT_REACHED while it was live, which spares subscribers of quiet topics a needless gap. If
 * no SUBSCRIBED had arrived, it repeats the first SUBSCRIBE. Index order continues across restarts
 * of the worker without a hole or a repetition.
 */
#ifndef INSI_IPC_EVENTS_GATEWAY_H
#define INSI_IPC_EVENTS_GATEWAY_H

#include "base/bytes.h"
#include "base/limits.h"
#include "base/model/position.h"
#include "base/model/token.h"
#include "ipc/link.h"

#define EVENT_LINK_WINDOW_BYTES (8u << 20)
#define EVENT_LINK_CREDIT_BYTES (EVENT_LINK_WINDOW_BYTES / 8)
#define EVENT_SUBSCRIBERS_MAX (1u << 20) /* per link */
#define EVENT_RECIPIENTS_MAX (1u << 16)  /* per EVENT */
#define EVENT_RECIPIENT_BYTES 8          /* a number in an EVENT's list: little-endian */
#define EVENT_COST_BYTES 128             /* overhead per event, besides topic and data */

#define EVENT_PATTERNS_MAX (LIMIT_TOPICS + LIMIT_TOPICS) /* per SUBSCRIBE: its own, its token's */

/* Returns an event's cost for each recipient: roughly its length as a frame. */
static inline uint64_t event_cost(size_t topic_len, size_t data_len)
{
    return EVENT_COST_BYTES + (uint64_t)topic_len + data_len;
}

/* Names the token that a subscriber came with. token_hash: NULL for the root token. */
static inline uint64_t event_owner(const uint8_t *token_hash)
{
    return token_hash != NULL ? token_hash_number(token_hash) : 0;
}

/* ---- gateway -> events ---- */

struct msg_subscribe {
    uint64_t subscriber;
    struct scope scope;
    struct slice topic;
    bool from_now;
    uint64_t after;
    uint64_t window; /* never 0 */
    uint64_t unpaid;
    uint64_t after_extra; /* events of the index that follows `after` to skip, too */
    uint64_t owner;       /* see event_owner */
};
int msg_subscribe_send(struct link *link, const struct msg_subscribe *msg);
int msg_subscribe_decode(struct msg_subscribe *msg, struct unpack *body);

struct msg_unsubscribe {
    uint64_t subscriber;
};
int msg_unsubscribe_send(struct link *link, const struct msg_unsubscribe *msg);
int msg_unsubscribe_decode(struct msg_unsubscribe *msg, struct unpack *body);

struct msg_event_credit {
    uint64_t subscriber; /* 0: the link */
    uint64_t bytes;      /* an excess clears the debt, and is ignored */
};
int msg_event_credit_send(struct link *link, const struct msg_event_credit *msg);
int msg_event_credit_decode(struct msg_event_credit *msg, struct unpack *body);

struct msg_dismiss {
    uint64_t id, owner;
};
int msg_dismiss_send(struct link *link, const struct msg_dismiss *msg);
int msg_dismiss_decode(struct msg_dismiss *msg, struct unpack *body);

/* ---- events -> gateway ---- */

struct msg_subscribed {
    uint64_t subscriber, index;
    uint64_t error; /* 0 or E_BUSY */
};
int msg_subscribed_send(struct link *link, const struct msg_subscribed *msg);
int msg_subscribed_decode(struct msg_subscribed *msg, struct unpack *body);

struct msg_event {
    uint64_t index;
    uint64_t emitted_ms;      /* its date: ms since 1970 */
    struct slice topic, data; /* borrowed */
    struct slice recipients;  /* at least one; borrowed, see msg_event_recipient */
    uint64_t extra;           /* its place in its index, from 1; 0 for the last or only event */
};
int msg_event_send(struct link *link, const struct msg_event *msg); /* also E_TOO_LARGE */
int msg_event_decode(struct msg_event *msg, struct unpack *body);

/* Returns the position of a subscriber that has got this event. */
static inline struct position msg_event_position(const struct msg_event *msg)
{
    return (struct position){msg->extra > 0 ? msg->index - 1 : msg->index, msg->extra};
}

static inline size_t msg_event_recipient_count(const struct msg_event *msg)
{
    return msg->recipients.len / EVENT_RECIPIENT_BYTES;
}

static inline uint64_t msg_event_recipient(const struct msg_event *msg, size_t number)
{
    return bytes_get_u64((const uint8_t *)msg->recipients.data + number * EVENT_RECIPIENT_BYTES);
}

/* Returns the message's cost for the link's window. */
static inline uint64_t event_message_cost(const struct msg_event *msg)
{
    return event_cost(msg->topic.len, msg->data.len) + msg->recipients.len;
}

struct msg_event_gap {
    uint64_t subscriber;
    uint64_t from, to; /* from <= to */
};
int msg_event_gap_send(struct link *link, const struct msg_event_gap *msg);
int msg_event_gap_decode(struct msg_event_gap *msg, struct unpack *body);

struct msg_event_reached {
    uint64_t index;
};
int msg_event_reached_send(struct link *link, const struct msg_event_reached *msg);
int msg_event_reached_decode(struct msg_event_reached *msg, struct unpack *body);

struct msg_dismiss_answer {
    uint64_t id, count;
};
int msg_dismiss_answer_send(struct link *link, const struct msg_dismiss_answer *msg);
int msg_dismiss_answer_decode(struct msg_dismiss_answer *msg, struct unpack *body);

/* About one subscriber: EVENT_OUTRUN, EVENT_DISMISSED, EVENT_CAUGHT_UP and EVENT_BEHIND. */
struct msg_event_place {
    uint64_t subscriber;
    uint64_t index; /* the subscriber has been sent everything up to this index */
};
int msg_event_outrun_send(struct link *link, const struct msg_event_place *msg);
int msg_event_dismissed_send(struct link *link, const struct msg_event_place *msg);
int msg_event_caught_up_send(struct link *link, const struct msg_event_place *msg);
int msg_event_behind_send(struct link *link, const struct msg_event_place *msg);
int msg_event_place_decode(struct msg_event_place *msg, struct unpack *body);

#endif
