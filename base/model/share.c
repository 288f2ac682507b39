/* share.c - the accounts of a ledger. Each exists as long as a claim refers to it. */
#include "base/model/share.h"

#include <stdlib.h>
#include <string.h>

#include "base/bytes.h"
#include "base/check.h"

struct share_account {
    struct table_entry entry;
    struct share_ledger *ledger;
    struct scope scope;
    uint64_t held;
};

static struct scope share_owner(const struct scope *scope)
{
    return scope != NULL ? *scope : (struct scope){0};
}

/* Scopes are random, so their first bytes serve as the hash. */
static struct share_account *share_find(const struct share_ledger *ledger, struct scope owner)
{
    struct table_entry *at = table_first(&ledger->accounts, bytes_get_u64(owner.id));

    while (at != NULL && memcmp(&((struct share_account *)at)->scope, &owner, sizeof(owner)) != 0)
        at = table_next(at);
    return (struct share_account *)at;
}

uint64_t share_ledger_held(const struct share_ledger *ledger, const struct scope *scope)
{
    const struct share_account *account = share_find(ledger, share_owner(scope));

    return account != NULL ? account->held : 0;
}

bool share_ledger_admits(const struct share_ledger *ledger, struct share share,
                         const struct scope *scope, uint64_t amount)
{
    return ledger->of_all == 0 ||
           share_admits(share, ledger->of_all + amount, share_ledger_held(ledger, scope) + amount);
}

struct share_claim share_take(struct share_ledger *ledger, const struct scope *scope,
                              uint64_t amount)
{
    const struct scope owner = share_owner(scope);
    struct share_account *account = share_find(ledger, owner);

    CHECK(amount > 0);
    if (account == NULL) {
        account = mem_alloc(sizeof(*account));
        *account = (struct share_account){.ledger = ledger, .scope = owner};
        table_add(&ledger->accounts, &account->entry, bytes_get_u64(owner.id));
    }
    account->held += amount;
    ledger->of_all += amount;
    return (struct share_claim){account, amount};
}

void share_give_back(struct share_claim *claim)
{
    struct share_account *account = claim->account;

    if (account == NULL)
        return;
    account->ledger->of_all -= claim->amount;
    account->held -= claim->amount;
    if (account->held == 0) {
        table_remove(&account->ledger->accounts, &account->entry);
        free(account);
    }
    *claim = (struct share_claim){0};
}

static void share_free_account(struct table_entry *entry, void *)
{
    free(entry);
}

void share_ledger_free(struct share_ledger *ledger)
{
    table_visit(&ledger->accounts, share_free_account, NULL);
    table_free(&ledger->accounts);
    ledger->of_all = 0;
}
