/* deletions.h - notices a point that is within the mistake, as the time of an audit line is. */
#ifndef INSI_INSIC_COPY_DELETIONS_H
#define INSI_INSIC_COPY_DELETIONS_H

#include "insic/copy/sides.h"

/* Warns if the source lacks values or counters with this prefix that its last writes have deleted.
 * It also warns if it cannot find that out. */
void copy_deletions_warn(const struct copy *copy, const char *prefix);

#endif
