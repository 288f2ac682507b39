/* metrics_bounds.h - the bounds that scopes share, whose refusals a gateway counts. */
#ifndef INSI_SHM_METRICS_BOUNDS_H
#define INSI_SHM_METRICS_BOUNDS_H

/* X(NAME, label): docs/reference/limits.md explains each label. */
#define METRICS_BOUNDS(X)                                                                          \
    X(BODIES, "bodies")                                                                            \
    X(CACHE, "cache")                                                                              \
    X(COPIES, "copies")                                                                            \
    X(IDEMPOTENCY, "idempotency")                                                                  \
    X(LONG_REQUESTS, "long_requests")                                                              \
    X(RATE_LIMITERS, "rate_limiters")                                                              \
    X(READS, "reads")                                                                              \
    X(RESPONSES, "responses")                                                                      \
    X(SUBSCRIBERS, "subscribers")                                                                  \
    X(UPLOADS, "uploads")                                                                          \
    X(WAITERS, "waiters")                                                                          \
    X(WAITING_GETS, "waiting_gets")                                                                \
    X(WRITES, "writes")

enum metrics_bound {
#define X(name, label) METRICS_BOUND_##name,
    METRICS_BOUNDS(X)
#undef X
        METRICS_BOUND_COUNT
};

#endif
