/* slot.c - takes a job, passes it to the delivery, and sends its ack or nack. */
#include "insic/work/slot.h"

#include <inttypes.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/error.h"
#include "base/hash.h"
#include "base/model/token.h"
#include "insic/command.h"
#include "insic/text/json_tree.h"
#include "insic/text/print.h"
#include "insic/text/value.h"
#include "insic/work/failures.h"

#define WORK_WAIT_MS 5000 /* short, because without probes a frozen node shows only after it */
/* After a signal, time for the response to a pop. A job that is on its way when insic closes the
 * connection has to wait for the end of its lease. */
#define WORK_GRACE_MS 500
#define WORK_TURN_MS 1000 /* a burst waits this long for a rate limit, and then checks again */
#define WORK_PAUSE_MS 200 /* the pause after a call that failed */
#define WORK_PAUSE_MAX_MS 2000
#define WORK_REFUSAL_MS 60000 /* an ack that a proxy refuses is repeated for at least this long */
#define WORK_FULL_TIMES 5     /* a commit waits for space this many times as long */
#define WORK_DELAY_MS 1000    /* a job's delay after an attempt that failed */
#define WORK_DELAY_MAX_MS 300000
#define WORK_SETTINGS_MS 10000 /* after this long, a slot reads the lease of the queue again */

struct work_pool {            /* in memory that all slots share */
    _Atomic uint64_t problem; /* a hash of the error_type that was reported last; 0: none */
    _Atomic unsigned running; /* slots that have a job */
    _Atomic unsigned awake;   /* in a burst: slots that do not rest after an empty pop */
    _Atomic unsigned idle;    /* slots whose last pop has found no job */
    _Atomic bool was_served;  /* the client of any slot */
    struct failures failures; /* of a burst */
};

/* ---- calls that fail ---- */

/* The delay doubles with each failure. Random jitter keeps workers from acting all at once. */
static uint64_t work_backoff_ms(uint64_t failures, uint64_t first_ms, uint64_t most_ms)
{
    uint64_t ms = first_ms, random;
    for (; failures > 1 && ms < most_ms; failures--)
        ms *= 2;
    ms = ms < most_ms ? ms : most_ms;
    token_random(&random, sizeof(random));
    return ms - random % (ms / 2);
}

uint64_t work_pause_ms(uint64_t failures)
{
    return work_backoff_ms(failures, WORK_PAUSE_MS, WORK_PAUSE_MAX_MS);
}

static void work_pause(uint64_t failures)
{
    usleep((useconds_t)work_pause_ms(failures) * 1000);
}

/* Reports the failure of the last call, unless a slot has reported one of its kind. Returns whether
 * another try may succeed. */
static bool work_report(const struct work *work, int error, const json_t *refusal)
{
    const char *type = json_string_value(json_object_get(refusal, "error_type"));
    bool is_final = error == E_DENIED || client_refusal_is(refusal, "NOT_FOUND") ||
                    (work->is_burst && client_refusal_is(refusal, "QUEUE_NOT_FOUND")) ||
                    client_refusal_is(refusal, "BAD_REQUEST") ||
                    client_refusal_is(refusal, "KEY_TOO_LONG");
    uint64_t problem = (type ? hash_crc64(0, type, strlen(type)) << 2 : 0) | (is_final ? 2 : 1);
    if (atomic_exchange(&work->pool->problem, problem) == problem)
        return !is_final;
    if (is_final)
        print_error("Error", "%s", work->client->problem);
    else if (client_refusal_is(refusal, "QUEUE_NOT_FOUND"))
        print_error("Warning", "it does not exist (%s); waiting for it", type);
    else
        print_error("Warning", "%s; trying again", work->client->problem);
    return !is_final;
}

/* Many slots may reach the limit of a user or a container. */
int work_check_thread(int reason)
{
    if (reason != 0)
        print_error("Error", "cannot start a thread: %s; lower --jobs, or allow more processes",
                    strerror(reason));
    return reason != 0 ? E_IO : 0;
}

static void work_report_success(const struct work *work)
{
    if (atomic_exchange(&work->pool->problem, 0) != 0)
        print_note("Working again.");
}

/* ---- taking a job ---- */

const char *work_text(const struct work *work, const char *member)
{
    return json_string_value(json_object_get(work->job, member));
}

void work_name_subject(const struct work *work)
{
    const char *job = work_text(work, "job");
    print_set_subject("queue '%s'%s%s: ", work->queue, job ? ", job " : "", job ? job : "");
}

/* Every pop names its lease, because one without may delete its job at once. */
static int work_learn_lease(struct work *work, json_t **refusal)
{
    json_t *queue = NULL;
    int error = command_find_queue(work->client, work->queue, refusal, &queue);
    uint64_t ms = (uint64_t)(json_number_value(json_object_get(queue, "lease")) * 1000);
    work->lease.ttl_ms = ms == 0 ? LEASE_TTL_MS : ms < LEASE_TTL_MIN_MS ? LEASE_TTL_MIN_MS : ms;
    work->settings_until_ms = queue ? clock_boot_ms() + WORK_SETTINGS_MS : 0;
    json_decref(queue);
    return error;
}

static json_t *work_pop_fields(const struct work *work)
{
    return json_pack("{s:s, s:s, s:o}", "key", work->queue, "consumer", work->consumer, "lease",
                     command_seconds(work->lease.ttl_ms));
}

static void work_begin_lease(struct work *work, uint64_t sent_ms)
{
    lease_begin(&work->lease, sent_ms,
                json_pack("{s:s, s:s?, s:o}", "key", work->queue, "id", work_text(work, "id"),
                          "lease", command_seconds(work->lease.ttl_ms)));
}

static void work_set_idle(struct work *work, bool is_idle)
{
    if (is_idle && !work->is_idle)
        atomic_fetch_add(&work->pool->idle, 1);
    else if (!is_idle && work->is_idle)
        atomic_fetch_sub(&work->pool->idle, 1);
    work->is_idle = is_idle;
}

static int work_pop(struct work *work, json_t **refusal)
{
    int error = clock_boot_ms() >= work->settings_until_ms ? work_learn_lease(work, refusal) : 0;
    if (error != 0)
        return error;
    uint64_t sent_ms = clock_boot_ms();
    /* Idle consumers end their waits at whole seconds, so that their log entries share a sync. */
    uint64_t wait_ms = WORK_WAIT_MS - clock_wall_ms() % 1000;
    if (work->is_burst)
        wait_ms = work->is_limited ? WORK_TURN_MS : 0;
    const struct call call = {.path = "/queue/pop",
                              .body = work_pop_fields(work),
                              .hold_ms = wait_ms,
                              .is_leased = true,
                              .refusal = refusal};
    json_object_set_new(call.body, "wait", command_seconds(wait_ms));
    error = client_call(work->client, &call, &work->job);
    work_set_idle(work, error != 0);
    if (client_refusal_is(*refusal, "QUEUE_NOT_FOUND"))
        work->settings_until_ms = 0;
    const char *reason = json_string_value(json_object_get(*refusal, "reason"));
    if (error != 0)
        work->is_limited = reason && strcmp(reason, "rate_limit") == 0;
    if (error == 0)
        work_begin_lease(work, sent_ms);
    return error;
}

/* At the end of a burst, reports the jobs that stay, and what holds back those that are ready. */
static void work_report_rest(const struct work *work)
{
    json_t *queue = NULL, *refusal = NULL;
    (void)command_find_queue(work->client, work->queue, &refusal, &queue);
    json_int_t ready = json_integer_value(json_object_get(queue, "length"));
    json_int_t leased = json_integer_value(json_object_get(queue, "leased"));
    json_int_t delayed = json_integer_value(json_object_get(queue, "delayed"));
    json_int_t blocked = json_integer_value(json_object_get(queue, "blocked"));
    json_int_t max_leased = json_integer_value(json_object_get(queue, "max_leased"));
    if (ready + leased + delayed + blocked > 0)
        print_error("Note",
                    "jobs stay: %" JSON_INTEGER_FORMAT " ready, %" JSON_INTEGER_FORMAT
                    " leased, %" JSON_INTEGER_FORMAT " delayed, %" JSON_INTEGER_FORMAT " blocked",
                    ready, leased, delayed, blocked);
    if (!command_report_pause(queue) && ready > 0 && max_leased > 0 && leased >= max_leased)
        print_error("Note", "other consumers hold all the jobs that --max-leased allows");
    json_decref(queue);
    json_decref(refusal);
}

/* In a burst, waits after an empty pop. A running command may push more jobs, so the slot pops
 * again while there is one. Returns false in the last slot that finds the queue empty. */
static bool work_rest(struct work *work, uint64_t empty_pops)
{
    if (atomic_fetch_sub(&work->pool->awake, 1) == 1) {
        work_report_rest(work);
        work->has_ended_burst = true;
        return false;
    }
    do
        work_pause(empty_pops);
    while (atomic_load(&work->pool->running) == 0 && !child_is_stopping());
    atomic_fetch_add(&work->pool->awake, 1);
    return true;
}

/* A client that the cluster has never served takes a proxy's refusal as final. Returns whether this
 * slot has just learned from another one that the endpoint and the token are right. */
static bool work_share_served(struct work *work)
{
    if (work->client->was_served) {
        atomic_store(&work->pool->was_served, true);
        return false;
    }
    work->client->was_served = atomic_load(&work->pool->was_served);
    return work->client->was_served;
}

/* Pops until a job comes, insic stops, or a burst ends. */
static int work_await_job(struct work *work)
{
    for (uint64_t failures = 0; !child_is_stopping();) {
        json_t *refusal = NULL;
        uint64_t begin_ms = clock_boot_ms();
        const bool was_limited = work->is_limited;
        int error = work_pop(work, &refusal);
        if (work_share_served(work) && error == E_DENIED) {
            json_decref(refusal);
            continue;
        }
        bool has_failed = error != 0 && !client_refusal_is(refusal, "QUEUE_EMPTY");
        bool continues = has_failed ? work_report(work, error, refusal) : error != 0;
        json_decref(refusal);
        if (!has_failed)
            work_report_success(work);
        if (!continues)
            return error;
        /* After a wait, the reason is missing if a turn has just come. So that pop is repeated. */
        if (work->is_burst && !has_failed && !was_limited && !work->is_limited) {
            if (!work_rest(work, ++failures))
                break;
            continue;
        }
        /* A node that stops, or has too many waiting pops, reports an empty queue at once. */
        failures = has_failed || clock_boot_ms() < begin_ms + WORK_PAUSE_MS ? failures + 1 : 0;
        if (failures > 0)
            work_pause(failures);
    }
    return 0;
}

/* A lease that the wait or an outage has used up can be renewed until somebody else has the job. */
static int work_confirm_lease(struct work *work)
{
    struct lease *lease = &work->lease;
    for (uint64_t failures = 1;; failures++) {
        if (child_is_stopping() || lease_is_fresh(lease) || atomic_load(&lease->is_lost))
            return 0;
        if (lease->error == E_DENIED && !work_report(work, lease->error, NULL))
            return lease->error;
        work_pause(failures);
    }
}

/* ---- settling it ---- */

/* The first call for an attempt counts. It precedes a nack, after which another slot may have the
 * job at once. */
static void work_note_end(struct work *work, bool has_failed)
{
    if (work->is_burst && !work->has_noted_end)
        failures_note(&work->pool->failures, work_text(work, "job"), has_failed);
    work->has_noted_end = true;
}

struct work_refusals {    /* a proxy's refusals of one ack or nack; zeroed at first */
    uint64_t deadline_ms; /* boot time; 0: the last attempt was not refused */
    bool is_last;         /* a probe has reached a node after the deadline */
};

/* Whether a pop reaches a node. Every worker may pop, and without a key it takes no job. */
static bool work_probe(const struct work *work)
{
    json_t *answer = NULL, *refusal = NULL;
    const struct call call = {
        .path = "/queue/pop", .body = json_object(), .is_read = true, .refusal = &refusal};
    bool is_reached =
        client_call(work->client, &call, &answer) == 0 || client_refusal_is(refusal, "BAD_REQUEST");
    json_decref(answer);
    json_decref(refusal);
    return is_reached;
}

/* No quick check can tell a firewall, which refuses one request for ever, from a fault that passes.
 * So a refusal is final only if a probe reaches a node, after the whole time has passed. One
 * more attempt follows the probe, because the route may have returned just before it. */
static bool work_is_blocked(const struct work *work, struct work_refusals *refusals, int error)
{
    if (error != E_BUSY) {
        *refusals = (struct work_refusals){0};
        return false;
    }
    if (refusals->is_last)
        return true;
    if (refusals->deadline_ms != 0 && clock_boot_ms() < refusals->deadline_ms)
        return false;
    refusals->is_last = refusals->deadline_ms != 0 && work_probe(work);
    uint64_t ttl_ms = work->lease.ttl_ms;
    refusals->deadline_ms =
        clock_boot_ms() + (ttl_ms > work->refusal_ms ? ttl_ms : work->refusal_ms);
    return false;
}

/* Pauses before another attempt. A job whose ack is refused must not return meanwhile. A nack needs
 * no lease, and a renewal could undo one whose response was lost. */
static void work_pause_settling(struct work *work, uint64_t failures, bool keeps_lease)
{
    uint64_t pause_ms = work_backoff_ms(failures, WORK_PAUSE_MS, work->refusal_ms / 30);
    uint64_t renewal_ms = keeps_lease ? lease_keep(&work->lease) : UINT64_MAX;
    usleep((useconds_t)(renewal_ms < pause_ms ? renewal_ms : pause_ms) * 1000);
}

struct work_settlement { /* an ack or a nack */
    struct call call;    /* its body is borrowed */
    bool is_ack;
    bool takes_pop;         /* along, in its first attempt */
    bool is_done;           /* a node has accepted it */
    bool has_calls;         /* the user has added fields to the ack, or calls after it */
    uint64_t full_until_ms; /* boot time until which they wait for space; 0: they have not waited */
    json_int_t refused;     /* the place in the transaction that the last refusal has named */
};

/* Whether a node has refused the user's calls in a way that no repetition cures. */
static bool work_is_aborted(const struct work *work, struct work_settlement *settlement,
                            const json_t *refusal)
{
    static const char *const not_about_calls[] = {
        "NO_LEADER", "OUTCOME_UNKNOWN", "RATE_LIMITED", "INTERNAL", "AUTHENTICATION_FAILED", NULL};
    if (!settlement->has_calls || !json_object_get(refusal, "error_type"))
        return false;
    for (const char *const *type = not_about_calls; *type; type++)
        if (client_refusal_is(refusal, *type))
            return false;
    settlement->refused = json_integer_value(json_object_get(refusal, "call"));
    if (client_refusal_is(refusal, "LEASE_LOST") || client_refusal_is(refusal, "QUEUE_NOT_FOUND"))
        return settlement->refused > 0;
    if (!client_refusal_is(refusal, "STORAGE_FULL") &&
        !client_refusal_is(refusal, "QUOTA_EXCEEDED"))
        return true;
    if (settlement->full_until_ms == 0)
        settlement->full_until_ms = clock_boot_ms() + WORK_FULL_TIMES * work->refusal_ms;
    return clock_boot_ms() >= settlement->full_until_ms;
}

static int work_try_settling(struct work *work, struct work_settlement *settlement,
                             bool *out_continues)
{
    json_t *answer = NULL, *refusal = NULL;
    struct call call = settlement->call;
    call.refusal = &refusal;
    json_incref(call.body);
    const bool is_acked =
        settlement->takes_pop &&
        successor_pop_with(&work->successor, work->client, &call, work_pop_fields(work));
    settlement->takes_pop = false;
    int error = is_acked ? 0 : client_call(work->client, &call, &answer);
    if (work_is_aborted(work, settlement, refusal))
        error = E_ABORTED;
    else if (client_refusal_is(refusal, "QUEUE_NOT_FOUND"))
        error = E_CONFLICT;
    settlement->is_done = error == 0;
    bool is_decided = error == 0 || error == E_CONFLICT || error == E_ABORTED;
    *out_continues = !is_decided && work_report(work, error, refusal);
    if (error == 0 || refusal)
        successor_recover(&work->successor, work->client);
    if (error != 0) /* the next job must neither wait for this ack, nor overtake a retry */
        successor_give_back(&work->successor, work->client, work->queue);
    json_decref(answer);
    json_decref(refusal);
    return error;
}

static int work_settle(struct work *work, struct work_settlement *settlement)
{
    uint64_t timeout_ms = work->client->options->timeout_ms;
    uint64_t until_ms = clock_boot_ms() + timeout_ms;
    struct work_refusals refusals = {0};
    bool is_blocked, continues;
    int error;
    for (uint64_t failures = 1;; failures++) {
        error = work_try_settling(work, settlement, &continues);
        is_blocked = work_is_blocked(work, &refusals, error);
        if (!child_is_stopping())
            until_ms = clock_boot_ms() + timeout_ms;
        if (!continues || is_blocked || clock_boot_ms() >= until_ms)
            break;
        work_pause_settling(work, failures,
                            settlement->has_calls || (settlement->is_ack && error == E_BUSY));
    }
    successor_give_up(&work->successor);
    if (error == E_ABORTED || (is_blocked && settlement->has_calls))
        return E_ABORTED;
    if (is_blocked)
        print_error("Error", "a proxy refuses %s; the job runs again when its lease ends",
                    settlement->call.path);
    else if (error != 0 && error != E_CONFLICT)
        print_error("Error", "the job may run again when its lease ends");
    return is_blocked ? 0 : error;
}

/* Adds the job's queue and lease to the fields of an ack or a nack, and returns them. */
static json_t *work_name_lease(const struct work *work, json_t *fields)
{
    json_object_set_new(fields, "key", json_string(work->queue));
    json_object_set(fields, "id", json_object_get(work->job, "id"));
    return fields;
}

/* The ack comes first, so that a lost lease is never blamed on a call. */
static void work_encode_commit(json_t *ack, struct slice calls, struct buf *body)
{
    json_object_set_new(ack, "call", json_string("/queue/ack"));
    CHECK(buf_append_text(body, "{\"do\":[") == 0);
    value_append_json(body, ack);
    CHECK(buf_append_byte(body, ',') == 0 && buf_append(body, calls.data, calls.len) == 0);
    CHECK(buf_append_text(body, "]}") == 0);
}

/* Whether the queue may have a backlog, and a pop without a wait is safe. */
static bool work_may_pop_with_ack(const struct work *work)
{
    const uint64_t now_ms = clock_boot_ms();
    return !child_is_stopping() && atomic_load(&work->pool->idle) == 0 &&
           work->lease.ttl_ms >= SUCCESSOR_LEASE_MIN_MS && now_ms < work->settings_until_ms &&
           now_ms + SUCCESSOR_TIMEOUT_MS < atomic_load(&work->lease.end_ms) &&
           now_ms >= work->successor.alone_until_ms;
}

/* Whether the ack of a commit, or a call after it, may change which job is next. */
static bool work_changes_queue(const json_t *ack, struct slice commit)
{
    json_t *json = json_tree_read(commit, nullptr), *value;
    const json_t *calls = json_object_get(json, "do");
    const char *name;
    bool changes = !json || json_object_get(ack, "restart");
    for (size_t i = 1; i < json_array_size(calls); i++) {
        json_object_foreach(json_array_get(calls, i), name, value)
        {
            changes |= json_equal(value, json_object_get(ack, "key"));
        }
    }
    json_decref(json);
    return changes;
}

int work_commit(struct work *work, json_t *fields, struct slice calls, char *problem,
                size_t problem_bytes)
{
    struct work_settlement settlement = {
        .is_ack = true, .has_calls = calls.len > 0 || json_object_size(fields) > 0};
    struct buf text;
    /* Without a result, a child would fail in its parent. */
    if (json_is_true(json_object_get(work->job, "child")) && !json_object_get(fields, "result") &&
        !json_object_get(fields, "restart"))
        json_object_set_new(fields, "result", json_string("null"));
    work_name_lease(work, fields);
    buf_init(&text, CLIENT_BODY_BYTES_MAX);
    if (calls.len > 0)
        work_encode_commit(fields, calls, &text);
    else
        value_append_json(&text, fields);
    settlement.call =
        (struct call){.path = calls.len > 0 ? "/transaction" : "/queue/ack", .text = &text};
    settlement.takes_pop = text.len <= CLIENT_BATCH_BYTES && work_may_pop_with_ack(work) &&
                           !work_changes_queue(fields, buf_slice(&text));
    int error = work_settle(work, &settlement);
    if (settlement.is_done)
        work_note_end(work, false);
    json_decref(fields);
    buf_fini(&text);
    if (error == E_CONFLICT)
        print_error("Warning", "the job is done, but its lease was lost before%s",
                    calls.len > 0 ? "; \"do\" commits only with the lease" : "");
    else if (error == E_ABORTED && settlement.refused > 0)
        snprintf(problem, problem_bytes, "do[%" JSON_INTEGER_FORMAT "] was refused: %s",
                 settlement.refused - 1, work->client->problem);
    else if (error == E_ABORTED)
        snprintf(problem, problem_bytes, "%s was refused: %s", calls.len > 0 ? "\"do\"" : "the ack",
                 work->client->problem);
    return error;
}

int work_ack(struct work *work)
{
    return work_commit(work, json_object(), (struct slice){}, nullptr, 0);
}

/* Takes the fields. */
static int work_send_nack(struct work *work, json_t *fields)
{
    struct work_settlement settlement = {
        .call = {.path = "/queue/nack", .body = work_name_lease(work, fields)}};
    work_note_end(work, true);
    int error = work_settle(work, &settlement);
    json_decref(fields);
    return error;
}

int work_give_back(struct work *work, uint64_t delay_ms)
{
    work_note_end(work, false);
    json_t *delay = delay_ms > 0 ? command_seconds(delay_ms) : NULL;
    return work_send_nack(work, json_pack("{s:b, s:o*}", "counts", false, "delay", delay));
}

int work_nack(struct work *work, json_t *error, uint64_t delay_ms)
{
    return work_send_nack(
        work, json_pack("{s:o, s:O}", "delay", command_seconds(delay_ms), "error", error));
}

int work_nack_dead(struct work *work, json_t *error)
{
    const int result = work_send_nack(work, json_pack("{s:b, s:O}", "dead", true, "error", error));
    if (result == E_CONFLICT)
        print_error("Error", "the job has not become a dead letter: %s", work->client->problem);
    return result;
}

uint64_t work_retry_delay_ms(const struct work *work)
{
    json_int_t attempt = json_integer_value(json_object_get(work->job, "attempt"));
    return work_backoff_ms((uint64_t)attempt, WORK_DELAY_MS, WORK_DELAY_MAX_MS);
}

void work_report_failure(const struct work *work, const char *cause)
{
    print_error("Error", "attempt %" JSON_INTEGER_FORMAT " failed: %s",
                json_integer_value(json_object_get(work->job, "attempt")), cause);
}

/* ---- the loop ---- */

static void *work_run_take(void *arg)
{
    struct work *work = arg;
    work->error = work->job ? 0 : work_await_job(work);
    work_name_subject(work);
    if (work->job &&
        (!work_text(work, "id") || !work_text(work, "job") || !work_text(work, "value")))
        work->error = client_refuse_answer();
    if (work->job && work->error == 0)
        work->error = work_confirm_lease(work);
    atomic_store(&work->has_results, true);
    child_wake();
    return NULL;
}

/* The calls take seconds, so a thread makes them. After a signal, the slot does not wait for it. */
static int work_take(struct work *work)
{
    pthread_t thread;
    uint64_t until_ms = CHILD_NEVER;
    atomic_store(&work->has_results, false);
    if (work_check_thread(pthread_create(&thread, NULL, work_run_take, work)) != 0)
        return E_IO;
    while (!atomic_load(&work->has_results)) {
        if (clock_boot_ms() >= until_ms)
            _exit(0);
        if (until_ms == CHILD_NEVER && child_is_stopping())
            until_ms = clock_boot_ms() + WORK_GRACE_MS;
        child_pause(until_ms);
    }
    CHECK(pthread_join(thread, NULL) == 0);
    return work->error;
}

/* An ack would leave a part's marker, and the final job would then count the part as failed. */
static int work_refuse_fan_out(struct work *work)
{
    json_t *error = json_string("the job belongs to a fan_out, which 2.0.0 does not run; let all "
                                "fan-outs end with workers of 1.3.0, and replace them by batches");
    work_report_failure(work, json_string_value(error));
    const int result = work_nack_dead(work, error);
    json_decref(error);
    return result;
}

static int work_deliver(struct work *work, const struct work_delivery *delivery)
{
    if (atomic_load(&work->lease.is_lost))
        return 0;
    atomic_fetch_add(&work->pool->running, 1);
    work->has_noted_end = false;
    const json_t *headers = json_object_get(work->job, "headers");
    const bool is_fan_out =
        json_object_get(headers, "insi-part") || json_object_get(headers, "insi-parts");
    int error = child_is_stopping() ? work_give_back(work, 0)
                : is_fan_out        ? work_refuse_fan_out(work)
                                    : delivery->deliver(delivery->arg);
    work_note_end(work, true);
    atomic_fetch_sub(&work->pool->running, 1);
    return error == E_CONFLICT ? 0 : error;
}

static uint64_t work_refusal_ms(void)
{
    const char *seconds = getenv("INSI_TEST_REFUSAL_PATIENCE");
    uint64_t ms = seconds ? strtoull(seconds, NULL, 10) * 1000 : 0;
    return ms > 0 && ms < WORK_REFUSAL_MS ? ms : WORK_REFUSAL_MS;
}

int work_serve(struct work *work, const struct work_delivery *delivery)
{
    work->refusal_ms = work_refusal_ms();
    work->lease = (struct lease){.client = work->client, .path = "/queue/extend"};
    work->pool = child_share(sizeof(*work->pool));
    atomic_store(&work->pool->awake, work->slots);
    client_disconnect(work->client); /* the slots must not share a connection */
    child_split_pool(work->slots);
    int error = 0;
    while (error == 0 && !work->has_ended_burst) {
        if (work->successor.job) {
            work->job = work->successor.job;
            work->successor.job = nullptr;
            work_begin_lease(work, work->successor.sent_ms);
        } else {
            error = delivery->prepare(delivery->arg);
            if (error != 0 || child_is_stopping())
                break;
        }
        error = work_take(work);
        if (error == 0 && work->job)
            error = work_deliver(work, delivery);
        json_decref(work->job);
        work->job = NULL;
        work_name_subject(work);
    }
    lease_fini(&work->lease);
    const uint64_t failed = work->has_ended_burst ? failures_count(&work->pool->failures) : 0;
    if (failed == 0)
        return error;
    print_error("Error", "the last attempt of %" PRIu64 " %s has failed", failed,
                failed == 1 ? "job" : "jobs");
    return E_CONFLICT;
}
