/* map_pages.c - reads LMDB's format. The numbers in parentheses are lengths in bytes:
 *
 *   page    number(8) unused(2) flags(2) end(2) unused(2), and up to `end` the offsets(2) of nodes
 *   node    of a branch: child(6) key_len(2) key
 *           of a leaf: value_len(4) flags(2) key_len(2) key, and the value or its first page(8)
 *   meta    after a page's head: magic(4) version(4) unused(16) free_tree(48) main_tree(48)
 *   tree    unused(6) depth(2) unused(32) root(8)
 *
 * The main tree has a tree for the name of each database. The free tree has lists of pages,
 * count(8) number(8)..., the oldest list first. LMDB takes pages from the end of a list.
 */
#include "shm/map/map_pages.h"

#include <string.h>
#include <sys/param.h>

#include "base/bytes.h"
#include "base/check.h"
#include "shm/map/map_walk.h"

#define PAGE_FLAGS_AT 10
#define PAGE_END_AT 12
#define PAGE_HEAD_BYTES 16
#define PAGE_IS_BRANCH 1
#define PAGE_IS_LEAF 2
#define NODE_FLAGS_AT 4
#define NODE_KEY_LEN_AT 6
#define NODE_HEAD_BYTES 8
#define NODE_CHILD_MASK ((1ull << 48) - 1)
#define NODE_IS_LARGE 1
#define META_PAGES 2
#define META_MAGIC_AND_VERSION 0x1BEEFC0DEull
#define META_FREE_TREE_AT 40
#define META_MAIN_TREE_AT 88
#define TREE_DEPTH_AT 6
#define TREE_ROOT_AT 40
#define TREE_BYTES 48
#define FREE_DEPTH_MAX 4 /* millions of lists; each level takes a page of stack */
#define NUMBER_BYTES 8

struct page {
    size_t len;
    unsigned nodes; /* the number of nodes in a branch or a leaf */
    uint8_t bytes[MAP_PAGES_BYTES_MAX];
};

struct node { /* borrows from its page */
    struct slice key;
    uint64_t page;      /* a branch's child, or where a large value begins; otherwise 0 */
    uint64_t value_len; /* in a leaf */
    struct slice value; /* empty if it is large */
};

/* ---- pages and nodes ---- */

bool map_pages_knows_size(size_t page_bytes)
{
    return page_bytes >= META_MAIN_TREE_AT + TREE_BYTES && page_bytes <= MAP_PAGES_BYTES_MAX &&
           page_bytes % NUMBER_BYTES == 0;
}

static unsigned pages_u16(const uint8_t *bytes)
{
    return bytes[0] | (unsigned)bytes[1] << 8;
}

static bool pages_announce(const struct map_pages *pages, uint64_t first, uint64_t count)
{
    if (first >= pages->count || count > pages->count - first)
        return false;
    pages->announce(pages->arg, first, count);
    return true;
}

/* Reads the last of these pages. */
static bool pages_read(const struct map_pages *pages, uint64_t first, uint64_t count,
                       unsigned level, struct page *out)
{
    CHECK(map_pages_knows_size(pages->page_bytes));
    out->len = pages->page_bytes;
    return pages_announce(pages, first, count) &&
           pages->read(pages->arg, first + count - 1, level, out->bytes);
}

static bool pages_read_nodes(const struct map_pages *pages, uint64_t number, unsigned level,
                             bool is_leaf, struct page *out)
{
    if (!pages_read(pages, number, 1, level, out))
        return false;
    const unsigned kind = pages_u16(out->bytes + PAGE_FLAGS_AT) & (PAGE_IS_BRANCH | PAGE_IS_LEAF);
    const unsigned end = pages_u16(out->bytes + PAGE_END_AT);
    if (bytes_get_u64(out->bytes) != number || kind != (is_leaf ? PAGE_IS_LEAF : PAGE_IS_BRANCH) ||
        end < PAGE_HEAD_BYTES + 2 || end > out->len)
        return false;
    out->nodes = (end - PAGE_HEAD_BYTES) / 2;
    return true;
}

static bool pages_node(const struct page *page, size_t at, bool is_leaf, struct node *out)
{
    const size_t offset = pages_u16(page->bytes + PAGE_HEAD_BYTES + 2 * at);
    if (offset + NODE_HEAD_BYTES > page->len)
        return false;
    const uint8_t *head = page->bytes + offset;
    const size_t key_len = pages_u16(head + NODE_KEY_LEN_AT);
    const bool is_large = is_leaf && (pages_u16(head + NODE_FLAGS_AT) & NODE_IS_LARGE) != 0;
    const uint64_t value_len = is_leaf ? bytes_get_u32(head) : 0;
    if (offset + NODE_HEAD_BYTES + key_len + (is_large ? NUMBER_BYTES : value_len) > page->len)
        return false;
    const uint8_t *value = head + NODE_HEAD_BYTES + key_len;
    *out = (struct node){.key = slice_of(head + NODE_HEAD_BYTES, key_len), .value_len = value_len};
    if (!is_leaf)
        out->page = bytes_get_u64(head) & NODE_CHILD_MASK;
    else if (is_large)
        out->page = bytes_get_u64(value);
    else
        out->value = slice_of(value, value_len);
    return true;
}

/* Finds the last node whose key is not above this one, or else the first node. */
static bool pages_search(const struct page *page, struct slice key, bool is_leaf, struct node *out)
{
    const MDB_val wanted = {key.len, (void *)key.data};
    size_t low = 0, high = page->nodes;

    while (high - low > 1) {
        const size_t middle = (low + high) / 2;
        if (!pages_node(page, middle, is_leaf, out))
            return false;
        if (map_key_order(&wanted, out->key.data, out->key.len) < 0)
            high = middle;
        else
            low = middle;
    }
    return pages_node(page, low, is_leaf, out);
}

/* ---- trees ---- */

static struct map_tree pages_tree(const uint8_t *bytes)
{
    const struct map_tree tree = {bytes_get_u64(bytes + TREE_ROOT_AT),
                                  pages_u16(bytes + TREE_DEPTH_AT)};

    return tree.depth <= MAP_PAGES_DEPTH_MAX ? tree : (struct map_tree){0};
}

/* Commits use the two meta pages in turn. */
static struct map_tree pages_own_tree(const struct map_pages *pages, size_t at)
{
    struct page meta;

    if (!pages_read(pages, pages->commit % META_PAGES, 1, 0, &meta) ||
        bytes_get_u64(meta.bytes + PAGE_HEAD_BYTES) != META_MAGIC_AND_VERSION)
        return (struct map_tree){0};
    return pages_tree(meta.bytes + at);
}

/* False also if the key does not exist. */
static bool pages_get(const struct map_pages *pages, struct map_tree tree, bool is_own,
                      struct slice key, struct page *page, struct node *out)
{
    *out = (struct node){.page = tree.root};
    for (unsigned level = 1; level <= tree.depth; level++) {
        const bool is_leaf = level == tree.depth;
        if (!pages_read_nodes(pages, out->page, is_own ? 0 : level, is_leaf, page) ||
            !pages_search(page, key, is_leaf, out))
            return false;
    }
    return tree.depth > 0 && slice_equal(out->key, key);
}

struct map_tree map_pages_find_tree(const struct map_pages *pages, const char *database)
{
    const struct map_tree trees = pages_own_tree(pages, META_MAIN_TREE_AT);
    struct page page;
    struct node node;

    if (!pages_get(pages, trees, true, slice_text(database), &page, &node) ||
        node.value.len != TREE_BYTES)
        return (struct map_tree){0};
    return pages_tree(node.value.data);
}

void map_pages_follow_key(const struct map_pages *pages, struct map_tree tree, struct slice key,
                          size_t value_bytes)
{
    struct page page;
    struct node node;

    if (!pages_get(pages, tree, false, key, &page, &node) || node.page == 0)
        return;
    const uint64_t bytes = PAGE_HEAD_BYTES + MIN(node.value_len, value_bytes);
    (void)pages_read(pages, node.page, howmany(bytes, pages->page_bytes), tree.depth + 1, &page);
}

/* ---- free pages ---- */

struct free_walk {
    const struct map_pages *pages;
    unsigned wanted;      /* pages */
    unsigned nodes_left;  /* ends a walk through lists that are all empty */
    uint64_t part_number; /* the page of a large list that `part` has; 0: none */
    struct page part;
};

/* Reads the number at this place of a list. The count has the place 0. */
static bool free_read(struct free_walk *walk, const struct node *list, uint64_t at, uint64_t *out)
{
    const size_t page_bytes = walk->pages->page_bytes;

    if (at >= (list->page != 0 ? list->value_len : list->value.len) / NUMBER_BYTES)
        return false;
    if (list->page == 0) {
        *out = bytes_get_u64((const uint8_t *)list->value.data + at * NUMBER_BYTES);
        return true;
    }
    const uint64_t offset = PAGE_HEAD_BYTES + at * NUMBER_BYTES;
    const uint64_t number = list->page + offset / page_bytes;
    if (number < list->page ||
        (number != walk->part_number && !pages_read(walk->pages, number, 1, 0, &walk->part)))
        return false;
    walk->part_number = number;
    *out = bytes_get_u64(walk->part.bytes + offset % page_bytes);
    return true;
}

static bool free_walk_list(struct free_walk *walk, const struct node *list)
{
    uint64_t at, number;

    if (!free_read(walk, list, 0, &at))
        return false;
    for (; at > 0 && walk->wanted > 0; at--, walk->wanted--) {
        if (!free_read(walk, list, at, &number) || !pages_announce(walk->pages, number, 1))
            return false;
    }
    return walk->wanted > 0;
}

/* False: the walk is over. */
static bool free_walk_tree(struct free_walk *walk, uint64_t number, unsigned depth)
{
    const bool is_leaf = depth == 1;
    struct page page;
    struct node node;

    if (!pages_read_nodes(walk->pages, number, 0, is_leaf, &page))
        return false;
    for (unsigned at = 0; at < page.nodes; at++) {
        if (walk->nodes_left-- == 0 || !pages_node(&page, at, is_leaf, &node) ||
            !(is_leaf ? free_walk_list(walk, &node) : free_walk_tree(walk, node.page, depth - 1)))
            return false;
    }
    return true;
}

void map_pages_announce_free(const struct map_pages *pages, unsigned count)
{
    const struct map_tree tree = pages_own_tree(pages, META_FREE_TREE_AT);
    struct free_walk walk = {.pages = pages, .wanted = count, .nodes_left = count + FREE_DEPTH_MAX};

    if (tree.depth > 0 && tree.depth <= FREE_DEPTH_MAX)
        (void)free_walk_tree(&walk, tree.root, tree.depth);
}
