/* test_json.c - the JSON writer, and what is UTF-8. */
#include <criterion/criterion.h>
#include <jansson.h>

#include "base/error.h"
#include "base/utf8.h"
#include "procs/gateway/json/write.h"

#define TEXT(literal) slice_of(literal, sizeof(literal) - 1)

/* Every byte and every character of interest comes back as it was. */
static void round_trip(struct slice text)
{
    struct buf out;
    buf_init(&out, 1 << 20);
    json_put_string(&out, NULL, text);
    cr_assert_eq(out.error, 0);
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
        for (size_t len = 1; len <= 100; len++) {
            char text[100];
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

Test(json, utf_8_is_distinguished_from_similar_bytes)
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

/* The pieces have the length that was measured, and the bytes of the whole. */
static void expect_pieces_like_whole(struct slice value)
{
    struct json_pieces pieces = {0};
    struct buf out, whole;
    buf_init(&out, 1 << 20);
    buf_init(&whole, 1 << 20);
    while (pieces.measured < value.len)
        json_measure_piece(&pieces, value);
    while (pieces.written < value.len)
        json_write_piece(&pieces, &out, value);
    json_put_value(&whole, NULL, value);
    cr_expect_eq(json_measured_len(&pieces), out.len, "%u", *(const uint8_t *)value.data);
    cr_expect(slice_equal(buf_slice(&out), buf_slice(&whole)));
    buf_fini(&out);
    buf_fini(&whole);
}

Test(json, the_length_of_every_escape_is_known_before)
{
    uint8_t bytes[64 + 3]; /* a block, and a rest */
    for (unsigned byte = 0; byte <= UINT8_MAX; byte++)
        expect_pieces_like_whole(slice_of(memset(bytes, (int)byte, sizeof(bytes)), sizeof(bytes)));
}

Test(json, pieces_may_end_within_a_character_and_the_last_may_be_binary)
{
    static uint8_t bytes[1 + 3 * 40000] = {'\n'};
    for (size_t i = 1; i < sizeof(bytes); i += 3)
        memcpy(bytes + i, (const uint8_t[]){0xe4, 0xb8, 0xad}, 3);
    expect_pieces_like_whole(slice_of(bytes, sizeof(bytes)));
    expect_pieces_like_whole(slice_of(bytes, sizeof(bytes) - 1));
}

/* Returns how many of its bytes needed no copy. */
static size_t expect_borrowed_like_whole(struct slice value)
{
    struct json_pieces pieces = {0};
    struct buf out, whole;
    size_t borrowed = 0;
    buf_init(&out, 1 << 20);
    buf_init(&whole, 1 << 20);
    while (pieces.measured < value.len)
        json_measure_piece(&pieces, value);
    while (pieces.written < value.len) {
        const struct slice plain = json_borrow_piece(&pieces, value, 1000);
        cr_assert_leq(plain.len, 1000);
        borrowed += plain.len;
        buf_append(&out, plain.data, plain.len);
        if (plain.len == 0)
            json_write_piece(&pieces, &out, value);
    }
    json_put_value(&whole, NULL, value);
    cr_expect(slice_equal(buf_slice(&out), buf_slice(&whole)));
    buf_fini(&out);
    buf_fini(&whole);
    return borrowed;
}

Test(json, only_text_without_escapes_is_borrowed)
{
    static uint8_t bytes[200000];
    const struct slice value = slice_of(bytes, sizeof(bytes));
    for (size_t i = 0; i < sizeof(bytes); i++)
        bytes[i] = (uint8_t)('a' + i % 23);
    cr_expect_gt(expect_borrowed_like_whole(value), sizeof(bytes) / 2);
    bytes[sizeof(bytes) - 2] = '"';
    cr_expect_eq(expect_borrowed_like_whole(value), 0);
    bytes[sizeof(bytes) - 2] = 0xff;
    cr_expect_eq(expect_borrowed_like_whole(value), 0);
}

Test(json, seconds_have_no_more_digits_than_they_need)
{
    struct buf out;
    buf_init(&out, 64);
    for (uint64_t ms = 0; ms < 100'000'000'000'000; ms += 1 + ms / 2000) {
        char expected[32];
        snprintf(expected, sizeof(expected), "%.15g", (double)ms / 1000);
        buf_clear(&out);
        json_put_seconds(&out, nullptr, ms);
        if (!slice_equal(buf_slice(&out), slice_text(expected)))
            cr_assert_fail("%.*s instead of %s", (int)out.len, (char *)out.data, expected);
    }
    buf_fini(&out);
}

static int write_everything(struct buf *out)
{
    json_begin(out);
    json_open_array(out, "a");
    json_open_object(out, NULL);
    json_close_object(out);
    json_put_text(out, NULL, "[");
    json_put_text(out, NULL, NULL);
    json_put_uint(out, NULL, UINT64_MAX);
    json_put_seconds(out, NULL, 1500);
    json_close_array(out);
    json_put_counter(out, INT64_MIN);
    json_put_hex(out, "h", "\x0f\xa0", 2);
    json_put_value(out, "e", TEXT(""));
    json_put_value(out, "v", TEXT("\xff"));
    json_put_bool(out, "b", false);
    return json_end(out);
}

Test(json, commas_are_right_and_a_text_that_does_not_fit_is_reported)
{
    static const char whole[] = "{\"a\":[{},\"[\",null,18446744073709551615,1.5],"
                                "\"value\":-9223372036854775808,\"text\":\"-9223372036854775808\","
                                "\"h\":\"0fa0\",\"e\":\"\",\"v\":\"/w==\",\"encoding\":\"base64\","
                                "\"b\":false}";
    for (size_t max = 0; max <= strlen(whole); max++) {
        struct buf out;
        buf_init(&out, max);
        cr_assert_eq(write_everything(&out), max < strlen(whole) ? E_TOO_LARGE : 0, "%zu", max);
        cr_assert_eq(slice_equal(buf_slice(&out), slice_text(whole)), max == strlen(whole));
        buf_clear(&out);
        cr_assert_eq(out.error, 0);
        buf_fini(&out);
    }
}
