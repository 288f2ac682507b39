/* node_paths.h - the names of all folders and sockets of a node.
 *
 *   <dataDir>/<node>/            lock, lock.workers             (insid)
 *   <dataDir>/<node>/variables   exists if insid replaces variables (below)
 *   <dataDir>/<node>/ballast     space for a full disk          (base/os/ballast.h)
 *   <dataDir>/<node>/log/        the write-ahead log            (raft; docs/internals/log.md)
 *   <dataDir>/<node>/log-end     how far the log has been durable (raft)
 *   <dataDir>/<node>/values/,    a map and its mark, between two runs or if it does not fit the
 *          volatile/, events/    tmpfs                          (procs/worker/place.h)
 *   <dataDir>/<node>/pages/      board, metrics, rate, seats and traffic, if the tmpfs had no space
 *                                for them when insid started
 *   <dataDir>/<node>/snapshots/  a folder per snapshot          (raft, state workers)
 *   <dataDir>/<node>/aside/      what insid --resolve has moved   (procs/raft/diagnose/resolve.h)
 *   <dataDir>/+undo/             the temporary node             (base/temporary/folder.h)
 *   <runDir>/<node>/             NNG sockets, control.sock, insid.pid;
 *                                without runDir: <dataDir>/<node>/run/, or run/ in the next folder
 *                                if that path is too long for a socket
 *   <shmDir>/insi-<hash>/        board, metrics, rate, seats, traffic, values/, volatile/, events/;
 *                                the hash is of the absolute path of <dataDir>/<node>
 *
 * All folders have mode 0700, all files 0600.
 */
#ifndef INSI_BASE_NODE_PATHS_H
#define INSI_BASE_NODE_PATHS_H

#include "base/config/config.h"
#include "base/model/proc.h"
#include "base/os/path.h"

/* An empty file in a node's folder. It means that insid replaces variables in the node's secrets
 * and paths. insid creates it before the node has data. A node of release 0.1.0 gets it at the
 * first start with a configuration that has no variables there. */
#define PATH_FILLED_IN "variables"
#define PATH_ROOT_SCOPE "root-scope" /* in the node's folder: insid-supervisor/root_scope.h */
#define PATH_ASIDE "aside"           /* in the node's folder, but no part of its data */
/* The choice follows this prefix. A mark: insid --resolve has begun, and not ended. */
#define PATH_RESOLVING "resolving-"

struct node_paths {
    char data[PATH_BYTES]; /* <dataDir>/<node> */
    char log[PATH_BYTES];
    char log_end[PATH_BYTES];
    char values[PATH_BYTES];
    char snapshots[PATH_BYTES];
    char ballast[PATH_BYTES];
    char restoring[PATH_BYTES]; /* a mark: insid --restore has begun, and has not ended */
    char backup[PATH_BYTES];    /* an empty file; its time is that of the last complete backup */
    char run[PATH_BYTES];
    char shm[PATH_BYTES];
    char disk_pages[PATH_BYTES]; /* while this folder exists, it has the next five files */
    char board[PATH_BYTES];
    char metrics[PATH_BYTES]; /* shm/pages/metrics.h */
    char rate[PATH_BYTES];    /* shm/pages/rate.h */
    char seats[PATH_BYTES];   /* shm/pages/subscriber_count.h */
    char traffic[PATH_BYTES]; /* shm/pages/traffic.h */
    char volatile_map[PATH_BYTES];
    char events_map[PATH_BYTES];
    char other_maps[PROC_WORKER_COUNT][PATH_BYTES]; /* path_of_map */
};

/* Fills in all paths as absolute paths; relative ones in the configuration refer to the working
 * directory. Returns E_TOO_LARGE if one does not fit PATH_BYTES, or E_IO with errno if the working
 * directory has no path. Paths of sockets are shorter, and proc_link_url checks them
 * (base/model/proc.h). */
int path_of_node(struct node_paths *out, const struct config *config, const char *node_id);

/* The folder of a state worker's map, on the disk or on tmpfs. The board says which is in use. */
const char *path_of_map(const struct node_paths *paths, enum proc worker, bool is_on_disk);

/* False for the names in a node's folder that insid makes before the node has data, for PATH_ASIDE,
 * and for those that the root of a file system has. */
bool path_is_data(const char *name);
/* Whether a folder has any other name, or cannot be read. */
bool path_has_data(const char *folder);

#endif
