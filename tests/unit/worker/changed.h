/* changed.h - the changes that a map retains (shm/records/changes.h), as text. */
#ifndef INSI_TESTS_UNIT_WORKER_CHANGED_H
#define INSI_TESTS_UNIT_WORKER_CHANGED_H

#include "shm/records/changes.h"

/* Such as "7 a=1, 8 a deleted, 9 atomic n=5, 12 cache c=x until 9000, 15 cache c expired at 9000".
 * No transaction may be open. Valid until the next call. */
const char *changed_after(struct map *map, uint64_t after);
void changed_expect(struct map *map, const char *changes); /* all that are retained */
uint64_t changed_from(struct map *map); /* `from` of changes_retained; `to` is the applied index */

#endif
