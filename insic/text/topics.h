/* topics.h - warns of topics that would lose events in silence. */
#ifndef INSI_INSIC_TEXT_TOPICS_H
#define INSI_INSIC_TEXT_TOPICS_H

#include <jansson.h>

/* Warns if a topic has a wildcard of another system, or seems to be a list. */
void topics_check_pattern(const char *topic);

/* Warns of each old topic of a queue that the given ones do not cover. old may be NULL. */
void topics_check_replacement(const char *queue, const json_t *old, const json_t *given);

#endif
