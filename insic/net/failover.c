/* failover.c - retries a call, and moves it to another server. */
#include "insic/net/failover.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/error.h"
#include "base/hash.h"
#include "base/model/token.h"
#include "insic/text/print.h"

#define FAILOVER_SHORT_BYTES 65536u /* a body up to this size takes no time to send */
#define FAILOVER_BYTES_PER_MS 256   /* the slowest link that longer bodies allow for */
#define FAILOVER_PAUSE_MS 100       /* the pause before another round */
#define FAILOVER_PROBE_MS 1000      /* a node that works answers /healthz and /readyz sooner */
#define FAILOVER_REFUSED_PARTS 5    /* a probe after a refusal gets one such part of --timeout */

/* The share of --timeout for the first node that gets a write. By default it is more than
 * limits.requestTimeout, after which a node without a leader says that nothing was written. */
#define FAILOVER_FIRST_SHARE(timeout_ms) ((timeout_ms) * 3 / 5)

struct failover {
    struct client *client;
    const struct call *call;
    const struct buf *body;
    char *query;
    struct client_write write;
    uint64_t begin_ms, timeout_ms, deadline_ms;
    bool may_be_disconnected; /* the only server's connection may be dead: leave time to redial */
    bool is_repeated;         /* the write may have happened, so its request must stay the same */
    bool has_waited;          /* the wait is over, so call->without_wait replaces body */
    bool was_refused;         /* an attempt was refused, but a proxy may have had a copy applied */
    bool has_moved;           /* insic has broken off an attempt of this round early */

    /* indexes of targets */
    unsigned present;           /* the target of this attempt */
    unsigned next;              /* the target of the next one, unless it is tried */
    bool is_tried[LIMIT_NODES]; /* in this round */
    bool is_left[LIMIT_NODES];  /* after a probe; only once, so that a call does not bounce */
};

static bool failover_writes_body(const struct failover *failover)
{
    return failover->body && !failover->call->is_read;
}

static bool failover_writes(const struct failover *failover)
{
    const struct call *call = failover->call;
    return failover_writes_body(failover) || call->upload || strcmp(call->path, "/alias/set") == 0;
}

static bool failover_can_repeat(const struct failover *failover)
{
    return failover->write.key[0] && !failover->call->upload;
}

static uint64_t failover_least(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

static uint64_t failover_rest_ms(const struct failover *failover)
{
    uint64_t now_ms = clock_boot_ms();
    return failover->deadline_ms > now_ms ? failover->deadline_ms - now_ms : 1;
}

/* The share of the remaining time for one of `left` servers. */
static uint64_t failover_share_ms(const struct failover *failover, unsigned left)
{
    return (failover_least(failover_rest_ms(failover), failover->timeout_ms) + left - 1) / left;
}

static bool failover_is_refusal(const struct client_attempt *attempt, long status, const char *type)
{
    if (attempt->error != 0 || attempt->answer.status != status)
        return false;
    json_t *json = http_answer_json(&attempt->answer);
    const char *text = json_string_value(json_object_get(json, "error_type"));
    bool found = text && strcmp(text, type) == 0;
    json_decref(json);
    return found;
}

bool failover_lacks_path(const struct http_answer *answer)
{
    json_t *json = answer->status == 404 ? http_answer_json(answer) : nullptr;
    const char *reason = json_string_value(json_object_get(json, "reason"));
    const bool lacks = reason && strcmp(reason, "path") == 0;
    json_decref(json);
    return lacks;
}

/* Whether a proxy has responded itself, although it may have passed the request on. */
static bool failover_is_lost(const struct http_answer *answer)
{
    return (answer->status < 300 || answer->status >= 500) && http_answer_is_foreign(answer);
}

static void failover_begin_round(struct failover *failover, struct failover_round *round)
{
    round->made = 0;
    round->counts = NULL;
    failover->has_moved = false;
    failover->next = failover->client->first;
    memset(failover->is_tried, 0, sizeof(failover->is_tried));
}

static struct client_attempt *failover_begin_attempt(struct failover *failover,
                                                     struct failover_round *round)
{
    const struct targets *targets = &failover->client->targets;
    do {
        failover->present = failover->next;
        failover->next = (failover->next + 1) % targets->count;
    } while (failover->is_tried[failover->present]);
    failover->is_tried[failover->present] = true;
    round->attempts[round->made].target = &targets->list[failover->present];
    return &round->attempts[round->made++];
}

/* Sends a request of the attempt. Returns whether a probe has broken it off. */
static bool failover_request(struct failover *failover, struct http_request request,
                             struct client_attempt *attempt, bool can_move)
{
    struct client *client = failover->client;
    /* Without a key, a wait loses its place. A large body may itself delay the probes. */
    bool is_costly = request.body && (request.body->len > FAILOVER_SHORT_BYTES ||
                                      (failover->call->may_abandon && !request.key));
    if (can_move && !failover->is_left[failover->present])
        probe_attach(client->probe, &request, failover->is_tried, is_costly);
    attempt->error = http_send(client->http, &request, &attempt->answer);
    unsigned better = probe_detach(client->probe);
    if (better == PROBE_NONE)
        return false;
    failover->next = better;
    failover->has_moved = failover->is_left[failover->present] = true;
    return true;
}

/* ---- before a write ---- */

/* The probe is short, so that silent servers leave FAILOVER_FIRST_SHARE to one that works. */
static uint64_t failover_probe_ms(const struct failover *failover, unsigned left)
{
    uint64_t timeout_ms = failover_share_ms(failover, left);
    if (left > 1) {
        CHECK(failover->client->targets.count > 1);
        uint64_t spare_ms = (failover->timeout_ms - FAILOVER_FIRST_SHARE(failover->timeout_ms)) /
                            (failover->client->targets.count - 1);
        timeout_ms =
            failover_least(timeout_ms, spare_ms > FAILOVER_PROBE_MS ? spare_ms : FAILOVER_PROBE_MS);
    }
    return timeout_ms;
}

static void failover_probe(struct failover *failover, const char *path,
                           struct client_attempt *attempt, unsigned left)
{
    uint64_t timeout_ms = failover_probe_ms(failover, left);
    failover_request(failover, http_probe_request(attempt->target, path, timeout_ms), attempt,
                     left > 1);
    attempt->answer.sent = false; /* nothing of the write */
}

/* Keeps a write away from a frozen server, and from a proxy that reaches no node, where its outcome
 * would be unknown. A repeatable write takes that risk at its first server, which saves a request.
 * A proxy may also hide /healthz. False: the attempt is over. */
static bool failover_is_alive(struct failover *failover, struct client_attempt *attempt,
                              unsigned left)
{
    struct client *client = failover->client;
    bool *is_alive = &client->is_alive[failover->present];
    const bool is_first = left == client->targets.count;
    if (*is_alive || client->targets.count == 1 || failover->is_repeated ||
        (failover_can_repeat(failover) && is_first))
        return true;
    failover_probe(failover, CLIENT_API "/healthz", attempt, left);
    if (attempt->error != 0)
        return false;
    *is_alive = !failover_is_lost(&attempt->answer);
    if (!*is_alive && left > 1) {
        attempt->error = E_NO_LEADER;
        snprintf(attempt->answer.problem, sizeof(attempt->answer.problem),
                 "its proxy reaches no node");
        return false;
    }
    http_answer_fini(&attempt->answer);
    return true;
}

/* ---- keys and slots ---- */

static void failover_make_name(char out[2 * CLIENT_NAME_BYTES + 1])
{
    uint8_t bytes[CLIENT_NAME_BYTES];
    token_random(bytes, sizeof(bytes));
    hash_hex(bytes, sizeof(bytes), out);
}

struct client_write failover_new_write(struct client *client, bool takes_slot)
{
    struct client_slot *slot = &client->slot;
    struct client_write write = {};
    failover_make_name(write.key);
    if (!takes_slot)
        return write;
    if (slot->owner != getpid()) {
        *slot = (struct client_slot){.owner = getpid()};
        failover_make_name(slot->name);
    }
    snprintf(write.slot, sizeof(write.slot), "%s:%" PRIu64, slot->name, ++slot->number);
    return write;
}

/* Servers ignore the slot of a pop, and of an acquisition that waits. */
static void failover_take_key(struct failover *failover)
{
    const struct call *call = failover->call;
    failover->write = failover_new_write(failover->client, !call->is_leased && call->hold_ms == 0);
}

/* A clone of this machine has used the slot. */
static bool failover_slot_is_refused(const struct failover *failover,
                                     const struct client_attempt *attempt)
{
    return failover->write.slot[0] && attempt && failover_is_refusal(attempt, 422, "KEY_REUSED");
}

static void failover_note_refusal(struct failover *failover, const struct client_attempt *attempt)
{
    if (failover_slot_is_refused(failover, attempt))
        failover->client->slot.owner = 0;
    else
        failover->was_refused |= attempt->error == 0;
}

/* ---- one round ---- */

/* An upload takes as long as it needs. A server stores nothing of one that breaks off. */
static void failover_try_upload(struct client *client, struct http_request *request,
                                struct client_attempt *attempt)
{
    request->timeout_ms = 0;
    request->stall_ms = client->options->timeout_ms;
    request->connect_ms = request->stall_ms / client->targets.count + 1;
    attempt->error = http_send(client->http, request, &attempt->answer);
    attempt->answer.sent = attempt->answer.sent && request->upload->has_ended;
    print_progress_end();
}

static bool failover_can_send_again(const struct http_upload *upload)
{
    return !upload || (upload->error == 0 &&
                       (upload->length >= 0 || (size_t)upload->taken <= upload->ahead.len));
}

/* Each server gets a share of the remaining time. A write that cannot be repeated, is large, or
 * waits gets all of it. */
static void failover_set_times(const struct failover *failover, struct http_request *request,
                               unsigned left)
{
    const struct call *call = failover->call;
    uint64_t share_ms = failover_share_ms(failover, left);
    uint64_t first_ms = FAILOVER_FIRST_SHARE(failover->timeout_ms);
    request->timeout_ms = failover_rest_ms(failover);
    request->connect_ms = share_ms;
    request->stall_ms = !failover_writes_body(failover) && left > 1 ? share_ms : 0;
    if (call->line_ms > 0) {
        request->timeout_ms = call->hold_ms + failover->timeout_ms;
        request->end_ms = failover->deadline_ms;
        if (request->key)
            request->repeat_ms = failover_least(call->hold_ms / 2, 3 * failover->timeout_ms);
    } else if (request->key && request->body && left > 1 &&
               request->body->len <= FAILOVER_SHORT_BYTES && call->hold_ms == 0) {
        bool is_first = !failover->is_repeated && !call->is_urgent;
        request->timeout_ms = is_first ? failover_least(request->timeout_ms, first_ms) : share_ms;
    } else if (failover->may_be_disconnected && request->key && request->body) {
        request->timeout_ms = failover_least(request->timeout_ms,
                                             first_ms + request->body->len / FAILOVER_BYTES_PER_MS);
    } else if (failover->may_be_disconnected && !failover_writes_body(failover)) {
        request->stall_ms = first_ms;
    }
}

/* A read waits only for the rest of its time. It leaves all servers but the last after their share
 * of --timeout, so it may need them again. */
static void failover_try_waiting_read(struct failover *failover, struct http_request request,
                                      struct client_attempt *attempt, unsigned left)
{
    uint64_t hold_ms = failover->call->hold_ms, spent_ms = clock_boot_ms() - failover->begin_ms;
    uint64_t wait_ms = hold_ms - failover_least(spent_ms - spent_ms % 1000, hold_ms);
    char *query;
    CHECK(asprintf(&query, "%s&wait=%.3f", request.query, (double)wait_ms / 1000) > 0);
    request.query = query;
    failover_request(failover, request, attempt, left > 1);
    failover->has_moved |= attempt->error == E_TIMEOUT && attempt->answer.sent;
    free(query);
}

static void failover_try(struct failover *failover, struct client_attempt *attempt, unsigned left)
{
    struct client *client = failover->client;
    const struct call *call = failover->call;
    char path[CLIENT_PATH_BYTES];
    if ((failover_writes_body(failover) || call->upload) &&
        !failover_is_alive(failover, attempt, left))
        return;
    CHECK((size_t)snprintf(path, sizeof(path), CLIENT_API "%s", call->path) < sizeof(path));
    struct http_request request = {.target = attempt->target,
                                   .path = path,
                                   .query = failover->query,
                                   .token = call->token ? call->token : client->token,
                                   .method = call->method,
                                   .header = call->header,
                                   .takes_raw = call->takes_raw,
                                   .body =
                                       failover->has_waited ? call->without_wait : failover->body,
                                   .upload = call->upload,
                                   .key = failover->write.key[0] ? failover->write.key : NULL,
                                   .slot = failover->write.slot[0] ? failover->write.slot : NULL};
    if (call->upload) {
        failover_try_upload(client, &request, attempt);
        failover_note_refusal(failover, attempt);
        return;
    }
    failover_set_times(failover, &request, left);
    if (!request.body && call->hold_ms > 0) {
        failover_try_waiting_read(failover, request, attempt, left);
        return;
    }
    bool can_move = left > 1 && (!failover_writes(failover) || request.key || call->may_abandon);
    uint64_t sent_ms = clock_boot_ms();
    bool has_moved = failover_request(failover, request, attempt, can_move);
    if (has_moved && call->is_leased && !call->without_wait) /* the call begins its wait again */
        failover->deadline_ms += failover_least(clock_boot_ms() - sent_ms, call->hold_ms);
    failover_note_refusal(failover, attempt);
}

bool failover_skips_silent(const struct client *client, const struct client_attempt *first,
                           struct client_attempt *attempt)
{
    bool is_refused = false;
    for (const struct client_attempt *at = first; at < attempt; at++)
        is_refused |= at->answer.status < 500 && http_answer_refuses_client(&at->answer);
    if (!is_refused || client->was_served)
        return false;
    const struct http_request request =
        http_probe_request(attempt->target, CLIENT_API "/healthz",
                           client->options->timeout_ms / FAILOVER_REFUSED_PARTS + 1);
    attempt->error = http_send(client->http, &request, &attempt->answer);
    attempt->answer.sent = false; /* nothing of the call */
    if (attempt->error == 0)
        http_answer_fini(&attempt->answer);
    return attempt->error != 0;
}

/* After a NO_LEADER that took long, there is no time for a second one, and the outcome of the write
 * would be unknown. So only a node that is ready gets it. False: the attempt is over. */
static bool failover_is_worth_trying(struct failover *failover, const struct failover_round *round,
                                     struct client_attempt *attempt, unsigned left)
{
    if (!round->counts || !failover_writes_body(failover) || failover->is_repeated ||
        failover_rest_ms(failover) > FAILOVER_FIRST_SHARE(failover->timeout_ms))
        return true;
    failover_probe(failover, CLIENT_API "/readyz", attempt, left);
    if (attempt->error != 0 || failover_is_refusal(attempt, 503, "NO_LEADER"))
        return false;
    http_answer_fini(&attempt->answer);
    return true;
}

/* Chooses the response to report when no server has served a call. A node says more than a proxy,
 * and a 401 of most servers says the most. */
static void failover_choose_refusal(struct failover_round *round)
{
    struct client_attempt *denied = NULL, *of_node = NULL;
    unsigned denials = 0;
    for (struct client_attempt *at = round->attempts; at < round->attempts + round->made; at++) {
        if (at->error == 0 && http_answer_refuses_token(&at->answer)) {
            denied = at;
            denials++;
        } else if (at->error == 0 && !http_answer_is_foreign(&at->answer)) {
            of_node = at;
        }
    }
    if (denied && (!of_node || 2 * denials > round->made))
        round->counts = denied;
    else if (of_node)
        round->counts = of_node;
}

static bool failover_is_served(const struct call *call, const struct client_attempt *attempt)
{
    const struct http_answer *answer = &attempt->answer;
    if (attempt->error != 0 || failover_is_refusal(attempt, 503, "NO_LEADER") ||
        failover_lacks_path(answer))
        return false;
    return (call->is_text && answer->status == 200) || !http_answer_refuses_client(answer);
}

static bool failover_may_have_written(const struct failover *failover,
                                      const struct client_attempt *attempt)
{
    return failover_writes(failover) &&
           (attempt->error != 0 ? attempt->answer.sent : failover_is_lost(&attempt->answer));
}

/* Asks the servers in turn. */
static void failover_try_all(struct failover *failover, struct failover_round *round)
{
    struct client *client = failover->client;
    unsigned count = client->targets.count;
    failover_begin_round(failover, round);
    while (round->made < count && failover_can_send_again(failover->call->upload)) {
        unsigned left = count - round->made;
        struct client_attempt *attempt = failover_begin_attempt(failover, round);
        if (failover_skips_silent(client, round->attempts, attempt) ||
            !failover_is_worth_trying(failover, round, attempt, left))
            continue;
        failover_try(failover, attempt, left);
        if (attempt->error == 0)
            round->counts = attempt;
        if (failover_is_served(failover->call, attempt)) {
            bool is_repeated_elsewhere = failover_can_repeat(failover) &&
                                         failover_is_refusal(attempt, 503, "OUTCOME_UNKNOWN");
            client->first = is_repeated_elsewhere ? failover->next : failover->present;
            client->was_served |= !http_answer_is_foreign(&attempt->answer);
            return;
        }
        if (failover_may_have_written(failover, attempt)) {
            round->counts = attempt;
            client->first = failover->next;
            return;
        }
    }
    failover_choose_refusal(round);
}

void failover_round_fini(struct failover_round *round)
{
    for (unsigned i = 0; i < round->made; i++)
        http_answer_fini(&round->attempts[i].answer);
}

/* ---- writes of unknown outcome ---- */

/* Calls below /admin and /alias, pops that may delete their item, and acquisitions that wait
 * without line_ms take no key. */
static bool failover_takes_key(const struct call *call, const struct buf *body)
{
    if (call->is_leased || call->line_ms > 0 || call->upload)
        return true;
    return body && call->hold_ms == 0 && strncmp(call->path, "/admin/", 7) != 0 &&
           strncmp(call->path, "/alias/", 7) != 0 && strcmp(call->path, "/queue/pop") != 0;
}

static bool failover_is_unknown(const struct client_attempt *attempt)
{
    if (!attempt || attempt->error != 0)
        return attempt != NULL;
    return failover_is_lost(&attempt->answer) ||
           failover_is_refusal(attempt, 503, "OUTCOME_UNKNOWN");
}

/* Whether the response to a repeated write shows what has become of the first one. Other refusals
 * come from servers that did not check the idempotency key, or whose limits may be lower. */
static bool failover_is_decided(const struct client_attempt *attempt)
{
    return attempt && attempt->error == 0 && attempt->answer.status < 500 &&
           !http_answer_refuses_client(&attempt->answer) && attempt->answer.status != 429 &&
           attempt->answer.status != 413 && !failover_is_refusal(attempt, 400, "VALUE_TOO_LARGE");
}

/* Repeats a write until its outcome is known. The round is then the one that shows it. */
static void failover_repeat(struct failover *failover, struct failover_round *round)
{
    struct failover_round again;
    const struct call *call = failover->call;
    uint64_t until_ms = clock_boot_ms() + failover->timeout_ms + call->hold_ms;
    failover->is_repeated = true;
    while (clock_boot_ms() + FAILOVER_PAUSE_MS < failover_least(until_ms, failover->deadline_ms)) {
        usleep(FAILOVER_PAUSE_MS * 1000);
        failover_try_all(failover, &again);
        if (failover->has_moved)
            until_ms = clock_boot_ms() + failover->timeout_ms + call->hold_ms;
        if (failover_slot_is_refused(failover, again.counts)) {
            until_ms = 0; /* nobody can find out the outcome any more */
        } else if (failover->has_waited && again.counts &&
                   failover_is_refusal(again.counts, 422, "KEY_REUSED")) {
            failover->has_waited = false;
        } else if (failover_is_decided(again.counts)) {
            failover_round_fini(round);
            memcpy(round->attempts, again.attempts, again.made * sizeof(again.attempts[0]));
            round->made = again.made;
            round->counts = round->attempts + (again.counts - again.attempts);
            return;
        }
        if (again.counts && again.counts->error == 0 && !call->is_urgent)
            (void)http_await_retry(&again.counts->answer,
                                   failover_least(until_ms, failover->deadline_ms));
        failover_round_fini(&again);
    }
}

/* A repeated pop begins its wait again, because its body must stay the same. So insic ends it, but
 * not before a server has had time to replay a response. A pop without a wait then decides. It has
 * the same key, so it gets KEY_REUSED if the first pop has items; the first body fetches those. */
static void failover_repeat_wait(struct failover *failover, struct failover_round *round)
{
    uint64_t deadline_ms = failover->deadline_ms;
    uint64_t end_ms = failover->begin_ms + failover->call->hold_ms;
    uint64_t replayed_ms = clock_boot_ms() + FAILOVER_FIRST_SHARE(failover->timeout_ms);
    failover->deadline_ms =
        failover_least(deadline_ms, end_ms > replayed_ms ? end_ms : replayed_ms);
    failover_repeat(failover, round);
    if (!failover_is_unknown(round->counts))
        return;
    failover->deadline_ms = deadline_ms;
    failover->has_waited = true;
    memset(failover->is_left, 0, sizeof(failover->is_left));
    failover_repeat(failover, round);
}

/* ---- a call ---- */

/* Whether a call that no server has served deserves another round, because the nodes beside a few
 * refusing endpoints are electing, or because a probe has left a node in vain. */
static bool failover_may_recover(const struct failover *failover,
                                 const struct failover_round *round)
{
    const struct client_attempt *last = &round->attempts[round->made - 1];
    unsigned refusals = 0;
    bool is_electing = false;
    if (failover_is_served(failover->call, last) || failover_may_have_written(failover, last))
        return false;
    for (const struct client_attempt *at = round->attempts; at <= last; at++) {
        refusals += http_answer_refuses_client(&at->answer);
        is_electing |= at->error == E_NO_LEADER || failover_is_refusal(at, 503, "NO_LEADER");
    }
    if (2 * refusals > round->made)
        return false;
    if (failover->has_moved)
        return failover_rest_ms(failover) > FAILOVER_PROBE_MS;
    /* A write must get its first share, or its outcome might become unknown. */
    return refusals > 0 && is_electing &&
           clock_boot_ms() + FAILOVER_FIRST_SHARE(failover->timeout_ms) <
               failover->begin_ms + failover->timeout_ms;
}

static void failover_run(struct failover *failover, struct failover_round *round)
{
    const struct call *call = failover->call;
    uint64_t until_ms =
        failover_least(failover->deadline_ms, clock_boot_ms() + failover->timeout_ms);
    failover_try_all(failover, round);
    bool was_silent = failover->may_be_disconnected && !round->counts &&
                      round->attempts[0].error == E_TIMEOUT && clock_boot_ms() < until_ms;
    failover->may_be_disconnected = false;
    if (was_silent) {
        failover_round_fini(round);
        failover_try_all(failover, round);
    }
    while (!call->is_urgent && failover_can_send_again(call->upload)) {
        if (failover_may_recover(failover, round))
            usleep(FAILOVER_PAUSE_MS * 1000);
        else if (!round->counts || !http_await_retry(&round->counts->answer, until_ms))
            break;
        failover_round_fini(round);
        failover_try_all(failover, round);
    }
    CHECK(round->made > 0);
    if (!failover_can_repeat(failover) || !failover_is_unknown(round->counts))
        return;
    if (failover->has_moved && call->without_wait)
        failover_repeat_wait(failover, round);
    else
        failover_repeat(failover, round);
}

/* Sends a write whose slot was refused under a new key, if no server can have applied it. */
static void failover_replace_slot(struct failover *failover, struct failover_round *round)
{
    struct client_attempt *refused = round->counts;
    if (failover->was_refused || !failover_can_send_again(failover->call->upload)) {
        refused->error = E_OUTCOME_UNKNOWN;
        snprintf(refused->answer.problem, sizeof(refused->answer.problem),
                 "a clone of this machine has used its slot");
        return;
    }
    failover_round_fini(round);
    failover_take_key(failover);
    failover_run(failover, round);
}

void failover_send(struct client *client, const struct call *call, const struct buf *body,
                   struct failover_round *round)
{
    struct failover failover = {.client = client, .call = call, .body = body};
    const char *query = call->query ? call->query : "";
    const char *stale = query[0] ? "&consistency=stale" : "?consistency=stale";
    CHECK(asprintf(&failover.query, "%s%s%s", query, call->is_stale ? stale : "",
                   call->takes_raw ? "&raw=true" : "") >= 0);
    failover.begin_ms = clock_boot_ms();
    failover.timeout_ms = call->timeout_ms ? call->timeout_ms : client->options->timeout_ms;
    failover.deadline_ms =
        failover.begin_ms +
        (call->line_ms > 0 ? call->line_ms : failover.timeout_ms + call->hold_ms);
    if (call->repeats)
        failover.write = *call->repeats;
    else if (!call->is_read && failover_takes_key(call, body))
        failover_take_key(&failover);
    bool has_one_connection = client->targets.count == 1 && client->has_called;
    if (has_one_connection && call->is_urgent)
        http_disconnect(client->http);
    failover.may_be_disconnected = has_one_connection && !call->is_urgent && call->hold_ms == 0;
    client->has_called = true;
    failover_run(&failover, round);
    if (failover_slot_is_refused(&failover, round->counts)) /* no response was lost */
        failover_replace_slot(&failover, round);
    http_leave_line(client->http);
    free(failover.query);
}

bool failover_find_reason(struct client *client, const struct client_attempt *attempts,
                          unsigned count, struct client_attempt *out)
{
    const struct targets *targets = &client->targets;
    bool may_know = false, found = false;
    for (unsigned i = 0; i < count; i++)
        may_know |= attempts[i].error == E_TIMEOUT || attempts[i].error == E_NO_LEADER;
    if (!may_know || targets->count == 1)
        return false;
    struct http_answer *answers = mem_alloc(targets->count * sizeof(*answers));
    probe_all(client->probe, FAILOVER_PROBE_MS, answers);
    for (unsigned i = 0; i < targets->count; i++) {
        struct client_attempt attempt = {.target = &targets->list[i], .answer = answers[i]};
        if (!found && failover_is_refusal(&attempt, 503, "NO_LEADER")) {
            *out = attempt;
            found = true;
        } else {
            http_answer_fini(&answers[i]);
        }
    }
    free(answers);
    return found;
}
