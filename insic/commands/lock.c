/* lock.c - runs a command while it holds a lock, which lease.h renews. The lock is released
 * when the command and all that it has started have ended (child.h). */
#include <inttypes.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/error.h"
#include "base/model/token.h"
#include "insic/child/child.h"
#include "insic/child/lease.h"
#include "insic/command.h"
#include "insic/net/url.h"
#include "insic/text/print.h"

#define LOCK_TTL_MAX_MS (24ull * 3600 * 1000)
#define LOCK_WAIT_MAX_MS 60000 /* longest wait of one request */
#define LOCK_PAUSE_MS 200      /* interval between two attempts */
#define LOCK_MS_PER_S 1000.0
#define LOCK_QUERY_BYTES_MAX 4096

struct lock {
    struct client *client;
    const char *key;
    char owner[128]; /* names this run */
    uint64_t fence;
    struct lease lease;
    bool was_cut; /* insic ended the command, and reports that instead of a failed release */
};

/* ---- the lock ---- */

static void lock_report(const struct lock *lock, int error, const json_t *refusal)
{
    const char *message = json_string_value(json_object_get(refusal, "message"));
    const char *type = json_string_value(json_object_get(refusal, "error_type"));
    const char *owner = json_string_value(json_object_get(refusal, "owner"));
    if (lock->client->options->json && refusal) {
        print_json_value(stdout, refusal);
        putchar('\n');
    }
    if (error == E_CONFLICT && owner)
        print_error("Conflict", "lock '%s' is held by %s, for up to %.0f s", lock->key,
                    owner[0] ? owner : "somebody else",
                    json_number_value(json_object_get(refusal, "ttl")));
    else if (message && type)
        print_error(error == E_CONFLICT ? "Conflict" : "Error", "%s (%s)", message, type);
    else
        print_error("Error", "no node responded, so the lock was not acquired");
}

/* Only a response says that a lock is held by somebody else, or that asking again is useless. */
static bool lock_may_ask_again(int error, const json_t *refusal)
{
    const char *type = json_string_value(json_object_get(refusal, "error_type"));
    return error == E_CONFLICT || error == E_BUSY || !type || strcmp(type, "NO_LEADER") == 0 ||
           strcmp(type, "OUTCOME_UNKNOWN") == 0 || strcmp(type, "RATE_LIMITED") == 0;
}

static void lock_report_unreleased(const struct lock *lock, const json_t *refusal)
{
    const char *message = json_string_value(json_object_get(refusal, "message"));
    print_error(
        "Warning",
        "cannot release lock '%s': %s; it may stay for up to %.0f s, or until 'insic unlock "
        "%s %" PRIu64 "'",
        lock->key, message ? message : "no node responded",
        (double)lock->lease.ttl_ms / LOCK_MS_PER_S, lock->key, lock->fence);
}

/* Tries for --timeout, or until the lock ends by itself, and reports a lock that stays. Returns
 * whether it was lost before. After a request of unknown outcome, LOCK_LOST means released. The
 * report names the last refusal, because the last request may have too little time for a response.
 */
static bool lock_release(struct lock *lock)
{
    uint64_t now_ms = clock_boot_ms(), until_ms = now_ms + lock->client->options->timeout_ms;
    json_t *last_refusal = NULL;
    for (bool may_be_released = false;; usleep(LOCK_PAUSE_MS * 1000)) {
        json_t *answer = NULL, *refusal = NULL;
        const struct call call = {
            .path = "/lock/release",
            .body = json_pack("{s:s, s:I}", "key", lock->key, "fence", (json_int_t)lock->fence),
            .timeout_ms = until_ms - now_ms,
            .refusal = &refusal};
        int error = client_call(lock->client, &call, &answer);
        json_decref(answer);
        now_ms = clock_boot_ms() + LOCK_PAUSE_MS;
        bool stays = error != 0 && error != E_CONFLICT;
        bool is_over = now_ms >= until_ms || now_ms >= atomic_load(&lock->lease.end_ms) ||
                       !lock_may_ask_again(error, refusal);
        if (refusal) {
            json_decref(last_refusal);
            last_refusal = refusal;
        }
        if (stays && is_over && !lock->was_cut)
            lock_report_unreleased(lock, last_refusal);
        if (!stays || is_over) {
            json_decref(last_refusal);
            return error == E_CONFLICT && !may_be_released;
        }
        may_be_released |= error == E_OUTCOME_UNKNOWN;
    }
}

/* GET /lock/get. With refusal NULL, errors are reported. */
static int lock_get(struct client *client, const char *key, json_t **refusal, json_t **out)
{
    struct buf query;
    buf_init(&query, LOCK_QUERY_BYTES_MAX);
    url_add_text(&query, "key", key);
    CHECK(buf_append_byte(&query, '\0') == 0);
    const struct call call = {
        .path = "/lock/get", .query = (const char *)query.data, .refusal = refusal};
    int error = client_call(client, &call, out);
    buf_fini(&query);
    return error;
}

/* Releases the lock if this run got it, but the response was lost. insic cannot use that lock,
 * because the server releases it when it notices that nobody got the response. Returns whether a
 * server has responded. */
static bool lock_release_lost(struct lock *lock)
{
    json_t *answer = NULL, *refusal = NULL, *holder;
    size_t index;
    int error = lock_get(lock->client, lock->key, &refusal, &answer);
    json_array_foreach(json_object_get(answer, "holders"), index, holder)
    {
        const char *owner = json_string_value(json_object_get(holder, "owner"));
        if (!owner || strcmp(owner, lock->owner) != 0)
            continue;
        lock->fence = (uint64_t)json_integer_value(json_object_get(holder, "fence"));
        (void)lock_release(lock);
    }
    json_decref(answer);
    json_decref(refusal);
    return error == 0;
}

/* A server holds one request for a minute at most. A longer wait needs several, and so an
 * idempotency key. A shorter one has none, so that the server releases a lock that it grants just
 * after insic was killed. */
static int lock_ask(struct lock *lock, uint64_t wait_ms, json_t **refusal)
{
    json_t *answer = NULL;
    uint64_t hold_ms = wait_ms < LOCK_WAIT_MAX_MS ? wait_ms : LOCK_WAIT_MAX_MS;
    json_t *body = json_pack("{s:s, s:s, s:o, s:o}", "key", lock->key, "owner", lock->owner, "ttl",
                             command_seconds(lock->lease.ttl_ms), "wait", command_seconds(hold_ms));
    const struct call call = {.path = "/lock/acquire",
                              .body = body,
                              .hold_ms = hold_ms,
                              .line_ms = wait_ms > hold_ms ? wait_ms : 0,
                              .may_abandon = hold_ms > 0,
                              .refusal = refusal};
    uint64_t sent_ms = clock_boot_ms();
    int error = client_call(lock->client, &call, &answer);
    lock->fence = (uint64_t)json_integer_value(json_object_get(answer, "fence"));
    lease_begin(&lock->lease, sent_ms,
                json_pack("{s:s, s:I, s:o}", "key", lock->key, "fence", (json_int_t)lock->fence,
                          "ttl", command_seconds(lock->lease.ttl_ms)));
    json_decref(answer);
    return error != 0 ? error : lock->fence == 0 ? client_refuse_answer() : 0;
}

static int lock_acquire(struct lock *lock, uint64_t wait_ms)
{
    uint64_t until_ms = clock_boot_ms() + wait_ms;
    for (;;) {
        json_t *refusal = NULL;
        uint64_t now_ms = clock_boot_ms(), left_ms = until_ms > now_ms ? until_ms - now_ms : 0;
        int error = lock_ask(lock, left_ms, &refusal);
        if (error == 0 && lease_is_fresh(&lock->lease))
            return 0;
        const char *owner = json_string_value(json_object_get(refusal, "owner"));
        /* A conflict has no owner if a late copy of the request has taken its place. */
        bool may_hold = error != E_CONFLICT || !owner || strcmp(owner, lock->owner) == 0;
        bool is_reachable = !may_hold || lock_release_lost(lock);
        /* insic itself ends a long or abandoned wait, so one more request has to decide. */
        bool was_ended = left_ms > LOCK_WAIT_MAX_MS ||
                         (left_ms > 0 && error == E_OUTCOME_UNKNOWN && is_reachable);
        bool is_over = !was_ended && clock_boot_ms() + LOCK_PAUSE_MS >= until_ms;
        bool ends = error != 0 && (is_over || !lock_may_ask_again(error, refusal));
        if (ends)
            lock_report(lock, error, refusal);
        json_decref(refusal);
        if (ends)
            return error;
        usleep(LOCK_PAUSE_MS * 1000);
    }
}

/* ---- the command ---- */

static int lock_run(struct lock *lock, char *const *words)
{
    struct child child = {
        .words = words, .input = STDIN_FILENO, .deadline = lease_deadline, .arg = &lock->lease};
    char fence[24];
    snprintf(fence, sizeof(fence), "%" PRIu64, lock->fence);
    CHECK(setenv("INSI_LOCK", lock->key, 1) == 0 && setenv("INSI_FENCE", fence, 1) == 0);
    client_disconnect(lock->client); /* the command must not inherit a connection */
    child_split();
    int failure = child_start(&child);
    CHECK(lease_start_renewals(&lock->lease) == 0);
    if (!failure)
        child_wait(&child);
    lock->was_cut = child.is_cut && !child_guard_is_gone();
    lease_stop_renewals(&lock->lease);
    bool is_lost = atomic_load(&lock->lease.is_lost) || lock_release(lock);
    if (failure || child_guard_is_gone())
        return failure ? -failure : E_IO;
    if (child.is_cut || is_lost) {
        print_error("Error", "lock '%s' was lost%s", lock->key,
                    child.is_cut ? ", so the command was ended" : " before the command ended");
        return E_IO;
    }
    return WIFSIGNALED(child.status) ? -(128 + WTERMSIG(child.status)) : -WEXITSTATUS(child.status);
}

int command_lock(struct client *client, struct arguments *arguments)
{
    struct lock lock = {.client = client,
                        .key = arguments->list[0],
                        .lease = {.client = client, .path = "/lock/renew", .ttl_ms = LEASE_TTL_MS}};
    char host[65] = "";
    uint64_t wait_ms = 0;
    uint32_t random;
    if (arguments_check_command(arguments) != 0)
        return E_USAGE;
    if (arguments_flag_duration(arguments, "--ttl", LEASE_TTL_MIN_MS, LOCK_TTL_MAX_MS,
                                "from 1s to 24h", &lock.lease.ttl_ms) != 0 ||
        arguments_flag_duration(arguments, "--wait", 0, LOCK_TTL_MAX_MS, "up to 24h", &wait_ms) !=
            0)
        return E_USAGE;
    (void)gethostname(host, sizeof(host) - 1);
    token_random(&random, sizeof(random));
    snprintf(lock.owner, sizeof(lock.owner), "%s, process %d, %08x", host, (int)getpid(), random);
    int error = lock_acquire(&lock, wait_ms);
    error = error != 0 ? error : lock_run(&lock, (char *const *)arguments->list + 1);
    lease_fini(&lock.lease);
    return error;
}

int command_holders(struct client *client, struct arguments *arguments)
{
    static const char *const members[] = {"fence", "ttl", "owner", NULL};
    static const char *const titles[] = {"FENCE", "TTL", "OWNER", NULL};
    json_t *answer = NULL;
    int error = lock_get(client, arguments->list[0], NULL, &answer);
    if (error != 0)
        return error;
    const json_t *holders = json_object_get(answer, "holders");
    json_int_t waiting = json_integer_value(json_object_get(answer, "waiting"));
    if (!json_is_array(holders))
        error = client_refuse_answer();
    else if (!client->options->json)
        print_table(stdout, holders, members, titles);
    if (error == 0 && !client->options->json && waiting > 0)
        print_note("%" JSON_INTEGER_FORMAT " waiting", waiting);
    json_decref(answer);
    return error;
}

/* Adds a row for each holder, or one without a holder if the lock has only waiters. */
static void lock_add_rows(json_t *rows, json_t *lock)
{
    const json_t *holders = json_object_get(lock, "holders");
    if (json_array_size(holders) == 0)
        json_array_append(rows, lock);
    for (size_t i = 0; i < json_array_size(holders); i++) {
        json_t *row = json_copy(json_array_get(holders, i));
        json_object_update(row, lock);
        json_array_append_new(rows, row);
    }
}

int command_lock_list(struct client *client, struct arguments *arguments)
{
    static const char *const members[] = {"key", "waiting", "fence", "ttl", "owner", NULL};
    static const char *const titles[] = {"KEY", "WAITING", "FENCE", "TTL", "OWNER", NULL};
    json_t *locks = json_array(), *rows = json_array();
    int error = command_fetch_list(client, (struct call){.path = "/lock/list"}, arguments, locks);
    for (size_t i = 0; i < json_array_size(locks); i++)
        lock_add_rows(rows, json_array_get(locks, i));
    if (error == 0 && !client->options->json)
        print_table(stdout, rows, members, titles);
    json_decref(rows);
    json_decref(locks);
    return error;
}
