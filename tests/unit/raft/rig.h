/* rig.h - a real insi-raft, and everything around it played by the test over real sockets: its
 * supervisor, a gateway and the three state workers. One rig per test process. */
#ifndef INSI_TESTS_UNIT_RAFT_RIG_H
#define INSI_TESTS_UNIT_RAFT_RIG_H

#include <criterion/criterion.h>
#include <sys/types.h>

#include "base/clock.h"
#include "base/config/config.h"
#include "base/config/node_paths.h"
#include "base/hash.h"
#include "ipc/gateway_raft.h"
#include "ipc/raft_worker.h"
#include "shm/pages/board.h"
#include "tests/unit/lib/pace.h"

#define RIG_SESSION 4711
/* A cluster begins with these entries: its members, and the raise to this release's level */
#define RIG_BEGINNING 2
/* For tests that are not about elections: no pause and no slow disk ends a leadership. */
#define RIG_PATIENT "raft: {electionTimeout: 60s, heartbeat: 20ms}\n"

struct rig_applied { /* what a worker's state is made of */
    uint64_t index, session, sequence, stamp_ms;
    uint32_t crc; /* the command's checksum */
    uint32_t bytes;
};

struct rig_worker {
    enum proc proc;
    struct link *link;
    bool is_silent;  /* does not ask to resume by itself */
    bool is_flowing; /* since RESUME_OK: what comes before belongs to an earlier stream */
    bool holds;      /* receives entries, but does not report them as applied */
    bool wants_zero; /* resumes with a lineage of zeros whatever it has */
    uint8_t lineage[RAFT_LINEAGE_BYTES];
    struct rig_applied *applied;     /* by index, ascending */
    size_t count, pending, capacity; /* pending: after count, before the next APPLY_END */
    uint64_t applied_index;
    unsigned resumed, rebuilt, roles, ends;
    bool is_leader, is_awaited; /* from the last ROLE */
    size_t held_bytes;          /* the size of commands that came while it holds */
    uint32_t level; /* the level that the log has raised it to; such entries are not in applied */

    /* Snapshots: a file holds the applied entries and index. */
    bool keeps_parts; /* is asked for a part, and does not answer */
    int part_error;   /* answers with this instead */
    int load_error;   /* answers SNAPSHOT_LOAD with this error */
    bool keeps_loads; /* delays each SNAPSHOT_LOAD until rig_load */
    unsigned asked, loaded, dropped;
    uint64_t asked_index; /* the index of the last SNAPSHOT_MAKE */
    uint64_t load_index;  /* the index of the last SNAPSHOT_LOAD, whatever came of it */
    char asked_path[RAFT_PATH_BYTES];
    struct { /* what load_index names */
        char path[RAFT_PATH_BYTES];
        uint8_t sum[SHA256_BYTES];
        uint64_t bytes, state_hash;
    } load;
};

struct rig_gateway {
    struct link *link;
    unsigned ups, leaders;
    bool leader_is_known;
    uint64_t term;
    unsigned refused;
    uint64_t refused_session, refused_sequence, refused_error; /* the last one */
    unsigned answered, unanswered;                             /* read indexes, errors */
    uint64_t answer_index;                                     /* the last one */
    unsigned shown, changed;           /* answers to CLUSTER_ASK and CHANGE */
    struct msg_cluster_answer cluster; /* among its slices, only the leader's name stays valid */
    char cluster_leader[LIMIT_NODE_ID_BYTES];
    uint64_t backup_index; /* the index in the last answer to a BACKUP_ASK */
    uint64_t change_error;
    char change_detail[MSG_CHANGE_DETAIL_BYTES + 1];
};

struct rig {
    char dir[64];
    char *config_text;
    struct config config;
    struct node_paths paths;
    struct board *board;
    int control_fd; /* -1: not running */
    pid_t pid;
    bool is_ready, has_yielded;
    bool founds;               /* insi-raft is started with --found */
    bool founds_anew;          /* insi-raft is started with --found-anew */
    unsigned port, other_port; /* raftBinding of node0, and of node1 if there is one */
    struct rig_gateway gateway;
    struct rig_worker workers[PROC_WORKER_COUNT];
    uint8_t lineage[RAFT_LINEAGE_BYTES]; /* as last sent to any worker */
    uint64_t sequence;                   /* the last proposal's number */
};

extern struct rig rig;

/* A folder, a configuration (extra: more lines for cluster.yaml, may be NULL), a board, and the
 * ends of the links. The node is alone unless extra names "node1". */
void rig_init(const char *extra);
void rig_fini(void); /* kills what runs */

void rig_start(void);            /* insi-raft; returns when it is ready */
void rig_launch(void);           /* the same, without waiting */
void rig_kill(void);             /* SIGKILL */
void rig_yield(void);            /* the supervisor's YIELD */
int rig_stop(int signal_number); /* SIGTERM, or 0: the supervisor's STOP; the exit status */
int rig_wait_exit(void);
void rig_renew_board(void);         /* as at the start of a node; nothing may run */
struct board_lease rig_lease(void); /* on the board */

/* One turn of all ends. */
void rig_turn(int timeout_ms);

/* Takes turns until the condition holds; fails the test after 30 seconds. */
#define RIG_WAIT(condition)                                                                        \
    do {                                                                                           \
        const uint64_t begin_ms_ = clock_boot_ms();                                                \
        while (!(condition)) {                                                                     \
            cr_assert_lt(clock_boot_ms(), begin_ms_ + 30000, "waited in vain: %s", #condition);    \
            rig_turn(pace_ms(begin_ms_));                                                          \
        }                                                                                          \
    } while (0)

struct rig_worker *rig_worker_of(enum proc proc);
void rig_open_worker(enum proc proc); /* with the state it has */
void rig_open_workers(void);
void rig_close_worker(enum proc proc);
void rig_forget_worker(enum proc proc, uint64_t above); /* its state ends at this index */
void rig_open_gateway(void);
/* insi-raft, all workers and the gateway; returns when this node leads and all have applied. */
void rig_start_all(void);

/* Proposes one command for a worker under the next sequence. The command is text of this many bytes
 * that names the sequence. */
uint64_t rig_propose(enum proc worker, size_t bytes);
uint64_t rig_propose_delete(void);            /* proposes a real command that frees space */
uint64_t rig_propose_large(enum proc worker); /* the last entry of a large command */
void rig_propose_bytes(struct slice entry);
/* Proposes count small commands, a third of them for events, the others for storage; returns when
 * they are applied. The log is to hold nothing else but its beginning. */
void rig_fill(unsigned count);
void rig_ask(uint64_t id);
void rig_ask_cluster(uint64_t id);
void rig_ask_backup(uint64_t id, uint64_t index);
void rig_change(enum msg_change_kind kind, const char *name, const char *address);
/* The worker has applied the sequence. */
bool rig_has(enum proc proc, uint64_t sequence);
const struct rig_applied *rig_find(enum proc proc, uint64_t sequence);
uint64_t rig_applied_index(enum proc proc);

/* rig_snapshot.c: what a worker does about SNAPSHOT_MAKE, _DROP and _LOAD */
void rig_on_make(struct rig_worker *worker, struct unpack *body);
void rig_on_drop(struct rig_worker *worker, struct unpack *body);
void rig_on_load(struct rig_worker *worker, struct unpack *body);
void rig_resume(struct rig_worker *worker);
/* The answer that keeps_parts held back. */
void rig_make_part(struct rig_worker *worker);
/* The loading that keeps_loads held back. */
void rig_load(struct rig_worker *worker);
uint64_t rig_state_hash(const struct rig_worker *worker);

unsigned rig_logged(const char *text); /* lines of insi-raft that hold it */

#endif
