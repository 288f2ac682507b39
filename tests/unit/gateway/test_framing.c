/* test_framing.c - the announced length of a request that is still arriving. */
#include <criterion/criterion.h>
#include <string.h>

#include "procs/gateway/http/framing.h"

#define LINE "POST /db/api/v1/set HTTP/1.1\r\nHost: x\r\n"

static size_t length_of(const char *bytes)
{
    return http_framing_length(bytes, strlen(bytes));
}

Test(framing, the_length_counts_head_and_body)
{
    cr_assert_eq(length_of(LINE "Content-Length: 60000000\r\nX: y\r\n\r\n{\"key\""),
                 strlen(LINE "Content-Length: 60000000\r\nX: y\r\n\r\n") + 60000000);
    cr_assert_eq(length_of(LINE "X: y\r\ncontent-length:7\r\n\r\n"),
                 strlen(LINE "X: y\r\ncontent-length:7\r\n\r\n") + 7);
}

Test(framing, some_requests_announce_no_length)
{
    cr_assert_eq(length_of(""), 0);
    cr_assert_eq(length_of(LINE "Content-Length: 7\r\n"), 0, "the head is incomplete");
    cr_assert_eq(length_of(LINE "Transfer-Encoding: chunked\r\n\r\n7\r\n"), 0);
    cr_assert_eq(length_of(LINE "X-Content-Length: 7\r\n\r\n"), 0);
    cr_assert_eq(length_of(LINE "\r\nContent-Length: 7\r\n\r\n"), 0, "this line is in the body");
}
