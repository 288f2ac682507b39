/* sim.h - whole clusters of Raft cores in one process, deterministic.
 *
 * A world holds machines, the network between them, virtual time and an oracle that knows
 * everything. Everything happens by events in one queue, ordered by time; everything random comes
 * from the seed. A node is a machine with four kinds of processes on it, which die and stop
 * independently: the raft process (what procs/raft is around the core: it carries out updates on a
 * simulated disk), three state workers, gateways, and the board that outlives them. After every
 * step the oracle checks the rules (oracle.h).
 *
 * The same nodes serve scripted scenarios (script.h): there nothing happens by itself; messages,
 * writes and applying wait until the script lets them go.
 */
#ifndef INSI_TESTS_SIM_H
#define INSI_TESTS_SIM_H

#include <setjmp.h>
#include <stdint.h>
#include <stdio.h>

#include "base/rng.h"
#include "procs/raft/clock/node_clock.h"
#include "procs/raft/core/raft.h"
#include "procs/raft/rejoin/rejoin_policy.h"
#include "tests/sim/marks.h"

#define SIM_NODES_MAX 12 /* members at the start and those that join later */
#define SIM_WORKERS 3    /* state workers of a node; command c belongs to worker c % 3 */
#define SIM_KEYS 4       /* registers of a worker; command c writes key c / 3 % 4 */
#define SIM_PROMISES 4
#define SIM_OPS_MAX 1024  /* what clients ask in one seed */
#define SIM_OPEN_MAX 48   /* ... at one node, unanswered */
#define SIM_BATCH_MAX 8   /* commands in one proposal */
#define SIM_FILLERS_MAX 3 /* fillers before one command */
#define SIM_APPEND_MAX 64 /* entries of one APPEND */
#define SIM_WINDOW_MIN 16 /* entries in flight to a peer; with fewer, it cannot keep up */
#define SIM_ENTRY_BYTES 100
#define SIM_MS 1000000ul
#define SIM_NEVER UINT64_MAX

/* ---- logs, disks, machines ---- */

struct sim_entry {
    uint64_t term, command; /* command 0: none */
    uint32_t bytes;
    const struct raft_config *config; /* owned by the world */
    uint64_t stamp_ms;                /* cluster time, of a command */
    bool is_filler;
};

struct sim_log { /* entries base + 1 ... */
    struct sim_entry *entries;
    uint64_t base, count, capacity;
};

struct sim_machine { /* a worker's state; a function of the entries alone */
    uint64_t applied, hash;
    uint64_t stamp_ms; /* the newest that was applied */
    struct {
        uint32_t command, index; /* the write that set it */
    } keys[SIM_KEYS];
    uint32_t done[SIM_OPS_MAX]; /* per command, the index at which it took effect; 0: it did not.
                                   A command proposed twice takes effect once (I5) */
};

struct sim_snapshot {
    uint64_t index, term, config_index;
    const struct raft_config *config;
    struct sim_machine machines[SIM_WORKERS];
};

struct sim_clock_file { /* log/clock (procs/raft/clock/clock_memory.h) */
    uint64_t boot;      /* 0: nothing is known */
    int64_t boot_offset_ms, wall_offset_ms;
};

struct sim_write {   /* queued, perhaps not on the disk yet */
    uint64_t number; /* 0: an install */
    bool hard_state;
    uint64_t term, vote;
    uint64_t first, count; /* entries first ... override what is there */
    struct sim_entry *entries;
    struct sim_snapshot *snapshot; /* install: put in place, then the log restarts after it */
};

struct sim_disk {
    uint64_t term, vote;
    struct sim_log log;
    struct sim_snapshot newest, floor; /* two are kept; the log begins after the older one */
    struct sim_write *queue;
    uint32_t queued, capacity;
    uint32_t syncing; /* how many queued writes are in the running sync */
    uint64_t stalled_until;
    uint64_t full_until; /* until then, only entries_left more entries fit */
    uint32_t entries_left;
    struct sim_clock_file clock;
};

/* ---- nodes ---- */

struct sim_worker {
    struct sim_machine machine; /* the map: it outlives the worker, as LMDB's pages do */
    bool running, busy;
    uint64_t stalled_until;
};

struct sim_board { /* shm/pages/board.h: it outlives every process but not the machine */
    uint64_t epoch, term, lease_end_ns, announced;
    bool leads;
    bool has_time;
    int64_t time_offset_ms;
    uint64_t shown[SIM_WORKERS]; /* the highest that each worker ever showed: never lowered */
};

struct sim_promise { /* a node's promise to a leader; it outlives the process */
    uint64_t to, term, floor;
    uint64_t sent_ns;     /* when the newest APPEND was sent, by the leader's clock */
    uint64_t until_world; /* no vote for others before */
    uint64_t until_local; /* ... by its own clock */
};

struct sim_time { /* what the raft process knows of cluster time */
    struct node_clock clock;
    uint64_t ask_ns; /* the pause until it asks again */
    uint64_t timer;  /* number of the running timer */
};

struct sim_making {                /* a snapshot whose parts are being collected */
    struct sim_snapshot *snapshot; /* NULL: none */
    bool have[SIM_WORKERS];
    bool writing;
};

struct sim_rejoin { /* a node that runs no core, because its log is damaged or unreadable */
    enum rejoin_state state;
    uint64_t begin_ns;
    uint64_t unreadable_until; /* 0: reads do not fail */
};

struct sim_node {
    uint64_t id;
    bool exists;      /* it was started once */
    bool up;          /* the machine runs */
    bool never_whole; /* its first worker does not come back */
    bool gone; /* the node is gone for good: its disk is lost, and its id is not used again */
    bool is_silenced;     /* ... and its messages in flight are lost too */
    uint64_t saved_index; /* what its saved maps have applied, if its log has lost that; else 0 */
    uint64_t started_ns;  /* the raft process, this time */
    uint64_t boot, incarnation;        /* how often machine and raft process were started */
    uint64_t paused_until;             /* the whole machine's processes */
    uint64_t raft_paused_until;        /* the raft process alone */
    uint64_t clock_offset, clock_rate; /* its boot clock: world time times rate / 2^20 + offset */
    int64_t wall_ahead_ms;             /* the error of its wall clock */
    const struct raft_config *genesis;

    struct raft *raft; /* NULL: the process does not run */
    bool stopping;
    uint64_t deadline_ns, timer_ns; /* the core's deadline; the running timer's (0: none) */
    uint64_t timer;                 /* number of that timer */
    struct sim_disk disk;
    struct sim_log log; /* what the core has, durable or not */
    struct sim_time time;
    bool installing;
    bool report_pending;
    bool reported_ok; /* the last report to the core about the workers */
    struct sim_making making;
    struct sim_rejoin rejoin;
    /* During a step: the event's data. */
    const struct sim_message *receiving;
    const uint32_t *proposing; /* 0: a filler */
    const struct sim_snapshot *arriving;
    /* From the last update. */
    enum raft_role role;
    uint64_t term, leader, commit;
    const struct raft_config *config; /* also when down: that of its disk */
    uint64_t config_index;
    bool config_committed;
    bool may_stop;
    bool asked_transfer;   /* an operator or a planned stop has asked for a transfer */
    bool removed;          /* the node was removed once; ids are not used again */
    uint64_t term_high;    /* the highest that it has sent, in any incarnation */
    uint64_t applied_high; /* reported to raft in this incarnation */

    /* Its promises to the last few leaders, the newest first. */
    struct sim_promise promises[SIM_PROMISES];
    struct {
        uint64_t term, round;
    } timeout_now; /* the newest TIMEOUT_NOW that it sent */

    struct sim_worker workers[SIM_WORKERS];
    struct sim_board board;
    uint32_t open[SIM_OPEN_MAX]; /* ops of this node's gateways */
    uint32_t open_count;
    uint64_t retry_ns, retry_gap_ns; /* when open writes are proposed again at the latest */
};

/* ---- the network ---- */

struct sim_message {
    struct raft_message raft;
    struct sim_entry *entries; /* the entries of an APPEND */
    struct sim_message *next;  /* the next message on the wire */
};

struct sim_batch { /* commands on their way to a leader */
    uint32_t count, commands[SIM_BATCH_MAX];
    uint64_t term; /* the term that they were forwarded for; 0: not forwarded */
};

/* ---- events ---- */

enum sim_event_kind {
    /* For a raft process. They wait while it is stopped; those with an incarnation die with it. */
    SIM_MESSAGE,          /* pointer: sim_message */
    SIM_SYNCED,           /* the sync that runs has ended */
    SIM_TIMER,            /* a: its number */
    SIM_REPORT,           /* what the workers have applied */
    SIM_PROPOSE,          /* pointer: sim_batch */
    SIM_QUESTION,         /* a: read id */
    SIM_PEER,             /* a: peer's id, b: up */
    SIM_STOP,             /* a planned stop */
    SIM_SNAPSHOT_WRITTEN, /* pointer: sim_snapshot */
    SIM_SNAPSHOT_SENT,    /* a: peer, b: index, c: ok */
    SIM_SNAPSHOT_ARRIVED, /* pointer: sim_snapshot, a: leader, b: its term */
    SIM_CLOCK,            /* a: number of the timer for cluster time */
    SIM_CLOCK_ASK,        /* a: node that asks, b: its boot time, c: its incarnation */
    SIM_CLOCK_ANSWER,     /* pointer: clock_answer */
    /* For a machine's other processes. They die with it. */
    SIM_WORKER,       /* a: number; it has time to apply */
    SIM_WORKER_START, /* a: number, b: its map is lost */
    SIM_RAFT_START,
    SIM_READ,  /* a: op, b: its try */
    SIM_RETRY, /* open writes once more */
    /* For the world. */
    SIM_MACHINE_START,
    SIM_REJOIN, /* a node takes the next step of its rejoin */
    SIM_CLIENT,
    SIM_NEMESIS, /* a: the fault's number plus 1; 0: any */
    SIM_HEAL,    /* a, b: the link; node: unused */
    SIM_CALM
};

struct sim_event {
    uint64_t time, order;
    enum sim_event_kind kind;
    uint32_t node;    /* number in world->nodes */
    uint64_t only_in; /* incarnation or boot, by kind; 0: any */
    uint64_t a, b, c; /* their meaning depends on the kind */
    void *pointer;    /* owned */
};

/* ---- what a seed decides ---- */

#define SIM_FAULT_LIST(X)                                                                          \
    X(kill_raft)                                                                                   \
    X(kill_machine)                                                                                \
    X(kill_all)                                                                                    \
    X(pause_raft)                                                                                  \
    X(pause_machine)                                                                               \
    X(freeze_machine)                                                                              \
    X(isolate)                                                                                     \
    X(split)                                                                                       \
    X(cut_link)                                                                                    \
    X(cut_one_way)                                                                                 \
    X(deafen)                                                                                      \
    X(clog)                                                                                        \
    X(reset_link)                                                                                  \
    X(stall_disk)                                                                                  \
    X(fill_disk)                                                                                   \
    X(set_clock)                                                                                   \
    X(stall_worker)                                                                                \
    X(kill_worker)                                                                                 \
    X(rebuild_worker)                                                                              \
    X(kill_gateway)                                                                                \
    X(stray_snapshot)                                                                              \
    X(flood)                                                                                       \
    X(transfer)                                                                                    \
    X(stop)                                                                                        \
    X(add)                                                                                         \
    X(remove)                                                                                      \
    X(promote)                                                                                     \
    X(renew)                                                                                       \
    X(wipe)                                                                                        \
    X(damage_log)

enum sim_fault {
#define X(name) SIM_FAULT_##name,
    SIM_FAULT_LIST(X)
#undef X
        SIM_FAULTS
};

struct sim_profile {
    uint32_t voters, spares;
    uint64_t election_ns, heartbeat_ns;
    enum raft_reads reads;
    uint32_t loss_permille, duplicate_permille;
    uint64_t delay_ns, delay_tail_ns;
    uint64_t entry_way_ns; /* how long each entry keeps a link busy */
    uint32_t tail_permille;
    bool reorder;
    uint64_t fsync_ns;
    uint32_t fsync_slow_permille; /* takes up to two election timeouts */
    uint64_t apply_ns;
    /* Chance of a pause between the steps of a read, of up to two election timeouts. */
    uint32_t gateway_pause_permille;
    uint32_t clock_spread; /* spread of clock rates, in 1/2^20; the margin allows at most 5 % */
    uint64_t client_gap_ns, nemesis_gap_ns;
    uint64_t snapshot_gap; /* entries; 0: none */
    uint32_t append_entries, append_bytes, window_messages, window_bytes;
    uint64_t uncommitted_bytes;
    bool manual_promotion;
    uint32_t weights[SIM_FAULTS], weight_sum;
    uint32_t chase_permille;   /* another fault right after a change, transfer or snapshot */
    uint32_t learner_permille; /* the leader fails at the worst moments of a join (learners.c) */
    uint64_t chaos_ns;
    bool leave_some_broken; /* some nodes stay broken when faults are over for the others */
};

/* ---- what clients ask ---- */

enum sim_op_state {
    SIM_OP_WRITE,
    SIM_OP_CHECK, /* a read: checks the lease */
    SIM_OP_LOAD,  /* ... has seen one: reads the map */
    SIM_OP_AGAIN, /* ... has read: checks the lease again */
    SIM_OP_ASK,   /* ... without a lease: waits for a read index */
    SIM_OP_WAIT,  /* ... has one: waits until the worker has applied it */
    SIM_OP_DONE,
    SIM_OP_UNKNOWN /* its gateway died */
};

struct sim_op {
    enum sim_op_state state;
    uint32_t node, worker, key;
    uint64_t floor;       /* what this key had for sure when the client asked */
    uint64_t try;         /* number of a read's current try */
    uint64_t asked_high;  /* the highest acknowledged index when this try asked for a read index */
    uint64_t asked_ns;    /* ... by this node's clock, when its raft process got it */
    uint64_t epoch, term; /* as CHECK saw them */
    uint64_t index;       /* LOAD, WAIT: what the map must show */
    uint32_t found_command, found_at; /* as LOAD saw them */
};

/* ---- the world ---- */

struct sim_oracle;

struct sim_hanging { /* the operator of hanging.c */
    enum { SIM_HANGING_WAITS, SIM_HANGING_ASKS, SIM_HANGING_RECOVERS } stage;
    uint64_t id; /* the member to remove; RAFT_NONE: none */
    bool is_off; /* its machine is off, and a new node wants to replace it */
    bool must_succeed;
    uint64_t term, asked_ns; /* the open request, by the clock of that term's leader */
    uint64_t until_ns;
};

struct sim_world {
    uint64_t seed;
    struct sim_profile profile;
    struct rng rng;
    struct rng filler_rng; /* apart, so that a seed without fillers draws nothing for them */
    bool has_fillers;
    uint64_t now_ns, order;
    struct sim_event *heap;
    uint32_t heap_count, heap_capacity;
    struct sim_node nodes[SIM_NODES_MAX];
    uint32_t node_count;
    uint64_t cut_until[SIM_NODES_MAX][SIM_NODES_MAX]; /* from, to */
    uint64_t clog_until[SIM_NODES_MAX][SIM_NODES_MAX];
    uint64_t link_free_ns[SIM_NODES_MAX][SIM_NODES_MAX];
    uint64_t link_busy_ns[SIM_NODES_MAX][SIM_NODES_MAX];
    bool clock_set_back;      /* a wall clock was set back, and cluster time may follow it */
    bool clock_unchecked;     /* a sole voter has rebooted with a wrong one, which then decides */
    bool calm;                /* faults are over: liveness is required ... */
    bool core[SIM_NODES_MAX]; /* ... of these nodes */
    uint64_t calm_ns, leader_ns, busy_ns;
    uint64_t catch_up_ns;   /* how long the core's shortest log needs once the faults end */
    bool full_node_has_led; /* a node whose disk stays full has led since calm_ns */
    uint64_t changed_ns;    /* when a leader last put a config into its log */
    struct sim_hanging hanging;
    struct sim_op ops[SIM_OPS_MAX]; /* [0] is not used; a write's number is its command */
    uint32_t op_count;
    struct sim_oracle *oracle;
    struct sim_marks *marks;
    uint64_t steps, hash;
    struct raft_config **configs; /* owned; entries point to them */
    uint32_t config_count, config_capacity;
    FILE *trace;   /* NULL: none */
    bool scripted; /* nothing happens by itself: sends, syncs, timers wait for the script */
    struct sim_message *wire; /* scripted: what is under way, in order */
    struct sim_message *held; /* ... but kept back for now */
    jmp_buf *failed;
    char failure[1024];
};

#define SIM_MARK(world, name) ((world)->marks->count[MARK_##name]++)

/* world.c */
void sim_world_init(struct sim_world *world, uint64_t seed, struct sim_marks *marks);
void sim_world_fini(struct sim_world *world);
void sim_push(struct sim_world *world, struct sim_event event);
void sim_run(struct sim_world *world);
[[noreturn]] void sim_fail(struct sim_world *world, const char *rule, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
const struct raft_config *sim_keep_config(struct sim_world *world,
                                          const struct raft_config *config);
bool sim_config_is_voter(const struct raft_config *config, uint64_t id);
uint32_t sim_config_voters(const struct raft_config *config);
bool sim_chance(struct sim_world *world, uint32_t permille);
uint64_t sim_below(struct sim_world *world, uint64_t bound);           /* 0 for a bound of 0 */
void sim_mix(struct sim_world *world, uint64_t value);                 /* into the world's hash */
struct sim_node *sim_node_by_id(struct sim_world *world, uint64_t id); /* NULL */
uint32_t sim_node_number(const struct sim_world *world, const struct sim_node *node);

/* profile.c: what a seed decides */
void sim_profile_draw(struct sim_world *world);
void sim_profile_print(const struct sim_world *world, FILE *out);

/* clock.c: a node's boot clock */
uint64_t sim_node_clock(const struct sim_world *world, const struct sim_node *node);
uint64_t sim_node_world_time(const struct sim_world *world, const struct sim_node *node,
                             uint64_t local); /* the first moment at which the clock shows it */

void sim_node_set_clock(const struct sim_world *world, struct sim_node *node, uint64_t local);
void sim_node_freeze_clock(const struct sim_world *world, struct sim_node *node, uint64_t until);

/* time.c: cluster time */
void sim_time_start(struct sim_world *world, struct sim_node *node);
void sim_time_note(struct sim_world *world, struct sim_node *node, uint64_t stamp_ms);
void sim_time_on_leader(struct sim_world *world, struct sim_node *node);
void sim_time_fire(struct sim_world *world, struct sim_node *node);
void sim_time_answer(struct sim_world *world, const struct sim_node *node,
                     const struct sim_event *ask);
void sim_time_hear(struct sim_world *world, struct sim_node *node,
                   const struct clock_answer *answer);
uint64_t sim_time_stamp(struct sim_world *world, struct sim_node *node); /* 0 in a script */
void sim_time_set_wall(struct sim_world *world, struct sim_node *node);

/* node.c: the raft process around its core */
void sim_node_init(struct sim_world *world, uint64_t id, const struct raft_config *genesis);
void sim_node_fini(struct sim_node *node);
void sim_node_start_machine(struct sim_world *world, struct sim_node *node);
void sim_node_start_raft(struct sim_world *world, struct sim_node *node);
void sim_node_kill_raft(struct sim_world *world, struct sim_node *node);
void sim_node_kill_machine(struct sim_world *world, struct sim_node *node);
bool sim_node_leads(const struct sim_node *node);
void sim_node_step(struct sim_world *world, struct sim_node *node, struct raft_event *event,
                   struct raft_update *update);
void sim_node_happen(struct sim_world *world, struct sim_node *node, enum raft_event_kind kind);
void sim_node_receive(struct sim_world *world, struct sim_node *node, struct sim_message *message);
void sim_node_time(struct sim_world *world, struct sim_node *node);
void sim_node_synced(struct sim_world *world, struct sim_node *node, uint32_t writes);

/* carry.c: an update's duties */
void sim_carry_out(struct sim_world *world, struct sim_node *node,
                   const struct raft_update *update);
void sim_carry_sync(struct sim_world *world, struct sim_node *node);

/* disk.c */
void sim_log_append(struct sim_log *log, uint64_t index, const struct sim_entry *entry);
void sim_log_cut_front(struct sim_log *log, uint64_t base);
void sim_log_reset(struct sim_log *log, uint64_t base);
const struct sim_entry *sim_log_at(const struct sim_log *log, uint64_t index); /* NULL */
uint64_t sim_log_last(const struct sim_log *log);
struct sim_write *sim_disk_queue(struct sim_disk *disk, uint64_t number);
uint64_t sim_disk_finish(struct sim_disk *disk, uint32_t count, bool *installed);
void sim_disk_keep(struct sim_disk *disk, uint32_t count, uint64_t parts);
void sim_disk_lose(struct sim_world *world, struct sim_disk *disk);
void sim_disk_recover(struct sim_world *world, struct sim_disk *disk);
const struct raft_config *sim_disk_config(const struct sim_disk *disk, uint64_t *config_index);
void sim_disk_fini(struct sim_disk *disk);

/* worker.c: state workers */
void sim_worker_wake(struct sim_world *world, struct sim_node *node);
void sim_worker_apply(struct sim_world *world, struct sim_node *node, uint32_t number,
                      uint64_t up_to);
void sim_worker_report_soon(struct sim_world *world, struct sim_node *node);
void sim_worker_report(struct sim_world *world, struct sim_node *node);
void sim_worker_load(struct sim_world *world, struct sim_node *node, uint32_t number);
void sim_worker_kill(struct sim_world *world, struct sim_node *node, uint32_t number);
void sim_worker_start(struct sim_world *world, struct sim_node *node, uint32_t number, bool lost);
/* The index that all workers have applied. */
uint64_t sim_worker_applied(const struct sim_node *node);

/* snapshot.c */
void sim_snapshot_begin(struct sim_world *world, struct sim_node *node);
uint64_t sim_snapshot_stop_at(const struct sim_node *node, uint32_t worker);
void sim_snapshot_collect(struct sim_world *world, struct sim_node *node, uint32_t worker);
void sim_snapshot_abandon(struct sim_node *node);
void sim_snapshot_written(struct sim_world *world, struct sim_node *node,
                          const struct sim_snapshot *snapshot);
void sim_snapshot_send(struct sim_world *world, struct sim_node *node, uint64_t peer);
void sim_snapshot_stray(struct sim_world *world, const struct sim_node *from);
void sim_snapshot_arrive(struct sim_world *world, struct sim_node *node, uint64_t from,
                         uint64_t leader_term, const struct sim_snapshot *snapshot);

/* net.c */
void sim_net_send(struct sim_world *world, struct sim_node *from,
                  const struct raft_message *message);
void sim_net_forward(struct sim_world *world, const struct sim_node *from, struct sim_node *to,
                     const struct sim_batch *batch);
struct sim_message *sim_message_copy(const struct sim_message *message);
void sim_message_free(struct sim_message *message);
uint64_t sim_net_delay(struct sim_world *world);
uint64_t sim_net_arrival(struct sim_world *world, uint32_t from, uint32_t to, uint32_t entries);
bool sim_net_is_cut(const struct sim_world *world, uint32_t from, uint32_t to);

/* gateway.c: reads and writes, as the gateways and replicas treat them */
void sim_gateway_write(struct sim_world *world, struct sim_node *node);
void sim_gateway_read(struct sim_world *world, struct sim_node *node);
void sim_gateway_propose_open(struct sim_world *world, struct sim_node *node);
void sim_gateway_take(struct sim_world *world, struct sim_node *node,
                      const struct sim_batch *batch);
void sim_gateway_read_on(struct sim_world *world, struct sim_node *node, uint32_t number,
                         uint64_t try);
void sim_gateway_question(struct sim_world *world, struct sim_node *node, uint64_t read_id);
void sim_gateway_answer(struct sim_world *world, struct sim_node *node,
                        const struct raft_read *read);
void sim_gateway_write_done(struct sim_world *world, struct sim_node *node, uint32_t command,
                            uint64_t index);
void sim_gateway_results(struct sim_world *world, struct sim_node *node, uint32_t worker);
void sim_gateway_applied(struct sim_world *world, struct sim_node *node, uint32_t worker);
void sim_gateway_kill(struct sim_world *world, struct sim_node *node);

/* nemesis.c, links.c, members.c, calm.c: faults, and what happens when they are over */
void sim_nemesis_act(struct sim_world *world, uint64_t chosen);
void sim_nemesis_chase(struct sim_world *world);
struct sim_node *sim_nemesis_pick(struct sim_world *world); /* a machine that is up, or NULL */
void sim_links_break(struct sim_world *world, enum sim_fault fault, uint64_t until);
void sim_links_isolate(struct sim_world *world, uint32_t victim, bool deaf, bool mute,
                       uint64_t until);
void sim_members_act(struct sim_world *world, enum sim_fault fault);
struct sim_node *sim_members_leader(struct sim_world *world); /* one that runs, or NULL */
/* Returns whether the leader has taken it. */
bool sim_members_change(struct sim_world *world, struct sim_node *leader,
                        enum raft_change_kind kind, uint64_t id, uint64_t asked_ns);
bool sim_members_can_spare(struct sim_world *world, struct sim_node *leader, uint64_t id);
enum peer_verdict sim_members_replace(struct sim_world *world, struct sim_node *leader,
                                      uint64_t id);
/* Whether the nodes that are not gone have every majority without this one. */
bool sim_members_can_lose(struct sim_world *world, const struct sim_node *node);
bool sim_members_add_new(struct sim_world *world, struct sim_node *leader);
/* True: the core can do without this node, which is then taken out of it. */
bool sim_calm_can_spare(struct sim_world *world, uint32_t number);
/* Whether any node's config has this id as a learner. */
bool sim_calm_is_learner(const struct sim_world *world, uint64_t id);
void sim_calm_begin(struct sim_world *world);
void sim_calm_again(struct sim_world *world); /* the core must recover once more, from now on */
struct sim_node *sim_calm_leader(struct sim_world *world); /* the core's newest one, or NULL */
bool sim_calm_done(struct sim_world *world); /* all is well; fails the seed when it is too late */

/* learners.c: a leader fails while a node joins */
/* The leader has appended this config, and has not sent it yet. */
void sim_learners_on_config(struct sim_world *world, const struct sim_node *leader,
                            const struct raft_config *config);
/* The node has taken entries from this one. Call it between steps. */
void sim_learners_on_entries(struct sim_world *world, const struct sim_node *node,
                             struct sim_node *leader);

/* hanging.c: call this at each heartbeat once the faults are over. True: the seed has passed. */
bool sim_hanging_done(struct sim_world *world);

/* rejoin.c: the product's rejoin_policy.h, on a node that counts as gone meanwhile */
void sim_rejoin_begin(struct sim_world *world, struct sim_node *node, uint64_t unreadable_until);
void sim_rejoin_step(struct sim_world *world, struct sim_node *node);

/* copies.h: what operators do with disks and machines; a small world with the same seed */
void sim_copies_run(struct sim_world *sim);

/* distance.c: a distant learner under load; a small world of its own, with the same seed */
void sim_distance_run(struct sim_world *sim);

/* founding.c: who founds a cluster; a small world of its own, with the same seed */
void sim_founding_run(struct sim_world *world);

/* trace.c: events and updates as text, one line each */
void sim_trace(struct sim_world *world, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
void sim_trace_message(struct sim_world *world, const char *verb,
                       const struct raft_message *message);
void sim_trace_update(struct sim_world *world, const struct sim_node *node,
                      const struct raft_update *update);
const char *sim_role_name(enum raft_role role);
void sim_dump(struct sim_world *world, FILE *out); /* the state of everything */

#endif
