/* copies.h - what operators do with disks and machines; a small world of its own.
 *
 * Every machine runs a whole node: the product's core, and its rules peer_claim.h, records.h,
 * abstention.h and rejoin_policy.h. Around them are models of the disk, the connections and
 * admission.c. There are no snapshots. Each file calls only those below it:
 *
 *   copies.c        the operator: draws episodes, and lets the cluster heal after each one
 *   copies_world.c  time, clients and random faults
 *   copies_links.c  connections and handshakes; requests to join
 *   copies_node.c   a raft process and its disk
 *   copies_judge.c  what must hold
 *
 * The judge knows no records and no addresses. It knows what was acknowledged, and where each disk
 * has come from.
 */
#ifndef INSI_TESTS_SIM_COPIES_H
#define INSI_TESTS_SIM_COPIES_H

#include "procs/raft/members/abstention.h"
#include "procs/raft/members/records.h"
#include "procs/raft/peers/peer_claim.h"
#include "tests/sim/sim.h"

#define COPIES_NAMES 5
#define COPIES_MACHINES 12 /* the number of a machine is its address */
#define COPIES_NOWHERE COPIES_MACHINES
#define COPIES_IMAGES 24
#define COPIES_ENTRIES 4096
#define COPIES_CONFIGS 512
#define COPIES_TERMS 512
#define COPIES_QUEUE 1024
#define COPIES_APPEND 64 /* entries of one APPEND */
#define COPIES_TICK_NS (100 * SIM_MS)
#define COPIES_TIMEOUT_NS NS_PER_S

/* ---- logs and disks ---- */

struct copies_members {
    struct raft_config config;
    struct copies_member {
        uint64_t id; /* 0: no member has this name */
        uint32_t address;
        struct member_record record;
    } named[COPIES_NAMES];
};

/* Entries never change, so a pointer to the last one is a whole log. */
struct copies_entry {
    struct wal_entry_id id;
    const struct copies_entry *previous;
    const struct copies_members *members; /* the newest up to here */
    bool is_config, is_command;
};

/* Where a disk has come from. */
enum copies_origin {
    COPIES_INTACT,    /* the member's own: it has all that the member has acknowledged */
    COPIES_RECENT,    /* put back by seconds, or with its memory, or with an accepted loss */
    COPIES_DISPLACED, /* the member was moved to a copy, and some nodes have missed that */
    COPIES_OUTDATED   /* any other copy */
};

struct copies_disk {
    uint32_t name;
    uint64_t raft_id, next_id; /* raft_id 0: the machine has no disk */
    uint64_t term, vote;
    const struct copies_entry *log, *committed;
    bool is_lost, accepts_loss;
    uint32_t file[COPIES_NAMES]; /* the addresses in cluster.yaml */
    enum copies_origin origin;
};

struct copies_image {
    struct copies_disk disk;
    uint32_t address;
    bool is_outdated; /* the cluster has since had the time to notice what it lacks */
};

/* ---- machines ---- */

struct copies_link { /* what a process knows about a name, as struct peer */
    struct peer_seat seat;
    struct peer_process holder;
    uint32_t announced, logged; /* addresses */
    bool has_followed;
    uint64_t in, out; /* the start ids at the other ends of the connections; 0: none */
    uint32_t dialed;  /* where out leads */
    uint32_t tries;
    uint64_t dial_ns, heard_ns, reached_ns, opened_ns;
};

struct copies_process {
    uint64_t start_id; /* 0: it does not run */
    uint64_t raft_id, started_ns, second_ns;
    struct copies_link links[COPIES_NAMES];
    struct peer_log reported;
    struct wal_entry_id start; /* reported.start, until an accepted loss ends */
    struct raft *core;         /* NULL while it rejoins */
    enum rejoin_state rejoin;

    const struct copies_entry *log; /* durable or not */
    uint64_t write;                 /* queued; 0: none */
    uint64_t term, vote, leader, commit, applied, deadline_ns;
    bool leads;
    bool is_committed;                   /* the newest config */
    const struct copies_members *seated; /* what the links have */
    struct records records;
    struct abstention abstention;
    struct wal_entry_id waiting_start; /* the start that RIVAL has reported */
};

struct copies_machine {
    struct copies_disk disk;
    struct copies_process process;
    bool has_power;
    uint64_t boot_ns; /* when its process starts; 0: not by itself */
    uint64_t lag_ns;  /* until then it gets heartbeats, but no entries */
};

struct copies_message {
    struct raft_message raft;
    const struct copies_entry *last; /* the last entry of an APPEND */
    struct copies_machine *from, *to;
    uint64_t start_id; /* start id of the sender */
};

struct copies_world {
    struct sim_world *sim;
    struct rng rng;
    uint64_t now_ns, age_ns, last_id;
    uint32_t names;
    bool has_writes;
    struct copies_machine machines[COPIES_MACHINES];
    uint32_t homes[COPIES_NAMES]; /* where the operator wants each member */
    uint64_t cut_ns[COPIES_MACHINES][COPIES_MACHINES];
    struct copies_image images[COPIES_IMAGES];
    uint32_t image_count, entry_count, config_count, queued;
    const struct copies_entry *acknowledged; /* the newest committed entry */
    uint64_t leaders[COPIES_TERMS];          /* start ids */
    /* A seed does not clear these. */
    struct copies_entry entries[COPIES_ENTRIES]; /* the first one is the empty log */
    struct copies_members configs[COPIES_CONFIGS];
    struct copies_message queue[COPIES_QUEUE];
};

#define COPIES_TRACE(world, format, ...)                                                           \
    sim_trace((world)->sim, "%lu ms: " format, (world)->now_ns / SIM_MS, ##__VA_ARGS__)

static inline uint32_t copies_address(const struct copies_world *world,
                                      const struct copies_machine *machine)
{
    return (uint32_t)(machine - world->machines);
}

static inline struct copies_machine *copies_home(struct copies_world *world, uint32_t name)
{
    return &world->machines[world->homes[name]];
}

static inline uint32_t copies_below(struct copies_world *world, uint32_t bound)
{
    return (uint32_t)rng_below(&world->rng, bound);
}

static inline bool copies_reaches(const struct copies_world *world,
                                  const struct copies_machine *from,
                                  const struct copies_machine *to)
{
    return from->has_power && to->has_power &&
           world->cut_ns[copies_address(world, from)][copies_address(world, to)] <= world->now_ns;
}

static inline const struct copies_entry *copies_entry_at(const struct copies_entry *log,
                                                         uint64_t index)
{
    while (log->id.index > index)
        log = log->previous;
    return log;
}

/* copies_world.c */
void copies_run(struct copies_world *world, uint64_t ms);
void copies_run_with_faults(struct copies_world *world, uint64_t ms);
/* Cuts all links of this address. */
void copies_cut(struct copies_world *world, uint32_t address, uint64_t until_ns);
struct copies_machine *copies_leader(struct copies_world *world); /* at a home; NULL: none */

/* copies_links.c */
void copies_links_tick(struct copies_world *world, struct copies_machine *machine);
void copies_links_ask(struct copies_world *world, struct copies_machine *machine); /* JOIN */

/* copies_node.c */
void copies_start(struct copies_world *world, struct copies_machine *machine);
void copies_stop(struct copies_world *world, struct copies_machine *machine, bool cuts_power);
void copies_restart(struct copies_world *world, struct copies_machine *machine);
void copies_wipe(struct copies_world *world, struct copies_machine *machine, uint32_t name);
void copies_forget_links(struct copies_world *world, struct copies_machine *machine);
void copies_step(struct copies_world *world, struct copies_machine *machine,
                 struct raft_event event);
void copies_change(struct copies_world *world, struct copies_machine *leader,
                   enum raft_change_kind kind, uint32_t name);
struct raft_peer_status copies_status(const struct copies_world *world,
                                      const struct copies_machine *leader, uint64_t id);
void copies_node_tick(struct copies_world *world, struct copies_machine *machine);
void copies_deliver(struct copies_world *world);

/* copies_judge.c: each fails the seed */
void copies_judge_update(struct copies_world *world, const struct copies_machine *machine,
                         const struct raft_update *update);
void copies_judge_message(struct copies_world *world, const struct copies_message *message);
void copies_judge_ruling(struct copies_world *world, const struct copies_machine *claimant,
                         enum peer_ruling ruling);
void copies_judge_new_id(struct copies_world *world, const struct copies_machine *machine);

#endif
