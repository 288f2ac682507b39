/* failures.h - the jobs of a burst whose last attempt has failed.
 *
 * The slots are processes, and any of them may get a job's next attempt. So the set lies in shared
 * memory, and takes no lock. It begins zeroed.
 */
#ifndef INSI_INSIC_WORK_FAILURES_H
#define INSI_INSIC_WORK_FAILURES_H

#include <stddef.h>
#include <stdint.h>

constexpr size_t FAILURES_MAX = 65536; /* further ones count even if their jobs succeed later */

struct failures {
    _Atomic size_t added;
    _Atomic uint64_t jobs[FAILURES_MAX]; /* hashes of their names; 0: it has succeeded since */
};

/* Notes how an attempt has ended. */
void failures_note(struct failures *failures, const char *job, bool has_failed);

uint64_t failures_count(const struct failures *failures);

#endif
