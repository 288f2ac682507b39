/* prefix_index.h - finds the patterns that match a key: the key itself, and its prefixes.
 *
 * A pattern belongs to a scope. A match costs one lookup for the scope, and one for each length of
 * prefix that is in use there. So it does not matter how many patterns do not match. The hash has a
 * random seed, so that clients cannot choose patterns that collide.
 */
#ifndef INSI_BASE_PREFIX_INDEX_H
#define INSI_BASE_PREFIX_INDEX_H

#include "base/model/token.h"
#include "base/table.h"

struct prefix_scope;

struct prefix_entry { /* the first member of its owner's struct */
    struct table_entry link;
    struct prefix_scope *scope;
    struct slice text; /* the index's own copy */
    bool is_prefix;    /* otherwise only the text itself matches */
};

struct prefix_index {
    uint64_t seed[2];
    struct table entries, scopes;
};

typedef void prefix_visit_fn(struct prefix_entry *entry, void *arg);

void prefix_index_init(struct prefix_index *index);

/* Frees the entries that are left. Before that, it calls `end` for each one, unless that is
 * NULL. */
void prefix_index_fini(struct prefix_index *index, prefix_visit_fn *end);

/* Returns the entry of this pattern. If there is none, it adds one, at the front of `size` bytes
 * that are otherwise zeros. A prefix may be empty. */
struct prefix_entry *prefix_index_get(struct prefix_index *index, const struct scope *scope,
                                      struct slice text, bool is_prefix, size_t size);
void prefix_index_remove(struct prefix_index *index, struct prefix_entry *entry); /* frees entry */

const struct scope *prefix_entry_scope(const struct prefix_entry *entry);

/* Calls `found` for each entry that matches. It must not change the index. */
void prefix_index_match(const struct prefix_index *index, const struct scope *scope,
                        struct slice key, prefix_visit_fn *found, void *arg);

#endif
