/* queue.h - copies a queue: its settings, those of its dead-letter queues, and its jobs. */
#ifndef INSI_INSIC_COPY_QUEUE_H
#define INSI_INSIC_COPY_QUEUE_H

#include "insic/copy/sides.h"

/* A queue that the target has keeps its settings. Errors as in sides.h; E_NOT_FOUND if the source
 * has no such queue. */
int copy_queue(struct copy *copy, const char *name);

#endif
