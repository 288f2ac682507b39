/* inflight.c - the open proposals of one session, in a ring of slots by sequence: [floor, next).
 * If the slot of a sequence still has an older proposal, that sequence is skipped.
 *
 * A slot counts the copies of its entry that may still be applied. `alive` copies were sent over
 * the current connection to raft and not refused. `is_lost` means that an earlier connection was
 * lost with copies in flight, so nobody will report their outcome. If there are neither, the entry
 * can never be applied, and the client gets a definite error. */
#include "procs/gateway/cluster/inflight.h"

#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "base/buf.h"
#include "base/check.h"
#include "base/clock.h"
#include "base/error.h"
#include "base/limits.h"
#include "base/log.h"
#include "base/model/share.h"

#define INFLIGHT_SLOTS (INFLIGHT_MAX + INFLIGHT_MAX / SHARE_SPARE_PART)
#define INFLIGHT_ORIGINS 4096
#define INFLIGHT_FIRST_SEQUENCE 2 /* 1 opens the session */
#define INFLIGHT_EVERY_WORKER ((1u << PROC_WORKER_COUNT) - 1)
#define INFLIGHT_RETRY_BYTES (1u << 20) /* bytes per retry, because raft has refused more before */

struct slot {
    struct wait wait; /* open as long as the proposal is, even if its client has left */
    struct inflight *inflight;
    uint64_t sequence;
    struct share_claim count, bytes;
    uint8_t *entry;
    size_t len;
    uint64_t sent_ns;       /* when it was last sent; for a waiter: last recalled */
    inflight_done_fn *done; /* NULL: the client has left */
    bool (*overdue)(void *arg);
    void *arg;
    uint64_t index;
    struct inflight_outcome *parts; /* copies of the results of several workers; NULL: none */
    uint32_t alive;
    uint32_t level; /* the lowest level that has its commands */
    uint16_t origin;
    uint8_t waiting; /* workers whose result is missing */
    uint8_t workers; /* all workers that it concerns */
    bool is_parked, is_lost, is_recalled, is_overdue;
    bool gives_back, may_wait;
    bool is_waiter; /* it was applied, and waits for its deferred result */
    int error;      /* the first error that a worker reported */
    int refusal;    /* error of the last REFUSE */
};

struct inflight {
    struct inflight_wire wire;
    uint64_t next, floor;               /* sequences; equal: nothing open */
    uint64_t floors[PROC_WORKER_COUNT]; /* no earlier open proposal concerns that worker */
    struct slot *slots;
    uint16_t origins[INFLIGHT_ORIGINS + 1]; /* the last one is for INFLIGHT_NO_ORIGIN */
    struct share_ledger count, bytes;
    unsigned parked_count, alive_count;
    bool leader_is_known;
    struct timer retry_timer;  /* sends parked proposals */
    struct timer recall_timer; /* asks for results that are overdue */
    uint64_t recall_interval_ms;

    uint64_t session;
    unsigned confirmed;        /* workers that know the session */
    uint64_t opening_sequence; /* always below the floor */
    struct timer opening_timer;
    uint64_t opening_interval_ms;
    bool is_expired;            /* a worker has forgotten the session */
    struct timer renewal_timer; /* replaces the session once it has nothing in flight */
};

/* ---- slots ---- */

static unsigned inflight_worker_bit(enum proc worker)
{
    CHECK(worker >= PROC_FIRST_WORKER && worker <= PROC_LAST_WORKER);
    return 1u << PROC_WORKER_SLOT(worker);
}

static struct slot *inflight_slot(const struct inflight *inflight, uint64_t sequence)
{
    return &inflight->slots[sequence % INFLIGHT_SLOTS];
}

/* Returns NULL if it is not open. */
static struct slot *inflight_find(const struct inflight *inflight, uint64_t sequence)
{
    if (sequence < inflight->floor || sequence >= inflight->next)
        return NULL;
    struct slot *slot = inflight_slot(inflight, sequence);
    return wait_is_open(&slot->wait) && slot->sequence == sequence ? slot : NULL;
}

static uint64_t inflight_now(const struct inflight *inflight)
{
    return timers_now(inflight->wire.timers);
}

/* No copy can ever be applied. */
static bool slot_is_clean(const struct slot *slot)
{
    return slot->alive == 0 && !slot->is_lost;
}

static void slot_park(struct inflight *inflight, struct slot *slot, bool is_parked)
{
    inflight->parked_count += (unsigned)is_parked - (unsigned)slot->is_parked;
    slot->is_parked = is_parked;
}

static void slot_set_alive(struct inflight *inflight, struct slot *slot, uint32_t alive)
{
    inflight->alive_count += alive - slot->alive;
    slot->alive = alive;
    if (inflight->is_expired && inflight->alive_count == 0)
        timer_set_by(&inflight->renewal_timer, 0);
}

static int slot_encode(struct slot *slot, const struct entry *entry)
{
    struct buf bytes;
    buf_init(&bytes, LIMIT_ENTRY_BYTES);
    int error = entry_encode(&bytes, entry);
    if (error != 0) {
        buf_fini(&bytes);
        return error;
    }
    slot->entry = mem_resize(bytes.data, bytes.len);
    slot->len = bytes.len;
    return 0;
}

/* ---- the end of a proposal ---- */

static void inflight_free_parts(struct inflight_outcome *parts)
{
    for (unsigned i = 0; parts != NULL && i < PROC_WORKER_COUNT; i++)
        free((void *)parts[i].detail.data);
    free(parts);
}

static void slot_keep_result(struct slot *slot, enum proc worker,
                             const struct inflight_outcome *outcome)
{
    const struct slice detail = outcome->detail;
    if (slot->parts == NULL)
        slot->parts = mem_alloc(PROC_WORKER_COUNT * sizeof(*slot->parts));
    struct inflight_outcome *part = &slot->parts[PROC_WORKER_SLOT(worker)];
    *part = *outcome;
    part->detail.data = detail.len > 0 ? mem_copy(detail.data, detail.len) : NULL;
}

/* Forgets the results that some workers have sent, and waits for all of them again. */
static void slot_forget_results(struct slot *slot)
{
    inflight_free_parts(slot->parts);
    slot->parts = NULL;
    slot->waiting = slot->workers;
    slot->index = 0;
    slot->error = 0;
}

static void inflight_report_unclaimed(const struct inflight *inflight, struct slice encoded,
                                      const struct inflight_outcome *outcome)
{
    struct entry entry;
    struct command command;
    CHECK(entry_decode(&entry, encoded) == 0 &&
          command_decode(&command, entry.parts[0].command) == 0);
    inflight->wire.unclaimed(inflight->wire.arg, &command, outcome);
}

/* The slot is free before any callback runs, because callbacks may propose. */
static void slot_finish(struct inflight *inflight, struct slot *slot, int error,
                        struct slice detail)
{
    CHECK(wait_is_open(&slot->wait));
    wait_end(&slot->wait);
    slot_park(inflight, slot, false);
    slot_set_alive(inflight, slot, 0);
    const struct slot ended = *slot;
    const struct inflight_outcome outcome = {error, ended.index, detail,
                                             ended.waiting == 0 ? ended.parts : NULL};
    share_give_back(&slot->count);
    share_give_back(&slot->bytes);
    inflight->origins[ended.origin]--;
    while (inflight->floor < inflight->next && inflight_find(inflight, inflight->floor) == NULL)
        inflight->floor++;
    if (inflight->count.of_all == 0)
        timer_clear(&inflight->recall_timer);

    if (ended.done != NULL)
        ended.done(ended.arg, &outcome);
    else if (ended.gives_back && ended.waiting == 0 && (error == 0 || error == E_REPLAYED))
        inflight_report_unclaimed(inflight, slice_of(ended.entry, ended.len), &outcome);
    free(ended.entry);
    inflight_free_parts(ended.parts);
}

static int slot_deadline_error(const struct slot *slot)
{
    if (!slot_is_clean(slot))
        return E_OUTCOME_UNKNOWN;
    return slot->refusal == E_BUSY || slot->refusal == E_STORAGE_FULL ? slot->refusal : E_NO_LEADER;
}

static void slot_expire(void *arg)
{
    struct slot *slot = arg;
    const bool may_linger = slot->overdue != NULL && !slot->is_overdue && !slot_is_clean(slot);
    slot->is_overdue = true;
    if (!may_linger || !slot->overdue(slot->arg))
        slot_finish(slot->inflight, slot, slot_deadline_error(slot), slice_of(NULL, 0));
}

static void slot_cancel(void *arg)
{
    struct slot *slot = arg;
    slot->done = NULL;
}

static const struct wait_kind slot_wait_kind = {.cancel = slot_cancel, .expire = slot_expire};

/* ---- sending ---- */

static bool inflight_may_send(const struct inflight *inflight, const struct slot *slot)
{
    if (!inflight->leader_is_known || inflight->is_expired || slot->is_overdue)
        return false;
    if (slot->refusal != 0 && slot_is_clean(slot) &&
        slot->wait.deadline.due_ns < inflight_now(inflight) + INFLIGHT_LAST_MS * NS_PER_MS)
        return false;
    return (slot->workers & ~inflight->confirmed) == 0;
}

static void inflight_retry_later(struct inflight *inflight)
{
    if (!timer_is_set(&inflight->retry_timer))
        timer_set_in(&inflight->retry_timer, INFLIGHT_RETRY_MS);
}

/* E_UPGRADE_PENDING: the command is too new. E_BUSY: the level is not known yet; the timer will try
 * again. */
static int slot_check_level(struct inflight *inflight, const struct slot *slot)
{
    if (slot->level == 0 || !slot_is_clean(slot))
        return 0;
    uint32_t level = inflight->wire.level(inflight->wire.arg);
    if (level != INFLIGHT_LEVEL_UNKNOWN)
        return slot->level > level ? E_UPGRADE_PENDING : 0;
    inflight_retry_later(inflight);
    return E_BUSY;
}

static int slot_send(struct inflight *inflight, struct slot *slot)
{
    int error = inflight->wire.propose(inflight->wire.arg, slice_of(slot->entry, slot->len));
    if (error == 0) {
        slot->sent_ns = inflight_now(inflight);
        if (!timer_is_set(&inflight->recall_timer))
            timer_set(&inflight->recall_timer,
                      slot->sent_ns + inflight->recall_interval_ms * NS_PER_MS);
        slot_set_alive(inflight, slot, slot->alive + 1);
        slot_park(inflight, slot, false);
    } else {
        slot_park(inflight, slot, true);
        if (error == E_BUSY) {
            slot->refusal = E_BUSY;
            inflight_retry_later(inflight);
        }
    }
    return error;
}

/* Sends parked proposals that may be sent, the oldest first, until the link accepts no more or
 * budget bytes are sent. */
static void inflight_send_parked(struct inflight *inflight, size_t budget)
{
    size_t sent = 0;
    timer_clear(&inflight->retry_timer);
    for (uint64_t at = inflight->floor; at < inflight->next && inflight->parked_count > 0; at++) {
        struct slot *slot = inflight_find(inflight, at);
        if (slot == NULL || !slot->is_parked || !inflight_may_send(inflight, slot))
            continue;
        if (sent >= budget) {
            inflight_retry_later(inflight);
            return;
        }
        int error = slot_check_level(inflight, slot);
        if (error == E_UPGRADE_PENDING)
            slot_finish(inflight, slot, error, slice_of(NULL, 0));
        if (error != 0)
            continue;
        sent += slot->len;
        if (slot_send(inflight, slot) != 0)
            return;
    }
}

static void inflight_on_retry_timer(void *arg)
{
    inflight_send_parked(arg, INFLIGHT_RETRY_BYTES);
}

/* ---- results that are overdue ---- */

static void slot_recall(struct inflight *inflight, const struct slot *slot, uint64_t sequence)
{
    for (enum proc worker = PROC_FIRST_WORKER; worker <= PROC_LAST_WORKER; worker++) {
        if ((slot->waiting & inflight_worker_bit(worker)) != 0)
            inflight->wire.recall(inflight->wire.arg, worker, inflight->session, sequence);
    }
}

/* Asks the workers for the results of proposals that may have been applied a while ago, and less
 * and less often while none arrives. */
static void inflight_on_recall_timer(void *arg)
{
    struct inflight *inflight = arg;
    const uint64_t before_ns = inflight_now(inflight) - INFLIGHT_RECALL_MS * NS_PER_MS;
    bool has_recalled = false;
    for (uint64_t at = inflight->floor; at < inflight->next; at++) {
        struct slot *slot = inflight_find(inflight, at);
        if (slot == NULL || slot_is_clean(slot) || slot->sent_ns > before_ns)
            continue;
        if (slot->is_waiter)
            slot->sent_ns = before_ns + INFLIGHT_RECALL_WAITING_MS * NS_PER_MS;
        slot->is_recalled = has_recalled = true;
        slot_recall(inflight, slot, at);
    }
    if (has_recalled && inflight->recall_interval_ms < INFLIGHT_RECALL_MAX_MS)
        inflight->recall_interval_ms *= 2;
    timer_set_in(&inflight->recall_timer, inflight->recall_interval_ms);
}

/* ---- the session ---- */

/* The workers that have not confirmed the session, as bits. */
static unsigned inflight_unconfirmed(const struct inflight *inflight)
{
    return INFLIGHT_EVERY_WORKER & ~inflight->confirmed;
}

/* A worker that does not know the session yet sets its floor to the sequence of the opening, and
 * applies nothing below. So an opening uses the sequence before all open ones. The worker may know
 * the session already, and the sequence may have been used before: any result except
 * E_SESSION_EXPIRED shows that the worker knows the session. */
static void inflight_send_opening(struct inflight *inflight, unsigned workers)
{
    struct command command = {.operation = COMMAND_SESSION_OPEN};
    struct entry entry = {.session = inflight->session,
                          .sequence = inflight->opening_sequence,
                          .floor = inflight->opening_sequence};
    struct buf bytes, encoded;
    buf_init(&bytes, LIMIT_KEY_BYTES);
    buf_init(&encoded, LIMIT_KEY_BYTES);
    CHECK(command_encode(&bytes, &command) == 0);
    for (unsigned i = 0; i < PROC_WORKER_COUNT; i++) {
        if ((workers & 1u << i) != 0)
            entry.parts[entry.part_count++] =
                (struct entry_part){(enum proc)(PROC_FIRST_WORKER + i), buf_slice(&bytes)};
    }
    CHECK(entry_encode(&encoded, &entry) == 0);
    (void)inflight->wire.propose(inflight->wire.arg,
                                 buf_slice(&encoded)); /* the timer repeats it */
    buf_fini(&encoded);
    buf_fini(&bytes);
}

static void inflight_on_opening_timer(void *arg)
{
    struct inflight *inflight = arg;
    if (inflight_unconfirmed(inflight) == 0 || !inflight->leader_is_known || inflight->is_expired)
        return;
    inflight->opening_sequence = inflight->floor - 1;
    inflight_send_opening(inflight, inflight_unconfirmed(inflight));
    timer_set_in(&inflight->opening_timer, inflight->opening_interval_ms);
    inflight->opening_interval_ms = MIN(2 * inflight->opening_interval_ms, INFLIGHT_OPEN_MAX_MS);
}

/* Asks the workers that have not confirmed the session to open it, now and until they have. */
static void inflight_open_session(struct inflight *inflight)
{
    inflight->opening_interval_ms = INFLIGHT_OPEN_MIN_MS;
    inflight_on_opening_timer(inflight);
}

/* The opening was refused permanently. So the proposals that wait for it are refused too, and were
 * certainly not applied. */
static void inflight_fail_waiting(struct inflight *inflight, int error)
{
    for (uint64_t at = inflight->floor, end = inflight->next; at < end; at++) {
        struct slot *slot = inflight_find(inflight, at);
        if (slot != NULL && (slot->workers & inflight_unconfirmed(inflight)) != 0 &&
            slot_is_clean(slot))
            slot_finish(inflight, slot, error, slice_of(NULL, 0));
    }
}

static void inflight_on_known(struct inflight *inflight, unsigned bit)
{
    if ((inflight->confirmed & bit) != 0 || inflight->is_expired)
        return;
    inflight->confirmed |= bit;
    if (inflight_unconfirmed(inflight) == 0) {
        timer_clear(&inflight->opening_timer);
        if (inflight->wire.session_opened != NULL)
            inflight->wire.session_opened(inflight->session);
    }
    inflight_send_parked(inflight, SIZE_MAX);
}

/* A worker has forgotten our session. */
static void inflight_on_forgotten(struct inflight *inflight, struct slot *slot, unsigned bit)
{
    if (!inflight->is_expired)
        LOG_WARN("session_forgotten", LOG_U64("session", inflight->session));
    inflight->is_expired = true;
    inflight->confirmed &= ~bit;
    for (uint64_t at = inflight->floor, end = inflight->next; at < end; at++) {
        struct slot *other = inflight_find(inflight, at);
        if (other != NULL && other->is_waiter && (other->workers & bit) != 0)
            slot_finish(inflight, other, E_OUTCOME_UNKNOWN, slice_of(NULL, 0));
    }
    if (!wait_is_open(&slot->wait))
        return;
    bool was_only_copy = slot->alive <= 1 && !slot->is_lost && !slot->is_recalled;
    bool is_unapplied = slot->waiting == slot->workers || slot->error == E_ABORTED;
    if (was_only_copy && is_unapplied) {
        slot_set_alive(inflight, slot, 0);
        slot_park(inflight, slot, true);
    } else {
        slot_finish(inflight, slot, E_OUTCOME_UNKNOWN, slice_of(NULL, 0));
    }
}

uint64_t inflight_random_session(void)
{
    uint64_t session;
    do {
        token_random(&session, sizeof(session));
    } while (session == 0);
    return session;
}

/* The proposals keep their sequences. Those that can safely be repeated are encoded again with the
 * new session. */
static void inflight_on_renewal_timer(void *arg)
{
    struct inflight *inflight = arg;
    const uint64_t session = inflight_random_session();
    CHECK(inflight->alive_count == 0);
    inflight->session = session;
    inflight->is_expired = false;
    inflight->confirmed = 0;
    for (uint64_t at = inflight->floor, end = inflight->next; at < end; at++) {
        struct slot *slot = inflight_find(inflight, at);
        if (slot == NULL)
            continue;
        if (!slot_is_clean(slot)) {
            slot_finish(inflight, slot, E_OUTCOME_UNKNOWN, slice_of(NULL, 0));
            continue;
        }
        struct entry entry;
        uint8_t *old = slot->entry;
        CHECK(entry_decode(&entry, slice_of(old, slot->len)) == 0);
        entry.session = session;
        slot_forget_results(slot); /* the other workers have aborted their parts */
        CHECK(slot_encode(slot, &entry) == 0);
        slot_park(inflight, slot, true);
        free(old);
    }
    inflight->wire.session_begun(inflight->wire.arg);
    inflight_open_session(inflight);
}

uint64_t inflight_session(const struct inflight *inflight)
{
    return inflight->session;
}

/* ---- proposals ---- */

static uint16_t inflight_origin(uint64_t origin)
{
    return origin == INFLIGHT_NO_ORIGIN ? INFLIGHT_ORIGINS : (uint16_t)(origin % INFLIGHT_ORIGINS);
}

/* Returns the oldest open sequence that concerns one of these workers, or the next new one. */
static uint64_t inflight_floor_of(struct inflight *inflight, unsigned workers)
{
    uint64_t lowest = inflight->next;
    for (unsigned i = 0; i < PROC_WORKER_COUNT; i++) {
        if ((workers & 1u << i) == 0)
            continue;
        uint64_t at = MAX(inflight->floors[i], inflight->floor);
        for (; at < inflight->next; at++) {
            const struct slot *slot = inflight_find(inflight, at);
            if (slot != NULL && (slot->workers & 1u << i) != 0)
                break;
        }
        inflight->floors[i] = at;
        lowest = MIN(lowest, at);
    }
    return lowest;
}

/* Gives the entry its sequence and floor. False: the window of one of its workers is used up. */
static bool inflight_number(struct inflight *inflight, unsigned workers, struct entry *entry)
{
    while (wait_is_open(&inflight_slot(inflight, inflight->next)->wait))
        inflight->next++;
    entry->sequence = inflight->next;
    entry->floor = inflight_floor_of(inflight, workers);
    return entry->sequence - entry->floor < LIMIT_SESSION_WIDE_WINDOW;
}

static int inflight_take(struct inflight *inflight, const struct inflight_write *write,
                         struct slot **out)
{
    struct entry entry = {.session = inflight->session, .part_count = write->part_count};
    struct slot fresh = {.inflight = inflight,
                         .done = write->done,
                         .overdue = write->overdue,
                         .arg = write->arg,
                         .origin = inflight_origin(write->origin),
                         .level = write->level,
                         .may_wait = write->may_wait,
                         .gives_back = write->gives_back};

    CHECK(write->part_count > 0 && write->part_count <= LIMIT_ENTRY_PARTS);
    if (!share_ledger_admits(&inflight->count, share_of(INFLIGHT_MAX), write->scope, 1))
        return E_BUSY;
    for (uint32_t i = 0; i < write->part_count; i++) {
        uint32_t level = command_level_of(write->parts[i].command);
        fresh.level = level > fresh.level ? level : fresh.level;
        entry.parts[i] = write->parts[i];
        fresh.workers |= (uint8_t)inflight_worker_bit(write->parts[i].worker);
    }
    if (!inflight_number(inflight, fresh.workers, &entry))
        return E_BUSY;
    fresh.sequence = entry.sequence;
    fresh.waiting = fresh.workers;
    int error = slot_encode(&fresh, &entry);
    if (error != 0)
        return error;
    if (!share_ledger_admits(&inflight->bytes, share_of(INFLIGHT_BYTES), write->scope, fresh.len)) {
        free(fresh.entry);
        return E_BUSY;
    }
    fresh.count = share_take(&inflight->count, write->scope, 1);
    fresh.bytes = share_take(&inflight->bytes, write->scope, fresh.len);
    *out = inflight_slot(inflight, inflight->next++);
    **out = fresh;
    wait_begin(&(*out)->wait, &slot_wait_kind, *out, inflight->wire.timers, write->deadline_ns);
    inflight->origins[fresh.origin]++;
    return 0;
}

int inflight_add(struct inflight *inflight, const struct inflight_write *write, uint64_t *ticket)
{
    struct slot *slot = NULL;
    if (write->origin != INFLIGHT_NO_ORIGIN &&
        inflight->origins[inflight_origin(write->origin)] >= INFLIGHT_PER_ORIGIN)
        return E_BUSY;
    int error = inflight_take(inflight, write, &slot);
    if (error != 0)
        return error;
    uint64_t sequence = inflight->next - 1;
    error = inflight_may_send(inflight, slot) ? slot_check_level(inflight, slot) : E_BUSY;
    if (error == E_BUSY) {
        slot_park(inflight, slot, true);
    } else if (error != 0) {
        inflight_drop(inflight, sequence);
        return error;
    } else {
        slot_send(inflight, slot);
    }
    *ticket = sequence;
    return 0;
}

struct wait *inflight_wait(struct inflight *inflight, uint64_t ticket)
{
    struct slot *slot = inflight_find(inflight, ticket);
    return slot != NULL ? &slot->wait : NULL;
}

void inflight_follow(struct inflight *inflight, uint64_t ticket, inflight_done_fn *done, void *arg)
{
    struct slot *slot = inflight_find(inflight, ticket);
    CHECK(slot != NULL);
    slot->done = done;
    slot->arg = arg;
}

void inflight_drop(struct inflight *inflight, uint64_t ticket)
{
    struct slot *slot = inflight_find(inflight, ticket);
    if (slot == NULL)
        return;
    slot->done = NULL;
    slot_finish(inflight, slot, 0, slice_of(NULL, 0));
}

void inflight_await_final(struct inflight *inflight, uint64_t ticket, uint64_t deadline_ns)
{
    struct slot *slot = inflight_find(inflight, ticket);
    if (slot == NULL)
        return;
    timer_set(&slot->wait.deadline, deadline_ns);
    slot_recall(inflight, slot, ticket);
}

uint64_t inflight_span(const struct inflight *inflight)
{
    return inflight->next - inflight->floor;
}

uint64_t inflight_floor(const struct inflight *inflight)
{
    return inflight->floor;
}

unsigned inflight_open_count(const struct inflight *inflight)
{
    return (unsigned)inflight->count.of_all;
}

/* ---- what raft and the workers report ---- */

void inflight_on_leader(struct inflight *inflight, bool is_known)
{
    inflight->leader_is_known = is_known;
    if (!is_known)
        return;
    /* Copies that the old leader had, or that were on their way to this one, may be lost. */
    for (uint64_t at = inflight->floor; at < inflight->next; at++) {
        struct slot *slot = inflight_find(inflight, at);
        if (slot != NULL && !slot->is_waiter)
            slot_park(inflight, slot, true);
    }
    inflight_open_session(inflight);
    inflight_send_parked(inflight, SIZE_MAX);
}

void inflight_on_raft_down(struct inflight *inflight)
{
    inflight->leader_is_known = false;
    timer_clear(&inflight->retry_timer);
    for (uint64_t at = inflight->floor; at < inflight->next; at++) {
        struct slot *slot = inflight_find(inflight, at);
        if (slot == NULL || slot->is_waiter)
            continue;
        slot->is_lost = slot->is_lost || slot->alive > 0;
        slot_set_alive(inflight, slot, 0);
        slot_park(inflight, slot, true);
    }
}

static bool inflight_is_for_now(int error)
{
    return error == E_NO_LEADER || error == E_NOT_LEADER || error == E_BUSY;
}

void inflight_on_refuse(struct inflight *inflight, uint64_t session, uint64_t sequence, int error)
{
    struct slot *slot = session == inflight->session ? inflight_find(inflight, sequence) : NULL;
    if (session == inflight->session && sequence == inflight->opening_sequence) {
        if (!inflight_is_for_now(error))
            inflight_fail_waiting(inflight, error);
        return;
    }
    if (slot == NULL || slot->alive == 0)
        return;
    slot_set_alive(inflight, slot, slot->alive - 1);
    slot->refusal = error;
    if (slot_is_clean(slot) && !inflight_is_for_now(error)) {
        slot_finish(inflight, slot, error, slice_of(NULL, 0));
    } else if (slot->alive == 0) {
        slot_park(inflight, slot, true);
        inflight_retry_later(inflight);
    }
}

void inflight_on_worker_up(struct inflight *inflight, enum proc worker)
{
    unsigned bit = inflight_worker_bit(worker);
    if ((inflight->confirmed & bit) != 0)
        return;
    /* It may have opened our session while no gateway was connected, and have forgotten it
     * since. */
    inflight_open_session(inflight);
}

/* The command was applied. It can no longer be lost, and only its deferred result ends it. */
static void slot_begin_to_wait(struct inflight *inflight, struct slot *slot,
                               const struct inflight_outcome *outcome)
{
    if (!slot->is_waiter) {
        slot->is_waiter = true;
        slot->is_lost = true; /* so slot_is_clean stays false */
        timer_clear(&slot->wait.deadline);
        slot->sent_ns = inflight_now(inflight) + INFLIGHT_RECALL_WAITING_MS * NS_PER_MS;
        slot_set_alive(inflight, slot, 0);
        slot_park(inflight, slot, false);
        share_give_back(&slot->bytes);
        slot->len = 0;
        free(slot->entry);
        slot->entry = NULL;
    }
    if (slot->done != NULL)
        slot->done(slot->arg, outcome);
}

void inflight_on_result(struct inflight *inflight, enum proc worker, uint64_t session,
                        uint64_t sequence, const struct inflight_outcome *outcome)
{
    unsigned bit = inflight_worker_bit(worker);
    if (session != inflight->session)
        return;
    if (outcome->error != E_SESSION_EXPIRED)
        inflight_on_known(inflight, bit); /* this may end proposals */
    struct slot *slot = inflight_find(inflight, sequence);
    if (slot == NULL || (slot->waiting & bit) == 0)
        return;
    inflight->recall_interval_ms = INFLIGHT_RECALL_MS;
    if (outcome->error == E_SESSION_EXPIRED) {
        inflight_on_forgotten(inflight, slot, bit);
        return;
    }
    if (outcome->error == E_WAITING && slot->may_wait) {
        slot_begin_to_wait(inflight, slot, outcome);
        return;
    }
    if (slot->workers != bit)
        slot_keep_result(slot, worker, outcome);
    slot->waiting &= (uint8_t)~bit;
    slot->index = outcome->index > slot->index ? outcome->index : slot->index;
    slot->error = slot->error != 0 ? slot->error : outcome->error;
    if (slot->waiting == 0)
        slot_finish(inflight, slot, slot->error, outcome->detail);
}

/* ---- life ---- */

struct inflight *inflight_new(uint64_t session, const struct inflight_wire *wire)
{
    struct inflight *inflight = mem_alloc(sizeof(*inflight));
    inflight->wire = *wire;
    inflight->session = session;
    inflight->next = inflight->floor = INFLIGHT_FIRST_SEQUENCE;
    inflight->recall_interval_ms = INFLIGHT_RECALL_MS;
    timer_init(&inflight->retry_timer, wire->timers, inflight_on_retry_timer, inflight);
    timer_init(&inflight->recall_timer, wire->timers, inflight_on_recall_timer, inflight);
    timer_init(&inflight->opening_timer, wire->timers, inflight_on_opening_timer, inflight);
    timer_init(&inflight->renewal_timer, wire->timers, inflight_on_renewal_timer, inflight);
    inflight->slots = mem_alloc(INFLIGHT_SLOTS * sizeof(struct slot));
    return inflight;
}

void inflight_free(struct inflight **inflight_pointer)
{
    struct inflight *inflight = *inflight_pointer;
    if (inflight == NULL)
        return;
    *inflight_pointer = NULL;
    for (uint64_t at = inflight->floor; at < inflight->next; at++) {
        struct slot *slot = inflight_find(inflight, at);
        if (slot == NULL)
            continue;
        wait_end(&slot->wait);
        free(slot->entry);
        inflight_free_parts(slot->parts);
    }
    timer_clear(&inflight->retry_timer);
    timer_clear(&inflight->recall_timer);
    timer_clear(&inflight->opening_timer);
    timer_clear(&inflight->renewal_timer);
    share_ledger_free(&inflight->count);
    share_ledger_free(&inflight->bytes);
    free(inflight->slots);
    free(inflight);
}
