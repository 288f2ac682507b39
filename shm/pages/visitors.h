/* visitors.h - a bounded table with one number for each visitor of a scope. traffic.h keeps the
 * counts for the limits of short-lived tokens in such tables.
 *
 * A visitor's id (base/model/signed_token.h) chooses a bucket. Scopes divide a full bucket equally:
 * a newcomer takes a cell from the scope that has most of them, if that has two more than its own.
 * So one scope alone may use the whole table, but cannot keep another from its share. Visitors
 * never share a cell. One that gets none, or loses its own, is not counted.
 */
#ifndef INSI_SHM_VISITORS_H
#define INSI_SHM_VISITORS_H

#include <stdint.h>

#include "base/model/token.h"

#define VISITORS_BUCKETS 256
#define VISITORS_BUCKET_CELLS 64

struct visitors { /* zeroed before first use; processes may share it */
    struct visitors_cell {
        _Atomic uint64_t tag; /* bits of the scope, and of the id */
        _Atomic uint64_t number;
    } cells[VISITORS_BUCKETS][VISITORS_BUCKET_CELLS];
};

/* Returns the visitor's number, or NULL if it has no cell. id is not 0. Use the pointer at once,
 * because the cell may pass to another visitor. */
_Atomic uint64_t *visitors_find(struct visitors *table, const struct scope *scope, uint64_t id);

/* Like visitors_find, but gives a newcomer a cell, with the number 0. A cell is free if its number
 * is at most free_up_to. NULL: the scope's share is full. */
_Atomic uint64_t *visitors_claim(struct visitors *table, const struct scope *scope, uint64_t id,
                                 uint64_t free_up_to);

#endif
