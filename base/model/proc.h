/* proc.h - the processes of a node, the links between them, and what a child process inherits.
 *
 * This header needs no library, so that the supervisor can include it: it forks, and therefore
 * links neither NNG nor LMDB.
 */
#ifndef INSI_BASE_PROC_H
#define INSI_BASE_PROC_H

#include <stddef.h>

/* X(enumerator, number, name, program). The numbers are stored in log entries and sent in
 * hellos. */
#define PROC_LIST(X)                                                                               \
    X(SUPERVISOR, 0, "supervisor", "insid")                                                        \
    X(RAFT, 1, "raft", "insi-raft")                                                                \
    X(STORAGE, 2, "storage", "insi-storage")                                                       \
    X(CACHEQ, 3, "cacheq", "insi-cacheq")                                                          \
    X(EVENTS, 4, "events", "insi-events")                                                          \
    X(GATEWAY, 5, "gateway", "insi-gateway")

enum proc {
#define X(name, number, text, program) PROC_##name = (number),
    PROC_LIST(X)
#undef X
        PROC_COUNT
};

/* State workers are the processes that apply entries. */
#define PROC_FIRST_WORKER PROC_STORAGE
#define PROC_LAST_WORKER PROC_EVENTS
#define PROC_WORKER_COUNT 3
#define PROC_WORKER_SLOT(proc) ((unsigned)(proc) - PROC_FIRST_WORKER)
#define PROC_WORKER_BIT(proc) (1u << PROC_WORKER_SLOT(proc)) /* in a set of workers */

const char *proc_name(enum proc proc);    /* "storage" */
const char *proc_program(enum proc proc); /* "insi-storage" */

/* Links (ipc/link.h; the left side listens):
 *   raft     <- storage, cacheq, events, each gateway
 *   storage  <- cacheq, events, each gateway
 *   cacheq   <- events, each gateway
 *   events   <- each gateway
 * A socket is <runDir>/<listener>-<dialer><index of the dialer>.sock, for example
 * "raft-gateway0.sock". Returns E_TOO_LARGE if the path does not fit a socket address. out gets
 * "ipc://<path>". */
#define PROC_LINK_BYTES 128
int proc_link_url(char out[PROC_LINK_BYTES], const char *run_dir, enum proc listener,
                  enum proc dialer, unsigned dialer_index);

/* Descriptors that a worker inherits. */
enum proc_fd {
    PROC_FD_CONTROL = 3, /* SOCK_SEQPACKET to the supervisor */
    PROC_FD_CONFIG = 4,  /* sealed memfd: configuration, certificates and keys, already checked */
    PROC_FD_HTTP = 5,    /* gateway: bound and listening socket (httpBinding) */
    PROC_FD_BACKUP = 5,  /* raft with --restore: reads the backup */
    PROC_FD_REPORT = 5,  /* raft with --diagnose or --resolve: insid's standard output */
    PROC_FD_ADMIN = 6,   /* gateway 0: adminBinding, if set */
    PROC_FD_LOCK = 7,    /* keeps the node's folder locked while this worker runs; never used */
};

/* Exit status of a worker that a restart cannot help, for example because the log is corrupt. The
 * supervisor then stops the node and exits with status 1. It restarts a worker that ends in any
 * other way. */
#define PROC_EXIT_STOP_NODE 3
#define PROC_EXIT_RESTART_NODE 4 /* the supervisor stops all workers, and starts the node anew */
#define PROC_EXIT_MISUSED 2      /* wrong arguments */

/* Arguments of a worker: --node <id> --index <n> --config-name <path>. Raft also gets --found or
 * --found-anew if insid was started with it. A confined worker gets --landlock=<ABI> and --seccomp,
 * as far as the system offers them (base/confine/confine.h).
 *
 * For --restore and --found-anew, insid first runs raft alone with --prepare and waits for it to
 * exit (insid-supervisor/restore.h). It passes on that option, --replace-cluster or --if-new, and
 * --exit. It adds --read-only unless it has locked the node's folder. Status 0 lets insid continue.
 * --rescue works in the same way, with --before. If the source is an archive, insid adds
 * --archive <its own path>. Before a start without a log, the only other argument is --keep-maps.
 *
 * --diagnose and --resolve <choice> are passed on in the same way, and insid then ends
 * with raft's status (insid-supervisor/offline.h). */
#define PROC_FOUNDING_ARGUMENTS 11
#define PROC_DIAGNOSE_HELP "insid --diagnose shows the choices"
#define PROC_NOT_EMPTY /* message of both programs about a node's folder */                        \
    "is not empty: start the node without --restore, which never overwrites data. If the data is " \
    "lost or damaged, see 'All lost, with a backup' in the runbook"

/* Control messages: each is one byte in its own packet. Text follows the byte of FAILED. The
 * byte of STOP may be followed by the boot time at which the worker gets SIGKILL (8 bytes, ms). */
#define PROC_REASON_BYTES 1024
enum proc_control {
    PROC_CONTROL_READY = 'R',     /* worker -> supervisor: serving */
    PROC_CONTROL_FAILED = 'F',    /* worker -> supervisor: is about to fail, and why */
    PROC_CONTROL_HEARTBEAT = 'H', /* supervisor -> worker, answered with the same byte */
    PROC_CONTROL_STOP = 'S',      /* supervisor -> worker: finish your work and exit with 0 */
    PROC_CONTROL_RELOAD = 'L', /* supervisor -> worker, with a new sealed config memfd attached */
    /* supervisor -> raft, before a planned stop of the node: hand over leadership and do not stand
     * for election again. Raft answers once, with the same byte, when this node is not the leader
     * or cannot hand over. The supervisor waits for the answer for a limited time. State workers
     * get it too, and so know that their next stop is that of the whole node. */
    PROC_CONTROL_YIELD = 'Y',
    /* supervisor -> raft: begin a scrub. Raft answers with one of the next three. If it gets
     * another request meanwhile, one answer serves both. */
    PROC_CONTROL_SCRUB = 'C',
    PROC_CONTROL_SCRUB_CLEAN = 'c',
    PROC_CONTROL_SCRUB_REPAIRED = 'r',
    PROC_CONTROL_SCRUB_FAILED = 'f',
};

#endif
