/* route.c - checks the settings of a route, and sends it jobs and probes. */
#include "insic/work/route.h"

#include <ctype.h>
#include <errno.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/error.h"
#include "base/model/token.h"
#include "insic/text/json_tree.h"
#include "insic/text/print.h"

#define ROUTE_SECRET_BYTES_MIN 16
#define ROUTE_ANSWER_BYTES_MAX (16u << 20) /* twice the default limits.maxBody */
#define ROUTE_POLL_MS 100                  /* signals and a lost lease do not wake libcurl */

/* ---- settings ---- */

static int route_take_secret(struct work_route *route)
{
    const char *secret = getenv("INSI_POST_SECRET");
    if (!secret || target_token_trim(secret).len < ROUTE_SECRET_BYTES_MIN) {
        print_error("Error",
                    "--post needs a secret of at least %d characters in INSI_POST_SECRET; create "
                    "one with 'openssl rand -hex 32'",
                    ROUTE_SECRET_BYTES_MIN);
        return E_USAGE;
    }
    if (target_token_parse(route->secret, secret, "INSI_POST_SECRET") != 0)
        return E_USAGE;
    if (strcmp(route->secret, route->work->client->token) != 0)
        return 0;
    print_error("Error",
                "INSI_POST_SECRET must differ from insic's token, because the route gets it");
    return E_USAGE;
}

static bool route_header_is(const char *line, const char *name)
{
    return strncasecmp(line, name, strlen(name)) == 0 && line[strlen(name)] == ':';
}

/* The messages do not quote the line, which may hold a credential. */
static int route_check_header(const char *line)
{
    static const char *const own[] = {
        "Authorization",     "Connection", "Content-Length", "Content-Type", "Expect",
        "Transfer-Encoding", NULL};
    const char *end = line;
    while (isalnum((unsigned char)*end) || (*end && strchr("!#$%&'*+-.^_`|~", *end)))
        end++;
    if (end == line || *end != ':' || target_token_trim(end + 1).len == 0 ||
        slice_has_control(slice_text(line))) {
        print_error("Error", "--post-header must be one line such as 'X-Forwarded-Proto: https'");
        return E_USAGE;
    }
    for (const char *const *name = own; *name; name++)
        if (route_header_is(line, *name)) {
            print_error("Error", "--post-header cannot set %s, because insic does", *name);
            return E_USAGE;
        }
    return 0;
}

static int route_take_headers(struct work_route *route, const struct arguments *arguments)
{
    bool has_accept = false;
    route->headers = arguments_flag_texts(arguments, "--post-header");
    for (size_t i = 0; i < json_array_size(route->headers); i++) {
        const char *line = json_string_value(json_array_get(route->headers, i));
        if (route_check_header(line) != 0)
            return E_USAGE;
        has_accept |= route_header_is(line, "Accept");
    }
    if (!has_accept) /* frameworks then answer with short errors, and not with pages */
        CHECK(json_array_append_new(route->headers, json_string("Accept: application/json")) == 0);
    return 0;
}

static int route_open_http(struct work_route *route)
{
    const char *ca = target_has_tls(&route->target) ? getenv("SSL_CERT_FILE") : NULL;
    const struct http_options options = {.ca = ca && *ca ? ca : NULL,
                                         .connects_each_time = true,
                                         .answer_bytes_max = ROUTE_ANSWER_BYTES_MAX,
                                         .lookup_ms = route->work->client->options->timeout_ms};
    if (options.ca && access(options.ca, R_OK) != 0) {
        print_error("Error", "cannot read SSL_CERT_FILE (%s): %s", options.ca, strerror(errno));
        return E_USAGE;
    }
    route->http = http_new(&options);
    return 0;
}

/* Judges by the form (base/model/token.h), because the cluster may be down. */
static bool route_is_root_token(const char *token)
{
    const size_t len = strlen(token);
    return !strchr(token, '_') && (len == TOKEN_ROOT_BYTES - 1 || len == (size_t)2 * SHA256_BYTES);
}

int route_open(struct work_route *route, struct work *work, const struct arguments *arguments)
{
    *route = (struct work_route){.work = work};
    if (!target_from_url(&route->target, arguments_flag(arguments, "--post"))) {
        print_error("Error", "--post must be a URL such as http://127.0.0.1:3000/jobs, without a "
                             "user or a fragment");
        return E_USAGE;
    }
    if (route_take_secret(route) != 0 || route_take_headers(route, arguments) != 0 ||
        route_open_http(route) != 0)
        return E_USAGE;
    reply_hide_secret(route->target.name, route->secret);
    if (route_is_root_token(work->client->token))
        print_error("Warning",
                    "whoever answers at %s can write with the root token; give insic an API key "
                    "with a prefix",
                    route->target.name);
    if (!target_has_tls(&route->target) && !target_is_loopback(&route->target))
        print_error("Warning",
                    "%s gets the secret and the jobs unencrypted; beyond loopback, use https",
                    route->target.name);
    return 0;
}

void route_close(struct work_route *route)
{
    http_free(&route->http);
    json_decref(route->headers);
    target_fini(&route->target);
    explicit_bzero(route->secret, sizeof(route->secret));
}

/* ---- a request ---- */

struct route_wait { /* for one response; the times are boot time */
    struct work *work;
    bool is_probe;
    struct route_reply *reply;
    uint64_t sent_ms;
    uint64_t body_ms;  /* when the body had begun; 0: it has not */
    char problem[128]; /* why insic has stopped waiting; "": it has not */
};

/* insic cannot end a handler, so it keeps waiting although no node renews the lease. */
static bool route_must_leave(void *arg, uint64_t, int *out_wait_ms)
{
    struct route_wait *wait = arg;
    struct work *work = wait->work;
    const uint64_t now_ms = clock_boot_ms(), waited_ms = now_ms - wait->sent_ms;
    const uint64_t timeout_ms = work->client->options->timeout_ms;
    *out_wait_ms = ROUTE_POLL_MS;
    if (waited_ms < ROUTE_POLL_MS)
        return false;
    if (work->job && lease_start_renewals(&work->lease) != 0)
        (void)lease_keep(&work->lease); /* there are too many threads */
    /* Signals are blocked, so this takes one that has come. */
    child_pause(0);
    if (wait->body_ms == 0 && wait->reply->answer.body.len > 0)
        wait->body_ms = now_ms;
    if (wait->is_probe ? child_is_stopping()
                       : child_is_ending() || atomic_load(&work->lease.is_lost))
        snprintf(wait->problem, sizeof(wait->problem), "insic has closed the connection");
    else if (wait->is_probe && waited_ms >= timeout_ms)
        snprintf(wait->problem, sizeof(wait->problem), "no response within --timeout");
    else if (!wait->is_probe && work->job_timeout && waited_ms >= work->job_timeout_ms)
        snprintf(wait->problem, sizeof(wait->problem), "timed out after %s (--job-timeout)",
                 work->job_timeout);
    else if (wait->body_ms != 0 && now_ms - wait->body_ms >= timeout_ms)
        snprintf(wait->problem, sizeof(wait->problem),
                 "the response began, but did not end within --timeout");
    return wait->problem[0] != '\0';
}

/* job: NULL for a probe. */
static void route_send(struct work_route *route, const char *secret, const json_t *job,
                       struct route_reply *out)
{
    struct buf body;
    buf_init(&body, CLIENT_BODY_BYTES_MAX);
    CHECK((job ? json_tree_write(&body, job) : buf_append_text(&body, "{\"probe\":true}")) == 0);
    char *authorization;
    CHECK(asprintf(&authorization, "Authorization: Bearer %s", secret) > 0);
    struct route_wait wait = {
        .work = route->work, .is_probe = !job, .reply = out, .sent_ms = clock_boot_ms()};
    const struct http_request request = {.target = &route->target,
                                         .path = "",
                                         .query = "",
                                         .token = "",
                                         .header = secret[0] ? authorization : nullptr,
                                         .body = &body,
                                         .headers = route->headers,
                                         .connect_ms = route->work->client->options->timeout_ms,
                                         .must_leave = route_must_leave,
                                         .arg = &wait};
    *out = (struct route_reply){0};
    out->error = http_send(route->http, &request, &out->answer);
    free(authorization);
    buf_fini(&body);
    if (wait.problem[0])
        snprintf(out->answer.problem, sizeof(out->answer.problem), "%s", wait.problem);
    reply_read(out, wait.is_probe);
    reply_hide_secret(out->problem, route->secret);
}

void route_send_job(struct work_route *route, struct route_reply *out)
{
    route_send(route, route->secret, route->work->job, out);
}

void route_probe(struct work_route *route, const char *secret, struct route_reply *out)
{
    route_send(route, secret, NULL, out);
    http_answer_fini(&out->answer);
}

const char *route_advise(const struct route_reply *reply)
{
    const long status = reply->answer.status;
    if (reply->answer.is_untrusted)
        return "for a private CA, set SSL_CERT_FILE";
    if (status / 100 == 2)
        return "check the URL of --post, and that the route handles {\"probe\":true}";
    if (status / 100 == 3)
        return "insic follows no redirect; if it leads to HTTPS, add --post-header "
               "'X-Forwarded-Proto: https', and otherwise check --post and any login";
    if (status == 401)
        return "the application needs the same INSI_POST_SECRET, and must get the header "
               "Authorization";
    if (status == 400 || status == 403)
        return "check INSI_POST_SECRET, CSRF protection, and whether the application needs "
               "--post-header 'Host: NAME'";
    if (status == 419 || status == 422)
        return "exempt the route from CSRF protection";
    if (status == 404 || status == 405 || reply->answer.is_down)
        return "check the URL of --post, and that the application runs";
    return NULL;
}
