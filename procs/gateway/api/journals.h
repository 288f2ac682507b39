/* journals.h - what a push and the table of routes need of the calls for journals. */
#ifndef INSI_GATEWAY_API_JOURNALS_H
#define INSI_GATEWAY_API_JOURNALS_H

#include "procs/gateway/request/request.h"

#define JOURNALS_MARKS (9 * LIMIT_JOURNAL_ENTRIES) /* brackets, commas and colons of a journal */

/* The message for an entry that does not fit. */
#define JOURNALS_FULL                                                                              \
    "'value' does not fit the job's journal; nothing was written. An entry has up to 4 MiB. A "    \
    "job has up to 50000 steps in 32 MiB and 5000 signals in 4 MiB, or less if the cache is "      \
    "small; a restart empties its journal"

/* Appends the "journal" of a push to the command's value. False after a refusal. */
bool journals_take_pushed(struct request *request, struct command *push);

#endif
