/* test_json_random.c - bodies made at random and damaged at random: jansson, which knows nothing of
 * our parser, must give the same verdict and the same values. */
#include <criterion/criterion.h>
#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/buf.h"
#include "base/check.h"
#include "base/rng.h"
#include "procs/gateway/json/parse.h"
#include "tests/unit/lib/rounds.h"

#define SEEDS rounds(40000, 200000)
#define DEPTH 4

static struct rng rng;
static struct buf text;

static const char *pick(const char *const *from, size_t count)
{
    return from[rng_below(&rng, count)];
}
#define PICK(array) pick(array, sizeof(array) / sizeof((array)[0]))

static void put(const char *piece)
{
    cr_assert_eq(buf_append_text(&text, piece), 0);
}

static void put_blanks(void)
{
    static const char *const blanks[] = {"", "", "", " ", "\n\t", "\r\n  "};
    put(PICK(blanks));
}

static void put_string(void)
{
    static const char *const pieces[] = {"a",
                                         "b",
                                         "key",
                                         "\\n",
                                         "\\\"",
                                         "\\\\",
                                         "\\/",
                                         "\\u0041",
                                         "\\u00e9",
                                         "\xc3\xa9",
                                         "\\ud83d\\ude00",
                                         "\xf0\x9f\x98\x80",
                                         "\\u0000",
                                         "\x7f",
                                         "a text of more than sixteen bytes",
                                         "\xe4\xb8\xad"};
    put("\"");
    for (uint64_t left = rng_below(&rng, 4); left > 0; left--)
        put(PICK(pieces));
    put("\"");
}

static void put_value(unsigned depth)
{
    static const char *const scalars[] = {"0",
                                          "-0",
                                          "7",
                                          "-12",
                                          "9223372036854775807",
                                          "-9223372036854775808",
                                          "9223372036854775808",
                                          "0.5",
                                          "1e3",
                                          "-1.5E-7",
                                          "1e400",
                                          "1e-400",
                                          "true",
                                          "false",
                                          "null",
                                          "01",
                                          "1.",
                                          ".5",
                                          "+1",
                                          "nul",
                                          "-"};
    uint64_t kind = rng_below(&rng, depth > 0 ? 6 : 4), count = rng_below(&rng, 4);
    put_blanks();
    if (kind < 2) {
        put(scalars[rng_below(&rng, rng_below(&rng, 20) == 0 ? 21 : 15)]);
    } else if (kind < 4) {
        put_string();
    } else {
        put(kind == 4 ? "[" : "{");
        for (uint64_t i = 0; i < count; i++) {
            put(i > 0 ? "," : "");
            put_blanks();
            if (kind == 5) {
                put_string();
                put_blanks();
                put(":");
            }
            put_value(depth - 1);
        }
        put_blanks();
        put(kind == 4 ? "]" : "}");
    }
    put_blanks();
}

static void damage(void)
{
    /* No NUL: jansson passes over one that follows a number. */
    static const char bytes[] = "\"\\{}[]:,0a \n\x01\x80\xc3\xff-.eu/";
    while (text.len > 0 && rng_below(&rng, 3) == 0) {
        size_t at = rng_below(&rng, text.len);
        if (rng_below(&rng, 3) == 0)
            text.len = at;
        else
            text.data[at] = (uint8_t)bytes[rng_below(&rng, sizeof(bytes) - 1)];
    }
}

static bool same(const struct json_value *ours, const json_t *theirs);

static bool same_members(const struct json_value *ours, const json_t *theirs)
{
    const struct json_value *end = json_next(ours);
    size_t count = 0;
    for (const struct json_value *name = json_first(ours); name < end; count++) {
        char *copy = strndup(name->text.data, name->text.len);
        bool is_same = same(json_next(name), json_object_get(theirs, copy));
        free(copy);
        if (!is_same)
            return false;
        name = json_next(json_next(name));
    }
    return count == json_object_size(theirs);
}

static bool same_items(const struct json_value *ours, const json_t *theirs)
{
    size_t i;
    json_t *item;
    const struct json_value *at = json_first(ours);
    if (json_count(ours) != json_array_size(theirs))
        return false;
    json_array_foreach(theirs, i, item)
    {
        if (!same(at, item))
            return false;
        at = json_next(at);
    }
    return true;
}

static bool same(const struct json_value *ours, const json_t *theirs)
{
    if (theirs == NULL)
        return false;
    switch ((enum json_kind)ours->kind) {
    case JSON_KIND_NULL:
        return json_is_null(theirs);
    case JSON_KIND_FALSE:
        return json_is_false(theirs);
    case JSON_KIND_TRUE:
        return json_is_true(theirs);
    case JSON_KIND_INTEGER:
        return json_is_integer(theirs) && ours->integer == json_integer_value(theirs);
    case JSON_KIND_REAL:
        return json_is_real(theirs) && ours->real == json_real_value(theirs);
    case JSON_KIND_STRING:
        return json_is_string(theirs) &&
               slice_equal(ours->text,
                           slice_of(json_string_value(theirs), json_string_length(theirs)));
    case JSON_KIND_ARRAY:
        return json_is_array(theirs) && same_items(ours, theirs);
    default:
        return json_is_object(theirs) && same_members(ours, theirs);
    }
}

Test(json_random, jansson_agrees, .timeout = 120)
{
    unsigned good = 0, bad = 0;
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        struct json_parser body;
        h2o_mem_pool_t pool;
        enum json_verdict verdict;
        rng_init(&rng, seed);
        buf_init(&text, 1 << 20);
        put("{\"a\":");
        put_value(DEPTH);
        put("}");
        damage();
        json_t *theirs = json_loadb((const char *)text.data, text.len,
                                    JSON_REJECT_DUPLICATES | JSON_ALLOW_NUL, NULL);
        char *copy = mem_copy(text.data, text.len);
        h2o_mem_init_pool(&pool);
        json_parse_begin(&body, &pool, copy, text.len);
        size_t piece = 1 + rng_below(&rng, 20);
        do
            verdict = json_parse(&body, piece);
        while (verdict == JSON_UNFINISHED);
        bool is_good = json_is_object(theirs);
        cr_assert_eq(verdict == JSON_OK, is_good, "seed %lu: %.*s", seed, (int)text.len, text.data);
        cr_assert(!is_good || same(json_root(&body), theirs), "seed %lu: %.*s", seed, (int)text.len,
                  text.data);
        good += is_good;
        bad += !is_good;
        json_decref(theirs);
        h2o_mem_clear_pool(&pool);
        free(copy);
        buf_fini(&text);
    }
    cr_assert(good > SEEDS / 10 && bad > SEEDS / 10, "%u good, %u bad", good, bad);
}
