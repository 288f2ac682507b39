/* blobs.h - copies one blob. */
#ifndef INSI_INSIC_COPY_BLOBS_H
#define INSI_INSIC_COPY_BLOBS_H

#include "insic/copy/sides.h"

/* row: from the source's list. present: the target's row, which it replaces unless that has changed
 * since; NULL: the blob must not exist. It counts the outcome. Errors as in sides.h. */
int copy_blob(struct copy *copy, const json_t *row, const json_t *present);

#endif
