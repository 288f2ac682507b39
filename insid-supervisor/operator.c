/* operator.c - restarts, stops, reloads, and the status with the load of each process. */
#include "insid-supervisor/operator.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <sys/epoll.h>

#include "base/amount.h"
#include "base/check.h"
#include "base/clock.h"
#include "base/log.h"
#include "base/node/missing.h"
#include "insid-supervisor/reload.h"
#include "shm/pages/board.h"
#include "shm/pages/load.h"
#include "shm/pages/metrics.h"
#include "shm/pages/standing.h"

#define SUPERVISE_REMIND_NS (24ull * 3600 * NS_PER_S)

/* If the node began to stop in the same turn, control_poll tells the client at the end of the
 * turn. */
static void supervise_on_restart(void *arg, unsigned number)
{
    struct supervisor *supervisor = arg;
    if (!supervisor->stopping)
        supervise_event(supervisor, &supervisor->children[number], CHILD_EVENT_RESTART);
}

void supervise_stop_as_asked(struct supervisor *supervisor)
{
    supervisor->is_asked_to_stop = true;
    supervise_stop(supervisor);
}

static void supervise_on_stop(void *arg)
{
    supervise_stop_as_asked(arg);
}

static void supervise_hand_over_config(struct supervisor *supervisor)
{
    supervisor->certificates = (struct log_limit){0};
    for (unsigned i = 0; i < supervisor->child_count; i++) {
        struct child *child = &supervisor->children[i];
        if (child->control_fd >= 0 && child_reload(child, supervisor->options.file) != 0)
            LOG_WARN("config_handover_failed", LOG_STR("child", child->name), LOG_ERRNO(errno));
    }
}

int supervise_reload(struct supervisor *supervisor, struct buf *errors)
{
    int error = reload_file(supervisor->options.file, supervisor->options.node->self->id, errors);
    if (error != 0)
        return error;
    supervisor->renewal = (struct renewal){0};
    supervise_hand_over_config(supervisor);
    return 0;
}

void supervise_check_certificates(struct supervisor *supervisor)
{
    char expires[CLOCK_RFC3339_BYTES];
    if (!supervisor->stopping && renewal_poll(&supervisor->renewal, supervisor->options.file))
        supervise_hand_over_config(supervisor);
    if (certificates_expire(&supervisor->options.file->certificates, expires) &&
        log_limit_allows(&supervisor->certificates, clock_boot_ns(), SUPERVISE_REMIND_NS))
        LOG_WARN("certificate_expires", LOG_STR("expires", expires),
                 LOG_STR("reason", "clients and other nodes will refuse it; see 'New "
                                   "certificates' in the runbook"));
}

static int supervise_on_reload(void *arg, struct buf *errors)
{
    return supervise_reload(arg, errors);
}

#define SUPERVISE_LOAD "%-8s  %-6s  %-6s  %-8s  %-6s  %-6s  %-9s  %s\n"

static void supervise_print_latency(char out[AMOUNT_BYTES], uint64_t us)
{
    if (us != LOAD_UNKNOWN)
        amount_print_latency(out, us);
    else
        snprintf(out, AMOUNT_BYTES, "-");
}

static void supervise_print_load_of(char out[3][AMOUNT_BYTES], const struct load_of *load)
{
    snprintf(out[0], AMOUNT_BYTES, "%" PRIu64, load->per_second);
    supervise_print_latency(out[1], load->p50_us);
    supervise_print_latency(out[2], load->p99_us);
}

/* How busy the node is, and how many committed entries its slowest worker has not applied. */
static void supervise_print_load(struct buf *out, const struct node *node,
                                 const struct board *board, uint64_t commit_index)
{
    char reads[3][AMOUNT_BYTES], writes[3][AMOUNT_BYTES], memory[AMOUNT_BYTES], lag[AMOUNT_BYTES];
    uint64_t applied = commit_index;
    struct load load;
    for (unsigned i = 0; i < PROC_WORKER_COUNT; i++) {
        uint64_t index = board_read_applied(board, (enum proc)(PROC_FIRST_WORKER + i));
        applied = index < applied ? index : applied;
    }
    load_measure(&load, metrics_page(), &node->paths);
    supervise_print_load_of(reads, &load.reads);
    supervise_print_load_of(writes, &load.writes);
    amount_print_size(memory, load.memory_bytes);
    snprintf(lag, sizeof(lag), "%" PRIu64, commit_index - applied);
    buf_printf(out, "\n" SUPERVISE_LOAD, "READS/S", "P50", "P99", "WRITES/S", "P50", "P99",
               "MEMORY", "LAG");
    buf_printf(out, SUPERVISE_LOAD, reads[0], reads[1], reads[2], writes[0], writes[1], writes[2],
               memory, lag);
}

/* Also explains in `insid ctl status` what is wrong, for example which nodes are missing for a
 * leader. */
static void supervise_on_status(void *arg, struct buf *out)
{
    const struct supervisor *supervisor = arg;
    const struct node *node = supervisor->options.node;
    char text[MISSING_TEXT_BYTES];
    for (unsigned i = 0; i < supervisor->child_count; i++)
        if (supervisor->children[i].failed_starts > 0)
            buf_printf(out, "%s does not start: %s\n", supervisor->children[i].name,
                       supervisor->children[i].reason);
    if (certificates_expire(&supervisor->options.file->certificates, text))
        buf_printf(out, "%s has a certificate that expires at %s\n", node->self->id, text);
    struct board_lease lease;
    struct board *board = NULL;
    if (board_open(&board, node->paths.board, false) == 0 && board_read_lease(board, &lease) == 0) {
        if (standing_describe(text, node->config, node->self->id, board, &lease))
            buf_printf(out, "%s %s\n", node->self->id, text);
        supervise_print_load(out, node, board, lease.commit_index);
    }
    board_close(&board);
    confining_print(out, &supervisor->confining, supervisor->children, supervisor->child_count,
                    node, supervisor->options.file);
}

/* A node also serves its clients if the control socket cannot be opened. */
void supervise_open_control(struct supervisor *supervisor)
{
    const struct control_options options = {.run_dir = supervisor->options.node->paths.run,
                                            .node = supervisor->options.node->self->id,
                                            .children = supervisor->children,
                                            .child_count = supervisor->child_count,
                                            .restart = supervise_on_restart,
                                            .stop = supervise_on_stop,
                                            .reload = supervise_on_reload,
                                            .remark = supervise_on_status,
                                            .arg = supervisor};
    if (control_open(&supervisor->control, &options) != 0) {
        LOG_ERROR("control_open_failed", LOG_STR("folder", options.run_dir), LOG_ERRNO(errno));
        return;
    }
    struct epoll_event event = {.events = EPOLLIN, .data.ptr = supervisor};
    CHECK(epoll_ctl(supervisor->epoll_fd, EPOLL_CTL_ADD, control_fd(supervisor->control), &event) ==
          0);
}
