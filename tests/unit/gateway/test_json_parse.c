/* test_json_parse.c - which bodies are valid and what values they have, however many pieces they
 * are parsed in. Each text is parsed in memory of just its length, so that a sanitizer finds reads
 * past its end. */
#include <criterion/criterion.h>
#include <stdio.h>
#include <stdlib.h>

#include "procs/gateway/json/parse.h"

#define TEXT(literal) slice_of(literal, sizeof(literal) - 1)
#define ALL SIZE_MAX

static struct json_parser body;
static h2o_mem_pool_t pool;
static char *memory;

static void start(void)
{
    h2o_mem_init_pool(&pool);
}

static void stop(void)
{
    h2o_mem_clear_pool(&pool);
    free(memory);
}

TestSuite(json_parse, .init = start, .fini = stop);

static enum json_verdict parse_on(size_t piece)
{
    enum json_verdict verdict;
    do
        verdict = json_parse(&body, piece);
    while (verdict == JSON_UNFINISHED);
    char reason[JSON_REASON_BYTES];
    cr_assert_eq(verdict == JSON_OK, body.wrong == NULL);
    if (verdict != JSON_OK)
        json_reason(&body, reason);
    return verdict;
}

static char *copy(struct slice text)
{
    h2o_mem_clear_pool(&pool);
    free(memory);
    memory = text.len > 0 ? malloc(text.len) : NULL;
    if (memory != NULL)
        memcpy(memory, text.data, text.len);
    return memory;
}

static enum json_verdict parse_in(struct slice text, size_t piece)
{
    json_parse_begin(&body, &pool, copy(text), text.len);
    return parse_on(piece);
}

/* Parses a body whose "data" stays as it was written. */
static bool take(const char *text, size_t piece)
{
    struct slice whole = slice_text(text);
    json_parse_begin(&body, &pool, copy(whole), whole.len);
    json_keep_raw(&body, "data", 1);
    return parse_on(piece) == JSON_OK;
}

static struct slice raw(void)
{
    const struct json_value *data = json_find(json_root(&body), "data");
    return json_is(data, JSON_KIND_RAW) ? data->text : slice_text("");
}

static enum json_verdict parse(struct slice text)
{
    enum json_verdict verdict = parse_in(text, ALL);
    for (size_t piece = 1; piece <= 3; piece++)
        cr_assert_eq(parse_in(text, piece), verdict, "%.*s", (int)text.len,
                     (const char *)text.data);
    return verdict;
}

/* ---- what is one ---- */

Test(json_parse, what_is_not_one_object_is_malformed)
{
    const struct slice bad[] = {
        TEXT(""),
        TEXT(" "),
        TEXT("{"),
        TEXT("}"),
        TEXT("[]"),
        TEXT("\"text\""),
        TEXT("7"),
        TEXT("null"),
        TEXT("{}{}"),
        TEXT("{} x"),
        TEXT("{\"a\":1,}"),
        TEXT("{\"a\" 1}"),
        TEXT("{a:1}"),
        TEXT("{'a':1}"),
        TEXT("{\"a\":01}"),
        TEXT("{\"a\":1e999}"),
        TEXT("{\"a\":NaN}"),
        TEXT("{\"a\":9223372036854775808}"),
        TEXT("{\"a\":\"\t\"}"),
        TEXT("{\"a\":\"\n\"}"),
        TEXT("{\"a\":\"\\x41\"}"),
        TEXT("{\"a\":\"\\u12\"}"),
        TEXT("{\"a\":\"unended}"),
        TEXT("{\"a\":\"\0\"}"),
        TEXT("\0"),
        TEXT("{\"a\\u0000\":1}"),
        TEXT("{\"a\":1\0}"),
        TEXT("{\"a\":1\0,\"b\":2}"),
        TEXT("{\"a\":1.5\0}"),
        TEXT("{\"a\":true\0}"),
        TEXT("{\"a\":false\0}"),
        TEXT("{\"a\":null\0}"),
        TEXT("{\"a\":[1\0]}"),
        TEXT("{}\0"),
        TEXT("\xef\xbb\xbf"),
        TEXT("\xef\xbb\xbf\xef\xbb\xbf{}"),
        TEXT("{}\xef\xbb\xbf"),
        TEXT("// no\n{}"),
        TEXT("{\"a\":\"\\\"}"),
    };
    for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++)
        cr_expect_eq(parse(bad[i]), JSON_MALFORMED, "%.*s", (int)bad[i].len,
                     (const char *)bad[i].data);
}

Test(json_parse, a_byte_order_mark_is_skipped)
{
    cr_expect_eq(parse(TEXT("\xef\xbb\xbf{\"a\":1}\r\n")), JSON_OK);
    cr_assert(take("\xef\xbb\xbf{ \"data\": [ 1 ] }", ALL));
    cr_expect(slice_equal(raw(), slice_text("[1]")));
}

Test(json_parse, utf_16_is_named)
{
    const struct slice wide[] = {
        TEXT("\xff\xfe{\0}\0"),
        TEXT("\xfe\xff\0{\0}"),
        TEXT("{\0}\0"),
        TEXT("\0{\0}"),
    };
    char reason[JSON_REASON_BYTES];
    for (size_t i = 0; i < sizeof(wide) / sizeof(wide[0]); i++) {
        cr_expect_eq(parse(wide[i]), JSON_MALFORMED);
        json_reason(&body, reason);
        cr_expect_not_null(strstr(reason, "UTF-16 instead of UTF-8"), "%s", reason);
    }
}

Test(json_parse, a_name_may_not_come_twice)
{
    char reason[JSON_REASON_BYTES];
    cr_expect_eq(parse(TEXT("{\"a\":1,\"a\":1}")), JSON_MALFORMED);
    json_reason(&body, reason);
    cr_expect_not_null(strstr(reason, "duplicate name"), "%s", reason);
    cr_expect_eq(parse(TEXT("{\"a\":1,\"\\u0061\":1}")), JSON_MALFORMED);
    cr_expect_eq(parse(TEXT("{\"b\":{\"a\":1,\"a\":2}}")), JSON_MALFORMED);
}

Test(json_parse, invalid_utf_8_and_lone_surrogates_are_malformed)
{
    const struct slice bad[] = {
        TEXT("{\"a\":\"\x80\"}"),
        TEXT("{\"a\":\"\xc3\"}"),
        TEXT("{\"a\":\"\xc0\xaf\"}"),
        TEXT("{\"a\":\"\xed\xa0\x80\"}"),
        TEXT("{\"a\":\"\xf4\x90\x80\x80\"}"),
        TEXT("{\"a\":\"\xff\"}"),
        TEXT("{\"a\":\"\\ud800\"}"),
        TEXT("{\"a\":\"\\ud800\\ud800\"}"),
        TEXT("{\"a\":\"\\udc00\"}"),
        TEXT("{\"a\":\"\\udc00\\ud800\"}"),
        TEXT("{\"a\":\"\\ud800x\"}"),
    };
    for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++)
        cr_expect_eq(parse(bad[i]), JSON_MALFORMED, "%zu", i);
}

static char *nested(const char *open, const char *close, unsigned depth)
{
    char *text = calloc(1, 32 + depth * (strlen(open) + strlen(close)));
    char *at = stpcpy(text, "{\"a\":");
    for (unsigned i = 0; i < depth; i++)
        at = stpcpy(at, open);
    at = stpcpy(at, "1");
    for (unsigned i = 0; i < depth; i++)
        at = stpcpy(at, close);
    stpcpy(at, "}");
    return text;
}

Test(json_parse, depth_is_bounded_before_anything_is_parsed)
{
    char *fits = nested("[", "]", LIMIT_JSON_DEPTH - 1);
    cr_expect_eq(parse(slice_text(fits)), JSON_OK);
    free(fits);
    const unsigned depths[] = {LIMIT_JSON_DEPTH, 1000, 1000000};
    for (size_t i = 0; i < sizeof(depths) / sizeof(depths[0]); i++) {
        char *arrays = nested("[", "]", depths[i]), *objects = nested("{\"b\":", "}", depths[i]);
        cr_expect_eq(parse(slice_text(arrays)), JSON_MALFORMED);
        cr_expect_eq(parse(slice_text(objects)), JSON_MALFORMED);
        char reason[JSON_REASON_BYTES];
        json_reason(&body, reason);
        cr_expect_str_eq(reason, "the body is nested more than 32 levels deep");
        free(arrays);
        free(objects);
    }
}

Test(json_parse, brackets_in_strings_are_text)
{
    char text[400], *at = stpcpy(text, "{\"a\":\"");
    for (unsigned i = 0; i < 100; i++)
        at = stpcpy(at, "[{");
    stpcpy(at, "\\\"[[\\\\\"}");
    cr_assert_eq(parse(slice_text(text)), JSON_OK);
}

Test(json_parse, the_number_of_values_is_bounded)
{
    size_t len = 2 * JSON_VALUES_MAX + 32;
    char *text = malloc(len), *at = stpcpy(text, "{\"a\":[");
    while ((size_t)(at - text) < len - 8)
        at = stpcpy(at, "1,");
    stpcpy(at, "1]}");
    cr_expect_eq(parse(slice_text(text)), JSON_TOO_MANY_VALUES);
    char reason[JSON_REASON_BYTES];
    json_reason(&body, reason);
    cr_expect(strstr(reason, "has more than 16384 JSON values") && strstr(reason, "1000 items"),
              "%s", reason);
    free(text);
}

Test(json_parse, a_reason_never_repeats_what_the_client_sent)
{
    char reason[JSON_REASON_BYTES];
    cr_assert_eq(parse(TEXT("{\"key\":s3cr3t}")), JSON_MALFORMED);
    json_reason(&body, reason);
    cr_expect_null(strstr(reason, "s3cr3t"), "%s", reason);
}

Test(json_parse, an_integer_is_a_number_or_its_plain_digits)
{
    static const struct {
        const char *json;
        bool ok;
        int64_t number;
    } cases[] = {
        {"7", true, 7},
        {"-3", true, -3},
        {"0", true, 0},
        {"\"7\"", true, 7},
        {"\"-3\"", true, -3},
        {"\"0\"", true, 0},
        {"\"-0\"", true, 0},
        {"\"9223372036854775807\"", true, INT64_MAX},
        {"\"-9223372036854775808\"", true, INT64_MIN},
        {"9223372036854775807", true, INT64_MAX},
        {"-9223372036854775808", true, INT64_MIN},
        {"\"9223372036854775808\"", false, 0},
        {"\"-9223372036854775809\"", false, 0},
        {"\"99999999999999999999\"", false, 0},
        {"1.0", false, 0},
        {"1e3", false, 0},
        {"\"\"", false, 0},
        {"\"-\"", false, 0},
        {"\"+7\"", false, 0},
        {"\" 7\"", false, 0},
        {"\"7 \"", false, 0},
        {"\"07\"", false, 0},
        {"\"1.0\"", false, 0},
        {"\"1e3\"", false, 0},
        {"\"0x10\"", false, 0},
        {"\"7\\u0000\"", false, 0},
        {"\"--1\"", false, 0},
        {"true", false, 0},
        {"null", false, 0},
        {"[7]", false, 0},
    };
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        int64_t number = 0;
        char text[64];
        snprintf(text, sizeof(text), "{\"a\":%s}", cases[i].json);
        cr_assert_eq(parse(slice_text(text)), JSON_OK);
        const struct json_value *value = json_find(json_root(&body), "a");
        cr_expect_eq(json_integer_text(value, &number), cases[i].ok, "%s", cases[i].json);
        cr_expect(!cases[i].ok || number == cases[i].number, "%s", cases[i].json);
    }
    int64_t number;
    cr_expect_not(json_integer_text(NULL, &number));
}

/* ---- values ---- */

static void expect_text(const char *json, struct slice expected)
{
    char text[256];
    struct slice found;
    snprintf(text, sizeof(text), "{\"other\":\"\\n\",\"a\":%s}", json);
    for (size_t piece = 1; piece < 20; piece++) {
        cr_assert_eq(parse_in(slice_text(text), piece), JSON_OK, "%s", json);
        cr_assert(json_text(json_find(json_root(&body), "a"), &found));
        cr_assert(slice_equal(found, expected), "%s", json);
    }
    snprintf(text, sizeof(text), "{\"other\":\"\\n\",\"data\":%s}", json);
    cr_assert(take(text, ALL));
    cr_assert(json_raw_text(raw(), &found));
    cr_assert(slice_equal(found, expected), "%s", json);
}

Test(json_parse, a_string_holds_what_its_escapes_stand_for)
{
    expect_text("\"\"", TEXT(""));
    expect_text("\"plain\"", TEXT("plain"));
    expect_text("\"\\\"\\\\\\/\\b\\f\\n\\r\\t\"", TEXT("\"\\/\b\f\n\r\t"));
    expect_text("\"\\u0041\\u00e9\\u20AC\\uD834\\uDD1E\\u0000z\"",
                TEXT("A\xc3\xa9\xe2\x82\xac\xf0\x9d\x84\x9e\0z"));
    expect_text("\"\xc3\xa9 \xe4\xb8\xad\\n\xf0\x9f\x98\x80\xf4\x8f\xbf\xbf\"",
                TEXT("\xc3\xa9 \xe4\xb8\xad\n\xf0\x9f\x98\x80\xf4\x8f\xbf\xbf"));
}

Test(json_parse, values_are_found_whatever_stands_before_them)
{
    double number;
    cr_assert_eq(parse(TEXT(" {\"a\" : [ ] ,\"b\":{\"c\":[1,{\"d\":null}]},\"c\":-0.5e1,"
                            "\"e\":[\"x\",[2,3],true] , \"f\\n\":false}\r\n")),
                 JSON_OK);
    const struct json_value *root = json_root(&body), *array = json_find(root, "e");
    cr_assert_eq(json_count(json_find(root, "a")), 0);
    cr_assert(json_number(json_find(root, "c"), &number) && number == -5);
    cr_assert(json_is(json_find(root, "f\n"), JSON_KIND_FALSE));
    cr_assert_null(json_find(root, "d"));
    cr_assert_null(json_find(array, "x"));
    cr_assert_eq(json_count(array), 3);
    const struct json_value *second = json_next(json_first(array));
    cr_assert_eq(json_first(second)->integer, 2);
    cr_assert(json_is(json_next(second), JSON_KIND_TRUE));
    cr_assert_not(json_number(second, &number));
}

/* Any number of names, few or many, short or long. */
Test(json_parse, one_name_of_many_that_comes_twice_is_found)
{
    static char text[200000];
    for (unsigned count = 3; count < 6000; count = count * 3 / 2 + 1) {
        for (unsigned twice = 0; twice < 2; twice++) {
            char *at = stpcpy(text, "{\"x\":{");
            for (unsigned i = 0; i < count; i++)
                at += sprintf(at, "\"a%s-%u\":0,", i % 2 ? "" : "long-name",
                              twice == 1 && i == count - 1 ? (count - 1) % 2 : i);
            stpcpy(at - 1, "}}");
            cr_assert_eq(parse_in(slice_text(text), ALL), twice ? JSON_MALFORMED : JSON_OK,
                         "%u names", count);
        }
    }
}

/* ---- members as they were written ---- */

static void expect_data(const char *text, const char *compact)
{
    for (size_t piece = 1; piece <= strlen(text); piece++) {
        cr_assert(take(text, piece), "%s", text);
        cr_assert(slice_equal(raw(), slice_text(compact)), "%s: %.*s", text, (int)raw().len,
                  (const char *)raw().data);
    }
}

Test(json_parse, a_value_comes_as_it_was_written_without_blanks_between_its_parts)
{
    expect_data("{\"data\":1}", "1");
    expect_data("{\"data\":-0.10e-007}", "-0.10e-007");
    expect_data(" { \"data\" : 100000000000000000000000000.0 } ", "100000000000000000000000000.0");
    expect_data("{\"data\":1e999}", "1e999");
    expect_data("{\"data\":null,\"x\":1}", "null");
    expect_data("{\"x\":[{\"data\":2}],\"data\":true}", "true");
    expect_data("{\"data\":\" \\\"\\\\\\u00e9 \\ud834\\udd1e \"}",
                "\" \\\"\\\\\\u00e9 \\ud834\\udd1e \"");
    expect_data("{\"data\":[ ]}", "[]");
    expect_data("{\"data\":\t{ }\r\n}", "{}");
    expect_data("{\"data\":{\n  \"a b\" : [ 1 , \" , \" ] ,\n \"a b\":false }}",
                "{\"a b\":[1,\" , \"],\"a b\":false}");
    expect_data("{\"d\\u0061ta\":7}", "7");
    expect_data("{\"topic\":\"x\"}", "");
}

Test(json_parse, members_that_are_not_json_are_refused)
{
    static const char *const wrong[] = {
        "",
        "{",
        "{}}",
        "[]",
        "1",
        "{\"data\":}",
        "{\"data\":1,}",
        "{\"data\" 1}",
        "{data:1}",
        "{'data':1}",
        "{\"data\":01}",
        "{\"data\":+1}",
        "{\"data\":.5}",
        "{\"data\":1.}",
        "{\"data\":1e}",
        "{\"data\":1e+}",
        "{\"data\":-}",
        "{\"data\":0x1}",
        "{\"data\":NaN}",
        "{\"data\":tru}",
        "{\"data\":True}",
        "{\"data\":nulll}",
        "{\"data\":[1,]}",
        "{\"data\":[1 2]}",
        "{\"data\":[}",
        "{\"data\":{\"a\"}}",
        "{\"data\":{1:2}}",
        "{\"data\":\"a}",
        "{\"data\":\"\\x\"}",
        "{\"data\":\"\\u12g4\"}",
        "{\"data\":\"\\u123\"}",
        "{\"data\":\"\\ud834\"}",
        "{\"data\":\"\\ud834\\u0041\"}",
        "{\"data\":\"\\ud834x\"}",
        "{\"data\":\"\\udd1e\"}",
        "{\"data\":\"a\nb\"}",
        "{\"data\":\"a\tb\"}",
        "{\"data\":\"\xff\"}",
        "{\"data\":\"\xc0\x80\"}",
        "{\"data\":\"\xed\xa0\x80\"}",
        "{\"data\":1,\"data\":2}",
        "{\"data\":1,\"\\u0064ata\":2}",
        "{\"data\":1} x",
        "{\"data\":1} \xef\xbb\xbf",
    };
    for (size_t i = 0; i < sizeof(wrong) / sizeof(wrong[0]); i++)
        cr_expect(!take(wrong[i], ALL) && !take(wrong[i], 1), "%s", wrong[i]);
}

/* As of every prefix of a text that is right, too. */
Test(json_parse, a_text_that_ends_early_is_refused_wherever_it_ends)
{
    static const char text[] =
        "{\"topic\":\"a\\u00e9\\ud834\\udd1e\\n\",\"data\":[1.5e3,{\"b\":null},true,\"\"]}";
    char part[sizeof(text)];
    cr_assert(take(text, ALL));
    for (size_t len = 0; len + 1 < sizeof(text) - 1; len++) {
        memcpy(part, text, len);
        part[len] = '\0';
        cr_expect(!take(part, ALL), "%s", part);
    }
}

Test(json_parse, members_have_the_same_limit_of_depth)
{
    char text[256];
    for (size_t depth = LIMIT_JSON_DEPTH; depth <= LIMIT_JSON_DEPTH + 1; depth++) {
        int len = snprintf(text, sizeof(text), "{\"data\":");
        memset(text + len, '[', depth - 1);
        memset(text + len + depth - 1, ']', depth - 1);
        memcpy(text + len + 2 * (depth - 1), "}", 2);
        cr_assert_eq(take(text, ALL), depth == LIMIT_JSON_DEPTH);
    }
}

Test(json_parse, members_may_hold_any_number_of_values_and_names_twice)
{
    size_t len = (size_t)4 * JSON_VALUES_MAX;
    char *text = malloc(len + 64), *at = stpcpy(text, "{\"x\":0,\"data\":[{\"a\":1,\"a\":2}");
    while ((size_t)(at - text) < len)
        at = stpcpy(at, ",1");
    stpcpy(at, "]}");
    cr_assert(take(text, ALL));
    cr_assert_eq(raw().len, strlen(text) - strlen("{\"x\":0,\"data\":}"));
    free(text);
}

Test(json_parse, a_verbatim_member_keeps_its_blanks_and_lone_surrogates)
{
    const struct slice text =
        TEXT("{\"a\":\"\\n\", \"raw\" : { \"raw\" :\t[ 1 , \"\\ud800 \" ]\n} , \"b\":\"\\u00e9\"}");
    for (size_t piece = 1; piece <= text.len; piece++) {
        json_parse_begin(&body, &pool, copy(text), text.len);
        json_keep_verbatim(&body, "raw", 1);
        cr_assert_eq(parse_on(piece), JSON_OK);
        cr_assert(slice_equal(json_find(json_root(&body), "raw")->text,
                              TEXT("{ \"raw\" :\t[ 1 , \"\\ud800 \" ]\n}")));
        cr_assert(slice_equal(json_find(json_root(&body), "a")->text, TEXT("\n")));
        cr_assert(slice_equal(json_find(json_root(&body), "b")->text, TEXT("\xc3\xa9")));
    }
}

Test(json_parse, a_member_is_kept_raw_only_at_its_depth)
{
    const struct slice text =
        TEXT("{\"raw\":1,\"o\":{\"raw\" : [ 1e999, {\"raw\":\"\\n\"} ],\"b\":\"\\n\"}}");
    for (size_t piece = 1; piece <= text.len; piece++) {
        json_parse_begin(&body, &pool, copy(text), text.len);
        json_keep_raw(&body, "raw", 2);
        cr_assert_eq(parse_on(piece), JSON_OK);
        const struct json_value *object = json_find(json_root(&body), "o");
        cr_assert(json_is(json_find(json_root(&body), "raw"), JSON_KIND_INTEGER));
        cr_assert(json_is(json_find(object, "raw"), JSON_KIND_RAW));
        cr_assert(slice_equal(json_find(object, "raw")->text, TEXT("[1e999,{\"raw\":\"\\n\"}]")));
        cr_assert(slice_equal(json_find(object, "b")->text, TEXT("\n")));
    }
}

/* The text must stay as it is. */
static bool check(const char *text, struct slice *bare)
{
    const struct slice own = slice_of(copy(slice_text(text)), strlen(text));
    const bool is_value = json_check(own, bare);
    cr_assert(slice_equal(own, slice_text(text)), "%s", text);
    return is_value;
}

Test(json_parse, a_checked_text_is_one_value_of_any_kind)
{
    static const char *const right[] = {
        "0",    "-1.5e999",  "null",        "true",
        "\"\"", "[ 1, {} ]", "\"\\ud800\"", "{\"a\":1,\"a\":[\"\\n\"]}"};
    static const char *const wrong[] = {"",    " ",   "-",    "1.",        "01",  "nul",   "nulll",
                                        "NaN", "1,",  "1 2",  "1,\"a\":2", "1}",  "[1",    "[1]]",
                                        "]",   "\"a", "\"\\", "{\"a\"}",   "'a'", "\"\n\""};
    struct slice bare;
    char deep[2 * LIMIT_JSON_DEPTH + 1] = "";
    for (size_t i = 0; i < sizeof(right) / sizeof(right[0]); i++)
        cr_assert(check(right[i], &bare) && slice_equal(bare, slice_text(right[i])), "%zu", i);
    for (size_t i = 0; i < sizeof(wrong) / sizeof(wrong[0]); i++)
        cr_assert_not(check(wrong[i], &bare), "%s", wrong[i]);
    cr_assert(check(" \t\r\nnull \n", &bare) && slice_equal(bare, TEXT("null")));
    for (size_t depth = LIMIT_JSON_DEPTH - 1; depth <= LIMIT_JSON_DEPTH; depth++) {
        memset((char *)memset(deep, '[', depth) + depth, ']', depth);
        cr_assert_eq(check(deep, &bare), depth < LIMIT_JSON_DEPTH);
    }
}
