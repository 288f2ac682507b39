/* The URLs that --endpoint takes, and that no message shows their tokens. */
#include <criterion/criterion.h>
#include <stdlib.h>
#include <string.h>

#include "base/error.h"
#include "insic/net/endpoints.h"
#include "insic/text/print.h"
#include "tests/unit/insic/capture.h"

static void set_variables(void)
{
    cr_assert_eq(setenv("INSI_ENDPOINT", "http://env:1", 1), 0);
    cr_assert_eq(unsetenv("INSI_TEST_ROOT"), 0);
}

TestSuite(endpoints, .init = set_variables);

Test(endpoints, a_url_names_servers_a_token_and_a_ca)
{
    static const struct {
        const char *text, *expected; /* its URLs, its token and its CA */
    } cases[] = {
        {"http://127.0.0.1:8443/", "http://127.0.0.1:8443 - -"},
        {"HTTPS://Db.example.org", "HTTPS://Db.example.org - -"},
        {"https://[::1]:8443/db/api/v1", "https://[::1]:8443 - -"},
        {"http://h/db/api/v1/, http://i/a/b", "http://h http://i/a/b - -"},
        {"http://h/a/db/api/v1;insi://i", "http://h/a http://i:8443 - -"},
        {"insi://:%41b@h:1/0?ca=%2Fa", "http://h:1 Ab /a"},
        {"INSIS://:a,b;c@d@[::1]; insis://:later@[::2]:5,",
         "https://[::1]:8443 https://[::2]:5 a,b;c@d -"},
        {"insi://", "http://env:1 - -"},
        {"insi:///0", "http://env:1 - -"},
        {"insi://:t@?ca=a", "http://env:1 t a"},
        {"insi://:t@,http://h", "http://h t -"},
    };
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct endpoints endpoints;
        char found[256];
        int len = 0;
        cr_assert_eq(endpoints_parse(&endpoints, cases[i].text), 0, "%s", cases[i].text);
        for (unsigned j = 0; j < endpoints.count; j++)
            len += snprintf(found + len, sizeof(found) - (size_t)len, "%s ", endpoints.urls[j]);
        snprintf(found + len, sizeof(found) - (size_t)len, "%s %s",
                 endpoints.token ? endpoints.token : "-", endpoints.ca ? endpoints.ca : "-");
        cr_expect_str_eq(found, cases[i].expected);
        endpoints_fini(&endpoints);
    }
}

Test(endpoints, a_wrong_url_is_refused_without_a_quote)
{
    static const char *const texts[] = {"SECRET",
                                        ",",
                                        "http://",
                                        "http:///SECRET",
                                        "redis://:SECRET@h",
                                        "http://user:SECRET@h",
                                        "http://:SECRET/x@h",
                                        "http://h/?SECRET",
                                        "http://h/#SECRET",
                                        "insi://SECRET@h",
                                        "insi://:SECRET",
                                        "insi://h:SECRET",
                                        "insi://:SECRET/x@h",
                                        "insi://:SECRET?x@h",
                                        "insi://h/SECRET",
                                        "insi://h?token=SECRET",
                                        "insi://:SECRET@h/1",
                                        "insi://:SECRET@h?prefix=a",
                                        "insi://h#SECRET",
                                        "insi://:SECRET@h,i",
                                        "insis://:SECRET@",
                                        "insi:/:SECRET@h"};
    for (size_t i = 0; i < sizeof(texts) / sizeof(texts[0]); i++) {
        struct endpoints endpoints;
        capture_begin();
        const int error = endpoints_parse(&endpoints, texts[i]);
        char *message = capture_end();
        cr_expect_eq(error, E_USAGE, "%s", texts[i]);
        cr_expect(strstr(message, "--endpoint") && !strstr(message, "SECRET"), "%s", message);
        free(message);
        endpoints_fini(&endpoints);
    }
}

Test(endpoints, no_other_message_shows_the_token_of_a_url)
{
    capture_begin();
    print_error("Error", "unknown command '%s' at %s", "insi://:SE/CR@ET@h", "http://i");
    char *message = capture_end();
    cr_expect_str_eq(message, "Error: unknown command 'insi://...@h' at http://i\n");
    free(message);
}
