/* topics.h - patterns of topics, and lists of them.
 *
 * A pattern is a topic, or a prefix followed by '*'. In a list, each pattern has a NUL after it.
 * Consumer groups store such lists, so the format never changes.
 */
#ifndef INSI_BASE_TOPICS_H
#define INSI_BASE_TOPICS_H

#include "base/buf.h"
#include "base/limits.h"

#define TOPICS_BYTES(count) ((count) * (LIMIT_KEY_BYTES + sizeof("*"))) /* the longest list */

static inline bool topics_is_prefix(struct slice pattern)
{
    return pattern.len > 0 && ((const char *)pattern.data)[pattern.len - 1] == '*';
}

/* Returns the pattern without its '*'. */
static inline struct slice topics_text(struct slice pattern)
{
    return slice_of(pattern.data, pattern.len - topics_is_prefix(pattern));
}

/* Takes the first pattern off a list. False: there is none, or it is malformed. */
bool topics_next(struct slice *list, struct slice *pattern);
void topics_append(struct buf *list, struct slice pattern); /* the list must have space for it */
/* Returns the number of patterns, or 0 if the list is malformed. */
unsigned topics_count(struct slice list);

bool topics_has(struct slice list, struct slice pattern); /* exactly this one */

/* Whether `wide` matches every topic that `narrow` matches. Of two patterns, either one covers the
 * other, or they have no topic in common. */
bool topics_covers(struct slice wide, struct slice narrow);
bool topics_any_covers(struct slice list, struct slice narrow);

#endif
