/* part.h - runs the calls of a worker's part of a transaction (ipc/transaction.h).
 *
 * The calls write to the map like any command. If one is refused, the applier rolls the map back,
 * and applies the entry a second time. Then no call runs, and the refusal is the result.
 */
#ifndef INSI_PROCS_WORKER_APPLY_PART_H
#define INSI_PROCS_WORKER_APPLY_PART_H

#include "procs/worker/apply/worker_kind.h"

enum part_state {
    PART_NONE,        /* the entry has run no calls */
    PART_ACCEPTED,    /* all calls were applied */
    PART_REFUSED,     /* some may have been applied, so the map must be rolled back */
    PART_ROLLED_BACK, /* the refusal only has to be remembered */
};

struct part { /* this worker's part of the entry that is being applied */
    enum part_state state;
    int error;
    struct buf detail;
    struct worker_result call; /* result of the last call */
};

void part_init(struct part *part);
void part_free(struct part *part);
void part_reset(struct part *part); /* before each entry */

/* Applies a TRANSACTION command. Its result is the error and the detail of the part. E_IO,
 * E_CORRUPT. */
int part_apply(struct part *part, const struct worker_kind *kind,
               const struct apply_context *context, const struct command *command);

/* Like apply_command, for an encoded call. Its result is E_BAD_COMMAND unless it is of this scope,
 * and may be a call. */
int part_run_call(const struct worker_kind *kind, const struct apply_context *context,
                  const struct scope *scope, struct slice bytes, struct worker_result *result);
/* Refuses the part as a whole, after its calls have run. */
void part_refuse(struct part *part, int error);
/* Refuses the part because a sibling has refused its own. An earlier refusal stays the result. */
void part_veto(struct part *part);

struct part_found {
    uint64_t number;    /* first number in the detail of a read, usually the index */
    struct slice value; /* may lie in the map */
};
/* For the kinds of workers: makes the result of a read or a check. NULL: it found nothing. */
void part_answer(const struct apply_context *context, const struct command *command,
                 const struct part_found *found, struct worker_result *result);

#endif
