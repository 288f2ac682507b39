/* helper.h - a thread beside a loop, for work that blocks, such as file I/O.
 *
 * Jobs run one at a time, in the order of helper_give. After a job's `run`, the loop's thread calls
 * its `done`. The owner must not touch the job from helper_give until `done`, and `run` must touch
 * nothing else that the loop's thread uses.
 */
#ifndef INSI_IPC_HELPER_H
#define INSI_IPC_HELPER_H

#include "ipc/loop.h"

struct helper_job {                       /* embedded by its owner */
    void (*run)(struct helper_job *job);  /* in the helper's thread */
    void (*done)(struct helper_job *job); /* in the loop's; may free the job, and give others */
    struct helper_job *next;
};

struct helper;

struct helper *helper_new(struct loop *loop);

/* Waits for the running job, and calls no `done` any more. Do not call it from a `done`. */
void helper_free(struct helper **helper);

void helper_give(struct helper *helper, struct helper_job *job);

/* For a job: from now on, this thread gets processor and disk only when they are idle. */
void helper_lower_priority(void);

#endif
