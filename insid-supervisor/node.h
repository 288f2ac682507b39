/* node.h - what a node needs before its first worker starts and releases at its end: locks against
 * a second insid, folders, the pid file, the board and the listening sockets. */
#ifndef INSI_SUPERVISOR_NODE_H
#define INSI_SUPERVISOR_NODE_H

#include <sys/types.h>

#include "base/config/node_paths.h"
#include "base/model/proc.h"

struct node {
    const struct config *config;
    const struct config_node *self;
    struct node_paths paths;
    int lock_fd;         /* <data>/lock: held only by insid */
    int workers_lock_fd; /* <data>/lock.workers: inherited by every worker, so it is free when all
                            have exited */
    int shm_fd; /* the locked folder on tmpfs; a separate lock, because containers with different
                    data may share the tmpfs; -1: not locked */
    /* Arguments of raft that say how a new cluster begins (base/model/proc.h), up to the first
     * NULL. */
    char *founding[PROC_FOUNDING_ARGUMENTS];
    int backup_fd; /* raft's PROC_FD_BACKUP or PROC_FD_REPORT; borrowed; -1: none */
    unsigned gateway_count;
    int http_fds[LIMIT_GATEWAYS]; /* one listening socket per gateway process (SO_REUSEPORT) */
    int admin_fd;                 /* -1 without adminBinding */
    dev_t board_device;           /* identity of the board's file, as created by node_prepare */
    ino_t board_inode;
};

/* Checks that the paths of all sockets of a node are short enough. After printing the error to
 * stderr, returns E_TOO_LARGE, or E_IO if the working directory has no path. */
int node_check_paths(const struct config *config, const char *id, const char *config_name);

/* Fills in the node without touching a file. */
void node_init(struct node *node, const struct config *config, const char *id);

/* Step 1 of 3: initializes node and takes the locks. Returns E_IO, or E_BUSY if another insid uses
 * the data folder, after printing the error to stderr; then the caller has nothing to release.
 * Waits up to ten seconds for the workers of a killed insid to exit, because two raft processes
 * must never write to the same log. A signal may end the process during the wait. */
int node_lock(struct node *node, const struct config *config, const char *id);

/* Step 2 of 3, with signals blocked: creates what the workers need. Returns E_IO, or E_BUSY if
 * another insid uses the folder on tmpfs, after printing the error to stderr; then everything is
 * released. */
int node_prepare(struct node *node);

/* Instead of steps 2 and 3, to give the folder data without starting the node (restore.h). The
 * first returns E_IO after printing the error to stderr. */
int node_prepare_folder(const struct node *node);
void node_unlock(struct node *node);

/* Call before a worker starts: on a full disk it frees space for the worker's sockets. */
void node_free_disk_space(const struct node *node);

/* Returns whether the board's file still exists. If not, something has emptied shmDir while the
 * node was running, as logind's RemoveIPC does. Running workers keep their mappings, but no new
 * worker can start. */
bool node_has_board(const struct node *node);

/* Step 3 of 3: removes the folder on tmpfs, the sockets and the pid file, and releases the
 * locks. */
void node_release(struct node *node);

#endif
