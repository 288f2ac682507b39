/* probe.c - finds out which servers are ready, and whether a request should leave a silent one. */
#include "insic/net/probe.h"

#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>

#include "base/check.h"
#include "base/clock.h"

#define PROBE_INTERVAL_MS 1000 /* the silence before a round, and the time between two rounds */
#define PROBE_PATIENCE_MS 500  /* the wait until the next server is asked, too */
#define PROBE_TIMEOUT_MS 2000
#define PROBE_HIDDEN_MS 30000
#define PROBE_POLL_MS 10 /* the interval while probes are open */

struct probe_shared {          /* about one target; in boot time */
    _Atomic uint64_t round_ms; /* when the last round for it began */
    _Atomic uint64_t hidden_until_ms;
    _Atomic uint64_t failed_ms; /* when the last round began that found a better target */
    _Atomic unsigned better;
};

struct probe {
    const struct targets *targets;
    const char *path;
    struct http_options options;
    struct probe_shared *shared; /* indexed by target, as `of` is */
    uint64_t round_ms;           /* when the last round of this process began */
    uint64_t ask_ms;             /* when it asks the next target */
    unsigned asked;              /* 0: no round is open */
    unsigned target, better;     /* the attached request's target, and a better one for it */
    const bool *is_tried;
    bool is_costly;
    struct {
        struct insic_http *http; /* NULL: no connection */
        struct http_answer answer;
        bool is_open;
    } of[];
};

struct probe *probe_new(const struct targets *targets, const char *path,
                        const struct http_options *options)
{
    struct probe *probe = mem_alloc(sizeof(*probe) + targets->count * sizeof(probe->of[0]));
    probe->targets = targets;
    probe->path = path;
    probe->better = PROBE_NONE;
    probe->options = *options;
    probe->shared = mmap(NULL, LIMIT_NODES * sizeof(*probe->shared), PROT_READ | PROT_WRITE,
                         MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    CHECK(probe->shared != MAP_FAILED);
    return probe;
}

static void probe_stop(struct probe *probe)
{
    for (unsigned i = 0; i < probe->targets->count; i++) {
        if (!probe->of[i].is_open)
            continue;
        http_free(&probe->of[i].http);
        http_answer_fini(&probe->of[i].answer);
        probe->of[i].is_open = false;
    }
    probe->asked = 0;
}

void probe_disconnect(struct probe *probe)
{
    CHECK(probe->asked == 0);
    for (unsigned i = 0; i < probe->targets->count; i++)
        http_free(&probe->of[i].http);
}

void probe_free(struct probe **probe)
{
    if (!*probe)
        return;
    probe_disconnect(*probe);
    CHECK(munmap((*probe)->shared, LIMIT_NODES * sizeof(*(*probe)->shared)) == 0);
    free(*probe);
    *probe = NULL;
}

static bool probe_is_hidden(const struct probe *probe, unsigned target)
{
    return clock_boot_ms() < atomic_load(&probe->shared[target].hidden_until_ms);
}

static void probe_ask_next(struct probe *probe, unsigned silent)
{
    unsigned target = (silent + probe->asked++) % probe->targets->count;
    if (probe_is_hidden(probe, target))
        return;
    if (!probe->of[target].http)
        probe->of[target].http = http_new(&probe->options);
    const struct http_request request =
        http_probe_request(&probe->targets->list[target], probe->path, PROBE_TIMEOUT_MS);
    http_start(probe->of[target].http, &request, &probe->of[target].answer);
    probe->of[target].is_open = true;
    bool is_patient = probe->is_costly && target == silent;
    probe->ask_ms = clock_boot_ms() + (is_patient ? PROBE_TIMEOUT_MS : PROBE_PATIENCE_MS);
}

/* Continues the probe of a target, if one is open. Returns whether it has shown a ready node. */
static bool probe_finds_ready(struct probe *probe, unsigned target)
{
    struct http_answer *answer = &probe->of[target].answer;
    if (!probe->of[target].is_open || !http_poll(probe->of[target].http, answer))
        return false;
    json_t *json = http_answer_json(answer);
    const char *status = json_string_value(json_object_get(json, "status"));
    bool is_ready = answer->status == 200 && status && strcmp(status, "ok") == 0;
    bool is_down = answer->status == 0 || (answer->status >= 502 && answer->status <= 504);
    if (!is_ready && !is_down)
        atomic_store(&probe->shared[target].hidden_until_ms, clock_boot_ms() + PROBE_HIDDEN_MS);
    json_decref(json);
    http_answer_fini(answer);
    probe->of[target].is_open = false;
    probe->ask_ms = 0;
    return is_ready;
}

/* Continues the round, and returns whether it is over. */
static bool probe_continue(struct probe *probe, unsigned silent)
{
    unsigned count = probe->targets->count;
    bool awaits_others = false;
    CHECK(count > 0);
    if (probe_finds_ready(probe, silent) || probe_is_hidden(probe, silent))
        return true;
    if (probe->asked < count && clock_boot_ms() >= probe->ask_ms)
        probe_ask_next(probe, silent);
    for (unsigned i = 1; i < probe->asked; i++) {
        unsigned other = (silent + i) % count;
        if (probe_finds_ready(probe, other)) {
            atomic_store(&probe->shared[silent].better, other);
            atomic_store(&probe->shared[silent].failed_ms, probe->round_ms);
            return true;
        }
        awaits_others |= probe->of[other].is_open;
    }
    return probe->asked == count && !awaits_others;
}

/* The process of the last round has precedence, because only it keeps its connections. */
static void probe_begin_if_due(struct probe *probe, unsigned silent)
{
    uint64_t now_ms = clock_boot_ms(), last_ms = atomic_load(&probe->shared[silent].round_ms);
    uint64_t due_ms = last_ms + PROBE_INTERVAL_MS;
    if (last_ms != probe->round_ms) {
        probe_disconnect(probe);
        due_ms += PROBE_PATIENCE_MS;
    }
    if (now_ms >= due_ms && !probe_is_hidden(probe, silent) &&
        atomic_compare_exchange_strong(&probe->shared[silent].round_ms, &last_ms, now_ms)) {
        probe->round_ms = now_ms;
        probe_ask_next(probe, silent);
    }
}

static bool probe_must_leave(void *arg, uint64_t silent_ms, int *out_wait_ms)
{
    struct probe *probe = arg;
    unsigned target = probe->target;
    uint64_t now_ms = clock_boot_ms();
    if (now_ms < silent_ms + PROBE_INTERVAL_MS) {
        probe_stop(probe);
        *out_wait_ms = (int)(silent_ms + PROBE_INTERVAL_MS - now_ms);
        return false;
    }
    if (probe->asked == 0)
        probe_begin_if_due(probe, target);
    if (probe->asked > 0 && probe_continue(probe, target))
        probe_stop(probe);
    *out_wait_ms = probe->asked > 0 ? PROBE_POLL_MS : PROBE_PATIENCE_MS;
    if (atomic_load(&probe->shared[target].failed_ms) <= silent_ms)
        return false;
    unsigned better = atomic_load(&probe->shared[target].better);
    if (probe->is_tried && probe->is_tried[better])
        return false;
    probe->better = better;
    return true;
}

void probe_attach(struct probe *probe, struct http_request *request, const bool *is_tried,
                  bool is_costly)
{
    probe->target = (unsigned)(request->target - probe->targets->list);
    probe->is_tried = is_tried;
    probe->is_costly = is_costly;
    request->must_leave = probe_must_leave;
    request->arg = probe;
}

unsigned probe_detach(struct probe *probe)
{
    unsigned better = probe->better;
    probe_stop(probe);
    probe->better = PROBE_NONE;
    return better;
}

struct probe_thread {
    pthread_t id;
    struct insic_http *http;
    struct http_request request;
    struct http_answer *answer;
};

static void *probe_run_thread(void *arg)
{
    const struct probe_thread *thread = arg;
    (void)http_send(thread->http, &thread->request, thread->answer);
    return NULL;
}

void probe_all(const struct probe *probe, uint64_t timeout_ms, struct http_answer *answers)
{
    struct probe_thread threads[LIMIT_NODES];
    unsigned count = probe->targets->count;
    for (unsigned i = 0; i < count; i++) {
        threads[i].http = http_new(&probe->options);
        threads[i].request = http_probe_request(&probe->targets->list[i], probe->path, timeout_ms);
        threads[i].answer = &answers[i];
        CHECK(pthread_create(&threads[i].id, NULL, probe_run_thread, &threads[i]) == 0);
    }
    for (unsigned i = 0; i < count; i++) {
        CHECK(pthread_join(threads[i].id, NULL) == 0);
        http_free(&threads[i].http);
    }
}
