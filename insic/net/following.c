/* following.c - reconnects a stream where it broke off. */
#include "insic/net/following.h"

#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/error.h"
#include "base/limits.h"
#include "insic/text/print.h"

/* The largest data with every byte escaped, and the JSON around it. */
#define FOLLOWING_FRAME_BYTES_MAX (6ull * LIMIT_BODY_MAX + (1u << 20))

/* A stream that lasted this long, or brought something new, resets the pauses. */
#define FOLLOWING_WORKED_MS 1000
#define FOLLOWING_PAUSE_MS 100
#define FOLLOWING_PAUSE_MAX_MS 2000

#define FOLLOWING_PING_MS 2000 /* insic asks for a ping this often */
#define FOLLOWING_LATE_PINGS 2
#define FOLLOWING_LATE_MS 1000

#define FOLLOWING_QUERY_BYTES_MAX (2u << 20)

void following_reach(struct following *following, struct position position)
{
    following->position = position;
    following->resumes = true;
}

/* ---- one attempt ---- */

static void following_begin(struct following *following)
{
    sse_restart(&following->sse);
    if (!following->was_open)
        print_note("Connected to %s.", following->target->name);
    following->is_open = true;
    following->was_open = true;
    following->open_ms = clock_boot_ms();
    if (following->is_lost)
        print_note("Reconnected to %s.", following->target->name);
    if (following->is_lost && following->on_return)
        following->on_return(following->arg);
    following->is_lost = false;
}

/* Writes everything that arrived together in one go, without waiting for more. */
static int following_on_bytes(void *arg, struct slice bytes)
{
    struct following *following = arg;
    if (!following->is_open)
        following_begin(following);
    int error = sse_feed(&following->sse, bytes);
    if (error == E_TOO_LARGE)
        print_error("Error", "an event of %s is larger than %llu MiB", following->target->name,
                    FOLLOWING_FRAME_BYTES_MAX >> 20);
    return print_finish() != 0 || error != 0 ? E_IO : 0;
}

/* A shorter sessions.pingInterval overrides the interval that insic asks for. */
static uint64_t following_silence_ms(const struct client *client)
{
    const uint64_t set_ms = client->config.sessions.ping_interval_ms;
    const bool is_shorter = client->configured && set_ms < FOLLOWING_PING_MS;
    return FOLLOWING_LATE_PINGS * (is_shorter ? set_ms : FOLLOWING_PING_MS) + FOLLOWING_LATE_MS;
}

static void following_request(struct following *following, struct client_attempt *attempt)
{
    struct client *client = following->client;
    uint64_t share_ms = client->options->timeout_ms / client->targets.count;
    char position[POSITION_TEXT_BYTES];
    struct buf query;
    buf_init(&query, FOLLOWING_QUERY_BYTES_MAX);
    CHECK(buf_printf(&query, "%s&ping=%d", following->query, FOLLOWING_PING_MS / 1000) == 0);
    CHECK(buf_append_byte(&query, '\0') == 0);
    position_format(following->position, position);
    share_ms = share_ms > 0 ? share_ms : 1;
    const struct http_request request = {.target = attempt->target,
                                         .path = following->path,
                                         .query = (const char *)query.data,
                                         .token = client->token,
                                         .last_event_id = following->resumes ? position : NULL,
                                         .timeout_ms = share_ms,
                                         .connect_ms = share_ms};
    const struct http_stream stream = {.type = "text/event-stream",
                                       .on_bytes = following_on_bytes,
                                       .arg = following,
                                       .silence_ms = following_silence_ms(client)};
    attempt->error = http_stream(client->http, &request, &stream, &attempt->answer);
    buf_fini(&query);
}

/* Whether asking another server is pointless. */
static bool following_is_final(const struct client_attempt *attempt)
{
    if (attempt->error == 0)
        return attempt->answer.status < 500 && attempt->answer.status != 429 &&
               !http_answer_refuses_client(&attempt->answer);
    return attempt->error == E_IO || attempt->error == E_CLOSED;
}

/* Tries the next server. Returns true if asking another one is pointless. */
static bool following_try(struct following *following, struct client_attempt *attempt)
{
    const struct targets *targets = &following->client->targets;
    attempt->target = &targets->list[following->next];
    following->next = (following->next + 1) % targets->count;
    following->target = attempt->target;
    following->is_open = false;
    following->has_moved = false;
    following_request(following, attempt);
    following->denials = http_answer_refuses_token(&attempt->answer) ? following->denials + 1 : 0;
    if (following_is_final(attempt) || following->denials == targets->count)
        return true;
    following->failed++;
    if (!following->is_open)
        return false;
    if (following->has_moved || clock_boot_ms() - following->open_ms >= FOLLOWING_WORKED_MS)
        following->failed = 0;
    print_note("Lost %s: %s. Reconnecting.", attempt->target->name, attempt->answer.problem);
    following->is_lost = true;
    return false;
}

/* ---- all of them ---- */

/* Reports why several attempts failed. It prefers a refusal to a missing response. */
static int following_report(const struct following *following,
                            const struct client_attempt *attempts, unsigned made)
{
    int error = attempts[made - 1].error;
    if (error == E_IO || error == E_CLOSED)
        return error;
    for (unsigned i = made; i > 0; i--)
        if (attempts[i - 1].error == 0)
            return client_report_answer(following->client, &attempts[i - 1],
                                        following->path + strlen(CLIENT_API));
    return client_report_unreachable(following->client, attempts, made);
}

/* Asks each server once, and again after a 429. Returns 0 if one accepted the subscription, and its
 * stream has ended. */
static int following_open(struct following *following)
{
    struct client_attempt attempts[LIMIT_NODES];
    unsigned made = 0, count = following->client->targets.count;
    bool final = false;
    uint64_t deadline_ms = clock_boot_ms() + following->client->options->timeout_ms;
    while (!final && !following->was_open && made < count) {
        final = following_try(following, &attempts[made++]);
        bool starts_over = false;
        for (unsigned i = 0; made == count && !final && !following->was_open && i < made; i++)
            starts_over = starts_over || http_await_retry(&attempts[i].answer, deadline_ms);
        while (starts_over && made > 0)
            http_answer_fini(&attempts[--made].answer);
    }
    int error = 0;
    CHECK(made > 0); /* there is always a server to ask */
    if (final || !following->was_open)
        error = following_report(following, attempts, made);
    while (made > 0)
        http_answer_fini(&attempts[--made].answer);
    return error;
}

/* Waits if all servers failed in a row. Returns E_CLOSED if the reader of stdout has gone. */
static int following_pause(const struct following *following)
{
    unsigned count = following->client->targets.count;
    struct pollfd reader = {.fd = STDOUT_FILENO}; /* poll reports errors in any case */
    if (following->failed < count)
        return 0;
    int pause_ms = FOLLOWING_PAUSE_MS;
    for (unsigned i = count; i < following->failed && pause_ms < FOLLOWING_PAUSE_MAX_MS; i++)
        pause_ms *= 2;
    pause_ms = pause_ms < FOLLOWING_PAUSE_MAX_MS ? pause_ms : FOLLOWING_PAUSE_MAX_MS;
    return poll(&reader, 1, pause_ms) > 0 && print_reader_is_gone() ? E_CLOSED : 0;
}

/* Makes one more attempt. */
static int following_reconnect(struct following *following)
{
    struct client_attempt attempt;
    int error = following_pause(following);
    if (error != 0)
        return error;
    if (following_try(following, &attempt))
        error = following_report(following, &attempt, 1);
    http_answer_fini(&attempt.answer);
    return error;
}

int following_run(struct following *following)
{
    following->next = following->client->first;
    sse_init(&following->sse, FOLLOWING_FRAME_BYTES_MAX, following->on_event, following->arg);
    int error = following_open(following);
    while (error == 0)
        error = following_reconnect(following);
    sse_fini(&following->sse);
    return error;
}
