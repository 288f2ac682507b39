/* One request to a server whose name no DNS server resolves in time. */
#include <criterion/criterion.h>
#include <curl/curl.h>
#include <dlfcn.h>
#include <netdb.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/error.h"
#include "insic/net/http.h"

#define SILENT_HOST "silent.test"

/* Takes the place of the C library's, for libcurl, too: a DNS server that does not answer. */
// NOLINTNEXTLINE(readability-inconsistent-declaration-parameter-name): its names are reserved
int getaddrinfo(const char *node, const char *service, const struct addrinfo *hints,
                struct addrinfo **result)
{
    int (*resolve)(const char *, const char *, const struct addrinfo *, struct addrinfo **) =
        (typeof(resolve))dlsym(RTLD_NEXT, "getaddrinfo");
    while (node && strcmp(node, SILENT_HOST) == 0)
        pause();
    return resolve(node, service, hints, result);
}

/* Before 7.87, libcurl always waits for its resolver. */
Test(http, the_timeout_includes_the_time_for_dns, .timeout = 20,
     .disabled = LIBCURL_VERSION_NUM < 0x075700)
{
    const struct http_options options = {0};
    char url[] = "http://" SILENT_HOST;
    const struct target target = {.url = url};
    const struct http_request request = {.target = &target,
                                         .path = "/",
                                         .query = "",
                                         .token = "t",
                                         .timeout_ms = 200,
                                         .connect_ms = 200};
    struct insic_http *http = http_new(&options);
    struct http_answer answer;
    uint64_t begin_ms = clock_boot_ms();
    cr_expect_eq(http_send(http, &request, &answer), E_TIMEOUT);
    cr_expect_not(answer.sent);
    http_answer_fini(&answer);
    http_free(&http);
    cr_expect_lt(clock_boot_ms() - begin_ms, 5000);
}
