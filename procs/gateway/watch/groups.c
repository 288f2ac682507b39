/* groups.c - the patterns of watchers, and a prefix index of groups for each kind of them. */
#include "procs/gateway/watch/groups.h"

#include "base/check.h"

#define FEED_OF_MASK 3
#define FEED_IS_PREFIX 4
#define FEED_WITH_VALUES 8

size_t feed_pattern_encode(uint8_t out[FEED_PATTERN_BYTES], const struct feed_pattern *pattern)
{
    CHECK(pattern->key.len < FEED_PATTERN_BYTES);
    out[0] = (uint8_t)(pattern->of | (pattern->is_prefix ? FEED_IS_PREFIX : 0) |
                       (pattern->with_values ? FEED_WITH_VALUES : 0));
    if (pattern->key.len > 0)
        memcpy(out + 1, pattern->key.data, pattern->key.len);
    return 1 + pattern->key.len;
}

struct feed_pattern feed_pattern_decode(struct slice topic)
{
    const uint8_t *bytes = topic.data;
    CHECK(topic.len > 0);
    return (struct feed_pattern){.of = bytes[0] & FEED_OF_MASK,
                                 .is_prefix = (bytes[0] & FEED_IS_PREFIX) != 0,
                                 .with_values = (bytes[0] & FEED_WITH_VALUES) != 0,
                                 .key = slice_of(bytes + 1, topic.len - 1)};
}

struct group *groups_join(struct groups *groups, const struct scope *scope,
                          const struct feed_pattern *pattern)
{
    struct prefix_index *index = &groups->indexes[pattern->of][pattern->with_values];
    struct group *group = (struct group *)prefix_index_get(index, scope, pattern->key,
                                                           pattern->is_prefix, sizeof(*group));
    if (group->watchers++ > 0)
        return group;
    group->of = pattern->of;
    group->with_values = pattern->with_values;
    for (unsigned i = 0; i < READER_COUNT; i++) {
        group->parts[i].group = group;
        TAILQ_INIT(&group->parts[i].members);
    }
    return group;
}

void groups_leave(struct groups *groups, struct group *group)
{
    CHECK(group->watchers > 0);
    if (--group->watchers == 0)
        prefix_index_remove(&groups->indexes[group->of][group->with_values], &group->keys);
}

void groups_match(const struct groups *groups, enum change_of of, const struct scope *scope,
                  struct slice key, prefix_visit_fn *found, void *arg)
{
    prefix_index_match(&groups->indexes[of][false], scope, key, found, arg);
    prefix_index_match(&groups->indexes[of][true], scope, key, found, arg);
}

void groups_init(struct groups *groups)
{
    for (enum change_of of = 0; of <= CHANGE_OF_CACHE; of++) {
        prefix_index_init(&groups->indexes[of][false]);
        prefix_index_init(&groups->indexes[of][true]);
    }
}

void groups_free(struct groups *groups)
{
    for (enum change_of of = 0; of <= CHANGE_OF_CACHE; of++) {
        prefix_index_fini(&groups->indexes[of][false], NULL);
        prefix_index_fini(&groups->indexes[of][true], NULL);
    }
}
