/* supervise.h - runs one node, from the start of its first worker to the exit of the last one. */
#ifndef INSI_SUPERVISOR_SUPERVISE_H
#define INSI_SUPERVISOR_SUPERVISE_H

#include <signal.h>

#include "insid-supervisor/workers.h"

/* The signals that insid handles, and waits for. */
sigset_t supervise_signals(void);

/* Blocks them until supervise_node handles them. Call it before node_prepare, so that an early
 * stop still removes what node_prepare has created. */
void supervise_hold_signals(void);

#define SUPERVISE_AGAIN (-1)

/* Returns the exit status of insid: 0 stopped on request, 1 failed. Returns SUPERVISE_AGAIN if the
 * node was stopped because its log or its files on tmpfs were lost; the caller may release, lock
 * and prepare it and run it again. */
int supervise_node(const struct supervise_options *options);

#endif
