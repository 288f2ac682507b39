/* backlog.c - a queue of copied messages. */
#include "procs/worker/apply/backlog.h"

#include <stdlib.h>

#include "base/check.h"

/* NULL: this kind of message has no bytes. */
static struct slice *backlog_bytes(struct backlog_item *item)
{
    if (item->type == MSG_APPLY)
        return &item->apply.command;
    return item->type == MSG_SNAPSHOT_MAKE ? &item->make.path : NULL;
}

void backlog_push(struct backlog *backlog, const struct backlog_item *item)
{
    struct backlog_item *copy = mem_copy(item, sizeof(*item));
    struct slice *bytes = backlog_bytes(copy);

    if (bytes != NULL)
        bytes->data = mem_copy(bytes->data, bytes->len);
    copy->next = NULL;
    if (backlog->first == NULL)
        backlog->first = copy;
    else
        backlog->last->next = copy;
    backlog->last = copy;
}

void backlog_pop(struct backlog *backlog)
{
    struct backlog_item *item = backlog->first;
    const struct slice *bytes = backlog_bytes(item);

    backlog->first = item->next;
    if (bytes != NULL)
        free((void *)bytes->data);
    free(item);
}

void backlog_clear(struct backlog *backlog)
{
    while (backlog->first != NULL)
        backlog_pop(backlog);
}
