/* gather_buf.h - bytes that are packed without copying the long strings among them.
 *
 * A command with a value of 60 MB is about 50 bytes around a string that lies in memory already. A
 * pack (pack.h) over a gather_buf writes those bytes, and notes where the strings belong, which
 * have to stay where they are. The caller reads the bytes piece by piece.
 */
#ifndef INSI_IPC_GATHER_BUF_H
#define INSI_IPC_GATHER_BUF_H

#include "base/buf.h"

#define GATHER_BUF_FROM_BYTES (16ul << 10) /* shorter strings are copied */

struct gather_part {
    size_t at; /* the part comes before this byte of `own` */
    struct slice bytes;
};

struct gather_buf {
    struct buf own;
    struct gather_part *list; /* ascending */
    unsigned count, capacity;
    size_t borrowed_bytes;
};

void gather_buf_init(struct gather_buf *gather_buf, size_t max);   /* max limits its own bytes */
void gather_buf_fini(struct gather_buf *gather_buf);               /* may be initialised again */
void gather_buf_clear(struct gather_buf *gather_buf, size_t keep); /* keep: bytes of memory */

void gather_buf_lend(struct gather_buf *gather_buf, struct slice bytes); /* appends, with no copy */

/* Appends a copy of the own bytes of `more`, and borrows what it has borrowed. E_TOO_LARGE. */
int gather_buf_append(struct gather_buf *gather_buf, const struct gather_buf *more);

size_t gather_buf_len(const struct gather_buf *gather_buf); /* own and lent */

/* Copies len bytes, beginning at the offset. They must exist. */
void gather_buf_read(const struct gather_buf *gather_buf, size_t offset, void *out, size_t len);

/* Copies all borrowed strings into `own`. After E_TOO_LARGE nothing has changed. */
int gather_buf_settle(struct gather_buf *gather_buf);

#endif
