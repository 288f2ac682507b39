/* job_journal.h - checks the entries of a job's journal, and writes them in the form that is stored
 * (base/model/journal.h).
 *
 * A check returns NULL, or a message for the client, which names the member that is wrong and
 * quotes nothing of it.
 */
#ifndef INSI_GATEWAY_JSON_JOB_JOURNAL_H
#define INSI_GATEWAY_JSON_JOB_JOURNAL_H

#include "base/buf.h"
#include "procs/gateway/json/parse.h"

struct job_entry { /* it borrows from a parsed body */
    bool is_signal, is_message;
    struct slice name, value;
    struct slice unique; /* empty: none */
};

/* These read an entry from the body of a call, which may have other members too. */
const char *job_journal_check_step(const struct json_value *body, struct job_entry *out);
const char *job_journal_check_signal(const struct json_value *body, struct job_entry *out);
/* Reads an item of a pushed journal, which is a step or a signal and nothing else. */
const char *job_journal_check_item(const struct json_value *item, struct job_entry *out);

int job_journal_write(struct buf *out, const struct job_entry *entry); /* appends; E_TOO_LARGE */

#endif
