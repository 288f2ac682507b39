/* members.h - the members of the group and their addresses, as config entries store them.
 *
 * The core knows only ids and who votes. Names and addresses are added here. A config entry
 * contains all of this:
 *
 *     [1, [[id, voter, name, raft address, http address], ...]]   ids ascending
 *     [2, [[the same five, run, index of min_log_end, its term], ...]]
 *
 * Version 2 is written only if a member has a record.
 */
#ifndef INSI_RAFT_MEMBERS_H
#define INSI_RAFT_MEMBERS_H

#include "base/buf.h"
#include "base/config/config.h"
#include "procs/raft/core/raft.h"
#include "procs/raft/wal/wal_entry_id.h"

#define MEMBERS_VERSION 1
#define MEMBERS_VERSION_RECORDS 2
#define MEMBER_ADDRESS_BYTES CONFIG_ADDRESS_BYTES
#define MEMBERS_BYTES (64u << 10)

struct member_record { /* which process the member is (members/records.h); zeros: none yet */
    uint64_t run;      /* the start id of that process */
    struct wal_entry_id min_log_end; /* a committed entry that the member has acknowledged */
};

struct member {
    uint64_t id;
    bool voter;
    char name[LIMIT_NODE_ID_BYTES]; /* the node's name in the configuration */
    char raft_address[MEMBER_ADDRESS_BYTES];
    char http_address[MEMBER_ADDRESS_BYTES];
    struct member_record record;
};

struct members {
    uint32_t count;
    struct member list[RAFT_MEMBERS_MAX];
};

/* As "host:port". E_TOO_LARGE. */
[[nodiscard]] int member_print_address(char out[MEMBER_ADDRESS_BYTES],
                                       const struct config_address *address);

/* A group of this node alone. E_TOO_LARGE: an address is too long. */
[[nodiscard]] int members_of_self(struct members *members, uint64_t id,
                                  const struct config_node *self);

[[nodiscard]] int members_encode(struct buf *out,
                                 const struct members *members); /* appends; E_TOO_LARGE */
[[nodiscard]] int members_decode(struct members *members,
                                 struct slice bytes); /* E_INVALID, E_VERSION */
void members_to_config(const struct members *members, struct raft_config *config);

/* Selects the members of the config. Names, addresses and records come from members. */
void members_select(struct members *out, const struct members *members,
                    const struct raft_config *config);

const struct member *members_named(const struct members *members, struct slice name); /* or NULL */
const struct member *members_find(const struct members *members, uint64_t id);        /* or NULL */

#endif
