/* topics.c - keeps an array of subscribers with each pattern of a prefix index. */
#include "procs/events/topics.h"

#include <stdlib.h>

#include "base/check.h"

#define TOPIC_SUBSCRIBERS_FIRST 2

struct topic { /* a topic or prefix with subscribers */
    struct prefix_entry entry;
    struct fanout_subscriber **subscribers;
    unsigned count, capacity;
};

static void topics_end(struct prefix_entry *entry, void *arg)
{
    (void)arg;
    free(((struct topic *)entry)->subscribers);
}

void topics_free(struct prefix_index *topics)
{
    prefix_index_fini(topics, topics_end);
}

void topics_add(struct prefix_index *topics, struct fanout_subscriber *subscriber,
                const struct scope *scope, struct slice pattern)
{
    CHECK(pattern.len > 0);
    bool is_prefix = ((const char *)pattern.data)[pattern.len - 1] == '*';
    struct slice text = slice_of(pattern.data, pattern.len - (is_prefix ? 1 : 0));
    struct topic *topic =
        (struct topic *)prefix_index_get(topics, scope, text, is_prefix, sizeof(*topic));
    if (topic->count == topic->capacity)
        topic->subscribers = mem_grow(topic->subscribers, &topic->capacity,
                                      sizeof(topic->subscribers[0]), TOPIC_SUBSCRIBERS_FIRST);
    subscriber->topic = topic;
    subscriber->topic_slot = topic->count;
    topic->subscribers[topic->count++] = subscriber;
}

void topics_remove(struct prefix_index *topics, struct fanout_subscriber *subscriber)
{
    struct topic *topic = subscriber->topic;
    struct fanout_subscriber *last = topic->subscribers[--topic->count];

    topic->subscribers[subscriber->topic_slot] = last;
    last->topic_slot = subscriber->topic_slot;
    subscriber->topic = NULL;
    if (topic->count > 0)
        return;
    free(topic->subscribers);
    prefix_index_remove(topics, &topic->entry);
}

static void topics_collect(struct prefix_entry *entry, void *found)
{
    const struct topic *topic = (const struct topic *)entry;

    for (unsigned i = 0; i < topic->count; i++)
        fanout_subscriber_list_push(found, topic->subscribers[i]);
}

void topics_match(const struct prefix_index *topics, const struct scope *scope, struct slice topic,
                  struct fanout_subscriber_list *found)
{
    prefix_index_match(topics, scope, topic, topics_collect, found);
}
