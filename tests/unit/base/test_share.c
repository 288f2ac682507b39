/* The rule for what scopes share, and the ledger that applies it. */
#include <criterion/criterion.h>

#include "base/model/share.h"

static const struct scope busy = {{1}}, quiet = {{1, [SCOPE_BYTES - 1] = 1}}; /* the same hash */

Test(share, a_scope_that_holds_little_is_served_beyond_the_limit)
{
    const struct share share = share_of(640);
    struct share_ledger ledger = {0};
    struct share_claim most = share_take(&ledger, &busy, 639);
    cr_assert(share_ledger_admits(&ledger, share, &busy, 1));
    cr_assert_not(share_ledger_admits(&ledger, share, &busy, 2));
    cr_assert(share_ledger_admits(&ledger, share, &quiet, 10));
    cr_assert_not(share_ledger_admits(&ledger, share, &quiet, 11));
    struct share_claim own = share_take(&ledger, NULL, 80);
    cr_assert(share_ledger_admits(&ledger, share, &quiet, 1));
    cr_assert_not(share_ledger_admits(&ledger, share, &quiet, 2));
    share_give_back(&most);
    share_give_back(&most);
    cr_assert_eq(share_ledger_held(&ledger, &busy), 0);
    share_give_back(&own);
    cr_assert_eq(ledger.accounts.count, 0);
    cr_assert(share_ledger_admits(&ledger, share, &busy, 10000), "a lone claim may have any size");
    share_ledger_free(&ledger);
}
