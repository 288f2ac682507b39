/* The URLs that insic test points at its node. */
#include <criterion/criterion.h>

#include "insic/text/redirect.h"

Test(redirect, a_url_keeps_only_its_database_and_its_prefix)
{
    static const char *const cases[][2] = {
        {"insi://db1", "insi://n:1"},
        {"INSIS://db1.example.org:8443/", "insi://n:1/"},
        {"insi://:a,b;c@[::1]:8443/2?prefix=a:", "insi://n:1/2?prefix=a:"},
        {"insi://:token@", "insi://n:1"},
        {"insis://db1?ca=/etc/ca.pem", "insi://n:1"},
        {"insis://db1?ca=ca.pem&prefix=a&x=1", "insi://n:1?prefix=a&x=1"},
        {"insis://db1?ca=ca.pem;insis://:t@db2/, insi://db3", "insi://n:1;insi://n:1/, insi://n:1"},
        {"insi://db1,insi://:t@db2", "insi://n:1,insi://n:1"},
        {"{\"a\":\"insi://db1\",\"b\":\"x@y\"}", "{\"a\":\"insi://n:1\",\"b\":\"x@y\"}"},
        {"-b 'insi://db1' [insi://db2]", "-b 'insi://n:1' [insi://n:1]"},
    };
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        char *text = redirect_urls(cases[i][0], "n:1");
        cr_expect_str_eq(text, cases[i][1]);
        free(text);
    }
}

Test(redirect, other_texts_stay)
{
    static const char *const texts[] = {
        "",          "insi:", "insi://", "insi:///2?prefix=a", "https://db1", "cousinsi://db1",
        "insi://n:1"};
    for (size_t i = 0; i < sizeof(texts) / sizeof(texts[0]); i++)
        cr_expect_null(redirect_urls(texts[i], "n:1"), "%s", texts[i]);
}
