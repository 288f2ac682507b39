/* pipeline.h - what a call of a pipeline may know about the others. */
#ifndef INSI_GATEWAY_PIPELINE_H
#define INSI_GATEWAY_PIPELINE_H

#include "procs/gateway/request/request.h"

/* Finds the call that comes this many places after an inner request. False: there is none. Nothing
 * of it has been checked, and *route is NULL if its path does not exist. */
bool pipeline_call_after(const struct request *inner, unsigned places, const struct route **route,
                         struct slice *target);

#endif
