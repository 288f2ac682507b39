/* gateways.h - a state worker's links to the gateways of its node, and the messages that arrive
 * there. Those that the library does not know go to the kind of worker. */
#ifndef INSI_PROCS_WORKER_GATEWAYS_H
#define INSI_PROCS_WORKER_GATEWAYS_H

#include "procs/worker/worker_state.h"

int gateways_open(struct worker *worker); /* returns the errors of link_open */

#endif
