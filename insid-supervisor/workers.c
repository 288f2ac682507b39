/* workers.c - carries out the action of each rule, and logs each state change of a worker once. */
#include "insid-supervisor/workers.h"

#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <sys/epoll.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/log.h"
#include "insid-supervisor/notify.h"
#include "shm/pages/board.h"
#include "shm/pages/metrics.h"

#define SUPERVISE_BROKEN_STARTS 3 /* failed starts in a row before gateways report it */
#define SUPERVISE_MESSAGES_MAX 16 /* control messages per worker and turn */

static void supervise_forgive_pause(struct supervisor *supervisor, uint64_t late_ms)
{
    LOG_WARN("supervisor_paused", LOG_U64("pause_ms", late_ms));
    for (unsigned i = 0; i < supervisor->child_count; i++)
        if (supervisor->children[i].deadline_ms)
            supervisor->children[i].deadline_ms += late_ms;
    if (supervisor->yield_until_ms)
        supervisor->yield_until_ms += late_ms;
    if (supervisor->stopping)
        supervisor->stop_began_ms += late_ms;
}

uint64_t supervise_now_ms(struct supervisor *supervisor)
{
    uint64_t now = clock_boot_ms(), expected = supervisor->expected_ms;
    /* A busy machine delays the supervisor by less than a beat. */
    if (now >= expected + supervisor->options.limits->beat_ms)
        supervise_forgive_pause(supervisor, now - expected);
    supervisor->expected_ms = now;
    return now;
}

/* ---- events ---- */

/* Gateways tell clients which worker of this node cannot start. */
static void supervise_show_broken(struct supervisor *supervisor)
{
    struct board *board;
    uint32_t broken = 0;
    for (unsigned i = 0; i < supervisor->child_count; i++)
        if (supervisor->children[i].failed_starts >= SUPERVISE_BROKEN_STARTS)
            broken |= 1u << supervisor->children[i].proc;
    if (broken == supervisor->broken ||
        board_open(&board, supervisor->options.node->paths.board, true) != 0)
        return;
    board_write_broken(board, broken);
    board_close(&board);
    supervisor->broken = broken;
}

/* A worker that has served once is always restarted, because the fault may be temporary. */
static bool supervise_is_hopeless(const struct supervisor *supervisor, const struct child *child)
{
    return !child->has_served && child->failed_starts >= supervisor->options.limits->starts_max;
}

static void supervise_spawn(struct supervisor *supervisor, struct child *child)
{
    const struct supervise_options *options = &supervisor->options;
    if (confining_prepare(&supervisor->confining, child, options->node, options->file) != 0 ||
        child_start(child, options->node, options->file, options->workers) != 0) {
        snprintf(child->reason, sizeof(child->reason), "cannot create a process: %s",
                 log_errno_text(errno));
        LOG_ERROR("child_start_failed", LOG_STR("child", child->name), LOG_ERRNO(errno));
        child->failed_starts++;
        supervise_event(supervisor, child,
                        supervise_is_hopeless(supervisor, child) ? CHILD_EVENT_GAVE_UP
                                                                 : CHILD_EVENT_SPAWN_FAILED);
        return;
    }
    struct metrics *counters = metrics_of(metrics_page(), child->proc, child->index);
    if (child->starts > 1 && counters)
        metric_add(&counters->process_restarts_total, 1);
    struct epoll_event event = {.events = EPOLLIN, .data.ptr = child};
    CHECK(epoll_ctl(supervisor->epoll_fd, EPOLL_CTL_ADD, child->control_fd, &event) == 0);
    LOG_INFO("child_started", LOG_STR("child", child->name),
             LOG_U64("child_pid", (uint64_t)child->pid));
}

static void supervise_announce_node(struct supervisor *supervisor)
{
    const struct config_node *self = supervisor->options.node->self;
    char address[CONFIG_ADDRESS_BYTES];
    for (unsigned i = 0; i < supervisor->child_count; i++)
        if (supervisor->children[i].state != CHILD_STATE_READY)
            return;
    if (supervisor->announced)
        return;
    supervisor->announced = true;
    LOG_INFO("node_ready");
    (void)config_print_address(address, sizeof(address), self->http.host, self->http.port);
    printf("%s ready: %s://%s\n", self->id,
           supervisor->options.node->config->tls.enabled ? "https" : "http", address);
    fflush(stdout);
    notify_ready();
}

static void supervise_announce(struct supervisor *supervisor, struct child *child)
{
    uint64_t now = supervise_now_ms(supervisor);
    child->served = child->has_served = true;
    child->failed_starts = 0;
    supervise_show_broken(supervisor);
    if (child->beat_open) /* sent while it was starting; the time limit begins now */
        child->deadline_ms = now + supervisor->options.limits->answer_ms;
    LOG_INFO("child_ready", LOG_STR("child", child->name),
             LOG_U64("after_ms", now - child->started_ms));
    supervise_announce_node(supervisor);
}

/* If the channel is full, the worker has not read it for a long time. Its time limit runs
 * nevertheless, and the next beat tries again. */
static void supervise_send_beat(struct supervisor *supervisor, struct child *child)
{
    if (child->beat_open)
        return;
    child->beat_open = child_send(child, PROC_CONTROL_HEARTBEAT, -1) == 0;
    if (child->state == CHILD_STATE_READY && (child->beat_open || child->deadline_ms == 0))
        child->deadline_ms = supervise_now_ms(supervisor) + supervisor->options.limits->answer_ms;
}

static void supervise_renew(struct supervisor *supervisor, struct child *child)
{
    const struct child_limits *limits = supervisor->options.limits;
    uint64_t now = supervise_now_ms(supervisor);
    uint64_t limit = children_limit_ms(limits, child->state, child->proc);
    child->beat_open = false;
    child->deadline_ms = limit ? now + limit : 0;
    if (child->state == CHILD_STATE_STARTING && !child->late &&
        now - child->started_ms >= limits->start_ms) {
        child->late = true;
        LOG_WARN("child_not_ready", LOG_STR("child", child->name),
                 LOG_U64("after_ms", now - child->started_ms));
    }
}

static void supervise_back_off(struct supervisor *supervisor, struct child *child, bool clean)
{
    uint64_t now = supervise_now_ms(supervisor);
    const struct child_end end = {.clean = clean, .alive_ms = now - child->started_ms};
    uint64_t delay =
        child->asked ? 0 : children_delay_ms(supervisor->options.limits, &child->failures, &end);
    child->deadline_ms = now + delay;
    LOG_INFO("child_restarting", LOG_STR("child", child->name), LOG_U64("delay_ms", delay));
}

static bool supervise_has_map(const struct child *child)
{
    return child->proc >= PROC_FIRST_WORKER && child->proc <= PROC_LAST_WORKER;
}

static void supervise_ask(const struct supervisor *supervisor, struct child *child)
{
    child->asked = true;
    if (supervisor->stopping && supervise_has_map(child)) /* so that it saves its map */
        (void)child_send(child, PROC_CONTROL_YIELD, -1);
    if (child_send(child, PROC_CONTROL_STOP, -1) != 0)
        child_signal(child, SIGTERM); /* has the same meaning */
}

static void supervise_end_by(struct child *child, int number)
{
    LOG_WARN(number == SIGABRT ? "child_hung" : "child_killed", LOG_STR("child", child->name),
             LOG_U64("child_pid", (uint64_t)child->pid));
    child_signal(child, number);
}

/* The worker may use whatever is left of the time for the node's stop. */
static void supervise_pass_over(struct supervisor *supervisor, struct child *child)
{
    LOG_WARN("child_overdue", LOG_STR("child", child->name),
             LOG_U64("child_pid", (uint64_t)child->pid));
    child->deadline_ms = supervisor->stop_began_ms + supervisor->options.limits->stop_total_ms;
}

static void supervise_abandon(struct supervisor *supervisor, struct child *child)
{
    LOG_ERROR("child_abandoned", LOG_STR("child", child->name),
              LOG_U64("child_pid", (uint64_t)child->pid));
    child_close(child);
    supervisor->failed = true;
}

static void supervise_act(struct supervisor *supervisor, struct child *child,
                          enum child_action action, bool clean)
{
    switch (action) {
    case CHILD_ACTION_SPAWN:
        supervise_spawn(supervisor, child);
        break;
    case CHILD_ACTION_SEND_BEAT:
        supervise_send_beat(supervisor, child);
        break;
    case CHILD_ACTION_RENEW:
        supervise_renew(supervisor, child);
        break;
    case CHILD_ACTION_ANNOUNCE:
        supervise_announce(supervisor, child);
        break;
    case CHILD_ACTION_ABORT:
        supervise_end_by(child, SIGABRT);
        break;
    case CHILD_ACTION_KILL:
        supervise_end_by(child, SIGKILL);
        break;
    case CHILD_ACTION_BACK_OFF:
        supervise_back_off(supervisor, child, clean);
        break;
    case CHILD_ACTION_ASK:
        supervise_ask(supervisor, child);
        break;
    case CHILD_ACTION_HASTEN:
        child->asked = true;
        break;
    case CHILD_ACTION_PASS_OVER:
        supervise_pass_over(supervisor, child);
        break;
    case CHILD_ACTION_ABANDON:
        supervise_abandon(supervisor, child);
        break;
    case CHILD_ACTION_STOP_NODE:
        if (!child->restarts_node) {
            LOG_ERROR("child_gave_up", LOG_STR("child", child->name),
                      LOG_STR("reason", child->reason));
            supervisor->failed = true;
        }
        supervise_stop(supervisor);
        break;
    default:
        CHECK(action == CHILD_ACTION_NOTHING || action == CHILD_ACTION_IGNORE);
    }
}

/* Returns 0 for no deadline. When the node stops, the time that raft took to yield counts toward
 * the first round, and state workers may use what earlier rounds have left. */
static uint64_t supervise_deadline_ms(struct supervisor *supervisor, const struct child *child)
{
    const uint64_t limit = children_limit_ms(supervisor->options.limits, child->state, child->proc);
    if (limit == 0)
        return 0;
    const uint64_t now = supervise_now_ms(supervisor), until = supervisor->stop_began_ms + limit;
    const uint64_t saved_ms = supervisor->stop_began_ms + supervisor->options.limits->save_ms;
    if (child->state == CHILD_STATE_STOPPING && supervise_has_map(child) && now + limit < saved_ms)
        return saved_ms;
    if (child->state != CHILD_STATE_STOPPING || children_stop_round(child->proc) != 0)
        return now + limit;
    return until > now ? until : now + 1;
}

static void supervise_apply(struct supervisor *supervisor, struct child *child,
                            enum child_event event, bool clean)
{
    struct child_rule rule = children_rule(child->state, event);
    LOG_DEBUG("child_event", LOG_STR("child", child->name),
              LOG_STR("state", children_state_name(child->state)),
              LOG_STR("input", children_event_name(event)));
    if (rule.next != child->state) {
        child->state = rule.next;
        child->deadline_ms = supervise_deadline_ms(supervisor, child);
    }
    supervise_act(supervisor, child, rule.action, clean);
}

void supervise_event(struct supervisor *supervisor, struct child *child, enum child_event event)
{
    supervise_apply(supervisor, child, event, false);
}

/* ---- what workers report ---- */

/* ---- the planned stop ---- */

/* Raft first hands over leadership while all workers still serve. Then they stop in rounds. */

static struct child *supervise_raft(struct supervisor *supervisor)
{
    struct child *raft = &supervisor->children[0];
    CHECK(raft->proc == PROC_RAFT);
    return raft;
}

static void supervise_begin_rounds(struct supervisor *supervisor)
{
    supervisor->yield_until_ms = 0;
    supervisor->in_rounds = true;
    for (unsigned i = 0; i < supervisor->child_count; i++) {
        struct child *child = &supervisor->children[i];
        if (children_stop_round(child->proc) == 0)
            supervise_event(supervisor, child, CHILD_EVENT_STOP);
    }
}

/* While raft hands over leadership, all workers continue to serve, and raft forwards new requests
 * to the new leader. If raft is not running, it cannot be the leader. */
void supervise_stop(struct supervisor *supervisor)
{
    struct child *raft = supervise_raft(supervisor);
    if (supervisor->stopping)
        return;
    LOG_INFO("node_stopping");
    supervisor->stopping = true;
    supervisor->stop_began_ms = supervise_now_ms(supervisor);
    if (raft->state == CHILD_STATE_READY && child_send(raft, PROC_CONTROL_YIELD, -1) == 0)
        supervisor->yield_until_ms =
            supervisor->stop_began_ms + supervisor->options.limits->yield_ms;
    else
        supervise_begin_rounds(supervisor);
}

static void supervise_on_yielded(struct supervisor *supervisor, const struct child *child)
{
    if (child->proc == PROC_RAFT && supervisor->yield_until_ms != 0)
        supervise_begin_rounds(supervisor);
}

static void supervise_wait_for_yield(struct supervisor *supervisor)
{
    uint64_t now = supervise_now_ms(supervisor);
    bool is_over = now >= supervisor->yield_until_ms;
    if (is_over)
        LOG_WARN("yield_not_answered");
    if (is_over || supervise_raft(supervisor)->state != CHILD_STATE_READY)
        supervise_begin_rounds(supervisor);
}

/* The last round also waits for workers that earlier rounds did not wait for. */
static bool supervise_waits_for(const struct supervisor *supervisor, const struct child *child)
{
    if (supervisor->round == CHILDREN_STOP_ROUNDS - 1)
        return child->state != CHILD_STATE_STOPPED;
    return children_stop_round(child->proc) == supervisor->round &&
           child->state != CHILD_STATE_STOPPED && child->state != CHILD_STATE_OVERDUE;
}

/* Gateways stop first, because they need the other workers to finish their requests. State workers
 * follow, because they still apply what raft has sent. */
static void supervise_next_round(struct supervisor *supervisor)
{
    for (; supervisor->round < CHILDREN_STOP_ROUNDS; supervisor->round++) {
        bool waiting = false;
        for (unsigned i = 0; i < supervisor->child_count; i++)
            waiting |= supervise_waits_for(supervisor, &supervisor->children[i]);
        if (waiting)
            return;
        for (unsigned i = 0; i < supervisor->child_count; i++) {
            struct child *child = &supervisor->children[i];
            if (children_stop_round(child->proc) == supervisor->round + 1)
                supervise_event(supervisor, child, CHILD_EVENT_STOP);
        }
    }
}

void supervise_continue_stop(struct supervisor *supervisor)
{
    if (supervisor->yield_until_ms != 0)
        supervise_wait_for_yield(supervisor);
    if (supervisor->in_rounds)
        supervise_next_round(supervisor);
}

/* ---- messages and ends of workers ---- */

void supervise_receive(struct supervisor *supervisor, struct child *child)
{
    enum child_event event;
    for (unsigned i = 0; i < SUPERVISE_MESSAGES_MAX && child_receive(child, &event); i++) {
        supervise_event(supervisor, child, event);
        if (event == CHILD_EVENT_YIELDED)
            supervise_on_yielded(supervisor, child);
    }
}

/* ---- the end of a process ---- */

static void supervise_log_exit(const struct child *child, int status, enum log_level level)
{
    const struct log_field fields[] = {
        LOG_STR("child", child->name),
        LOG_U64("child_pid", child->pid),
        WIFSIGNALED(status) ? LOG_U64("signal", WTERMSIG(status))
                            : LOG_U64("status", WEXITSTATUS(status)),
        LOG_STR("reason", child->reason),
    };
    if (log_enabled(level))
        log_write(level, "child_exited", fields, child->reason[0] != '\0' ? 4 : 3);
}

void supervise_ended(struct supervisor *supervisor, struct child *child, int status)
{
    bool clean = WIFEXITED(status) && WEXITSTATUS(status) == 0;
    child->restarts_node = WIFEXITED(status) && WEXITSTATUS(status) == PROC_EXIT_RESTART_NODE;
    bool gave_up =
        child->restarts_node || (WIFEXITED(status) && WEXITSTATUS(status) == PROC_EXIT_STOP_NODE);
    supervise_receive(supervisor, child); /* reads the last messages, for example READY */
    child_close(child);
    supervise_log_exit(child, status,
                       clean || supervisor->stopping ? LOG_LEVEL_INFO : LOG_LEVEL_WARN);
    child->pid = 0;
    if (!clean && !child->served && !supervisor->stopping) {
        child_note_failed_start(child, status);
        supervise_show_broken(supervisor);
        gave_up |= supervise_is_hopeless(supervisor, child);
    }
    if (child->state != CHILD_STATE_STOPPED) /* otherwise it was abandoned and has exited late */
        supervise_apply(supervisor, child, gave_up ? CHILD_EVENT_GAVE_UP : CHILD_EVENT_EXITED,
                        clean && child->served);
}
