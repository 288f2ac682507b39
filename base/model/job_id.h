/* job_id.h - the id that an item of a queue keeps for its whole life.
 *
 * The id names the item's first queue and place. So an item that has not moved needs no index
 * record, and items from before level 3 have an id, too. Ids are unique: a queue never uses a
 * number twice, and the log index differs between clusters that were restored from one backup.
 *
 * In the log and in maps it is the lengths of its four numbers, in half a byte each, and then the
 * numbers, big-endian and without leading zeros. Clients get "j" and these bytes in hex.
 */
#ifndef INSI_BASE_JOB_ID_H
#define INSI_BASE_JOB_ID_H

#include <stdint.h>

#include "base/slice.h"

#define JOB_ID_BYTES 34                          /* maximum; typically about 10 */
#define JOB_ID_TEXT_BYTES (2 * JOB_ID_BYTES + 2) /* with the NUL */

struct job_id {
    uint64_t queue;  /* the id that its queue had; 0: there is no job */
    uint64_t number; /* the job's number in that queue */
    uint64_t index;  /* log index of the entry that put it there */
    uint64_t due_ms; /* the end of the delay of its push; 0: it had none */
};

bool job_id_equal(const struct job_id *a, const struct job_id *b);

size_t job_id_put(uint8_t out[JOB_ID_BYTES], const struct job_id *id); /* returns the length */
/* Takes an id from the front of *rest. False: it does not begin with one, and stays as it is. */
bool job_id_next(struct slice *rest, struct job_id *out);

void job_id_format(char out[JOB_ID_TEXT_BYTES], const struct job_id *id);
bool job_id_parse(struct slice text, struct job_id *out); /* false: it is malformed */

#endif
