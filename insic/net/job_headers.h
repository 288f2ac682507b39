/* job_headers.h - the headers of jobs: from the flags of a command, and from a response. */
#ifndef INSI_INSIC_NET_JOB_HEADERS_H
#define INSI_INSIC_NET_JOB_HEADERS_H

#include "insic/net/client.h"
#include "insic/text/arguments.h"

/* Makes a new object of each "--header NAME=VALUE", or NULL if there is none. With headers, the
 * call becomes strict and needs their level. The server checks the limits. Returns E_USAGE after
 * reporting a flag without a name, or a name with two values. */
int job_headers_take(const struct arguments *arguments, struct call *call, json_t **out);

/* The headers of an item as one line of JSON in ASCII, or "{}". The caller frees it. */
char *job_headers_text(const json_t *item);

/* If the item is a part of a fan-out in this queue, the key of its marker, which its ack must
 * delete; otherwise NULL. The item owns the text. */
const char *job_headers_marker(const json_t *item, const char *queue);

bool job_headers_show_fan_out(const json_t *item); /* it is a part, or a final job */

#endif
