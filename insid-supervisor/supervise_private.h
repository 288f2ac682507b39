/* supervise_private.h - the supervisor of one node, and what the files of supervise.h share.
 *
 *   supervise.c           the event loop: signals, control channels, deadlines
 *   supervise_child.c     what happens to one worker
 *   supervise_stop.c      the planned stop of the node
 *   supervise_operator.c  what operators ask for
 */
#ifndef INSI_SUPERVISOR_SUPERVISE_PRIVATE_H
#define INSI_SUPERVISOR_SUPERVISE_PRIVATE_H

#include "base/log_limit.h"
#include "insid-supervisor/child.h"
#include "insid-supervisor/control.h"
#include "insid-supervisor/supervise.h"

#define SUPERVISE_CHILDREN_MAX (LIMIT_GATEWAYS + PROC_COUNT)

struct supervisor {
    struct supervise_options options;
    struct child children[SUPERVISE_CHILDREN_MAX]; /* raft first */
    unsigned child_count;
    int epoll_fd, signal_fd;
    struct control *control;       /* NULL if it could not be opened */
    uint64_t beat_ms;              /* next heartbeat, shared by all workers to save wake-ups */
    uint64_t expected_ms;          /* the last reading of the clock, or the planned end of a wait */
    uint32_t broken;               /* as on the board */
    struct log_limit certificates; /* of log lines about a certificate that expires */
    bool stopping, announced, failed;
    bool is_asked_to_stop; /* by a signal or by insid ctl */
    /* State of the stop. */
    uint64_t stop_began_ms;
    uint64_t yield_until_ms; /* deadline for raft to hand over leadership; 0: not waiting */
    bool in_rounds;
    unsigned round;
};

/* supervise.c */
/* Reads the clock for a deadline. After a pause it first moves all deadlines, so call it before you
 * read one. */
uint64_t supervise_now_ms(struct supervisor *supervisor);

/* supervise_child.c */
void supervise_event(struct supervisor *supervisor, struct child *child, enum child_event event);
void supervise_hear(struct supervisor *supervisor, struct child *child); /* reads its messages */
/* The process ended with this status of waitpid. */
void supervise_ended(struct supervisor *supervisor, struct child *child, int status);

/* supervise_stop.c */
void supervise_stop(struct supervisor *supervisor); /* begins the stop, once */
void supervise_on_yielded(struct supervisor *supervisor, const struct child *child);
void supervise_continue_stop(struct supervisor *supervisor); /* in every turn, after all events */

/* supervise_operator.c */
void supervise_open_control(struct supervisor *supervisor); /* failing that, logs the error */
void supervise_stop_as_asked(struct supervisor *supervisor);
/* Returns the errors of reload_file, and appends their text to errors, if that is not NULL. */
int supervise_reload(struct supervisor *supervisor, struct buf *errors);
/* Reminds the operator once a day of a certificate that expires soon. */
void supervise_check_certificates(struct supervisor *supervisor);

#endif
