/* host.c - runs a local cluster: every child is the insid of one node. */
#include "insid-supervisor/host.h"

#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/log.h"
#include "base/node/spawn.h"
#include "base/os/memory.h"
#include "base/os/path.h"
#include "insid-supervisor/children.h"
#include "insid-supervisor/supervise.h"

/* After this long, the node's insid is killed; its own limit is ten seconds. */
#define HOST_STOP_MS 12000

struct host_node {
    const char *id;
    pid_t pid;           /* 0: not running */
    uint64_t started_ms; /* start time of the current process */
    uint64_t restart_ms; /* 0: no restart planned */
    unsigned failures;   /* consecutive ends that count for the restart delay */
};

struct host {
    const struct config_file *file;
    char self[PATH_BYTES]; /* path of the insid program */
    struct host_node nodes[LIMIT_NODES];
    unsigned count;
    bool stopping, failed;
    uint64_t kill_ms; /* deadline of the stop; 0: not stopping */
};

static void host_start(struct host *host, struct host_node *node)
{
    char program[] = "insid", as[] = "--as", option[] = "--config";
    int pipe_fd = host->file->pipe_fd; /* the node gets what came through a pipe as descriptor 3 */
    char *id = mem_copy_string(node->id);
    char *path = mem_copy_string(pipe_fd ? "/proc/self/fd/3" : host->file->path);
    char *arguments[] = {program, as, id, option, path, NULL};
    const struct spawn spawn = {.program = host->self,
                                .arguments = arguments,
                                .fds = {pipe_fd ? pipe_fd : -1, -1, -1, -1, -1}};
    pid_t pid = spawn_start(&spawn);
    int saved = errno;
    free(id);
    free(path);
    node->started_ms = clock_boot_ms();
    node->restart_ms = 0;
    node->pid = pid > 0 ? pid : 0;
    if (pid < 0) {
        LOG_ERROR("node_start_failed", LOG_STR("id", node->id), LOG_ERRNO(saved));
        host->failed = true;
    }
}

static void host_forward(const struct host *host, int number)
{
    for (unsigned i = 0; i < host->count; i++)
        if (host->nodes[i].pid > 0)
            kill(host->nodes[i].pid, number);
}

static void host_stop(struct host *host)
{
    if (host->stopping)
        return;
    host->stopping = true;
    host->kill_ms = clock_boot_ms() + HOST_STOP_MS;
    for (unsigned i = 0; i < host->count; i++)
        host->nodes[i].restart_ms = 0;
    host_forward(host, SIGTERM);
}

static void host_node_ended(struct host *host, struct host_node *node, int status)
{
    const bool killed = WIFSIGNALED(status);
    /* the node received the signal before it had a handler for it */
    const bool early = host->stopping && killed && WTERMSIG(status) == SIGTERM;
    const bool clean = early || (WIFEXITED(status) && WEXITSTATUS(status) == 0);
    const struct child_end end = {.alive_ms = clock_boot_ms() - node->started_ms};
    node->pid = 0;
    if (killed && !host->stopping) {
        uint64_t delay = children_delay_ms(&children_limits, &node->failures, &end);
        node->restart_ms = clock_boot_ms() + delay;
        LOG_WARN("node_restarting", LOG_STR("id", node->id),
                 LOG_U64("signal", (uint64_t)WTERMSIG(status)), LOG_U64("delay_ms", delay));
        return;
    }
    host->failed |= !clean;
    if (!clean)
        LOG_ERROR("node_failed", LOG_STR("id", node->id),
                  killed ? LOG_U64("signal", (uint64_t)WTERMSIG(status))
                         : LOG_U64("status", (uint64_t)WEXITSTATUS(status)));
    else if (!host->stopping)
        LOG_WARN("node_ended", LOG_STR("id", node->id));
}

/* As pid 1 of a container, insid also inherits unrelated processes. */
static void host_reap(struct host *host)
{
    int status;
    for (pid_t pid; (pid = waitpid(-1, &status, WNOHANG)) > 0;)
        for (unsigned i = 0; i < host->count; i++)
            if (host->nodes[i].pid == pid)
                host_node_ended(host, &host->nodes[i], status);
}

/* Runs the timers that are due. Returns when the next one is due, or 0. */
static uint64_t host_timers(struct host *host)
{
    uint64_t now = clock_boot_ms(), next = 0;
    if (host->kill_ms && now >= host->kill_ms) {
        LOG_ERROR("nodes_killed");
        host_forward(host, SIGKILL);
        host->kill_ms = 0;
    }
    next = host->kill_ms;
    for (unsigned i = 0; i < host->count; i++) {
        struct host_node *node = &host->nodes[i];
        if (node->restart_ms && now >= node->restart_ms)
            host_start(host, node);
        else if (node->restart_ms && (!next || node->restart_ms < next))
            next = node->restart_ms;
    }
    return next;
}

static bool host_is_needed(const struct host *host)
{
    for (unsigned i = 0; i < host->count; i++)
        if (host->nodes[i].pid > 0 || host->nodes[i].restart_ms)
            return true;
    return false;
}

static void host_wait(struct host *host, const sigset_t *set, uint64_t until_ms)
{
    uint64_t now = clock_boot_ms(), left = until_ms > now ? until_ms - now : 0;
    const struct timespec limit = {(time_t)(left / 1000), (long)(left % 1000 * NS_PER_MS)};
    siginfo_t info;
    int number = sigtimedwait(set, &info, until_ms ? &limit : NULL);
    if (number == SIGCHLD)
        host_reap(host);
    else if (number == SIGHUP)
        host_forward(host, SIGHUP);
    else if (number > 0)
        host_stop(host);
}

/* The nodes share the machine's memory, so their workers need the number of nodes. */
static void host_export_count(const struct config *config)
{
    char count[16];
    snprintf(count, sizeof(count), "%u", config->node_count);
    CHECK(setenv(MEMORY_NODES_ENV, count, 1) == 0);
}

int host_run(const struct config_file *file)
{
    const struct config *config = &file->config;
    struct host *host = mem_alloc(sizeof(*host));
    const sigset_t set = supervise_signals();
    CHECK(sigprocmask(SIG_BLOCK, &set, NULL) == 0);
    spawn_find_self(host->self);
    CHECK(host->self[0] != '\0');
    host->file = file;
    host->count = config->node_count;
    host_export_count(config);
    for (unsigned i = 0; i < host->count; i++) {
        host->nodes[i].id = config->nodes[i].id;
        host_start(host, &host->nodes[i]);
    }
    for (uint64_t next = 0; host_is_needed(host); next = host_timers(host))
        host_wait(host, &set, next);
    int status = host->failed ? 1 : 0;
    free(host);
    return status;
}
