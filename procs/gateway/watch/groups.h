/* groups.h - watchers of the same keys, and the groups that a change concerns.
 *
 * Watchers with the same scope and pattern share a group, and so each frame. The cost of a change
 * does not depend on the number of watchers that it does not concern (base/model/prefix_index.h).
 */
#ifndef INSI_GATEWAY_WATCH_GROUPS_H
#define INSI_GATEWAY_WATCH_GROUPS_H

#include <sys/queue.h>

#include "base/model/prefix_index.h"
#include "ipc/events_gateway.h"
#include "shm/records/changes.h"

/* A watcher's filter. The subscriber's topic contains it (feed_pattern_encode). */
struct feed_pattern {
    enum change_of of;
    bool is_prefix; /* else one key */
    bool with_values;
    struct slice key; /* borrowed; a prefix may be empty */
};
#define FEED_PATTERN_BYTES (1 + LIMIT_KEY_BYTES)
size_t feed_pattern_encode(uint8_t out[FEED_PATTERN_BYTES], const struct feed_pattern *pattern);
struct feed_pattern feed_pattern_decode(struct slice topic);

enum reader_kind { READER_LIVE, READER_SWEEP, READER_COUNT };

struct group_part { /* the watchers of a group that one reader serves (reader.h) */
    struct group *group;
    TAILQ_HEAD(, watcher) members;
    unsigned walkers; /* members with a walk */
    bool is_merging;  /* in this step, see reader.c */
};

struct group {
    struct prefix_entry keys; /* its scope, and its key or prefix */
    enum change_of of;
    bool with_values;
    unsigned watchers; /* number of watchers, in any state */
    struct group_part parts[READER_COUNT];
};

struct groups {
    struct prefix_index indexes[CHANGE_OF_CACHE + 1][2]; /* by `of` and with_values */
};

void groups_init(struct groups *groups);
void groups_free(struct groups *groups);

struct group *groups_join(struct groups *groups, const struct scope *scope,
                          const struct feed_pattern *pattern);
void groups_leave(struct groups *groups, struct group *group); /* the last one frees it */

/* Calls found with the `keys` of each group that watches this key. */
void groups_match(const struct groups *groups, enum change_of of, const struct scope *scope,
                  struct slice key, prefix_visit_fn *found, void *arg);

#endif
