/* events.c - see events.h. */
#include "procs/events/events.h"

#include "base/error.h"
#include "procs/events/fanout.h"
#include "procs/worker/usage.h"

void events_init(struct events *events)
{
    *events = (struct events){0};
    for (unsigned i = 0; i < LIMIT_GATEWAYS; i++)
        feed_init(&events->feeds[i]);
}

void events_free(struct events *events)
{
    event_quota_free(&events->shares);
    deleted_scopes_free(&events->deleted_scopes);
    for (unsigned i = 0; i < LIMIT_GATEWAYS; i++)
        feed_end(&events->feeds[i]);
}

void events_configured(void *arg, const struct config *config)
{
    struct events *events = arg;

    events->retention_bytes = config->events.retention_bytes;
    events->is_shrinking = events->ring.bytes > events->retention_bytes;
}

/* ---- loading and storing ---- */

int events_load(void *arg, const struct map *map, MDB_txn *txn)
{
    struct events *events = arg;

    deleted_scopes_free(&events->deleted_scopes);
    events->purge_after = position_at(0);
    int error = deleted_scopes_load(&events->deleted_scopes, map, txn, purge_remove, events);
    if (error == 0)
        error = ring_load(&events->ring, map, txn);
    if (error == 0)
        error = event_quota_load(&events->shares, map, txn, &events->ring);
    events->is_shrinking = events->ring.bytes > events->retention_bytes;
    for (unsigned i = 0; error == 0 && i < LIMIT_GATEWAYS; i++)
        feed_on_other_ring(&events->feeds[i], &events->shares);
    return error;
}

int events_rewind(void *arg, const struct map *map, MDB_txn *txn)
{
    struct events *events = arg;

    return ring_load(&events->ring, map, txn);
}

static int events_tell_feeds(const struct ring_event *event, void *arg)
{
    struct events *events = arg;

    for (unsigned i = 0; i < LIMIT_GATEWAYS; i++)
        feed_on_drop(&events->feeds[i], event);
    return 0;
}

static int events_on_drop(const struct ring_event *event, void *arg)
{
    struct events *events = arg;

    event_quota_on_remove(&events->shares, event);
    return events_tell_feeds(event, events);
}

/* Keeps the events of this transaction, because live subscribers must get them first. */
static int events_drop(struct events *events, const struct map *map, MDB_txn *txn)
{
    uint64_t limit_bytes;
    int error = retention_of(&events->retention, map, txn, &events->ring, events->retention_bytes,
                             &limit_bytes);
    if (error == 0)
        error = ring_drop(&events->ring, txn, limit_bytes, map_applied_index(map), EVENTS_DROP_STEP,
                          events_on_drop, events);
    if (events->ring.bytes <= limit_bytes)
        events->is_shrinking = false;
    return error;
}

static int events_purge(struct events *events, MDB_txn *txn)
{
    unsigned removed;

    if (events->deleted_scopes.pending_count == 0)
        return 0;
    const struct deleted_scope first = events->deleted_scopes.pending[0];
    int error =
        deleted_scopes_purge(&events->deleted_scopes, txn, &first.scope, first.steps, &removed);
    bool is_done =
        events->deleted_scopes.pending_count == 0 ||
        memcmp(&events->deleted_scopes.pending[0].scope, &first.scope, sizeof(first.scope)) != 0;
    if (error != 0 || !is_done)
        return error;
    events->purge_after = position_at(0);
    return event_quota_forget(&events->shares, txn, &first.scope);
}

int events_store(void *arg, const struct map *map, MDB_txn *txn)
{
    struct events *events = arg;

    int error = event_quota_trim(&events->shares, txn, events_tell_feeds, events);
    if (error == 0)
        error = events_drop(events, map, txn);
    if (error == 0)
        error = events_purge(events, txn);
    if (error == 0)
        error = event_quota_store(&events->shares, txn);
    return error != 0 ? error : ring_store(&events->ring, map, txn);
}

bool events_have_housework(const struct events *events)
{
    return events->deleted_scopes.pending_count > 0 || events->is_shrinking ||
           event_quota_have_work(&events->shares);
}

/* ---- applying ---- */

static int events_publish(struct events *events, const struct worker_turn *turn,
                          const struct command *command, struct worker_result *result)
{
    struct ring_event event = {.index = turn->index,
                               .scope = command->scope,
                               .topic = command->key,
                               .data = command->value};

    int error = deleted_scopes_admit(&events->deleted_scopes, turn, command, result);
    if (error != 0 || result->error != 0)
        return error;
    /* The later events of a transaction bring no date, so they get that of the first. */
    uint64_t date_ms = turn->index == events->ring.appended_index ? 0 : command->created_ms;
    event.emitted_ms = event_dates_next(&events->ring.dates, turn->index, turn->stamp_ms, date_ms);
    return ring_append(&events->ring, turn->txn, &event);
}

int events_apply(void *arg, const struct worker_turn *turn, struct command *command,
                 struct worker_result *result)
{
    struct events *events = arg;

    switch (command->operation) {
    case COMMAND_EVENT_PUBLISH:
    case COMMAND_EVENT_PUBLISH_AT:
        return events_publish(events, turn, command, result);
    case COMMAND_QUOTA_SET: /* storage refuses the transaction if the scope is deleted */
        event_quota_on_limit(&events->shares, &command->scope);
        return usage_set_limits(turn, command, result);
    case COMMAND_SCOPE_PURGE: /* the first step marks the scope as deleted */
        return deleted_scopes_add(&events->deleted_scopes, turn->txn, &command->scope, turn->index,
                                  turn->stamp_ms);
    default:
        result->error = E_BAD_COMMAND;
        return 0;
    }
}

/* ---- gateways ---- */

static void events_on_subscribe(struct events *events, struct feed *feed, struct unpack *body,
                                uint64_t applied_index)
{
    struct msg_subscribe msg;

    if (msg_subscribe_decode(&msg, body) == 0 &&
        feed_subscribe(feed, &events->shares, &msg, applied_index) != 0)
        unpack_refuse(body);
}

static void events_on_dismiss(struct events *events, struct feed *feed, struct unpack *body)
{
    struct msg_dismiss msg;

    if (msg_dismiss_decode(&msg, body) != 0)
        return;
    struct msg_dismiss_answer answer = {.id = msg.id};
    for (unsigned i = 0; i < LIMIT_GATEWAYS; i++)
        answer.count += feed_dismiss(&events->feeds[i], msg.owner);
    fanout_note(feed, msg_dismiss_answer_send(feed->link, &answer));
}

void events_on_message(struct events *events, unsigned gateway, enum msg type, struct unpack *body,
                       uint64_t applied_index)
{
    struct feed *feed = &events->feeds[gateway];
    struct msg_unsubscribe unsubscribe;
    struct msg_event_credit credit;

    if (feed->is_broken) {
        unpack_refuse(body);
        return;
    }
    switch (type) {
    case MSG_SUBSCRIBE:
        events_on_subscribe(events, feed, body, applied_index);
        break;
    case MSG_UNSUBSCRIBE:
        if (msg_unsubscribe_decode(&unsubscribe, body) == 0)
            feed_unsubscribe(feed, unsubscribe.subscriber);
        break;
    case MSG_DISMISS:
        events_on_dismiss(events, feed, body);
        break;
    case MSG_EVENT_CREDIT:
        if (msg_event_credit_decode(&credit, body) == 0)
            feed_credit(feed, credit.subscriber, credit.bytes);
        break;
    default:
        unpack_refuse(body);
    }
}

bool events_have_news(const struct events *events, uint64_t applied_index)
{
    for (unsigned i = 0; i < LIMIT_GATEWAYS; i++) {
        if (feed_has_news(&events->feeds[i], applied_index))
            return true;
    }
    return false;
}

bool events_have_sweeps(const struct events *events)
{
    for (unsigned i = 0; i < LIMIT_GATEWAYS; i++) {
        if (feed_has_sweep(&events->feeds[i]))
            return true;
    }
    return false;
}

int events_run_live(struct events *events, MDB_txn *txn, uint64_t applied_index)
{
    int error = 0;

    for (unsigned i = 0; error == 0 && i < LIMIT_GATEWAYS; i++)
        error = feed_run_live(&events->feeds[i], &events->ring, txn, applied_index);
    return error;
}

int events_run_sweeps(struct events *events, MDB_txn *txn)
{
    int error = 0;

    for (unsigned i = 0; error == 0 && i < LIMIT_GATEWAYS; i++)
        error = feed_run_sweep(&events->feeds[i], &events->ring, txn);
    return error;
}
