/* child.h - one worker process: start it, exchange control messages with it, close its channel. The
 * table in children.h decides when; workers.c connects the two. */
#ifndef INSI_SUPERVISOR_CHILD_H
#define INSI_SUPERVISOR_CHILD_H

#include <stdint.h>
#include <sys/types.h>

#include "base/confine/confine.h"
#include "insid-supervisor/children.h"
#include "insid-supervisor/config_file.h"
#include "insid-supervisor/node.h"

#define CHILD_NAME_BYTES 24

struct child {
    enum proc proc;
    unsigned index;
    char name[CHILD_NAME_BYTES]; /* for log lines: "raft", "gateway0" */
    enum child_state state;
    pid_t pid;              /* 0: no process */
    int control_fd;         /* -1: closed */
    uint64_t started_ms;    /* start time of the current process */
    uint64_t deadline_ms;   /* when the state times out; 0: never */
    bool beat_open;         /* a heartbeat is unanswered */
    bool served;            /* the current process has reported READY */
    bool restarts_node;     /* it has exited with PROC_EXIT_RESTART_NODE */
    bool late;              /* the log already has a warning about the slow start */
    bool is_garbled;        /* the log already has a warning about unknown control messages */
    bool asked;             /* an operator requested a restart: no delay before it */
    unsigned failures;      /* consecutive ends that count for the restart delay */
    unsigned starts;        /* processes started so far */
    unsigned failed_starts; /* consecutive processes that ended before they served */
    bool has_served;        /* any process of this worker has reported READY */
    unsigned scrubs;        /* raft's answers to SCRUB so far */
    enum proc_control scrub_result; /* the last of them */
    char reason[PROC_REASON_BYTES]; /* why the last process failed; "" if that is not known */
    bool is_confined;               /* the setting at the start of the current process */
    struct confinement confinement; /* what the system offers to confine the process */
};

void child_init(struct child *child, enum proc proc, unsigned index);

/* Forks and executes the worker with everything that it inherits. Returns E_IO with errno. */
int child_start(struct child *child, const struct node *node, const struct config_file *file,
                const char *workers);

/* Sends the configuration to a running worker. Returns E_IO with errno. */
int child_reload(const struct child *child, const struct config_file *file);

/* Sends one control message, with a descriptor if fd is not -1. Returns E_IO with errno. */
int child_send(const struct child *child, enum proc_control what, int fd);

/* Reads the worker's next message as an event: READY, ANSWER, YIELDED or HANGUP. Returns false if
 * there is nothing to read. */
bool child_receive(struct child *child, enum child_event *out);

/* The process ended with this status of waitpid before it served. Keeps the reason that it sent, or
 * derives one from the status. */
void child_note_failed_start(struct child *child, int status);

void child_signal(const struct child *child, int number);
void child_close(struct child *child); /* closes the control channel */

/* Runs insi-raft alone with node->founding, and waits for its end. Returns 0, 1 or
 * PROC_EXIT_MISUSED; the cause of a failure is on stderr. */
int child_run_raft(const struct node *node, const struct config_file *file, const char *workers);

#endif
