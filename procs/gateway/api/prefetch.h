/* prefetch.h - lets the disk read the pages of many reads together (shm/records/map_prefetch.h).
 *
 * If a read finds that a page of storage's map is missing, it asks the kernel for it, and starts
 * again in the loop's next turn. Meanwhile other requests are served, or ask for their own pages.
 * So a turn waits for the disk about once, and not once for each request.
 */
#ifndef INSI_GATEWAY_PREFETCH_H
#define INSI_GATEWAY_PREFETCH_H

#include "procs/gateway/request/request.h"

/* How many calls of a pipeline or a transaction are prefetched together. The rate limits have not
 * admitted them yet, so they are few. */
#define PREFETCH_CALLS 64

/* For a read(). True: it must return 0 now, without an answer. A call of a pipeline that misses a
 * page also prefetches for the calls after it. */
bool prefetch_key_defers(struct request *request, struct map *map, enum map_database database,
                         struct slice key);
/* The same for an array of strings. */
bool prefetch_keys_defers(struct request *request, struct map *map, enum map_database database,
                          const struct json_value *keys);

/* For the next calls of a transaction, if the gateway will measure their values (copying.h). This
 * waits for the disk, because a write that started again could lose its place among others. */
void prefetch_transaction_calls(struct request *request, const struct json_value *first,
                                const struct json_value *end);

#endif
