/* The stderr of commands: all of it is passed on, and its end fits the error of a nack. */
#include <criterion/criterion.h>
#include <stdlib.h>
#include <string.h>

#include "base/limits.h"
#include "base/os/file.h"
#include "insic/child/relay.h"
#include "tests/unit/insic/capture.h"

static void expect_text(json_t *error, const char *expected)
{
    cr_expect_str_eq(json_string_value(error), expected);
    cr_expect_eq(json_string_length(error), strlen(expected));
    json_decref(error);
}

Test(relay, an_error_has_no_white_space_around_it)
{
    expect_text(relay_error(slice_text("\n a\n\tb \r\n")), "a\n\tb");
    expect_text(relay_error(slice_text(" \n")), "");
    expect_text(relay_error(slice_of(NULL, 0)), "");
}

Test(relay, an_error_is_utf8_without_nul)
{
    static const char bytes[] = "\x80|\0|\xff|\xed\xa0\x80|\xe2\x82\xac|\x1b|\xe2\x82";
    expect_text(relay_error(slice_of(bytes, sizeof(bytes) - 1)),
                "?|?|?|\?\?\?|\xe2\x82\xac|\x1b|\?\?");
}

Test(relay, a_long_error_keeps_its_end_from_the_first_whole_character_on)
{
    static const char face[] = "\xf0\x9f\x98\x80";
    char text[2 * LIMIT_QUEUE_ERROR_BYTES + 5] = "";
    size_t len = 0;
    for (; len < (size_t)2 * LIMIT_QUEUE_ERROR_BYTES; len += 4)
        memcpy(text + len, face, sizeof(face));
    for (size_t more = 0; more < 4; more++, text[len++] = 'x') {
        size_t kept = LIMIT_QUEUE_ERROR_BYTES - (4 - more) % 4;
        expect_text(relay_error(slice_text(text)), text + len - kept);
    }
}

Test(relay, all_is_passed_on_and_each_command_has_its_own_end)
{
    static char flood[60000];
    memset(flood, 'x', sizeof(flood) - 1);
    capture_begin();
    int fd;
    cr_assert_eq(relay_start(&fd), 0);
    cr_assert_eq(file_write(fd, slice_text(flood)), 0);
    json_t *first = relay_take(NULL), *second = relay_take(NULL);
    cr_assert_eq(file_write(fd, slice_text("half a line")), 0);
    json_t *third = relay_take("killed");
    char *passed = capture_end();
    expect_text(first, flood + strlen(flood) - LIMIT_QUEUE_ERROR_BYTES);
    expect_text(second, "");
    expect_text(third, "half a line\nkilled");
    cr_assert_eq(strspn(passed, "x"), strlen(flood));
    cr_expect_str_eq(passed + strlen(flood), "half a line");
    free(passed);
}
