/* report.h - what a copy prints. Keys are printed as they are found, so they take no memory. */
#ifndef INSI_INSIC_COPY_REPORT_H
#define INSI_INSIC_COPY_REPORT_H

#include "insic/copy/sides.h"

void copy_report_state(uint64_t before, const char *date);

/* Counts and names a key that differs, by its rows. present: NULL if it has just been deleted. */
void copy_report_key(struct copy *copy, enum copy_kind kind, enum copy_outcome outcome,
                     const json_t *row, const json_t *present);

/* Prints the counts, and the verdict, which is an error unless all is whole or the run is dry.
 * error: that of the copy. */
void copy_report_end(const struct copy *copy, int error);

bool copy_report_is_empty(const struct copy *copy); /* nothing was counted */
bool copy_report_is_whole(const struct copy *copy); /* nothing differs, or was left out */

#endif
