#include "changed.h"

#include <criterion/criterion.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/bytes.h"

static char text[64 << 10];

static const char *const kinds[] = {[CHANGE_DELETED] = " deleted",
                                    [CHANGE_EXPIRED] = " expired",
                                    [CHANGE_VALUE_IN_MAP] = " in map"};
static const char *const kinds_of[] = {
    [CHANGE_OF_VALUES] = "", [CHANGE_OF_ATOMICS] = "atomic ", [CHANGE_OF_CACHE] = "cache "};

static void add_text(struct buf *out, struct slice bytes)
{
    cr_assert_eq(buf_append(out, bytes.data, bytes.len), 0);
}

static int describe(const struct change *change, void *arg)
{
    struct buf *out = arg;
    cr_assert_eq(buf_printf(out, "%s%" PRIu64 " %s", out->len > 0 ? ", " : "", change->index,
                            kinds_of[change->of]),
                 0);
    add_text(out, change->key);
    if (change->kind != CHANGE_SET) {
        cr_assert_eq(change->value.len, 0);
        add_text(out, slice_text(change->is_eviction ? " evicted" : kinds[change->kind]));
    } else if (change->of == CHANGE_OF_ATOMICS) {
        cr_assert_eq(change->value.len, 8);
        cr_assert_eq(buf_printf(out, "=%" PRIu64, bytes_get_u64(change->value.data)), 0);
    } else {
        add_text(out, slice_text("="));
        add_text(out, change->value);
    }
    if (change->deadline_ms != 0)
        cr_assert_eq(buf_printf(out, " %s %" PRIu64,
                                change->kind == CHANGE_EXPIRED ? "at" : "until",
                                change->deadline_ms),
                     0);
    return 0;
}

const char *changed_after(struct map *map, uint64_t after)
{
    struct buf out;
    MDB_txn *txn;
    buf_init(&out, sizeof(text) - 1);
    cr_assert_eq(map_write_begin(map, &txn), 0);
    cr_assert_eq(changes_visit(map, txn, after, describe, &out), 0);
    map_write_abort(map);
    memcpy(text, out.data != NULL ? out.data : (uint8_t *)"", out.len);
    text[out.len] = '\0';
    buf_fini(&out);
    return text;
}

void changed_expect(struct map *map, const char *changes)
{
    const char *seen = changed_after(map, 0);
    cr_assert_str_eq(seen, changes, "%s", seen);
}

uint64_t changed_from(struct map *map)
{
    uint64_t from, to;
    MDB_txn *txn;
    cr_assert_eq(map_write_begin(map, &txn), 0);
    cr_assert_eq(changes_retained(map, txn, &from, &to), 0);
    map_write_abort(map);
    cr_assert_eq(to, map_applied_index(map));
    return from;
}
