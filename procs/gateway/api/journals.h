/* journals.h - what a push and the table of routes need of the calls for journals. */
#ifndef INSI_GATEWAY_API_JOURNALS_H
#define INSI_GATEWAY_API_JOURNALS_H

#include "procs/gateway/request/request.h"

#define JOURNALS_MARKS (7 * LIMIT_JOURNAL_ENTRIES) /* brackets, commas and colons of a journal */

/* The message for an entry that does not fit. */
#define JOURNALS_FULL                                                                              \
    "'value' does not fit the job's journal, which holds 5000 entries and 4 MiB, or less if "      \
    "the cache is small; nothing was written"

/* Appends the "journal" of a push to the command's value. False after a refusal. */
bool journals_take_pushed(struct request *request, struct command *push);

#endif
