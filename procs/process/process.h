/* process.h - how every worker process starts, talks to the supervisor, and ends.
 *
 * process_start parses the arguments, has the kernel kill this process when the supervisor dies,
 * forbids core dumps (they would hold secrets), reads the configuration from the inherited memfd,
 * starts the log, and blocks signals into a signalfd. It also confines the process if insid asks
 * for that, so no thread may exist yet. The worker then does its own start and calls process_ready
 * once it serves.
 *
 * From then on this module answers heartbeats. A STOP message or SIGTERM calls on_stop: the worker
 * finishes its work and calls process_exit. A YIELD message calls on_yield: the worker answers with
 * process_yielded when it is done. When the supervisor dies, the process ends at once.
 *
 * Workers on ipc/loop.h call process_attach. The gateway watches the two descriptors in h2o's loop.
 */
#ifndef INSI_PROCS_PROCESS_H
#define INSI_PROCS_PROCESS_H

#include <stdint.h>

#include "base/config/config.h"
#include "base/config/node_paths.h"
#include "base/confine/confine.h"
#include "base/model/proc.h"
#include "ipc/loop.h"

struct process_hooks {
    void (*on_stop)(void *arg); /* called once: finish */
    /* process->config was replaced. The strings of the old one are freed when this returns, so keep
     * no pointers to them. May be NULL. */
    void (*on_reload)(void *arg);
    void (*on_yield)(void *arg); /* called once: hand over leadership; may be NULL */
    void (*on_scrub)(void *arg); /* may be NULL */
    void *arg;
};

struct process_founding { /* raft before the node starts: see the arguments in base/model/proc.h */
    bool prepares;
    const char *backup; /* its name, for messages; NULL: none */
    const char *rescue; /* --rescue: a folder with `before`, or else `backup`; NULL: none */
    const char *before;
    bool has_archive;  /* `backup` or `rescue` names an archive */
    const char *insid; /* the program that replays that archive */
    bool replaces_cluster, only_if_new, exits, is_read_only;
    bool keeps_maps, diagnoses;
    const char *choice; /* --resolve; NULL: none */
};

struct process {
    enum proc proc;
    unsigned index;          /* its index among the processes of this kind */
    const char *node;        /* id */
    const char *config_name; /* path of the configuration file, as insid was given it */
    bool found;              /* raft: the operator wants a new cluster (insid --found) */
    bool found_anew;         /* raft: with the data of this node (insid --found-anew) */
    struct process_founding founding;
    struct confinement confinement;
    uint64_t start_id; /* random, never 0 */
    struct config config;
    const struct config_node *self; /* this node in config */
    struct node_paths paths;
    struct process_hooks hooks;
    uint64_t killed_at_ms; /* boot time at which a stop ends with SIGKILL; 0: never */
    int control_fd, signal_fd;
    bool stopping, yielding, has_served;
};

/* Exits with a log line when something is missing, or with status 2 and a message when a person
 * started the program instead of insid. */
void process_start(struct process *process, enum proc proc, int argc, char **argv);

void process_set_hooks(struct process *process, const struct process_hooks *hooks);
/* Call when control_fd or signal_fd is readable. After process_attach, the loop does that. */
void process_drain_control(struct process *process);
void process_drain_signals(struct process *process);
void process_attach(struct process *process, struct loop *loop);

/* Reports to the supervisor that this worker serves. Call it once. */
void process_ready(struct process *process);

/* Answers a YIELD, once, from on_yield or later. A worker that stops in the meantime need not
 * answer. */
void process_yielded(struct process *process);

/* Sends a message of one byte to the supervisor, such as the answer to a SCRUB. */
void process_send(struct process *process, enum proc_control what);

/* Reports to the supervisor why this worker is about to fail. A signal handler may call it. */
void process_send_reason(const struct process *process, const char *reason);

/* Logs the end and exits, even if other threads still run. Status 0: the worker was asked to stop.
 * 1: it failed, and insid restarts it. PROC_EXIT_STOP_NODE: no restart can help. A worker that
 * fails before it has served also sends the supervisor the first error of its log. */
[[noreturn]] void process_exit(struct process *process, int status);

#endif
