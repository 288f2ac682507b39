/* work.c - work: runs a command for each job of a queue.
 *
 * Each of the --jobs slots is a process, a keeper of a pool (child.h), which pops, runs and settles
 * one job after the other. So all that a command starts has a known job, and ends with it. The
 * slots share only a struct work_pool. */
#include <inttypes.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/error.h"
#include "base/hash.h"
#include "base/token.h"
#include "base/utf8.h"
#include "insic/child/child.h"
#include "insic/child/lease.h"
#include "insic/child/relay.h"
#include "insic/command.h"
#include "insic/net/job_headers.h"
#include "insic/text/print.h"
#include "insic/text/value.h"

#define WORK_SLOTS_MAX 1000
#define WORK_WAIT_MS 5000 /* short, because without probes a frozen node shows only after it */
/* After a signal, time for the response to a pop. A job that is on its way when insic closes the
 * connection has to wait for the end of its lease. */
#define WORK_GRACE_MS 500
#define WORK_TURN_MS 1000 /* a burst waits this long for a rate limit, and then checks again */
#define WORK_PAUSE_MS 200 /* after a call that failed */
#define WORK_PAUSE_MAX_MS 2000
#define WORK_REFUSAL_MS 60000 /* an ack that a proxy refuses is repeated for at least this long */
#define WORK_DELAY_MS 1000    /* after an attempt that failed */
#define WORK_DELAY_MAX_MS 300000
#define WORK_SETTINGS_MS 10000 /* then a slot reads the lease of the queue again */
#define WORK_TEXT_BYTES 64
#define WORK_NAME_BYTES 128
#define WORK_LABEL_BYTES (WORK_NAME_BYTES - 9) /* a colon and eight hex digits follow */

struct work_pool {            /* in memory that all slots share */
    _Atomic uint64_t problem; /* a hash of the error_type that was reported last; 0: none */
    _Atomic unsigned running; /* slots that have a job */
    _Atomic unsigned awake;   /* in a burst: slots that do not rest after an empty pop */
};

struct work { /* one slot */
    struct client *client;
    const char *queue;
    char *const *words;
    char consumer[WORK_NAME_BYTES + 1]; /* the same in all slots, because a job can kill them all */
    bool ends_line;                     /* --newline */
    bool is_burst;                      /* --burst */
    const char *job_timeout;            /* --job-timeout, as the user wrote it; NULL: none */
    uint64_t job_timeout_ms;
    uint64_t refusal_ms; /* WORK_REFUSAL_MS, unless a test shortens it */
    int errors;          /* the stderr of commands */
    struct work_pool *pool;
    uint64_t run_until_ms;      /* boot time at which the command exceeds --job-timeout */
    uint64_t settings_until_ms; /* boot time until which the lease counts as that of the queue */
    bool is_limited;            /* the last empty pop was due to a rate limit */
    struct lease lease;

    /* results of the thread that takes a job */
    json_t *job; /* the response to its pop, without the value; NULL: none */
    int input;   /* a file with the value */
    int error;
    bool has_ended_burst;
    _Atomic bool has_results;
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

static void work_pause(uint64_t failures)
{
    usleep((useconds_t)work_backoff_ms(failures, WORK_PAUSE_MS, WORK_PAUSE_MAX_MS) * 1000);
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

/* Takes the result of pthread_create. Many slots may reach the limit of a user or a container. */
static int work_check_thread(int reason)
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

static const char *work_text(const struct work *work, const char *member)
{
    return json_string_value(json_object_get(work->job, member));
}

/* Below level 3 a job has no name, except that of its attempt. */
static void work_name_subject(const struct work *work)
{
    const char *job = work_text(work, "job") ? work_text(work, "job") : work_text(work, "id");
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

static int work_pop(struct work *work, json_t **refusal)
{
    int error = clock_boot_ms() >= work->settings_until_ms ? work_learn_lease(work, refusal) : 0;
    if (error != 0)
        return error;
    uint64_t sent_ms = clock_boot_ms(), ttl_ms = work->lease.ttl_ms;
    /* Idle consumers end their waits at whole seconds, so that their log entries share a sync. */
    uint64_t wait_ms = WORK_WAIT_MS - clock_wall_ms() % 1000;
    if (work->is_burst)
        wait_ms = work->is_limited ? WORK_TURN_MS : 0;
    const struct call call = {
        .path = "/queue/pop",
        .body = json_pack("{s:s, s:s, s:o, s:o}", "key", work->queue, "consumer", work->consumer,
                          "lease", command_seconds(ttl_ms), "wait", command_seconds(wait_ms)),
        .hold_ms = wait_ms,
        .is_leased = true,
        .is_lenient = true, /* a node before 0.8.0 must ignore the consumer */
        .refusal = refusal};
    error = client_call(work->client, &call, &work->job);
    if (client_refusal_is(*refusal, "QUEUE_NOT_FOUND"))
        work->settings_until_ms = 0;
    const char *reason = json_string_value(json_object_get(*refusal, "reason"));
    if (error != 0)
        work->is_limited = reason && strcmp(reason, "rate_limit") == 0;
    if (error == 0)
        lease_begin(&work->lease, sent_ms,
                    json_pack("{s:s, s:s?, s:o}", "key", work->queue, "id", work_text(work, "id"),
                              "lease", command_seconds(ttl_ms)));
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

/* Pops until a job comes, insic stops, or a burst ends. */
static int work_await_job(struct work *work)
{
    for (uint64_t failures = 0; !child_is_stopping();) {
        json_t *refusal = NULL;
        uint64_t begin_ms = clock_boot_ms();
        const bool was_limited = work->is_limited;
        int error = work_pop(work, &refusal);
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

static int work_open_input(struct work *work)
{
    const json_t *value = json_object_get(work->job, "value");
    if (!work_text(work, "id") || !json_is_string(value) || !value_decode(work->job))
        return client_refuse_answer();
    work->input = child_open_input(slice_of(json_string_value(value), json_string_length(value)),
                                   work->ends_line);
    CHECK(json_object_del(work->job, "value") == 0);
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

struct work_refusals {    /* of one ack or nack, by a proxy; zeroed at first */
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

/* Sends an ack or a nack with these fields, which it takes. It retries during an outage, but only
 * for --timeout once insic stops. Returns E_CONFLICT if the lease is lost. A request that a
 * firewall refuses fails alone, so that is reported, and no error. */
static int work_settle(struct work *work, const char *path, json_t *body)
{
    uint64_t timeout_ms = work->client->options->timeout_ms;
    uint64_t until_ms = clock_boot_ms() + timeout_ms;
    struct work_refusals refusals = {0};
    bool is_ack = strcmp(path, "/queue/ack") == 0, is_blocked = false;
    int error;
    json_object_set_new(body, "key", json_string(work->queue));
    json_object_set(body, "id", json_object_get(work->job, "id"));
    const char *marker = is_ack ? job_headers_marker(work->job, work->queue) : NULL;
    if (marker) {
        json_object_set_new(body, "call", json_string(path));
        body = json_pack("{s:[o, {s:s, s:s}]}", "do", body, "call", "/delete", "key", marker);
        path = "/transaction";
    }
    for (uint64_t failures = 1;; failures++) {
        json_t *answer = NULL, *refusal = NULL;
        const struct call call = {.path = path, .body = json_incref(body), .refusal = &refusal};
        error = client_call(work->client, &call, &answer);
        if (client_refusal_is(refusal, "QUEUE_NOT_FOUND"))
            error = E_CONFLICT;
        /* Below level 3 every attempt counts. */
        bool counts_now =
            client_refusal_is(refusal, "UPGRADE_PENDING") && json_object_del(body, "counts") == 0;
        bool continues =
            counts_now || (error != 0 && error != E_CONFLICT && work_report(work, error, refusal));
        json_decref(answer);
        json_decref(refusal);
        is_blocked = work_is_blocked(work, &refusals, error);
        if (!child_is_stopping())
            until_ms = clock_boot_ms() + timeout_ms;
        if (!continues || is_blocked || clock_boot_ms() >= until_ms)
            break;
        work_pause_settling(work, failures, is_ack && error == E_BUSY);
    }
    json_decref(body);
    if (is_blocked)
        print_error("Error", "a proxy refuses %s; the job runs again when its lease ends", path);
    else if (error != 0 && error != E_CONFLICT)
        print_error("Error", "the job may run again when its lease ends");
    return is_blocked ? 0 : error;
}

static int work_ack(struct work *work)
{
    int error = work_settle(work, "/queue/ack", json_object());
    if (error == E_CONFLICT)
        print_error("Warning", "the job is done, but its lease was lost before");
    return error;
}

static int work_give_back(struct work *work)
{
    return work_settle(work, "/queue/nack", json_pack("{s:b}", "counts", false));
}

/* ending: how the command ended. It serves as the error if the command wrote nothing to stderr. */
static int work_nack(struct work *work, json_t *error, const char *ending)
{
    json_int_t attempt = json_integer_value(json_object_get(work->job, "attempt"));
    uint64_t delay_ms = work_backoff_ms((uint64_t)attempt, WORK_DELAY_MS, WORK_DELAY_MAX_MS);
    if (json_string_length(error) == 0)
        CHECK(json_string_set(error, ending) == 0);
    print_error("Error", "attempt %" JSON_INTEGER_FORMAT " failed: %s", attempt, ending);
    return work_settle(work, "/queue/nack",
                       json_pack("{s:o, s:O}", "delay", command_seconds(delay_ms), "error", error));
}

/* ---- running it ---- */

static void *work_run_take(void *arg)
{
    struct work *work = arg;
    work->error = work_await_job(work);
    work_name_subject(work);
    if (work->job)
        work->error = work_open_input(work);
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

static void work_set_variables(const struct work *work)
{
    char attempt[WORK_TEXT_BYTES];
    const char *job = work_text(work, "job"), *batch = work_text(work, "batch");
    snprintf(attempt, sizeof(attempt), "%" JSON_INTEGER_FORMAT,
             json_integer_value(json_object_get(work->job, "attempt")));
    CHECK(setenv("INSI_QUEUE", work->queue, 1) == 0 && setenv("INSI_ATTEMPT", attempt, 1) == 0);
    CHECK(setenv("INSI_JOB", job ? job : "", 1) == 0);
    CHECK(setenv("INSI_BATCH", batch ? batch : "", 1) == 0);
    char *headers = job_headers_text(work->job);
    CHECK(setenv("INSI_HEADERS", headers, 1) == 0);
    free(headers);
}

/* A service manager may send its SIGTERM to every process. That is no fault of the job. */
static bool work_was_terminated(int status)
{
    return child_is_stopping() && (WIFSIGNALED(status) ? WTERMSIG(status) == SIGTERM
                                                       : WEXITSTATUS(status) == 128 + SIGTERM);
}

static void work_report_loss(const struct work *work)
{
    const char *cause =
        work->lease.error != 0 ? work->client->problem : "it was not extended in time";
    if (atomic_load(&work->lease.is_lost))
        cause = "the job was removed or moved, or another consumer has it";
    print_error("Error", "the lease was lost, so the command was ended: %s", cause);
}

/* SIGPIPE may have ended the command, and would end those of all other jobs, too. */
static int work_stop_without_stdout(struct work *work)
{
    print_error("Error", "the job failed while nobody reads stdout; giving it back, and stopping");
    (void)work_give_back(work);
    return E_IO;
}

/* The deadline of the lease, or of --job-timeout if that comes first. */
static struct child_deadline work_deadline(void *arg)
{
    struct work *work = arg;
    struct child_deadline deadline = lease_deadline(&work->lease);
    if (work->run_until_ms < deadline.term_ms)
        deadline.term_ms = work->run_until_ms;
    if (work->job_timeout && work->run_until_ms + CHILD_KILL_MS < deadline.kill_ms)
        deadline.kill_ms = work->run_until_ms + CHILD_KILL_MS;
    return deadline;
}

/* Waits for the command, ends the renewals, and settles the job. A command that insic has ended may
 * exit with 0, although its work is not done. */
static int work_finish(struct work *work, struct child *child)
{
    char ending[WORK_TEXT_BYTES];
    int error = 0;
    child_wait(child);
    bool was_killed = WIFSIGNALED(child->status);
    bool has_timed_out = child->is_cut && clock_boot_ms() >= work->run_until_ms &&
                         !atomic_load(&work->lease.is_lost);
    if (has_timed_out)
        snprintf(ending, sizeof(ending), "timed out after %s (--job-timeout)", work->job_timeout);
    else if (was_killed)
        snprintf(ending, sizeof(ending), "ended by signal %d (%s)", WTERMSIG(child->status),
                 strsignal(WTERMSIG(child->status)));
    else
        snprintf(ending, sizeof(ending), "exit status %d", WEXITSTATUS(child->status));
    json_t *stderr_end = relay_take(has_timed_out || was_killed ? ending : NULL);
    lease_stop_renewals(&work->lease);
    if (child->is_cut ? child_is_ending() : work_was_terminated(child->status))
        error = work_give_back(work);
    else if (has_timed_out)
        error = work_nack(work, stderr_end, ending);
    else if (child->is_cut)
        work_report_loss(work);
    else if (child->status == 0)
        error = work_ack(work);
    else if (print_reader_is_gone())
        error = work_stop_without_stdout(work);
    else
        error = work_nack(work, stderr_end, ending);
    json_decref(stderr_end);
    return error;
}

/* Starts the renewals and the command, or neither. Returns 0, E_IO, or minus an exit status. */
static int work_start(struct work *work, struct child *child)
{
    work_set_variables(work);
    work->run_until_ms = work->job_timeout ? clock_boot_ms() + work->job_timeout_ms : CHILD_NEVER;
    if (work_check_thread(lease_start_renewals(&work->lease)) != 0)
        return E_IO;
    int status = child_start(child);
    if (status != 0)
        lease_stop_renewals(&work->lease);
    return -status;
}

/* A command that cannot start would fail for every job, so it ends the slot. */
static int work_run(struct work *work)
{
    struct child child = {.words = work->words,
                          .input = work->input,
                          .errors = work->errors,
                          .deadline = work_deadline,
                          .arg = work};
    int failure = 0, error = 0;
    atomic_fetch_add(&work->pool->running, 1);
    if (!atomic_load(&work->lease.is_lost)) {
        bool runs = !child_is_stopping() && (failure = work_start(work, &child)) == 0;
        error = runs ? work_finish(work, &child) : work_give_back(work);
    }
    atomic_fetch_sub(&work->pool->running, 1);
    close(work->input);
    return failure ? failure : error == E_CONFLICT ? 0 : error;
}

static int work_take_slots(const struct arguments *arguments, unsigned *out)
{
    json_t *number;
    if (arguments_flag_number(arguments, "--jobs", &number) != 0)
        return E_USAGE;
    json_int_t slots = number ? json_integer_value(number) : 1;
    json_decref(number);
    if (slots < 1 || slots > WORK_SLOTS_MAX) {
        print_error("Error", "--jobs must be from 1 to %d", WORK_SLOTS_MAX);
        return E_USAGE;
    }
    *out = (unsigned)slots;
    return 0;
}

static int work_take_consumer(const struct arguments *arguments, char out[WORK_NAME_BYTES + 1])
{
    const char *label = arguments_flag(arguments, "--consumer");
    char host[65] = "";
    uint32_t random;
    if (label && (!*label || strlen(label) > WORK_LABEL_BYTES)) {
        print_error("Error", "--consumer must have 1 to %d bytes", WORK_LABEL_BYTES);
        return E_USAGE;
    }
    token_random(&random, sizeof(random));
    if (gethostname(host, sizeof(host) - 1) != 0 || !utf8_is_valid(slice_text(host)))
        host[0] = '\0'; /* the random part alone makes the name unique */
    if (label)
        snprintf(out, WORK_NAME_BYTES + 1, "%s:%08x", label, random);
    else
        snprintf(out, WORK_NAME_BYTES + 1, "%s:%d:%08x", host, (int)getpid(), random);
    return 0;
}

static uint64_t work_refusal_ms(void)
{
    const char *seconds = getenv("INSI_TEST_REFUSAL_PATIENCE");
    uint64_t ms = seconds ? strtoull(seconds, NULL, 10) * 1000 : 0;
    return ms > 0 && ms < WORK_REFUSAL_MS ? ms : WORK_REFUSAL_MS;
}

int command_work(struct client *client, struct arguments *arguments)
{
    struct work work = {.client = client,
                        .queue = arguments->list[0],
                        .words = (char *const *)arguments->list + 1,
                        .ends_line = arguments_flag(arguments, "--newline"),
                        .job_timeout = arguments_flag(arguments, "--job-timeout"),
                        .is_burst = arguments_flag(arguments, "--burst"),
                        .refusal_ms = work_refusal_ms(),
                        .lease = {.client = client, .path = "/queue/extend"}};
    unsigned slots;
    if (arguments_check_command(arguments, "work") != 0 ||
        work_take_slots(arguments, &slots) != 0 ||
        work_take_consumer(arguments, work.consumer) != 0 ||
        arguments_flag_duration(arguments, "--job-timeout", 1, INT64_MAX,
                                "above 0 such as 30s or 5m", &work.job_timeout_ms) != 0)
        return E_USAGE;
    work_name_subject(&work);
    int status = child_find(work.words[0]); /* now, because the first job may come at night */
    if (status != 0)
        return -status;
    work.pool =
        mmap(NULL, sizeof(*work.pool), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    CHECK(work.pool != MAP_FAILED);
    atomic_store(&work.pool->awake, slots);
    client_disconnect(client); /* the slots must not share a connection */
    child_split_pool(slots);
    int error = work_check_thread(relay_start(&work.errors));
    while (error == 0 && !child_is_stopping() && !work.has_ended_burst) {
        error = work_take(&work);
        if (error == 0 && work.job)
            error = work_run(&work);
        json_decref(work.job);
        work.job = NULL;
        work_name_subject(&work);
    }
    lease_fini(&work.lease);
    return error;
}
