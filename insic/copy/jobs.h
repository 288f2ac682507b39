/* jobs.h - copies the jobs of a queue, each exactly once. */
#ifndef INSI_INSIC_COPY_JOBS_H
#define INSI_INSIC_COPY_JOBS_H

#include "insic/copy/sides.h"

/* The jobs in all states, by a row of /queue/list; 0 for NULL. */
json_int_t copy_jobs_total(const json_t *row);

/* row, present: what /queue/list has shown of the queue in the source, and in the target; NULL: it
 * was missing there. It must exist by now, except in a dry run. Errors as in sides.h. */
int copy_jobs(struct copy *copy, const json_t *row, const json_t *present);

/* Returns an error if copy_jobs would refuse the queue's cursor. It writes nothing. */
int copy_jobs_check(struct copy *copy, const json_t *row);

/* Names a job that the target lacks, and that exceeds its limits.maxBody: E_TOO_LARGE. It writes
 * nothing, and needs no scope in the target. The rows are as for copy_jobs. */
int copy_jobs_check_sizes(struct copy *copy, const json_t *row, const json_t *present);

/* Whether a row of values is one in which a copy has counted its jobs. */
bool copy_jobs_is_cursor(const json_t *row);

#endif
