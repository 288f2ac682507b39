/* supervise.c - the event loop of a node's supervisor: signals, control channels, deadlines.
 *
 * One epoll watches a signalfd and a control socket per worker. The loop sleeps until the next
 * deadline, which is the heartbeat of all workers if nothing else happens.
 *
 * Each turn handles messages before deadlines. If this process or the machine was paused, all
 * deadlines move by the same time: a pause of the supervisor says nothing about its workers. A
 * pause can begin anywhere in a turn, so every reading of the clock checks for one.
 */
#include "insid-supervisor/supervise.h"

#include <signal.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/signalfd.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/log.h"
#include "base/os/failpoint.h"
#include "insid-supervisor/notify.h"
#include "insid-supervisor/operator.h"

/* ---- time ---- */

/* ---- events of the loop ---- */

static void supervise_reap(struct supervisor *supervisor)
{
    int status;
    for (pid_t pid; (pid = waitpid(-1, &status, WNOHANG)) > 0;)
        for (unsigned i = 0; i < supervisor->child_count; i++)
            if (supervisor->children[i].pid == pid) {
                supervise_ended(supervisor, &supervisor->children[i], status);
                break;
            }
}

static void supervise_on_signals(struct supervisor *supervisor)
{
    struct signalfd_siginfo info;
    while (read(supervisor->signal_fd, &info, sizeof(info)) == (ssize_t)sizeof(info)) {
        if (info.ssi_signo == SIGCHLD)
            supervise_reap(supervisor);
        else if (info.ssi_signo == SIGHUP)
            (void)supervise_reload(supervisor, NULL);
        else
            supervise_stop_as_asked(supervisor);
    }
}

/* Without the board no worker can be restarted. So the whole node stops and starts again with a new
 * one. */
static void supervise_check_board(struct supervisor *supervisor)
{
    if (supervisor->stopping || node_has_board(supervisor->options.node))
        return;
    LOG_ERROR("shm_folder_lost", LOG_STR("folder", supervisor->options.node->paths.shm));
    supervise_stop(supervisor);
}

static void supervise_beat(struct supervisor *supervisor, uint64_t now)
{
    if (now < supervisor->beat_ms)
        return;
    supervisor->beat_ms = now + supervisor->options.limits->beat_ms;
    notify_alive();
    supervise_check_board(supervisor);
    supervise_check_certificates(supervisor);
    for (unsigned i = 0; i < supervisor->child_count; i++) {
        struct child *child = &supervisor->children[i];
        if (child->state == CHILD_STATE_STARTING || child->state == CHILD_STATE_READY)
            supervise_event(supervisor, child, CHILD_EVENT_BEAT);
    }
}

static void supervise_timers(struct supervisor *supervisor)
{
    uint64_t now = supervise_now_ms(supervisor);
    for (unsigned i = 0; i < supervisor->child_count; i++) {
        struct child *child = &supervisor->children[i];
        if (child->deadline_ms && now >= child->deadline_ms) {
            child->deadline_ms = 0;
            supervise_event(supervisor, child, CHILD_EVENT_TIMEOUT);
        }
    }
    supervise_beat(supervisor, now);
}

static uint64_t supervise_earlier(uint64_t next, uint64_t due)
{
    return due != 0 && due < next ? due : next;
}

static uint64_t supervise_next_ms(const struct supervisor *supervisor)
{
    uint64_t next = supervise_earlier(supervisor->beat_ms, supervisor->yield_until_ms);
    if (supervisor->control)
        next = supervise_earlier(next, control_due_ms(supervisor->control));
    for (unsigned i = 0; i < supervisor->child_count; i++) {
        next = supervise_earlier(next, supervisor->children[i].deadline_ms);
    }
    return next;
}

static void supervise_turn(struct supervisor *supervisor)
{
    struct epoll_event events[16];
    uint64_t now = supervise_now_ms(supervisor);
    uint64_t due = supervise_next_ms(supervisor);
    int wait_ms = due > now ? (int)(due - now) : 0;
    supervisor->expected_ms = now + (uint64_t)wait_ms;
    int count = epoll_wait(supervisor->epoll_fd, events, 16, wait_ms);
    (void)supervise_now_ms(supervisor); /* the wait may have ended earlier than expected */
    for (int i = 0; i < count; i++) {
        if (events[i].data.ptr == supervisor)
            control_drain(supervisor->control);
        else if (events[i].data.ptr)
            supervise_receive(supervisor, events[i].data.ptr);
        else
            supervise_on_signals(supervisor);
    }
    FAILPOINT("supervisor_heard");
    supervise_timers(supervisor);
    supervise_continue_stop(supervisor);
    if (supervisor->control)
        control_poll(supervisor->control, supervisor->stopping);
}

/* ---- start and end ---- */

sigset_t supervise_signals(void)
{
    sigset_t set;
    sigemptyset(&set);
    sigaddset(&set, SIGCHLD);
    sigaddset(&set, SIGTERM);
    sigaddset(&set, SIGINT);
    sigaddset(&set, SIGHUP);
    return set;
}

void supervise_hold_signals(void)
{
    sigset_t set = supervise_signals();
    CHECK(sigprocmask(SIG_BLOCK, &set, NULL) == 0);
    CHECK(signal(SIGPIPE, SIG_IGN) != SIG_ERR);
    CHECK(signal(SIGTTOU, SIG_IGN) != SIG_ERR); /* --host puts nodes into the background */
}

static void supervise_open(struct supervisor *supervisor)
{
    struct epoll_event event = {.events = EPOLLIN, .data.ptr = NULL};
    sigset_t set = supervise_signals();
    supervisor->signal_fd = signalfd(-1, &set, SFD_NONBLOCK | SFD_CLOEXEC);
    supervisor->epoll_fd = epoll_create1(EPOLL_CLOEXEC);
    CHECK(supervisor->signal_fd >= 0 && supervisor->epoll_fd >= 0);
    CHECK(epoll_ctl(supervisor->epoll_fd, EPOLL_CTL_ADD, supervisor->signal_fd, &event) == 0);
    supervisor->expected_ms = clock_boot_ms();
    supervisor->beat_ms = supervisor->expected_ms + supervisor->options.limits->beat_ms;
}

static void supervise_add(struct supervisor *supervisor, enum proc proc, unsigned count)
{
    for (unsigned i = 0; i < count; i++) {
        CHECK(supervisor->child_count < SUPERVISE_CHILDREN_MAX);
        child_init(&supervisor->children[supervisor->child_count++], proc, i);
    }
}

static int supervise_status(const struct supervisor *supervisor)
{
    if (supervisor->failed)
        return 1;
    return supervisor->is_asked_to_stop ? 0 : SUPERVISE_AGAIN;
}

int supervise_node(const struct supervise_options *options)
{
    struct supervisor *supervisor = mem_alloc(sizeof(*supervisor));
    supervisor->options = *options;
    supervise_open(supervisor);
    supervise_add(supervisor, PROC_RAFT, 1);
    for (enum proc proc = PROC_FIRST_WORKER; proc <= PROC_LAST_WORKER; proc++)
        supervise_add(supervisor, proc, 1);
    supervise_add(supervisor, PROC_GATEWAY, options->node->gateway_count);
    LOG_INFO("node_starting", LOG_STR("data", options->node->paths.data));
    supervise_open_control(supervisor);
    supervise_on_signals(supervisor); /* earlier signals; after a stop, no worker starts */
    for (unsigned i = 0; i < supervisor->child_count && !supervisor->stopping; i++)
        supervise_event(supervisor, &supervisor->children[i], CHILD_EVENT_START);
    supervise_continue_stop(supervisor);
    while (supervisor->round < CHILDREN_STOP_ROUNDS)
        supervise_turn(supervisor);
    LOG_INFO("node_stopped");
    int status = supervise_status(supervisor);
    if (supervisor->control)
        control_stopped(supervisor->control, supervisor->failed);
    control_close(&supervisor->control);
    close(supervisor->signal_fd);
    close(supervisor->epoll_fd);
    free(supervisor);
    return status;
}
