/* test_pages.c - requests of web pages: what a browser shows them, and when it comes again. */
#include <unistd.h>

#include "fake_node.h"

#define BASE "/db/api/v1"
#define PAGE "Origin: https://app.example.org\r\n"
#define ACCEPT "Accept: text/event-stream\r\n"
#define LISTED "cors: {allowedOrigins: [\"https://app.example.org\"]}\n"

static struct fake fake;

static void stop(void)
{
    fake_stop(&fake);
}

TestSuite(pages, .fini = stop, .timeout = 60);

static struct answer ask(const char *line, const char *headers)
{
    char text[1024];
    struct answer answer;
    int fd = client_connect(&fake);
    int len = snprintf(text, sizeof(text),
                       "%s HTTP/1.1\r\nHost: localhost\r\nAuthorization: %s\r\n%s\r\n", line,
                       fake_root(), headers);
    client_send(fd, text, (size_t)len);
    cr_assert(client_read(&fake, fd, &answer, true));
    close(fd);
    return answer;
}

static void expect(struct answer answer, int status, const char *header, bool has_it)
{
    cr_expect_eq(answer.status, status, "%s\n%s", answer.head, answer.body);
    cr_expect_eq(strstr(answer.head, header) != NULL, has_it, "%s: %s", header, answer.head);
    answer_fini(&answer);
}

Test(pages, a_preflight_is_answered_for_listed_origins)
{
    static const char allowed[] = "access-control-allow-origin: https://app.example.org\r\n";
    static const char asks[] = PAGE "Access-Control-Request-Method: POST\r\n"
                                    "Access-Control-Request-Headers: authorization,x-own\r\n";
    fake_start(&fake, NULL);
    expect(ask("OPTIONS " BASE "/set", asks), 405, "access-control", false);
    fake_reload(&fake, LISTED);
    expect(ask("OPTIONS " BASE "/set", asks), 200, allowed, true);
    expect(ask("OPTIONS " BASE "/set", asks), 200, "access-control-allow-methods: POST\r\n", true);
    expect(ask("OPTIONS " BASE "/get", asks), 200, "access-control-allow-methods: GET, HEAD", true);
    expect(ask("OPTIONS " BASE "/set", asks), 200,
           "access-control-allow-headers: authorization,x-own\r\n", true);
    expect(ask("OPTIONS " BASE "/nothing", asks), 404, allowed, true);
    expect(ask("OPTIONS " BASE "/set", PAGE), 405, allowed, true); /* no preflight */
    expect(ask("OPTIONS " BASE "/set", "Origin: https://evil.example.org\r\n"
                                       "Access-Control-Request-Method: POST\r\n"),
           405, "access-control", false);
}

Test(pages, answers_and_errors_name_a_listed_origin)
{
    static const char allowed[] = "access-control-allow-origin: https://app.example.org\r\n";
    fake_start(&fake, LISTED);
    expect(ask("GET " BASE "/ping", PAGE), 200, allowed, true);
    expect(ask("GET " BASE "/ping", PAGE), 200, "vary: Authorization, Origin\r\n", true);
    expect(ask("GET " BASE "/get?key=a", PAGE), 404, allowed, true);
    expect(ask("POST " BASE "/set", PAGE "Content-Length: 999999999\r\n"), 413, allowed, true);
    expect(ask("GET " BASE "/ping", ""), 200, "access-control", false);
    expect(ask("GET " BASE "/ping", "Origin: https://evil.example.org\r\n"), 200, "access-control",
           false);
}

Test(pages, an_event_source_that_is_refused_for_a_while_comes_again)
{
    static const char stream[] = "GET " BASE "/events/stream?topic=t";
    static const char page[] = PAGE "Sec-Fetch-Mode: cors\r\n";
    fake_start(&fake, "limits: {requestTimeout: 50ms}\n"
                      "sessions: {allowedOrigins: [\"https://app.example.org\"]}\n");
    fake_report_leader(&fake, false);
    fake_set_lease(&fake, false);
    expect(ask(stream, ""), 503, "content-type: application/json", true);
    struct answer answer = ask(stream, page);
    cr_expect_str_eq(answer.body, "retry: 5000\n\n");
    expect(answer, 200, "content-type: text/event-stream; charset=utf-8\r\n", true);
    expect(ask(stream, page), 200, "access-control-allow-origin: https://app.example.org", true);
    expect(ask("GET " BASE "/get?key=k", page), 503, "text/event-stream", false);

    expect(ask(stream, "Sec-Fetch-Mode: cors\r\nAccept: text/event-stream, application/json\r\n"),
           503, "content-type: application/json", true);

    /* Over plain HTTP, browsers send no Sec-Fetch-Mode. */
    expect(ask(stream, ACCEPT "User-Agent: Mozilla/5.0\r\n"), 200, "text/event-stream", true);
    expect(ask(stream, ACCEPT PAGE), 200, "text/event-stream", true);
    expect(ask(stream, ACCEPT "User-Agent: insic\r\n"), 503, "application/json", true);
    expect(ask(stream, "User-Agent: Mozilla/5.0\r\n"), 503, "application/json", true);
}
