/* job.h - adds the members that describe a job to an open object (write.h). */
#ifndef INSI_GATEWAY_JSON_JOB_H
#define INSI_GATEWAY_JSON_JOB_H

#include "base/buf.h"
#include "base/job_id.h"

void json_put_job(struct buf *out, const struct job_id *job); /* "job", unless the item has none */
void json_put_priority(struct buf *out, int8_t priority);     /* "priority", unless it is 0 */
/* "headers", unless there are none. They are in their stored form (job_headers.h). */
void json_put_headers(struct buf *out, struct slice headers);

#endif
