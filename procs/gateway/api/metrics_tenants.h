/* metrics_tenants.h - the metrics that have lines for each scope or queue. Their number, and the
 * time for them, are bounded however many scopes and queues exist. */
#ifndef INSI_GATEWAY_API_METRICS_TENANTS_H
#define INSI_GATEWAY_API_METRICS_TENANTS_H

#include "procs/gateway/request/shared.h"

void metrics_tenants_print(struct buf *out, const struct request_shared *shared);

#endif
