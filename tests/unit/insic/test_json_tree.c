/* Texts that are drawn, and then damaged: Jansson's own reader and writer must agree. */
#include <criterion/criterion.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/error.h"
#include "base/rng.h"
#include "insic/text/json_tree.h"

constexpr uint64_t SEEDS = 20000;

#define DRAW(rng, list) (list)[rng_below(rng, sizeof(list) / sizeof((list)[0]))]

static void add_string(struct buf *text, struct rng *rng)
{
    static const char *const parts[] = {"a",
                                        "b",
                                        "0123456789abcde",
                                        "\\\"",
                                        "\\\\",
                                        "\\/",
                                        "\\b\\f\\n\\r\\t",
                                        "\\u001f",
                                        "\\u000B",
                                        "\\u0041",
                                        "\\u00e9",
                                        "\\u20AC",
                                        "\\ud83d\\ude00",
                                        "é€😀",
                                        "\x7f",
                                        "{,:]",
                                        "\\u0000"};
    buf_append_byte(text, '"');
    for (uint64_t left = rng_below(rng, rng_below(rng, 40) == 0 ? 400 : 6); left > 0; left--)
        buf_append_text(text, DRAW(rng, parts));
    buf_append_byte(text, '"');
}

static void add_value(struct buf *text, struct rng *rng, unsigned depth)
{
    static const char *const scalars[] = {"0",
                                          "7",
                                          "-0",
                                          "-12",
                                          "2147483648",
                                          "21474836470",
                                          "9223372036854775807",
                                          "1.10",
                                          "1e-3",
                                          "-9223372036854775808",
                                          "-1.2345678901234567E+300",
                                          "true",
                                          "false",
                                          "null"};
    static const char *const blanks[] = {"", "", "", " ", "\r\n\t"};
    const uint64_t kind = rng_below(rng, depth < 3 ? 4 : 2);
    buf_append_text(text, DRAW(rng, blanks));
    if (kind == 0) {
        buf_append_text(text, DRAW(rng, scalars));
    } else if (kind == 1) {
        add_string(text, rng);
    } else {
        buf_append_byte(text, kind == 2 ? '[' : '{');
        for (uint64_t left = rng_below(rng, 4); left > 0; left--) {
            if (kind == 3) {
                add_string(text, rng);
                buf_append_byte(text, ':');
            }
            add_value(text, rng, depth + 1);
            buf_append_text(text, left > 1 ? "," : "");
        }
        buf_append_byte(text, kind == 2 ? ']' : '}');
    }
    buf_append_text(text, DRAW(rng, blanks));
}

/* No NUL, because Jansson skips one that follows a number. */
static void damage(struct buf *text, struct rng *rng)
{
    static const uint8_t bytes[] = {'"', '\\', ',', ':', ']', '}', '[',  '0',  '9',
                                    'd', 'u',  'e', '.', '-', ' ', '\n', 0x80, 0xed};
    const size_t place = rng_below(rng, text->len);
    if (rng_below(rng, 4) == 0)
        text->len = place + 1;
    else
        text->data[place] = DRAW(rng, bytes);
}

static void expect_written(const json_t *value, const char *expected, uint64_t seed)
{
    struct buf written;
    buf_init(&written, SIZE_MAX);
    cr_assert_eq(json_tree_write(&written, value), 0);
    cr_assert(slice_equal(buf_slice(&written), slice_text(expected)), "seed %lu: %s", seed,
              expected);
    buf_fini(&written);
}

Test(json_tree, jansson_agrees)
{
    constexpr size_t flags = JSON_DECODE_ANY | JSON_ALLOW_NUL | JSON_REJECT_DUPLICATES;
    struct buf text;
    unsigned good = 0;
    buf_init(&text, SIZE_MAX);
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        struct rng rng;
        rng_init(&rng, seed);
        buf_clear(&text);
        add_value(&text, &rng, 0);
        if (seed % 2 == 0)
            damage(&text, &rng);
        char *exact = mem_copy(text.data, text.len); /* so that a sanitizer sees its end */
        json_t *ours = json_tree_try(slice_of(exact, text.len));
        json_t *theirs = json_loadb(exact, text.len, flags, nullptr);
        cr_assert(theirs ? json_equal(ours, theirs) : !ours, "seed %lu: %.*s", seed, (int)text.len,
                  exact);
        if (theirs) {
            char *expected =
                json_dumps(theirs, JSON_COMPACT | JSON_ENCODE_ANY | JSON_REAL_PRECISION(15));
            expect_written(ours, expected, seed);
            free(expected);
            good++;
        }
        json_decref(ours);
        json_decref(theirs);
        free(exact);
    }
    buf_fini(&text);
    cr_expect(good > SEEDS / 4 && good < SEEDS * 3 / 4, "%u are valid", good);
}

Test(json_tree, an_unusual_text_is_left_to_jansson)
{
    char deep[201] = {};
    json_error_t problem;
    memset(deep, '[', 100);
    memset(deep + 100, ']', 100);
    const char *const texts[][2] = {{deep, deep}, {"{\"a\":1,\"a\":2}", "{\"a\":2}"}};
    for (size_t i = 0; i < 2; i++) {
        cr_expect_null(json_tree_try(slice_text(texts[i][0])));
        json_t *value = json_tree_read(slice_text(texts[i][0]), nullptr);
        expect_written(value, texts[i][1], 0);
        json_decref(value);
    }
    cr_expect_null(json_tree_read(slice_text("[1,\n  x]"), &problem));
    cr_expect(problem.line == 2 && problem.column == 3);
}

Test(json_tree, a_full_buffer_is_an_error)
{
    struct buf small;
    json_t *value = json_pack("{s:s}", "a", "\"quoted\"");
    buf_init(&small, strlen("{\"a\":\"\\\"quoted\\\"\"}") - 1);
    cr_expect_eq(json_tree_write(&small, value), E_TOO_LARGE);
    buf_fini(&small);
    json_decref(value);
}
