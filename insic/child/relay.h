/* relay.h - passes the stderr of commands on to that of insic, and remembers how it ends.
 *
 * One pipe and one thread serve all commands of a process, until it exits. So a daemon that a
 * command leaves keeps a working stderr, and insic does not wait for it.
 */
#ifndef INSI_INSIC_CHILD_RELAY_H
#define INSI_INSIC_CHILD_RELAY_H

#include <jansson.h>

#include "base/slice.h"

/* Starts the thread. *out is the descriptor to which commands write. Returns 0, or the error of
 * pthread_create. Call it once. */
int relay_start(int *out);

/* Passes on what has been written so far. Returns the end of the output since the last call,
 * followed by last_line unless that is NULL, in the form of relay_error. */
json_t *relay_take(const char *last_line);

/* The end of these bytes as a new string that a nack takes as "error": UTF-8 of limited length,
 * without white space around it. NUL and bytes that are not UTF-8 become '?'. */
json_t *relay_error(struct slice bytes);

#endif
