/* job_headers.h - the headers of jobs: from the flags of a command, and from a response. */
#ifndef INSI_INSIC_NET_JOB_HEADERS_H
#define INSI_INSIC_NET_JOB_HEADERS_H

#include "insic/text/arguments.h"

/* Adds each "--header NAME=VALUE" to the member "headers" of a body. The server checks the limits.
 * Returns E_USAGE after reporting a flag without a name, or a name with two values. */
int job_headers_take(const struct arguments *arguments, json_t *body);

/* The headers of an item as one line of JSON in ASCII, or "{}". The caller frees it. */
char *job_headers_text(const json_t *item);

#endif
