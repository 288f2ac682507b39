/* workers.h - the workers of a node, as its supervisor sees them: what happens to each on an event
 * (children.h has the rules), and how all of them stop. */
#ifndef INSI_INSID_SUPERVISOR_WORKERS_H
#define INSI_INSID_SUPERVISOR_WORKERS_H

#include "base/log_limit.h"
#include "insid-supervisor/child.h"
#include "insid-supervisor/config_file.h"
#include "insid-supervisor/confining.h"
#include "insid-supervisor/control.h"
#include "insid-supervisor/node.h"
#include "insid-supervisor/renewal.h"

#define SUPERVISE_CHILDREN_MAX (LIMIT_GATEWAYS + PROC_COUNT)

struct supervise_options {
    struct node *node;
    struct config_file *file; /* reloaded on SIGHUP */
    const char *workers;      /* the folder of the worker programs */
    const struct child_limits *limits;
};

struct supervisor {
    struct supervise_options options;
    struct child children[SUPERVISE_CHILDREN_MAX]; /* raft first */
    unsigned child_count;
    int epoll_fd, signal_fd;
    struct control *control;       /* NULL if it could not be opened */
    uint64_t beat_ms;              /* next heartbeat, shared by all workers to save wake-ups */
    uint64_t expected_ms;          /* the last reading of the clock, or the planned end of a wait */
    uint32_t broken;               /* workers that cannot start, as on the board */
    struct log_limit certificates; /* limits warnings about an expiring certificate */
    struct renewal renewal;
    struct confining confining;
    bool stopping, announced, failed;
    bool is_asked_to_stop; /* by a signal or by insid ctl */
    /* State of the stop. */
    uint64_t stop_began_ms;
    uint64_t yield_until_ms; /* deadline for raft to hand over leadership; 0: not waiting */
    bool in_rounds;
    unsigned round;
};

/* Reads the clock for a deadline. After a pause it first moves all deadlines, so call it before you
 * read one. */
uint64_t supervise_now_ms(struct supervisor *supervisor);

void supervise_event(struct supervisor *supervisor, struct child *child, enum child_event event);
void supervise_receive(struct supervisor *supervisor, struct child *child); /* reads its messages */
/* The process ended with this status of waitpid. */
void supervise_ended(struct supervisor *supervisor, struct child *child, int status);

void supervise_stop(struct supervisor *supervisor);          /* begins the stop, once */
void supervise_continue_stop(struct supervisor *supervisor); /* in every turn, after all events */

#endif
