/* table.h - hash tables of structs whose first member is a table_entry.
 *
 * A table only links its entries. Their owner allocates and frees them, and compares keys, because
 * different keys may have the same hash. The low bits of a hash choose the chain. The table doubles
 * when there are as many entries as chains.
 */
#ifndef INSI_BASE_TABLE_H
#define INSI_BASE_TABLE_H

#include <stddef.h>
#include <stdint.h>

struct table_entry {
    struct table_entry *next; /* next entry in its chain */
    uint64_t hash;
};

struct table { /* zeroed before first use */
    struct table_entry **chains;
    unsigned capacity, count; /* capacity: a power of two, or 0 */
};

/* Spreads numbers that differ in a few bits only. Different numbers have different hashes. */
static inline uint64_t table_hash_number(uint64_t number)
{
    uint64_t spread = number * 0x9e3779b97f4a7c15ull;
    return spread ^ spread >> 32;
}

static inline struct table_entry *table_find_from(struct table_entry *at, uint64_t hash)
{
    while (at != NULL && at->hash != hash)
        at = at->next;
    return at;
}

/* The first entry with this hash, and the next one with the same. NULL: there is none. */
static inline struct table_entry *table_first(const struct table *table, uint64_t hash)
{
    return table->capacity > 0 ? table_find_from(table->chains[hash & (table->capacity - 1)], hash)
                               : NULL;
}

static inline struct table_entry *table_next(const struct table_entry *entry)
{
    return table_find_from(entry->next, entry->hash);
}

void table_add(struct table *table, struct table_entry *entry, uint64_t hash);
void table_remove(struct table *table, struct table_entry *entry);

/* Calls visit for every entry, in no order. visit may free the entry if table_free follows. */
typedef void table_visit_fn(struct table_entry *entry, void *arg);
void table_visit(const struct table *table, table_visit_fn *visit, void *arg);
void table_free(struct table *table); /* not the entries */

#endif
