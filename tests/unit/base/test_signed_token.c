/* Short-lived tokens: what is signed comes back, and nothing else is accepted. */
#include <criterion/criterion.h>

#include "base/model/signed_token.h"
#include "base/model/topics.h"

static const struct signed_token claims = {.apikey = {"0123456789a"},
                                           .deadline_ms = 1800000000000,
                                           .rights = TOKEN_SUBSCRIBE,
                                           .prefix = {"user/", 5},
                                           .topics = {"user/7/*\0user/all", 18}};
static struct hash_key *key;
static struct buf text;
static uint8_t space[LIMIT_HEADER_BYTES];
static struct signed_token found;

static void begin(void)
{
    key = signed_token_key(slice_text("a secret"));
    buf_init(&text, sizeof(space));
    signed_token_sign(key, &claims, &text);
}

static void end(void)
{
    hash_key_free(&key);
    buf_fini(&text);
}

TestSuite(signed_token, .init = begin, .fini = end);

Test(signed_token, the_claims_come_back)
{
    cr_assert(signed_token_open(key, buf_slice(&text), space, &found));
    cr_expect(token_id_equal(&found.apikey, &claims.apikey));
    cr_expect_eq(found.deadline_ms, claims.deadline_ms);
    cr_expect_eq(found.rights, claims.rights);
    cr_expect(slice_equal(found.prefix, claims.prefix));
    cr_expect(slice_equal(found.topics, claims.topics));
}

/* Nodes of different releases accept each other's tokens. Python's hmac made this one. */
Test(signed_token, the_format_stays)
{
    cr_expect(slice_equal(buf_slice(&text),
                          slice_text("insi_t1.MDEyMzQ1Njc4OWEAAFBcGKMBAAAIdXNlci8AdXNlci83LyoAdXNl"
                                     "ci9hbGwA.oNetcgBsRRD8J9v16jK6eENxitLj-bc5TQX1t14_Btc")));
}

Test(signed_token, a_visitor_has_a_format_of_its_own_which_stays)
{
    struct signed_token limited = claims;
    limited.subject = slice_text("ada");
    limited.visitor = signed_token_visitor(key, &(struct scope){"shop"}, limited.subject);
    limited.requests_per_second = 20;
    limited.subscribers = 5;
    text.len = 0;
    signed_token_sign(key, &limited, &text);
    cr_expect(slice_equal(buf_slice(&text),
                          slice_text("insi_t2.MDEyMzQ1Njc4OWEAAFBcGKMBAAAIyTpf7J0SjKQUAAAAAA"
                                     "AAAAUAAAAAAAAAYWRhAHVzZXIvAHVzZXIvNy8qAHVzZXIvYWxsAA.6"
                                     "HUHlemJ_D5c_FHYIop1BJncvluuPOrtGXKsReVRZoc")));
    cr_assert(signed_token_open(key, buf_slice(&text), space, &found));
    cr_expect(found.visitor == limited.visitor && found.requests_per_second == 20 &&
              found.subscribers == 5);
    cr_expect(slice_equal(found.subject, limited.subject) &&
              slice_equal(found.prefix, claims.prefix));
    cr_expect(slice_equal(found.topics, claims.topics));
    text.data[strlen("insi_t")] = '1';
    cr_expect_not(signed_token_open(key, buf_slice(&text), space, &found));
}

Test(signed_token, no_changed_bit_and_no_shorter_text_is_accepted)
{
    for (size_t bit = 0; bit < 8 * text.len; bit++) {
        text.data[bit / 8] ^= 1u << bit % 8;
        cr_assert_not(signed_token_open(key, buf_slice(&text), space, &found), "bit %zu", bit);
        text.data[bit / 8] ^= 1u << bit % 8;
        cr_assert_not(signed_token_open(key, slice_of(text.data, bit / 8), space, &found));
    }
    cr_expect_eq(found.deadline_ms, 0);
}

Test(signed_token, another_secret_does_not_open_it)
{
    struct hash_key *other = signed_token_key(slice_text("another secret"));
    cr_expect_not(signed_token_open(other, buf_slice(&text), space, &found));
    hash_key_free(&other);
}

Test(topics, a_pattern_covers_what_it_matches)
{
    const struct {
        const char *wide, *narrow;
        bool covers;
    } cases[] = {{"*", "a", true},     {"*", "*", true},     {"a*", "a", true},
                 {"a*", "ab*", true},  {"a", "a", true},     {"a", "a*", false},
                 {"a", "ab", false},   {"ab*", "a*", false}, {"a**", "a*", false},
                 {"a**", "a*b", true}, {"a*", "*", false}};
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++)
        cr_expect_eq(topics_covers(slice_text(cases[i].wide), slice_text(cases[i].narrow)),
                     cases[i].covers, "%s %s", cases[i].wide, cases[i].narrow);
}
