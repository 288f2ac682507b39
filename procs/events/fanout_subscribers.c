/* fanout_subscribers.c - the table, queues and arrays that hold subscribers. */
#include "procs/events/fanout_subscribers.h"

#include <stdlib.h>

#include "base/check.h"

#define SUBSCRIBER_LIST_FIRST 64

/* ---- lists and queues ---- */

void fanout_subscriber_list_push(struct fanout_subscriber_list *list,
                                 struct fanout_subscriber *subscriber)
{
    if (list->count == list->capacity)
        list->items =
            mem_grow(list->items, &list->capacity, sizeof(list->items[0]), SUBSCRIBER_LIST_FIRST);
    list->items[list->count++] = subscriber;
}

void fanout_subscriber_list_free(struct fanout_subscriber_list *list)
{
    free(list->items);
    *list = (struct fanout_subscriber_list){0};
}

void fanout_subscriber_queue_add(struct fanout_subscriber_queue *queue,
                                 struct fanout_subscriber *subscriber)
{
    LIST_INSERT_HEAD(&queue->list, subscriber, in_queue);
    queue->count++;
}

void fanout_subscriber_queue_take(struct fanout_subscriber_queue *queue,
                                  struct fanout_subscriber *subscriber)
{
    CHECK(queue->count > 0);
    LIST_REMOVE(subscriber, in_queue);
    queue->count--;
}

/* ---- the table ---- */

struct fanout_subscriber *fanout_subscribers_find(const struct table *all, uint64_t number)
{
    return (struct fanout_subscriber *)table_first(all, table_hash_number(number));
}

struct fanout_subscriber *fanout_subscribers_add(struct table *all, uint64_t number,
                                                 unsigned patterns)
{
    struct fanout_subscriber *subscriber =
        mem_alloc(sizeof(*subscriber) + patterns * sizeof(subscriber->patterns[0]));

    subscriber->number = number;
    table_add(all, &subscriber->entry, table_hash_number(number));
    return subscriber;
}

void fanout_subscribers_remove(struct table *all, struct fanout_subscriber *subscriber)
{
    table_remove(all, &subscriber->entry);
    free(subscriber);
}

static void fanout_subscribers_free_one(struct table_entry *entry, void *)
{
    free(entry);
}

void fanout_subscribers_free(struct table *all)
{
    table_visit(all, fanout_subscribers_free_one, NULL);
    table_free(all);
}
