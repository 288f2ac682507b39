/* test_feed_parts.c - what a feed is made of: the JSON of changes, groups, sets of keys. */
#include <criterion/criterion.h>
#include <stdio.h>

#include "base/bytes.h"
#include "base/rng.h"
#include "procs/gateway/watch/change.h"
#include "procs/gateway/watch/groups.h"

/* ---- JSON ---- */

static void expect_json(struct change change, bool with_values, const char *expected)
{
    struct buf out;
    buf_init(&out, 1024);
    change.key = slice_text("k\"");
    cr_assert_eq(change_json_add(&out, &change, with_values, 1000), 0);
    cr_assert(slice_equal(buf_slice(&out), slice_text(expected)), "%.*s", (int)out.len, out.data);
    buf_fini(&out);
}

Test(feed_parts, changes_resemble_the_answers_to_reads)
{
    uint8_t number[8];
    bytes_put_u64(number, 41);
    const struct change text = {.value = {"a\n", 2}}, bytes = {.value = {"\xff\x00\x01", 3}};
    const struct change atomic = {.of = CHANGE_OF_ATOMICS, .value = {number, 8}};
    const struct change entry = {.of = CHANGE_OF_CACHE, .deadline_ms = 2500};
    const struct change deleted = {.kind = CHANGE_DELETED}, expired = {.kind = CHANGE_EXPIRED};
    expect_json(text, true, "{\"key\":\"k\\\"\",\"value\":\"a\\n\"}");
    expect_json(text, false, "{\"key\":\"k\\\"\"}");
    expect_json(bytes, true, "{\"key\":\"k\\\"\",\"value\":\"/wAB\",\"encoding\":\"base64\"}");
    expect_json(atomic, true, "{\"key\":\"k\\\"\",\"value\":41,\"text\":\"41\"}");
    expect_json(entry, true, "{\"key\":\"k\\\"\",\"value\":\"\",\"ttl\":1.5}");
    expect_json(deleted, true, "{\"key\":\"k\\\"\",\"deleted\":true}");
    expect_json(expired, false, "{\"key\":\"k\\\"\",\"deleted\":true,\"expired\":true}");
}

/* ---- groups ---- */

#define GROUPS 300

struct member {
    struct group *group; /* NULL: it has left */
    struct scope scope;
    struct feed_pattern pattern;
    char text[8];
    bool is_found;
};

static struct member members[GROUPS];

static void on_found(struct prefix_entry *keys, void *)
{
    const struct group *group = (const struct group *)keys;
    for (unsigned i = 0; i < GROUPS; i++)
        members[i].is_found |= members[i].group == group;
}

static size_t random_text(struct rng *rng, char text[8])
{
    size_t len = rng_below(rng, 8);
    for (size_t i = 0; i < len; i++)
        text[i] = rng_below(rng, 4) == 0 ? 'b' : 'a';
    return len;
}

static bool concerns(const struct member *member, enum change_of of, const struct scope *scope,
                     struct slice key)
{
    const struct feed_pattern *pattern = &member->pattern;
    if (member->group == NULL || pattern->of != of || member->scope.id[0] != scope->id[0] ||
        key.len < pattern->key.len || (!pattern->is_prefix && key.len != pattern->key.len))
        return false;
    return memcmp(key.data, pattern->key.data, pattern->key.len) == 0;
}

static void join(struct groups *groups, struct rng *rng, struct member *member)
{
    *member = (struct member){.scope = {.id = {(uint8_t)rng_below(rng, 3)}}};
    member->pattern = (struct feed_pattern){.of = (enum change_of)rng_below(rng, 2),
                                            .is_prefix = rng_below(rng, 2) > 0,
                                            .with_values = rng_below(rng, 2) > 0,
                                            .key.data = member->text};
    member->pattern.key.len = random_text(rng, member->text);
    member->group = groups_join(groups, &member->scope, &member->pattern);
}

Test(feed_parts, a_key_finds_all_groups_that_watch_it)
{
    struct groups groups;
    struct rng rng;
    char text[8];
    rng_init(&rng, 1);
    groups_init(&groups);
    for (unsigned round = 0; round < 2000; round++) {
        struct member *member = &members[rng_below(&rng, GROUPS)];
        if (member->group != NULL) {
            groups_leave(&groups, member->group);
            member->group = NULL;
        } else {
            join(&groups, &rng, member);
        }
        const struct scope scope = {.id = {(uint8_t)rng_below(&rng, 3)}};
        const enum change_of of = (enum change_of)rng_below(&rng, 2);
        struct slice key = {text, random_text(&rng, text)};
        for (unsigned i = 0; i < GROUPS; i++)
            members[i].is_found = false;
        groups_match(&groups, of, &scope, key, on_found, NULL);
        for (unsigned i = 0; i < GROUPS; i++)
            cr_assert_eq(members[i].is_found, concerns(&members[i], of, &scope, key));
    }
    for (unsigned i = 0; i < GROUPS; i++) {
        if (members[i].group != NULL)
            groups_leave(&groups, members[i].group);
    }
    groups_free(&groups);
}
