/* traffic.h - counts the requests and subscribers of each scope, and of its visitors, over all
 * gateways of a node.
 *
 * A file in the node's folder on tmpfs has hash tables, in which a scope may take one of
 * TRAFFIC_PROBES cells. The limits are not in the file, because they come with each token.
 *
 * Requests: all gateways share one table of rate limiters (rate.h). A cell is free again when its
 * scope has been quiet for a second. A scope that finds no free cell shares one.
 *
 * Subscribers: each gateway writes a table of its own, which counts as long as its counter does
 * (subscriber_count.h). Scopes without a limit count, too, because they may get one. They take only
 * every second cell, so that they cannot keep the others out, and go uncounted if those are taken.
 *
 * Visitors, who have short-lived tokens with limits, are counted in the same way, but in tables of
 * their own (visitors.h).
 */
#ifndef INSI_SHM_TRAFFIC_H
#define INSI_SHM_TRAFFIC_H

#include "base/model/token.h"
#include "shm/pages/subscriber_count.h"

#define TRAFFIC_PROBES 64

struct traffic;
struct traffic_count;

/* Creates the file (mode 0600) if it does not exist. counts: those of the gateway with this index,
 * borrowed, and none of them taken yet. Returns E_IO with errno, or E_INVALID. */
int traffic_open(struct traffic **out, const char *path, const struct subscriber_count *counts,
                 unsigned index);
void traffic_close(struct traffic **traffic);

/* As rate_allow, with a burst of one second. */
bool traffic_allow(struct traffic *traffic, const struct scope *scope, uint64_t per_second,
                   unsigned count, uint64_t now_ns, uint64_t *wait_ns);
/* Undoes traffic_allow for `count` requests that it has allowed. */
void traffic_give_back(struct traffic *traffic, const struct scope *scope, uint64_t per_second,
                       unsigned count, uint64_t now_ns);

/* As subscriber_count_take, which must come first. most: UINT64_MAX for no limit; then *out may be
 * NULL. */
bool traffic_add_subscriber(struct traffic *traffic, const struct scope *scope, uint64_t most,
                            struct traffic_count **out);
void traffic_remove_subscriber(struct traffic_count *cell); /* accepts NULL */
uint64_t traffic_subscribers(const struct traffic *traffic, const struct scope *scope);

enum traffic_verdict {
    TRAFFIC_COUNTED,
    TRAFFIC_REFUSED,
    TRAFFIC_UNCOUNTED /* the scope's share of the table is full, or the tmpfs is */
};

/* As traffic_allow and traffic_add_subscriber, for the visitor with this id. Remove only a
 * subscriber that was counted. */
enum traffic_verdict traffic_allow_visitor(struct traffic *traffic, const struct scope *scope,
                                           uint64_t id, uint64_t per_second, unsigned count,
                                           uint64_t now_ns, uint64_t *wait_ns);
enum traffic_verdict traffic_add_visitor_subscriber(struct traffic *traffic,
                                                    const struct scope *scope, uint64_t id,
                                                    uint64_t most);
void traffic_remove_visitor_subscriber(struct traffic *traffic, const struct scope *scope,
                                       uint64_t id);

#endif
