/* merged.h - a merged entry of the log: many independent writes of one pipeline.
 *
 * The entry has one part, an EACH. CALLS is a list of N commands, as in a transaction
 * (transaction.h), each of which may be in a wrapper. PLACES has a byte for each, which its result
 * repeats. Each call succeeds or fails alone, as if it were an entry of its own. In entries of
 * 1.2.0 and 1.3.0, the EACH is in the wrapper instead.
 *
 * So each call needs an index of its own. The leader appends N - 1 empty entries, the *fillers*,
 * directly before the entry. Call n, counted from 1, gets the entry's index - N + n. No state may
 * end on a filler (I13, procs/raft/core/fillers.c).
 *
 * The entry's result is 0, or an error of its session or its wrapper. The detail is msgpack without
 * a frame: N, and then the place, the error and the detail of each call, in their order. The worker
 * may stop before the last calls (procs/worker/apply/each.h). Those are not made, and not listed.
 */
#ifndef INSI_IPC_MERGED_H
#define INSI_IPC_MERGED_H

#include "ipc/command.h"

#define MERGED_CALLS 256 /* maximum calls; a place is one byte */

/* The number of fillers that belong before this encoded entry (entry.h). 0 for any other entry. */
uint32_t merged_fillers(struct slice bytes);

/* Cuts an encoded entry that has this index to its calls below the index `before`, which is at most
 * its own. The new entry replaces the content of out, and belongs at before - 1, in place of a
 * filler. False: the entry has no such calls. */
bool merged_cut(struct buf *out, struct slice bytes, uint64_t index, uint64_t before);

/* ---- results ---- */

struct merged_result { /* the result of one call */
    unsigned place;
    uint64_t index; /* only merged_next sets it */
    int error;
    struct slice detail;
};

/* Appends to a detail that begins with N. */
void merged_pack_result(struct pack *pack, const struct merged_result *result);

struct merged_reader {
    struct unpack unpack;
    uint64_t index; /* the index of the last call that was read */
};

/* Begins to read the detail of the entry that has this index. The results borrow from it. */
void merged_read(struct merged_reader *reader, struct slice detail, uint64_t index);
/* False: there are no more results. unpack_end then shows whether the detail was malformed. */
bool merged_next(struct merged_reader *reader, struct merged_result *result);

#endif
