/* groups.h - consumer groups: queues that get a job for each event of their topics. Their records
 * (shm/records/queue_groups.h) count for the limit of the cache and for queue_bytes. */
#ifndef INSI_PROCS_CACHEQ_GROUPS_H
#define INSI_PROCS_CACHEQ_GROUPS_H

#include "procs/cacheq/state.h"

/* Call before the command's queue is deleted. Only a GROUP_DELETE may remove a group, because the
 * events worker must learn of it. The result of another command becomes E_GROUPED. */
int groups_remove(struct cacheq *cacheq, const struct apply_context *context,
                  const struct command *command, struct worker_result *result);
/* Removes all groups of a deleted scope. */
int groups_remove_all(struct cacheq *cacheq, const struct apply_context *context,
                      const struct scope *scope);

#endif
