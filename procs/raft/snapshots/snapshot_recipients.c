/* snapshot_recipients.c - starts and follows the transfers of a snapshot. */
#include "procs/raft/snapshots/snapshot_recipients.h"

#include "base/clock.h"
#include "base/error.h"

#define RECIPIENT_AGAIN_NS NS_PER_S /* after a failure; doubles with each further one ... */
#define RECIPIENT_DOUBLINGS 6       /* ... up to this often */
#define RECIPIENT_DOWN_NS (NS_PER_S / 4)

/* ---- the list ---- */

static struct snapshot_recipient *recipients_find(struct snapshot_recipients *recipients,
                                                  uint64_t id)
{
    for (unsigned i = 0; i < RAFT_MEMBERS_MAX; i++)
        if (recipients->list[i].to == id)
            return &recipients->list[i];
    return NULL;
}

/* NULL: there are more recipients than there can be members. */
static struct snapshot_recipient *recipients_make(struct snapshot_recipients *recipients,
                                                  uint64_t id)
{
    struct snapshot_recipient *recipient = recipients_find(recipients, id);
    if (!recipient)
        recipient = recipients_find(recipients, RAFT_NONE);
    for (unsigned i = 0; !recipient && i < RAFT_MEMBERS_MAX; i++)
        if (recipients->list[i].state == RECIPIENT_NONE)
            recipient = &recipients->list[i]; /* this entry only records failures */
    if (recipient && recipient->to != id)
        *recipient = (struct snapshot_recipient){.recipients = recipients, .to = id};
    return recipient;
}

static void recipients_serve_soon(struct snapshot_recipients *recipients, uint64_t due_ns)
{
    struct loop_timer *timer = &recipients->timer;
    if (timer->due_ns == 0 || due_ns < timer->due_ns)
        loop_timer_set(recipients->options.loop, timer, due_ns);
}

void snapshot_recipients_add(struct snapshot_recipients *recipients, uint64_t id, bool for_core)
{
    struct snapshot_recipient *recipient = recipients_make(recipients, id);
    if (!recipient)
        return; /* not a member, because each member has an entry: it asks again */
    if (recipient->state == RECIPIENT_NONE)
        recipient->state = RECIPIENT_WAITS;
    recipient->for_core |= for_core;
    recipients_serve_soon(recipients, loop_now_ns(recipients->options.loop));
}

/* A recipient whose disk damages the files must not get everything again every second. */
static uint64_t recipient_wait_ns(struct snapshot_recipient *recipient, int error)
{
    if (error == 0)
        recipient->failures = 0;
    if (error == 0)
        return 0;
    if (error == E_PEER_DOWN)
        return RECIPIENT_DOWN_NS;
    uint64_t wait_ns = RECIPIENT_AGAIN_NS << recipient->failures;
    if (recipient->failures < RECIPIENT_DOUBLINGS)
        recipient->failures++;
    return wait_ns;
}

static void recipient_end(struct snapshot_recipient *recipient, int error)
{
    struct snapshot_recipients *recipients = recipient->recipients;
    snapshot_send_cancel(&recipient->send);
    recipient->state = RECIPIENT_ENDED;
    recipient->error = error;
    recipient->due_ns = loop_now_ns(recipients->options.loop) + recipient_wait_ns(recipient, error);
    recipients_serve_soon(recipients, recipient->due_ns);
}

/* ---- messages ---- */

static struct peer *recipient_peer(const struct snapshot_recipient *recipient)
{
    return peers_by_id(recipient->recipients->options.peers, recipient->to);
}

static int recipient_offer(void *arg, const struct peer_snapshot_offer *offer)
{
    return peer_send_snapshot_offer(recipient_peer(arg), offer);
}

static int recipient_chunk(void *arg, const struct peer_snapshot_chunk *chunk)
{
    struct snapshot_recipient *recipient = arg;
    int error = peer_send_snapshot_chunk(recipient_peer(recipient), chunk);
    if (error == 0)
        recipient->recipients->bytes += chunk->bytes.len;
    return error;
}

static int recipient_abort(void *arg, const struct peer_snapshot_abort *abort)
{
    return peer_send_snapshot_abort(recipient_peer(arg), abort);
}

/* ---- sending ---- */

static void recipient_on_ended(void *arg, int error)
{
    struct snapshot_recipient *recipient = arg;
    recipient->index = snapshot_send_index(recipient->send);
    if (error == E_CORRUPT)
        snapshots_verify(recipient->recipients->options.snapshots, recipient->index, true);
    recipient_end(recipient, error);
}

static void recipient_begin(struct snapshot_recipient *recipient, const struct snapshot *snapshot)
{
    struct snapshot_recipients *recipients = recipient->recipients;
    if (!recipients->helper)
        recipients->helper = helper_new(recipients->options.loop);
    const struct snapshot_send_options options = {.folder = recipients->options.folder,
                                                  .snapshot = snapshot,
                                                  .transfer = ++recipients->last,
                                                  .term = recipients->options.group->term,
                                                  .loop = recipients->options.loop,
                                                  .helper = recipients->helper,
                                                  .hooks = {.offer = recipient_offer,
                                                            .chunk = recipient_chunk,
                                                            .abort = recipient_abort,
                                                            .ended = recipient_on_ended,
                                                            .arg = recipient}};
    recipient->state = RECIPIENT_RUNS;
    recipient->send = snapshot_send_new(&options);
}

static void recipients_begin_waiting(struct snapshot_recipients *recipients)
{
    const struct snapshot *newest = snapshots_newest(recipients->options.snapshots);
    unsigned busy = 0;
    if (!newest || recipients->options.group->is_stopping) {
        /* Continues when there is a snapshot. */
        snapshots_want(recipients->options.snapshots);
        return;
    }
    for (unsigned i = 0; i < RAFT_MEMBERS_MAX; i++)
        busy += recipients->list[i].state == RECIPIENT_RUNS ? 1 : 0;
    for (unsigned i = 0; i < RAFT_MEMBERS_MAX && busy < SNAPSHOT_RECIPIENTS_AT_ONCE; i++) {
        struct snapshot_recipient *recipient = &recipients->list[i];
        if (recipient->state != RECIPIENT_WAITS)
            continue;
        const struct peer *peer = peers_by_id(recipients->options.peers, recipient->to);
        if (!peer || !peer_info(peer)->is_up) {
            recipient_end(recipient, E_PEER_DOWN);
            continue;
        }
        recipient_begin(recipient, newest);
        busy++;
    }
}

/* Reports transfers that have ended to the core, and begins those that wait. */
static void recipients_on_timer(void *arg)
{
    struct snapshot_recipients *recipients = arg;
    uint64_t now_ns = loop_now_ns(recipients->options.loop);
    bool waits = false;
    for (unsigned i = 0; i < RAFT_MEMBERS_MAX; i++) {
        struct snapshot_recipient *recipient = &recipients->list[i];
        waits |= recipient->state == RECIPIENT_WAITS;
        if (recipient->state != RECIPIENT_ENDED)
            continue;
        if (recipient->due_ns > now_ns) {
            recipients_serve_soon(recipients, recipient->due_ns);
            continue;
        }
        const struct snapshot_recipient ended = *recipient;
        recipient->state = RECIPIENT_NONE;
        recipient->for_core = false;
        if (recipient->failures == 0)
            recipient->to = RAFT_NONE;
        if (ended.for_core)
            recipients->options.sent(recipients->options.arg, ended.to, ended.index,
                                     ended.error == 0);
    }
    if (waits)
        recipients_begin_waiting(recipients);
}

void snapshot_recipients_on_newest(struct snapshot_recipients *recipients)
{
    for (unsigned i = 0; i < RAFT_MEMBERS_MAX; i++)
        if (recipients->list[i].state == RECIPIENT_WAITS)
            recipients_serve_soon(recipients, loop_now_ns(recipients->options.loop));
}

/* Another node leads now, and sends what is needed. */
static void recipients_stop(struct snapshot_recipients *recipients)
{
    for (unsigned i = 0; i < RAFT_MEMBERS_MAX; i++) {
        struct snapshot_recipient *recipient = &recipients->list[i];
        snapshot_send_cancel(&recipient->send);
        *recipient = (struct snapshot_recipient){0};
    }
}

void snapshot_recipients_resume(struct snapshot_recipients *recipients)
{
    uint64_t term = group_leads(recipients->options.group) ? recipients->options.group->term : 0;
    if (term != recipients->term)
        recipients_stop(recipients);
    recipients->term = term;
    for (unsigned i = 0; term != 0 && i < RAFT_MEMBERS_MAX; i++)
        if (recipients->list[i].send)
            snapshot_send_resume(recipients->list[i].send);
}

/* ---- messages of recipients ---- */

void snapshot_recipients_on_wanted(struct snapshot_recipients *recipients, uint64_t from,
                                   uint64_t index)
{
    const struct snapshot *newest = snapshots_newest(recipients->options.snapshots);
    if (!group_leads(recipients->options.group))
        return;
    if (newest && newest->index >= index)
        snapshot_recipients_add(recipients, from, false);
    else
        snapshots_want(recipients->options.snapshots); /* the node asks again */
}

int snapshot_recipients_on_ack(struct snapshot_recipients *recipients, uint64_t from,
                               const struct peer_snapshot_ack *ack)
{
    struct snapshot_recipient *recipient = recipients_find(recipients, from);
    return recipient && recipient->send ? snapshot_send_on_ack(recipient->send, ack) : 0;
}

void snapshot_recipients_on_abort(struct snapshot_recipients *recipients, uint64_t from,
                                  const struct peer_snapshot_abort *abort)
{
    struct snapshot_recipient *recipient = recipients_find(recipients, from);
    if (recipient && recipient->send)
        snapshot_send_on_abort(recipient->send, abort);
}

void snapshot_recipients_on_peer_gone(struct snapshot_recipients *recipients, uint64_t id)
{
    struct snapshot_recipient *recipient = recipients_find(recipients, id);
    if (!recipient || recipient->to == RAFT_NONE)
        return;
    if (recipient->send)
        snapshot_send_on_peer_gone(recipient->send);
    else if (recipient->state == RECIPIENT_WAITS)
        recipient_end(recipient, E_PEER_DOWN);
}

/* ---- lifecycle ---- */

void snapshot_recipients_init(struct snapshot_recipients *recipients,
                              const struct snapshot_recipients_options *options)
{
    *recipients = (struct snapshot_recipients){
        .options = *options, .timer = {.fire = recipients_on_timer, .arg = recipients}};
}

void snapshot_recipients_close(struct snapshot_recipients *recipients)
{
    loop_timer_clear(recipients->options.loop, &recipients->timer);
    helper_free(&recipients->helper);
    for (unsigned i = 0; i < RAFT_MEMBERS_MAX; i++)
        snapshot_send_free(&recipients->list[i].send);
}
