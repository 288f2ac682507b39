/* queue_commands.h - the push that consumer groups use. */
#ifndef INSI_PROCS_CACHEQ_QUEUE_COMMANDS_H
#define INSI_PROCS_CACHEQ_QUEUE_COMMANDS_H

#include "procs/cacheq/state.h"

/* Pushes the command's value, and adds nothing to the result but a refusal. It leaves what is due
 * to QUEUE_WAKE, so that the work of an entry with many jobs depends only on these jobs. */
int queues_push_quietly(struct cacheq *cacheq, const struct apply_context *context,
                        const struct command *command, struct worker_result *result);

#endif
