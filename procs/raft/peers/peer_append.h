/* peer_append.h - APPEND, the only message between nodes that carries entries with their payloads.
 *
 *     [APPEND, term, prev index, prev term, last term, commit, match, round, sent_ns, round floor,
 *      [[term, kind, payload], ...]]
 *
 * While the message is packed, entries are read from the log's cache or its segments.
 */
#ifndef INSI_RAFT_PEER_APPEND_H
#define INSI_RAFT_PEER_APPEND_H

#include "ipc/fields.h"
#include "procs/raft/core/raft.h"
#include "procs/raft/wal/members.h"
#include "procs/raft/wal/wal.h"

/* Maximum entries in one message; the core sends no more than 1024. */
#define PEER_APPEND_ENTRIES 4096

/* 0, or E_NOT_FOUND: the log does not hold these entries any more, the message is to be dropped
 * (core/raft.h: last_term). E_CORRUPT, E_IO: they cannot be read. After an error
 * the pack is to be given up. */
int peer_append_pack(struct pack *pack, const struct raft_message *message, struct wal *wal);

struct peer_append { /* zeroed before first use; its arrays are reused */
    struct raft_message message;
    struct raft_entry *entries; /* message.append.count of them */
    /* Kind and payload of the same entries, borrowed from the frame. */
    struct wal_entry *payloads;
    struct raft_config *configs; /* the configs of those entries that have one */
    uint32_t capacity, config_count, config_capacity;
    uint64_t last_stamp_ms; /* the newest stamp of the commands; 0: there are none */
};

/* Leaves only the core's checks undone. E_INVALID, E_TRUNCATED, E_TRAILING, E_TOO_LARGE. */
int peer_append_decode(struct peer_append *append, struct unpack *body);
void peer_append_fini(struct peer_append *append);

#endif
