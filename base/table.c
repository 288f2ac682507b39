/* table.c - a hash table with chaining, which doubles when it is full. */
#include "base/table.h"

#include <stdlib.h>

#include "base/check.h"

#define TABLE_FIRST 64

static struct table_entry **table_chain(const struct table *table, uint64_t hash)
{
    return &table->chains[hash & (table->capacity - 1)];
}

static void table_link(struct table_entry *entry, void *arg)
{
    struct table_entry **chain = table_chain(arg, entry->hash);

    entry->next = *chain;
    *chain = entry;
}

static void table_grow(struct table *table)
{
    struct table old = *table;

    table->capacity = old.capacity > 0 ? 2 * old.capacity : TABLE_FIRST;
    table->chains = mem_alloc(table->capacity * sizeof(struct table_entry *));
    table_visit(&old, table_link, table);
    table_free(&old);
}

void table_add(struct table *table, struct table_entry *entry, uint64_t hash)
{
    if (table->count == table->capacity)
        table_grow(table);
    entry->hash = hash;
    table_link(entry, table);
    table->count++;
}

void table_remove(struct table *table, struct table_entry *entry)
{
    struct table_entry **at = table_chain(table, entry->hash);

    while (*at != entry)
        at = &(*at)->next;
    *at = entry->next;
    table->count--;
}

void table_visit(const struct table *table, table_visit_fn *visit, void *arg)
{
    for (unsigned i = 0; i < table->capacity; i++) {
        for (struct table_entry *at = table->chains[i], *next; at != NULL; at = next) {
            next = at->next;
            visit(at, arg);
        }
    }
}

void table_free(struct table *table)
{
    free(table->chains);
    *table = (struct table){0};
}
