/* verdicts.c - see verdicts.h, whose rules are cited by number. */
#include "procs/worker/apply/verdicts.h"

#include "base/check.h"
#include "procs/worker/store/map_reserve.h"

#define VERDICTS_RUN_MIN 4
#define VERDICTS_RUN_MAX 256
#define VERDICTS_GAP_ITEMS 32 /* rehearsing more plain writes costs more than another exchange */

void verdicts_init(struct verdicts *verdicts, struct applier *applier)
{
    *verdicts = (struct verdicts){.applier = applier, .run_entries = VERDICTS_RUN_MIN};
    for (unsigned i = 0; i < PROC_WORKER_COUNT; i++)
        verdicts_on_link_up(verdicts, i);
}

void verdicts_resume(struct verdicts *verdicts)
{
    verdicts->accepted_index = 0;
    for (unsigned i = 0; i < PROC_WORKER_COUNT; i++)
        verdicts->siblings[i].is_owed = true;
}

/* With UINT64_MAX, the sibling's first message counts as going back, and is answered. */
void verdicts_on_link_up(struct verdicts *verdicts, unsigned sibling)
{
    verdicts->siblings[sibling] =
        (struct verdicts_sibling){.received.applied_index = UINT64_MAX, .is_owed = true};
}

/* ---- the verdicts of siblings ---- */

static bool verdicts_shares(const struct verdicts *verdicts, const struct msg_apply *entry,
                            unsigned sibling)
{
    return (applier_siblings(verdicts->applier, entry) & 1u << sibling) != 0;
}

static bool verdicts_has_outcome(const struct msg_verdicts *msg, uint64_t index)
{
    return msg->from_index < index && index <= msg->decided_index;
}

static bool verdicts_is_refused(const struct msg_verdicts *msg, uint64_t index)
{
    for (uint32_t i = 0; i < msg->refused_count; i++) {
        if (msg->refused[i] == index)
            return true;
    }
    return false;
}

/* Whether the sibling accepts the entry. Its run is void if it has missed an earlier refusal. */
static bool verdicts_accepts(const struct verdicts *verdicts, unsigned sibling, uint64_t index)
{
    const struct msg_verdicts *msg = &verdicts->siblings[sibling].received;

    return msg->decided_index < index && index <= msg->accepted_index &&
           verdicts->applier->outcomes.with[sibling].refused_index <= msg->decided_index;
}

/* Rules 1 and 2. */
static enum verdicts_step verdicts_count(const struct verdicts *verdicts,
                                         const struct msg_apply *entry)
{
    bool is_accepted = true, is_forgotten = false;

    for (unsigned i = 0; i < PROC_WORKER_COUNT; i++) {
        const struct msg_verdicts *msg = &verdicts->siblings[i].received;
        if (!verdicts_shares(verdicts, entry, i))
            continue;
        if (verdicts_has_outcome(msg, entry->index))
            return verdicts_is_refused(msg, entry->index) ? VERDICTS_VETO : VERDICTS_APPLY;
        is_accepted = is_accepted && verdicts_accepts(verdicts, i, entry->index);
        is_forgotten = is_forgotten || entry->index <= msg->forgotten_index;
    }
    if (is_accepted)
        return VERDICTS_APPLY;
    return is_forgotten ? VERDICTS_FORGOTTEN : VERDICTS_WAIT;
}

/* ---- rehearsals (rule 3) ---- */

/* Returns the index of the run's last shared entry. A sibling knows whether a run holds only if it
 * learns all outcomes in it. So an entry of other workers ends the run. */
static uint64_t verdicts_run_end(const struct verdicts *verdicts, const struct backlog_item *first)
{
    uint64_t end_index = first->apply.index;
    unsigned entries = 1, gap = 0;

    for (const struct backlog_item *item = first->next; item != NULL; item = item->next) {
        if (entries == verdicts->run_entries || gap++ == VERDICTS_GAP_ITEMS)
            break;
        if (item->type != MSG_APPLY)
            continue;
        if (!applier_can_rehearse(item->apply.command))
            break;
        if (item->apply.workers == 0)
            continue;
        if (item->apply.workers != first->apply.workers)
            break;
        end_index = item->apply.index;
        entries++;
        gap = 0;
    }
    return end_index;
}

static int verdicts_rehearse(struct verdicts *verdicts, const struct backlog_item *first)
{
    const uint64_t end_index = verdicts_run_end(verdicts, first);
    struct applier *applier = verdicts->applier;

    CHECK(applier->txn == NULL);
    for (const struct backlog_item *item = first; item != NULL; item = item->next) {
        if (item->type != MSG_APPLY)
            continue;
        const struct msg_apply *entry = &item->apply;
        if (applier_is_full(applier, command_weight(entry->command)))
            break;
        int error = applier_rehearse(applier, entry);
        if (error != 0)
            return error;
        const enum part_state state = applier->part.state;
        if (state == PART_REFUSED || (entry->workers != 0 && state != PART_ACCEPTED))
            break;
        verdicts->accepted_index = entry->index;
        if (entry->index == end_index || applier->effects.needs_finish || map_reserve_was_used())
            break;
    }
    return applier_roll_back(applier);
}

bool verdicts_will_rehearse(const struct verdicts *verdicts, const struct msg_apply *entry)
{
    return entry->index > verdicts->accepted_index &&
           verdicts_count(verdicts, entry) == VERDICTS_WAIT;
}

int verdicts_decide(struct verdicts *verdicts, const struct backlog_item *first,
                    enum verdicts_step *step)
{
    const struct msg_apply *entry = &first->apply;

    *step = verdicts_count(verdicts, entry);
    if (!verdicts_will_rehearse(verdicts, entry))
        return 0;
    int error = verdicts_rehearse(verdicts, first);
    if (entry->index > verdicts->accepted_index)
        *step = VERDICTS_VETO;
    for (unsigned i = 0; i < PROC_WORKER_COUNT; i++)
        verdicts->siblings[i].is_owed |= verdicts_shares(verdicts, entry, i);
    return error;
}

bool verdicts_pass(struct verdicts *verdicts, const struct msg_apply *entry)
{
    const bool is_refused = verdicts->applier->part.state != PART_ACCEPTED;
    const uint64_t index = entry->index;
    bool agrees = true;

    if (is_refused) {
        verdicts->accepted_index = 0;
        verdicts->run_entries = VERDICTS_RUN_MIN;
    } else if (verdicts->run_entries < VERDICTS_RUN_MAX) {
        verdicts->run_entries++;
    }
    for (unsigned i = 0; i < PROC_WORKER_COUNT; i++) {
        struct verdicts_sibling *sibling = &verdicts->siblings[i];
        const struct msg_verdicts *msg = &sibling->received;
        if (!verdicts_shares(verdicts, entry, i))
            continue;
        if (is_refused || (index > verdicts->accepted_index && index > msg->applied_index))
            sibling->is_owed = true;
        if (verdicts_has_outcome(msg, index) && verdicts_is_refused(msg, index) != is_refused)
            agrees = false;
    }
    return agrees;
}

/* ---- messages ---- */

void verdicts_receive(struct verdicts *verdicts, unsigned sibling, const struct msg_verdicts *msg)
{
    struct verdicts_sibling *from = &verdicts->siblings[sibling];
    const uint64_t before = from->received.applied_index;

    if (msg->applied_index < before || (from->is_cut_short && msg->applied_index > before))
        from->is_owed = true;
    from->received = *msg;
}

int verdicts_compose(struct verdicts *verdicts, unsigned sibling, struct msg_verdicts *msg)
{
    struct applier *applier = verdicts->applier;
    struct verdicts_sibling *to = &verdicts->siblings[sibling];
    const struct outcomes_with *with = &applier->outcomes.with[sibling];
    MDB_txn *txn;

    *msg = (struct msg_verdicts){.applied_index = applier->last_index,
                                 .forgotten_index = with->forgotten_index,
                                 .from_index = to->received.applied_index,
                                 .decided_index = applier->last_index,
                                 .accepted_index = verdicts->accepted_index};
    if (msg->from_index < with->forgotten_index)
        msg->from_index = with->forgotten_index;
    to->is_owed = to->is_cut_short = false;
    if (with->refused_index <= msg->from_index)
        return 0;
    int error = map_write_begin(applier->map, &txn);
    if (error != 0)
        return error;
    error = outcomes_list(&applier->outcomes, txn, sibling, msg);
    map_write_abort(applier->map);
    to->is_cut_short = msg->decided_index < applier->last_index;
    return error;
}
