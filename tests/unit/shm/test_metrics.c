/* test_metrics.c - the numbers that a node counts, over several processes. */
#include <criterion/criterion.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/error.h"
#include "shm/pages/metrics.h"

#define SUM(name, words, out)                                                                      \
    metrics_sum(metrics_page(), offsetof(struct metrics, name), words, out)

static char folder[] = "/tmp/insi-metrics-XXXXXX";
static char path[64];

static void start(void)
{
    cr_assert_not_null(mkdtemp(folder));
    snprintf(path, sizeof(path), "%s/metrics", folder);
}

static void stop(void)
{
    unlink(path);
    rmdir(folder);
}

TestSuite(metrics, .init = start, .fini = stop);

/* What a process of the node does in its life. */
static void count_elsewhere(enum proc proc, unsigned index, void (*count)(void))
{
    int status;
    pid_t pid = fork();
    if (pid == 0) {
        if (metrics_join(path, proc, index) != 0)
            _exit(1);
        count();
        _exit(0);
    }
    cr_assert_eq(waitpid(pid, &status, 0), pid);
    cr_assert_eq(status, 0);
}

static void write_some(void)
{
    metric_add(&metrics->log_written_bytes_total, 10);
    metric_time(&metrics->log_fsync_duration_seconds, 100000); /* a bound is inclusive */
    metric_time(&metrics->log_fsync_duration_seconds, 100001);
    metric_time(&metrics->log_fsync_duration_seconds, UINT64_MAX / 4);
}

Test(metrics, counters_survive_their_process)
{
    uint64_t sum, words[METRICS_BUCKETS + 1];
    cr_assert_eq(metrics_create(path, 2), 0);
    for (unsigned i = 0; i < 3; i++)
        count_elsewhere(PROC_RAFT, 0, write_some);
    count_elsewhere(PROC_GATEWAY, 1, write_some);
    cr_assert_eq(metrics_join(path, PROC_SUPERVISOR, 0), 0);
    SUM(log_written_bytes_total, 1, &sum);
    cr_assert_eq(sum, 40);
    SUM(log_fsync_duration_seconds, METRICS_BUCKETS + 1, words);
    cr_assert_eq(words[0], 0);
    cr_assert_eq(words[1], 4);
    cr_assert_eq(words[2], 4);
    cr_assert_eq(words[METRICS_BUCKETS - 1], 4);
    cr_assert_eq(
        metric_get(&metrics_of(metrics_page(), PROC_RAFT, 0)->log_written_bytes_total.value), 30);
}

static struct scope scope_number(unsigned number)
{
    struct scope scope;
    memset(scope.id, 1, sizeof(scope.id));
    memcpy(scope.id, &number, sizeof(number));
    memcpy(scope.id + 8, &number, sizeof(number));
    return scope;
}

static void count_scopes(void)
{
    for (unsigned i = 0; i < METRICS_SCOPES + 50; i++) {
        struct scope scope = scope_number(i);
        metrics_count_scope(&scope, i, 1);
    }
}

Test(metrics, scopes_beyond_the_limit_are_counted_as_one)
{
    unsigned own = 0;
    uint64_t requests, bytes, all = 0;
    cr_assert_eq(metrics_create(path, 2), 0);
    count_elsewhere(PROC_GATEWAY, 0, count_scopes);
    count_elsewhere(PROC_GATEWAY, 1, count_scopes);
    cr_assert_eq(metrics_join(path, PROC_SUPERVISOR, 0), 0);
    for (unsigned i = 0; i < METRICS_SCOPE_SLOTS; i++) {
        size_t offset = offsetof(struct metrics_gateway, scopes[i]);
        metrics_sum_gateways(metrics_page(), offset, 1, &requests);
        metrics_sum_gateways(metrics_page(), offset + offsetof(struct metrics_scope, request_bytes),
                             1, &bytes);
        all += bytes;
        if (i < METRICS_SCOPE_SLOTS - 1 && requests > 0) {
            cr_assert_eq(requests, 2);
            own++;
        }
    }
    cr_assert_eq(own, METRICS_SCOPES);
    cr_assert_eq(requests, 100); /* the requests of the last slot */
    cr_assert_eq(all, (METRICS_SCOPES + 50ull) * (METRICS_SCOPES + 49));
}

Test(metrics, a_file_of_another_release_is_refused)
{
    struct shared_file_head other = {.magic = 1, .version = 2, .bytes = 4096};
    struct metrics *own = metrics;
    cr_assert_eq(metrics_join(path, PROC_RAFT, 0), E_IO);
    cr_assert_eq(shared_file_create(path, &other), 0);
    cr_assert_eq(metrics_join(path, PROC_RAFT, 0), E_VERSION);
    cr_assert_eq(metrics, own);
    metric_add(&metrics->log_written_bytes_total, 1); /* counted all the same */
    cr_assert_eq(metric_get(&metrics->log_written_bytes_total.value), 1);
}

Test(metrics, every_request_has_a_place)
{
    uint64_t counts[METRICS_STATUSES];
    metrics_count_request(METRICS_NO_ROUTE, 404, 1);
    metrics_count_request(METRICS_NO_ROUTE, 404, 1);
    metrics_count_request(METRICS_NO_ROUTE, 599, 1);
    metrics_sum_gateways(metrics_page(),
                         offsetof(struct metrics_gateway, routes[METRICS_NO_ROUTE].requests),
                         METRICS_STATUSES, counts);
    unsigned other = 0;
    while (metric_statuses[other] != 0)
        other++;
    cr_assert_lt(other, METRICS_STATUSES);
    cr_assert_eq(counts[other], 1);
    for (unsigned i = 0; i < other; i++)
        cr_assert_eq(counts[i], metric_statuses[i] == 404 ? 2 : 0);
}
