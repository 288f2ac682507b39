/* share.h - the one rule for a table, a line or a budget that all scopes share.
 *
 * One scope alone may use all of the limit. Beyond it there is a spare part, which only scopes that
 * hold little may use. So a scope that holds little is still served when others have used up the
 * limit, and limit + spare bounds the memory. The unit is the caller's: places or bytes.
 *
 * Workers apply this rule from level 4 on. So what share_of returns is part of the log's format.
 */
#ifndef INSI_BASE_SHARE_H
#define INSI_BASE_SHARE_H

#include <stdbool.h>
#include <stdint.h>

#define SHARE_SPARE_PART 8
#define SHARE_LITTLE_PART 64

struct share {
    uint64_t limit;
    uint64_t spare;
    uint64_t little; /* the most that a scope may hold once it uses the spare part */
};

/* The usual proportions: at least eight scopes fit into the spare part of a large limit. */
static inline struct share share_of(uint64_t limit)
{
    return (struct share){.limit = limit,
                          .spare = (limit + SHARE_SPARE_PART - 1) / SHARE_SPARE_PART,
                          .little = (limit + SHARE_LITTLE_PART - 1) / SHARE_LITTLE_PART};
}

/* Returns whether a scope may take more. Both amounts include what it asks for. */
static inline bool share_admits(struct share share, uint64_t of_all, uint64_t of_scope)
{
    return of_all <= share.limit + (of_scope <= share.little ? share.spare : 0);
}

#endif
