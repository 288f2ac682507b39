/* share.h - the one rule for a table, a waiting line or a budget that all scopes share.
 *
 * One scope alone may use all of the limit. Beyond it there is a spare part, which only scopes that
 * hold little may use. So a scope that holds little is still served when others have used up the
 * limit, and limit + spare bounds the memory. The unit is the caller's: a count or bytes.
 *
 * Workers apply this rule from level 4 on. So what share_of returns is part of the log's format.
 */
#ifndef INSI_BASE_SHARE_H
#define INSI_BASE_SHARE_H

#include <stdint.h>

#include "base/model/token.h"
#include "base/table.h"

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

/* ---- the ledger ---- */

/* Counts what each scope holds in the memory of one process. The scope NULL stands for the process
 * itself, which counts as one more scope. */
struct share_ledger { /* zeroed before first use */
    uint64_t of_all;
    struct table accounts; /* one for each scope that holds something */
};

struct share_claim { /* zeroed: it holds nothing */
    struct share_account *account;
    uint64_t amount;
};

/* As share_admits. An empty ledger admits any amount, so that nothing is refused for ever. */
bool share_ledger_admits(const struct share_ledger *ledger, struct share share,
                         const struct scope *scope, uint64_t amount);
uint64_t share_ledger_held(const struct share_ledger *ledger, const struct scope *scope);
void share_ledger_free(struct share_ledger *ledger); /* also frees and invalidates all claims */

/* Records an amount, whether or not the ledger admits it. */
struct share_claim share_take(struct share_ledger *ledger, const struct scope *scope,
                              uint64_t amount);
void share_give_back(struct share_claim *claim); /* may be called if it holds nothing */

#endif
