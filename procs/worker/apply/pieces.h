/* pieces.h - large commands, which travel through the log in pieces.
 *
 * A command of 60 MB in one entry would delay every later entry for as long as disks and network
 * need for 60 MB. So its gateway proposes pieces of COMMAND_PIECE_BYTES (PIECE_PUT), and entries of
 * others can stand between them. Then one short entry applies the command that they make
 * (PIECE_RUN). Until then the pieces are a part of the replicated state, and are kept in the map:
 *
 *   1. The first piece to arrive, whichever it is, begins a command and reserves space for all of
 *      it. The bounds are PIECES_COMMANDS commands and PIECES_BYTES. Beyond them the piece gets
 *      E_BUSY, and nothing is kept. So every command that has begun can be completed.
 *   2. Pieces arrive in any order, each once: they have a sequence in their session like any
 *      command.
 *   3. PIECE_RUN results in E_PIECES_LOST if the command lacks pieces, is unknown, or has another
 *      length.
 *   4. A command that got no piece for PIECES_IDLE_MS, by the stamps of the log, is idle: its
 *      gateway has died. It is removed when another command begins, or by a PIECE_DROP of the
 *      leader's worker.
 *
 * In the map (database "pieces"; numbers as in shm/records/keys.h):
 *
 *     id(8)           -> total(8) received(8) last_stamp_ms(8)
 *     id(8) offset(8) -> the bytes of a piece
 *
 * Joining 60 MB takes as long as storing them. So pieces are also collected in memory while they
 * arrive, up to PIECES_GATHERED_BYTES for all commands together. Other pieces, and those from
 * before a restart, are read from the map in the end.
 *
 * Functions return 0, or E_IO or E_CORRUPT, after which the transaction must be abandoned. outcome
 * is the result of the command, as stored.
 */
#ifndef INSI_PROCS_WORKER_APPLY_PIECES_H
#define INSI_PROCS_WORKER_APPLY_PIECES_H

#include "ipc/command.h"
#include "shm/map/map.h"

#define PIECES_COMMANDS 64
#define PIECES_BYTES (256ull << 20) /* limit for all commands together */
#define PIECES_GATHERED_BYTES (LIMIT_COMMAND_BYTES)
#define PIECES_IDLE_MS 60000

struct pieces_command {
    uint64_t id;
    uint64_t total_bytes, received_bytes;
    uint64_t last_stamp_ms; /* stamp of the last piece */
    uint8_t *gathered;      /* total_bytes long; NULL: has to be read from the map */
};

struct pieces {
    MDB_dbi database;
    struct pieces_command commands[PIECES_COMMANDS];
    unsigned count;
    uint64_t reserved_bytes; /* the sum of total_bytes of all commands */
    uint64_t gathered_bytes; /* that sum for the commands that are collected in memory */
    uint8_t *joined;         /* the last joined command; NULL: it was released */
};

int pieces_load(struct pieces *pieces, const struct map *map, MDB_txn *txn);
void pieces_free(struct pieces *pieces);

int pieces_put(struct pieces *pieces, MDB_txn *txn, const struct command *piece, uint64_t stamp_ms,
               int *outcome);

/* Returns the size of command for which worker_may_write must hold, so that every command that has
 * begun can be completed and applied. 0: none has begun. */
uint64_t pieces_needed_bytes(const struct pieces *pieces);

/* Id 0: removes all idle commands. */
int pieces_drop(struct pieces *pieces, MDB_txn *txn, uint64_t id, uint64_t stamp_ms);

/* Joins the pieces into the command, and removes them. The command is borrowed until
 * pieces_release. */
int pieces_join(struct pieces *pieces, MDB_txn *txn, const struct command *run, struct slice *out,
                int *outcome);
void pieces_release(struct pieces *pieces);

#endif
