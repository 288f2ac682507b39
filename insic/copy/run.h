/* run.h - one copy from a rescue node, for the commands copy and undo, which share their arguments.
 * Errors as in sides.h. */
#ifndef INSI_INSIC_COPY_RUN_H
#define INSI_INSIC_COPY_RUN_H

#include "insic/copy/sides.h"
#include "insic/text/arguments.h"

/* Checks what needs no server. */
int copy_check_arguments(const struct copy *copy, const struct arguments *arguments);

/* Copies, and prints the report. `from` is the rescue node's configuration. The target's client can
 * be used for another run, but `copy` cannot. */
int copy_run(struct copy *copy, const char *from, struct client *target,
             const struct arguments *arguments);

#endif
