/* prefix_index.c - two hash tables: one of scopes, with the lengths of their prefixes, and one of
 * all patterns. */
#include "base/model/prefix_index.h"

#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/key_hash.h"

#define PREFIX_LENGTHS_FIRST 4

struct prefix_length {
    unsigned len;
    unsigned entries; /* entries that are prefixes of this length */
};

struct prefix_scope { /* a scope with entries */
    struct table_entry link;
    struct scope scope;
    unsigned exact_entries;
    struct prefix_length *lengths; /* shortest first */
    unsigned length_count, length_capacity;
};

/* ---- hashing ---- */

/* Hashes in steps of 8 bytes, so that all prefixes of a key together cost one pass over it. */
struct prefix_hasher {
    struct slice text;
    uint64_t state; /* hash of the first `at` bytes */
    size_t at;      /* a multiple of 8 */
};

static uint64_t prefix_word(const struct prefix_hasher *hasher, size_t len)
{
    uint64_t word = 0;

    memcpy(&word, (const uint8_t *)hasher->text.data + hasher->at, len);
    return word;
}

/* Hashes the first len bytes of the text. len must not be smaller than in the previous call. */
static uint64_t prefix_hash_to(const struct prefix_index *index, struct prefix_hasher *hasher,
                               size_t len, bool is_prefix)
{
    for (; hasher->at + 8 <= len; hasher->at += 8)
        hasher->state = key_hash_mix(hasher->state, prefix_word(hasher, 8)) ^ index->seed[1];
    size_t left = len - hasher->at;
    uint64_t last = left > 0 ? prefix_word(hasher, left) : 0;
    return key_hash_mix(key_hash_mix(hasher->state, last), index->seed[1] + 2 * len + is_prefix);
}

static uint64_t prefix_hash_scope(const struct prefix_index *index, const struct scope *scope)
{
    return key_hash(index->seed[1], index->seed[0], slice_of(scope->id, SCOPE_BYTES));
}

static struct prefix_hasher prefix_hasher_of(const struct prefix_scope *scope, struct slice text)
{
    return (struct prefix_hasher){.text = text, .state = scope->link.hash};
}

/* ---- scopes ---- */

static struct prefix_scope *prefix_find_scope(const struct prefix_index *index,
                                              const struct scope *scope)
{
    struct table_entry *at = table_first(&index->scopes, prefix_hash_scope(index, scope));

    while (at != NULL && memcmp(&((struct prefix_scope *)at)->scope, scope, sizeof(*scope)) != 0)
        at = table_next(at);
    return (struct prefix_scope *)at;
}

static struct prefix_scope *prefix_add_scope(struct prefix_index *index, const struct scope *scope)
{
    struct prefix_scope *added = mem_alloc(sizeof(*added));

    added->scope = *scope;
    table_add(&index->scopes, &added->link, prefix_hash_scope(index, scope));
    return added;
}

static void prefix_free_scope(struct prefix_scope *scope)
{
    free(scope->lengths);
    free(scope);
}

static void prefix_remove_scope(struct prefix_index *index, struct prefix_scope *scope)
{
    table_remove(&index->scopes, &scope->link);
    prefix_free_scope(scope);
}

/* ---- the lengths of a scope's prefixes ---- */

static unsigned prefix_find_length(const struct prefix_scope *scope, size_t len)
{
    unsigned at = 0;

    while (at < scope->length_count && scope->lengths[at].len < len)
        at++;
    return at;
}

static void prefix_add_length(struct prefix_scope *scope, size_t len)
{
    unsigned at = prefix_find_length(scope, len);

    if (at == scope->length_count || scope->lengths[at].len != len) {
        if (scope->length_count == scope->length_capacity)
            scope->lengths = mem_grow(scope->lengths, &scope->length_capacity,
                                      sizeof(scope->lengths[0]), PREFIX_LENGTHS_FIRST);
        memmove(&scope->lengths[at + 1], &scope->lengths[at],
                (scope->length_count - at) * sizeof(scope->lengths[0]));
        scope->lengths[at] = (struct prefix_length){.len = (unsigned)len};
        scope->length_count++;
    }
    scope->lengths[at].entries++;
}

static void prefix_remove_length(struct prefix_scope *scope, size_t len)
{
    unsigned at = prefix_find_length(scope, len);

    CHECK(at < scope->length_count && scope->lengths[at].len == len);
    if (--scope->lengths[at].entries > 0)
        return;
    scope->length_count--;
    memmove(&scope->lengths[at], &scope->lengths[at + 1],
            (scope->length_count - at) * sizeof(scope->lengths[0]));
}

/* ---- entries ---- */

static struct prefix_entry *prefix_find(const struct prefix_index *index,
                                        const struct prefix_scope *scope, uint64_t hash,
                                        struct slice text, bool is_prefix)
{
    struct prefix_entry *at = (struct prefix_entry *)table_first(&index->entries, hash);

    while (at != NULL &&
           (at->scope != scope || at->is_prefix != is_prefix || !slice_equal(at->text, text)))
        at = (struct prefix_entry *)table_next(&at->link);
    return at;
}

struct prefix_entry *prefix_index_get(struct prefix_index *index, const struct scope *scope,
                                      struct slice text, bool is_prefix, size_t size)
{
    struct prefix_scope *where = prefix_find_scope(index, scope);

    if (where == NULL)
        where = prefix_add_scope(index, scope);
    struct prefix_hasher hasher = prefix_hasher_of(where, text);
    uint64_t hash = prefix_hash_to(index, &hasher, text.len, is_prefix);
    struct prefix_entry *entry = prefix_find(index, where, hash, text, is_prefix);
    if (entry != NULL)
        return entry;
    entry = mem_alloc(size + text.len);
    char *copy = (char *)entry + size;
    if (text.len > 0)
        memcpy(copy, text.data, text.len);
    *entry = (struct prefix_entry){
        .scope = where, .text = slice_of(copy, text.len), .is_prefix = is_prefix};
    table_add(&index->entries, &entry->link, hash);
    if (is_prefix)
        prefix_add_length(where, text.len);
    else
        where->exact_entries++;
    return entry;
}

void prefix_index_remove(struct prefix_index *index, struct prefix_entry *entry)
{
    struct prefix_scope *scope = entry->scope;

    table_remove(&index->entries, &entry->link);
    if (entry->is_prefix)
        prefix_remove_length(scope, entry->text.len);
    else
        scope->exact_entries--;
    free(entry);
    if (scope->exact_entries == 0 && scope->length_count == 0)
        prefix_remove_scope(index, scope);
}

const struct scope *prefix_entry_scope(const struct prefix_entry *entry)
{
    return &entry->scope->scope;
}

void prefix_index_match(const struct prefix_index *index, const struct scope *scope,
                        struct slice key, prefix_visit_fn *found, void *arg)
{
    const struct prefix_scope *where =
        index->entries.count > 0 ? prefix_find_scope(index, scope) : NULL;
    struct prefix_entry *entry;

    if (where == NULL)
        return;
    struct prefix_hasher hasher = prefix_hasher_of(where, key);
    for (unsigned i = 0; i < where->length_count && where->lengths[i].len <= key.len; i++) {
        struct slice prefix = slice_of(key.data, where->lengths[i].len);
        uint64_t hash = prefix_hash_to(index, &hasher, prefix.len, true);
        if ((entry = prefix_find(index, where, hash, prefix, true)) != NULL)
            found(entry, arg);
    }
    if (where->exact_entries == 0)
        return;
    uint64_t hash = prefix_hash_to(index, &hasher, key.len, false);
    if ((entry = prefix_find(index, where, hash, key, false)) != NULL)
        found(entry, arg);
}

/* ---- life ---- */

void prefix_index_init(struct prefix_index *index)
{
    *index = (struct prefix_index){0};
    token_random(index->seed, sizeof(index->seed));
}

static void prefix_end_entry(struct table_entry *link, void *arg)
{
    prefix_visit_fn **end = arg;

    if (*end != NULL)
        (*end)((struct prefix_entry *)link, NULL);
    free(link);
}

static void prefix_end_scope(struct table_entry *link, void *)
{
    prefix_free_scope((struct prefix_scope *)link);
}

void prefix_index_fini(struct prefix_index *index, prefix_visit_fn *end)
{
    table_visit(&index->entries, prefix_end_entry, &end);
    table_visit(&index->scopes, prefix_end_scope, NULL);
    table_free(&index->entries);
    table_free(&index->scopes);
}
