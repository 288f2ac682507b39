/* loans.h - bytes that are packed without copying the long strings among them.
 *
 * A command with a value of 60 MB is some 50 bytes around a string that lies in memory already. A
 * pack (pack.h) with loans writes those bytes, and notes where the strings belong, which have to
 * stay where they are. Whoever needs the bytes reads them piece by piece.
 */
#ifndef INSI_IPC_LOANS_H
#define INSI_IPC_LOANS_H

#include "base/buf.h"

#define LOANS_FROM_BYTES (16ul << 10) /* shorter strings are copied */

struct loan {
    size_t at; /* it comes before this byte of `own` */
    struct slice bytes;
};

struct loans {
    struct buf own;
    struct loan *list; /* ascending */
    unsigned count, room;
    size_t lent_bytes;
};

void loans_init(struct loans *loans, size_t max);   /* of own bytes */
void loans_fini(struct loans *loans);               /* may be initialised again */
void loans_clear(struct loans *loans, size_t keep); /* keeps so much memory */

void loans_lend(struct loans *loans, struct slice bytes); /* behind what is there */

/* Appends a copy of the own bytes of `more`, and borrows what it has borrowed. E_TOO_LARGE. */
int loans_append(struct loans *loans, const struct loans *more);

size_t loans_len(const struct loans *loans); /* own and lent */

/* Copies len bytes from the offset on; there are as many. */
void loans_read(const struct loans *loans, size_t offset, void *out, size_t len);

/* Copies what is lent: own then has all. E_TOO_LARGE, and nothing has changed. */
int loans_settle(struct loans *loans);

#endif
