/* test_json.c - strings that come back byte for byte, and what is UTF-8. */
#include <criterion/criterion.h>
#include <jansson.h>

#include "procs/gateway/http/json.h"

#define TEXT(literal) slice_of(literal, sizeof(literal) - 1)

/* Every byte and every character of interest comes back as it was. */
static void round_trip(struct slice text)
{
    struct buf out;
    buf_init(&out, 1 << 20);
    cr_assert_eq(json_append_string(&out, text), 0);
    json_t *value =
        json_loadb((const char *)out.data, out.len, JSON_DECODE_ANY | JSON_ALLOW_NUL, NULL);
    cr_assert_not_null(value, "%.*s", (int)out.len, (char *)out.data);
    struct slice back = slice_of(json_string_value(value), json_string_length(value));
    cr_assert(slice_equal(text, back), "%.*s", (int)out.len, (char *)out.data);
    json_decref(value);
    buf_fini(&out);
}

Test(json, every_ascii_byte_comes_back_at_every_place_of_a_block)
{
    for (unsigned byte = 0; byte < 0x80; byte++) {
        for (size_t len = 1; len <= 70; len++) {
            char text[70];
            memset(text, 'x', sizeof(text));
            text[len - 1] = (char)byte;
            round_trip(slice_of(text, len));
            text[0] = (char)byte;
            round_trip(slice_of(text, len));
        }
    }
}

Test(json, long_and_foreign_texts_come_back)
{
    round_trip(TEXT(""));
    round_trip(TEXT("\xc3\xa9\xe4\xb8\xad\xf0\x9f\x98\x80\xef\xbf\xbf\xf4\x8f\xbf\xbf"));
    round_trip(TEXT("\xe2\x80\xa8\xe2\x80\xa9\x7f</script>\\\"/"));
    char text[5000];
    for (size_t i = 0; i < sizeof(text); i++)
        text[i] = (char)(i % 0x80);
    round_trip(slice_of(text, sizeof(text)));
}

Test(json, utf_8_is_told_from_what_only_looks_like_it)
{
    static const struct {
        const char *text;
        bool ok;
    } cases[] = {
        {"", true},
        {"plain", true},
        {"\xc2\x80", true},
        {"\xdf\xbf", true},
        {"\xe0\xa0\x80", true},
        {"\xed\x9f\xbf", true},
        {"\xee\x80\x80", true},
        {"\xf0\x90\x80\x80", true},
        {"\xf4\x8f\xbf\xbf", true},
        {"\x80", false},
        {"\xbf", false},
        {"\xc0\x80", false},
        {"\xc1\xbf", false},
        {"\xc2", false},
        {"\xc2x", false},
        {"\xe0\x9f\xbf", false},
        {"\xe2\x82", false},
        {"\xed\xa0\x80", false},
        {"\xed\xbf\xbf", false},
        {"\xf0\x8f\xbf\xbf", false},
        {"\xf4\x90\x80\x80", false},
        {"\xf5\x80\x80\x80", false},
        {"\xf8\x88\x80\x80\x80", false},
        {"\xfe", false},
        {"\xff", false},
        {"a\xe2\x82", false},
    };
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++)
        cr_expect_eq(utf8_is_valid(slice_text(cases[i].text)), cases[i].ok, "%zu", i);
}

Test(json, the_length_of_every_escape_is_known_before)
{
    uint8_t bytes[64 + 3]; /* a block, and a rest */
    for (unsigned byte = 0; byte <= UINT8_MAX; byte++) {
        struct buf out;
        const struct slice text = slice_of(memset(bytes, (int)byte, sizeof(bytes)), sizeof(bytes));
        buf_init(&out, 6 * sizeof(bytes));
        cr_assert_eq(json_append_escaped(&out, text), 0);
        cr_expect_eq(json_escaped_len(text), out.len, "%u", byte);
        buf_fini(&out);
    }
}
