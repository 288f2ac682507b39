/* metrics_print.h - the parts of GET /metrics that are not lines of METRICS_LIST. */
#ifndef INSI_GATEWAY_METRICS_PRINT_H
#define INSI_GATEWAY_METRICS_PRINT_H

#include "procs/gateway/request/shared.h"
#include "shm/metrics.h"

/* metrics_requests.c */
void metrics_print_requests(struct buf *out, const struct metrics_page *page);
void metrics_print_scopes(struct buf *out, const struct metrics_page *page,
                          const struct auth *auth);

/* metrics_data.c: sizes of files, free room, numbers of stored items, the last backup */
void metrics_print_data(struct buf *out, const struct request_shared *shared);

#endif
