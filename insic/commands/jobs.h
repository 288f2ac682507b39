/* jobs.h - how jobs are listed and shown. Their past runs (queue_runs.c) have the same members. */
#ifndef INSI_INSIC_COMMANDS_JOBS_H
#define INSI_INSIC_COMMANDS_JOBS_H

#include "insic/command.h"

/* Returns "" if the member is missing. */
const char *jobs_text(const json_t *item, const char *member);

int jobs_take_limit(const struct arguments *arguments, uint64_t *out); /* --limit; E_USAGE */

struct jobs_table {
    const char *const *members, *const *titles; /* as for print_table_sparse */
    size_t fixed;
    void (*prepare)(json_t *row); /* turns the members of a row into short texts */
    const char *noun;             /* "jobs" */
};

/* Prints up to `limit` items of a list, and notes if more follow. Returns an error like
 * client_call. */
int jobs_print_table(struct client *client, struct call call, uint64_t limit,
                     const struct jobs_table *table);

void jobs_note_more(const char *noun, uint64_t limit);

/* Turns the members of an item into short texts for a table. */
void jobs_summarize(json_t *item);

/* Prints a line for each of these members that the item has. The list ends with NULL. */
void jobs_print_members(json_t *item, const char *const *members);

/* Prints the line that names a job which a command has pushed. */
void jobs_print_new(const char *job);

/* The steps that have failed for good, after which the handler has continued (queue_steps.c). */
size_t jobs_count_failed_steps(const json_t *journal);

/* Prints an empty line and the entries of a journal, which may be NULL, as a table. It changes them
 * for that (queue_steps.c). */
void jobs_print_journal(json_t *journal);

/* Warns of each of the first jobs whose journal has a sleep or wait that has not ended. It reports
 * no errors, because the token may lack the right to read (queue_steps.c). */
void jobs_warn_of_pauses(struct client *client, const char *key, const char *const *jobs,
                         unsigned count);

#endif
