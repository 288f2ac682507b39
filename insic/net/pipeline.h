/* pipeline.h - sends many independent calls in one request, and retries those that may pass later.
 *
 * A call may be sent twice, so each write needs a condition, or must be harmless to repeat.
 * --timeout limits the time without progress. The functions return an error like client_call, after
 * reporting it. */
#ifndef INSI_INSIC_NET_PIPELINE_H
#define INSI_INSIC_NET_PIPELINE_H

#include "insic/net/client.h"

/* calls: up to LIMIT_BATCH_ITEMS of {"call","body"}. *out has an item for each, also after an
 * error: {"status","body"} if it has succeeded or got CONFLICT, otherwise null. The caller decrefs
 * it. */
int pipeline_send(struct client *client, const json_t *calls, json_t **out);

/* The same, with other types of errors in place of CONFLICT. The list ends with NULL. */
int pipeline_send_expecting(struct client *client, const json_t *calls, const char *const *expected,
                            json_t **out);

/* Adds to the counts, also after an error. */
int pipeline_write(struct client *client, const json_t *calls, uint64_t *written,
                   uint64_t *conflicts);

#endif
