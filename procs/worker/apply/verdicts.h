/* verdicts.h - how the state workers of a node agree on a shared entry (I10).
 *
 * A worker's *verdict* on an entry is whether it accepts its part. The *outcome* is that all parts
 * are applied if all workers accept, and none otherwise. Both depend only on the log (I2). So a
 * worker makes no promise that it would have to store: after a crash it finds the same again.
 *
 * When a shared entry is next, the worker does the first of these that is possible:
 *
 *   1. A sibling has passed the entry, and has sent the outcome. The worker follows it.
 *   2. All siblings accept the entry. The worker applies it, and its own verdict is the outcome.
 *   3. The worker *rehearses*: it applies the entry and rolls the map back. If it refuses its part,
 *      that is the outcome. Otherwise it notifies its siblings, and waits for 1 or 2.
 *
 * A rehearsal covers a *run*: the following entries of the same workers too, and the plain writes
 * between them. So one exchange serves many entries. A refusal voids the rest of the run, because
 * those verdicts assumed another state. Runs then start short, and double while they hold. A run
 * also ends with an entry that needs the hook finish, which no rehearsal calls.
 *
 * A worker owes a sibling a message (ipc/worker_worker.h) after a rehearsal, after a refusal, and
 * when it has applied an entry for which the sibling may lack its verdict. It also owes one if the
 * sibling is new or has gone back, or has used up a list of refusals that was cut short.
 *
 * This module knows neither links nor loops. Functions return 0, or an error of applier.h.
 */
#ifndef INSI_PROCS_WORKER_APPLY_VERDICTS_H
#define INSI_PROCS_WORKER_APPLY_VERDICTS_H

#include "procs/worker/apply/applier.h"
#include "procs/worker/apply/backlog.h"

enum verdicts_step {
    VERDICTS_APPLY,     /* no sibling refuses the entry */
    VERDICTS_VETO,      /* the entry is refused */
    VERDICTS_WAIT,      /* ask again after verdicts_receive */
    VERDICTS_FORGOTTEN, /* a sibling is past it, but lacks the outcome; only a snapshot can help */
};

struct verdicts_sibling {
    struct msg_verdicts received; /* its last message */
    bool is_owed;
    bool is_cut_short; /* the last message to it lacked some refusals */
};

struct verdicts {
    struct applier *applier;
    struct verdicts_sibling siblings[PROC_WORKER_COUNT]; /* by PROC_WORKER_SLOT */
    uint64_t accepted_index; /* the end of the last run; 0: it is void */
    unsigned run_entries;    /* how many shared entries the next run may have */
};

void verdicts_init(struct verdicts *verdicts, struct applier *applier);
/* Call when the worker stream begins again, perhaps with another map. */
void verdicts_resume(struct verdicts *verdicts);
void verdicts_on_link_up(struct verdicts *verdicts, unsigned sibling);

/* Finds what to do with the first item of the backlog, which is a shared entry. If it will
 * rehearse, the caller must commit first, and make sure that there is space. */
bool verdicts_will_rehearse(const struct verdicts *verdicts, const struct msg_apply *entry);
int verdicts_decide(struct verdicts *verdicts, const struct backlog_item *first,
                    enum verdicts_step *step);
/* To be called when the applier has applied or refused that entry. False: a sibling had another
 * outcome, so the state of one of them is wrong. */
bool verdicts_pass(struct verdicts *verdicts, const struct msg_apply *entry);

void verdicts_receive(struct verdicts *verdicts, unsigned sibling, const struct msg_verdicts *msg);
/* Makes the message for a sibling that is owed one. No transaction of the map may be open. */
int verdicts_compose(struct verdicts *verdicts, unsigned sibling, struct msg_verdicts *msg);

#endif
