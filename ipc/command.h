/* command.h - what an entry asks a state worker to do.
 *
 *   [operation, scope (16 bytes), ...operands]   as COMMAND_LIST says
 *
 * Commands are replicated: encode and decode are part of the log format. Operation numbers are
 * never reused. Decoding checks every length against base/limits.h; slices borrow from the input.
 *
 * Details of results: the number as text of VALUE_BUMP, ATOMIC_ADD (the new value), VALUE_APPEND
 * and QUEUE_PUSH (the new length; 0: a pop that waited has it), as of QUEUE_DELAY; the item of
 * QUEUE_POP; the items of QUEUE_TAKE (popped.h). Of CACHE_BUMP: the milliseconds that the entry has
 * left (8 bytes, little-endian), and the new value as text.
 *
 * A compare-and-swap or a check that needs a key which does not exist results in E_KEY_MISSING.
 * Below level 3 that is E_CONFLICT, as for another value.
 *
 * QUEUE_ACK, QUEUE_NACK and QUEUE_EXTEND take the ids of one lease or several. The detail is the
 * index at which the first of them was done (8 bytes, little-endian; an ack may be a repeated one),
 * and the ids of those that were lost, because somebody else has got the item meanwhile.
 *
 * The commands ..._DELETE_PREFIX delete the first keys with a prefix (procs/worker/prefix.h). The
 * detail is how many (8 bytes, little-endian), and whether more are left (1 byte).
 *
 * limit_bytes: cache.maxBytes of the node that the write came from; of VALUE_APPEND, its
 * limits.maxValue. It is a part of the command because applying may depend on nothing else: nodes
 * may be configured, and reload, differently.
 *
 * A QUEUE_POP or QUEUE_TAKE with wait_ms > 0 that finds no item comes to E_QUEUE_WAITING. This
 * result is replaced once, at a later index, by the final one, which is sent likewise
 * (ipc/worker_gateway.h):
 *   - 0 and the item, from the push that feeds it: pops are served in the order of the log;
 *   - E_QUEUE_NOT_FOUND: the queue was deleted;
 *   - E_QUEUE_EMPTY: it was cancelled; or given up, because its wait was over by the stamps of the
 *     log (E_QUEUE_EMPTY is then the answer), or because its session had neither begun to wait nor
 *     renewed for QUEUE_WAIT_LEASE_MS: whoever is still there and has wait left pops again.
 * QUEUE_POP_CANCEL comes to 0: the pop ends with E_QUEUE_EMPTY, now, or when it should be applied
 * later. E_NOT_FOUND: the pop has another final result, which stands.
 *
 * LOCK_ACQUIRE waits in the same way. The index of its result is the fence, and the detail is the
 * time to live in ms (8 bytes, little-endian), as of LOCK_RENEW. With E_CONFLICT, and with
 * E_QUEUE_EMPTY after a wait, the detail describes a holder: the ms that are left, and the owner.
 * LOCK_ACQUIRE_ONCE is to it what QUEUE_TAKE_ONCE is to QUEUE_TAKE.
 *
 * A command of more than COMMAND_PIECE_BYTES may be sent in pieces, so that others' entries stand
 * between them in the log (procs/worker/pieces.h): PIECE_PUT for each, in any order, and when all
 * are applied PIECE_RUN, whose result is that of the command.
 *
 * KEYED is a command whose client has sent an idempotency key (procs/worker/idempotency.h). The
 * command itself follows as the last element. Its result is that of KEYED, unless it is one of
 * these:
 *   - E_REPLAYED: it was applied before, and the detail has its first result (struct replay);
 *   - E_KEY_REUSED: the key came with another body, and E_KEYS_FULL: there is no room for the key.
 *     Nothing was applied.
 *
 * QUEUE_TAKE_ONCE is a QUEUE_TAKE with an idempotency key. It is not in a KEYED command, because
 * only leases tell whether it may be repeated. While a lease of the first one lasts, a repeated one
 * results in E_REPLAYED, with the same items. While the first one waits, a repeated one takes its
 * place, and the first one ends with E_CONFLICT. Otherwise it is a new pop.
 *
 * transaction.h describes TRANSACTION, and the reads and checks that exist for it.
 */
#ifndef INSI_IPC_COMMAND_H
#define INSI_IPC_COMMAND_H

#include <stdint.h>

#include "base/buf.h"
#include "base/limits.h"
#include "base/token.h"
#include "ipc/pack.h"

/* X(name, number, level, operands, item, room)
 *
 * level: of the cluster, from which the command exists (docs/internals/architecture.md, "Adding a
 * call"). Below it gateways refuse the command with E_UPGRADE_PENDING, and should it get into the
 * log all the same, every node says E_BAD_COMMAND, as a release does that does not know it.
 *
 * operands: a letter each, in this order; command_operands (command.c) has a row for each letter.
 * item: NULL but of a batch, whose one operand is an array of items, each made of these letters.
 *
 *   k  key, or a topic            t  ttl_ms              h  hash of an API key (in value)
 *   v  value, or an event's data  l  limit_bytes         n  its name (in key)
 *   o  expected (the old value)   w  wait_ms             c  created_ms
 *   d  delta                      q  sequence of a pop   s  step
 *   b  overwrite                     of this session    r  level to raise to
 *   p  pieces                     z  total_bytes         f  offset
 *   e  lease_ms                   m  count               y  delay_ms
 *   a  max_attempts               x  dead                i  leases
 *   u  uncounted                  O  owner (in value)    F  fence
 *   H  once                       g  conditions          I  index
 *   T  calls (in value)
 *   L  limits (in value)
 *   A  withheld                   D  prefix              E  ttl_ms, or 0
 *   G  is_forced                  j  target
 *   V  if_match                   W  if_none_match       R  content_type
 *   S  blob_bytes                 P  a piece of a blob (in value)
 *   K  hash of an idempotency     B  body_hash           M  most_keys
 *      key (in key)               C  the command itself: the rest of the bytes (in value)
 *
 * room: what becomes of it when room is scarce (ipc/growth.h).
 *   GROWS  it may make the data larger: refused first
 *   KEEPS  it keeps a promise made before, or frees room: taken as long as there is any
 *
 * "no scope": it is all zero. */
#define COMMAND_LIST(X)                                                                            \
    X(SESSION_OPEN, 1, 0, "", NULL, KEEPS) /* for every worker */                                  \
    X(LEVEL_RAISE, 2, 1, "r", NULL,                                                                \
      KEEPS) /* for every worker; no scope: the leader proposes it */                              \
    X(PIECE_PUT, 3, 1, "pzfv", NULL, GROWS) /* no scope */                                         \
    X(PIECE_RUN, 4, 1, "pz", NULL, GROWS)   /* no scope */                                         \
    X(PIECE_DROP, 5, 1, "p", NULL, KEEPS)   /* no scope; pieces 0: what nobody goes on with */     \
    X(KEYED, 6, 1, "KBMC", NULL, GROWS)     /* no scope; room and level: see command_inner */      \
    X(TRANSACTION, 7, 2, "lT", NULL, GROWS) /* room: that of its calls */                          \
    X(VALUE_SET, 10, 0, "kv", NULL, GROWS)                                                         \
    X(VALUE_DELETE, 11, 0, "k", NULL, KEEPS)                                                       \
    X(VALUE_BATCH_SET, 12, 0, "", "kv", GROWS)                                                     \
    X(VALUE_BATCH_DELETE, 13, 0, "", "k", KEEPS)                                                   \
    X(VALUE_SETNX, 14, 0, "kv", NULL, GROWS)                                                       \
    X(VALUE_CAS, 15, 0, "kvo", NULL, GROWS)                                                        \
    X(VALUE_BUMP, 16, 0, "kd", NULL, GROWS)                                                        \
    X(VALUE_APPEND, 17, 1, "kvl", NULL, GROWS)                                                     \
    X(VALUE_GET, 18, 2, "k", NULL, KEEPS)                                                          \
    X(VALUE_CHECK, 19, 2, "kgIo", NULL, KEEPS)                                                     \
    X(VALUE_MATCH, 20, 3, "kVW", NULL, KEEPS)     /* a check of entity tags: E_PRECONDITION */     \
    X(VALUE_BUMP_EXACT, 21, 3, "kd", NULL, GROWS) /* as ATOMIC_ADD_EXACT */                        \
    X(VALUE_DELETE_PREFIX, 22, 3, "D", NULL, KEEPS)                                                \
    X(APIKEY_CREATE, 30, 0, "hnc", NULL, GROWS)  /* the scope is the new key's */                  \
    X(APIKEY_DELETE, 31, 0, "h", NULL, KEEPS)    /* no scope */                                    \
    X(SCOPE_PURGE, 32, 0, "s", NULL, KEEPS)      /* removes the next part, unless it was done */   \
    X(APIKEY_ADD, 33, 2, "hncADEj", NULL, GROWS) /* a target replaces the scope */                 \
    X(APIKEY_ALIAS, 34, 2, "hcj", NULL, GROWS)   /* no scope, as the next five */                  \
    X(APIKEY_REVOKE, 35, 2, "jo", NULL, KEEPS)   /* expected: empty, or its parent's id */         \
    X(APIKEY_REMOVE, 36, 2, "jG", NULL, KEEPS)   /* deletes the target's scope */                  \
    X(APIKEY_USED, 37, 2, "vc", NULL, GROWS)     /* value: the ids of keys */                      \
    X(APIKEY_INDEX, 38, 2, "h", NULL, GROWS)     /* the next keys after this hash */               \
    X(APIKEY_EXPIRE, 39, 2, "", NULL, KEEPS)     /* revokes the next keys that are due */          \
    X(CACHE_SET, 40, 0, "kvtl", NULL, GROWS)                                                       \
    X(CACHE_DELETE, 41, 0, "k", NULL, KEEPS)                                                       \
    X(CACHE_SETNX, 42, 0, "kvtl", NULL, GROWS)                                                     \
    X(CACHE_CAS, 43, 0, "kvotl", NULL, GROWS)                                                      \
    X(CACHE_EXPIRE, 44, 0, "", NULL, KEEPS) /* no scope: removes the next part of what is due */   \
    X(CACHE_BUMP, 45, 1, "kdtl", NULL, GROWS)                                                      \
    X(CACHE_GET, 46, 2, "k", NULL, KEEPS)                                                          \
    X(CACHE_CHECK, 47, 2, "kgo", NULL, KEEPS)                                                      \
    X(CACHE_BUMP_EXACT, 48, 3, "kdtl", NULL, GROWS) /* as ATOMIC_ADD_EXACT */                      \
    X(CACHE_TOUCH, 49, 3, "kt", NULL, GROWS)                                                       \
    X(CACHE_DELETE_PREFIX, 120, 3, "D", NULL, KEEPS)                                               \
    X(QUEUE_NEW, 50, 0, "kl", NULL, GROWS)                                                         \
    X(QUEUE_DELETE, 51, 0, "k", NULL, KEEPS)                                                       \
    X(QUEUE_PUSH, 52, 0, "kvl", NULL, GROWS)                                                       \
    X(QUEUE_POP, 53, 0, "kw", NULL, KEEPS)                                                         \
    X(QUEUE_POP_CANCEL, 54, 0, "q", NULL, KEEPS) /* no scope */                                    \
    X(QUEUE_WAIT_RENEW, 55, 0, "", NULL, KEEPS)  /* no scope: this session's pops wait on */       \
    X(QUEUE_PURGE, 56, 0, "", NULL, KEEPS) /* no scope: removes the next part of deleted queues */ \
    X(QUEUE_LENGTH, 57, 2, "k", NULL, KEEPS)                                                       \
    X(QUEUE_PEEK, 58, 2, "k", NULL, KEEPS)                                                         \
    X(ATOMIC_NEW, 60, 0, "kb", NULL, GROWS)                                                        \
    X(ATOMIC_ADD, 61, 0, "kd", NULL, GROWS)                                                        \
    X(ATOMIC_DELETE, 62, 0, "k", NULL, KEEPS)                                                      \
    X(ATOMIC_ADD_EXACT, 63, 1, "kd", NULL, GROWS) /* E_CONFLICT instead of a value below 0 */      \
    X(ATOMIC_GET, 64, 2, "k", NULL, KEEPS)                                                         \
    X(ATOMIC_CHECK, 65, 2, "kgIo", NULL, KEEPS)                                                    \
    X(ATOMIC_NEW_AT, 66, 3, "kbd", NULL, GROWS) /* delta: the first value */                       \
    X(ATOMIC_DELETE_PREFIX, 67, 3, "D", NULL, KEEPS)                                               \
    X(EVENT_PUBLISH, 70, 0, "kv", NULL, GROWS) /* how the data are shown: ipc/events_gateway.h */  \
    X(EVENT_PUBLISH_AT, 71, 1, "kvc", NULL, GROWS) /* with the date of the node that takes it */   \
    X(QUEUE_SET, 80, 1, "keaxl", NULL, GROWS)  /* creates the queue, or changes its settings */    \
    X(QUEUE_DELAY, 81, 1, "kvyl", NULL, GROWS) /* a push: the item can be popped after delay_ms */ \
    X(QUEUE_TAKE, 82, 1, "kwem", NULL, KEEPS)  /* a pop with a lease, or of several items */       \
    X(QUEUE_ACK, 83, 1, "ki", NULL, KEEPS)                                                         \
    X(QUEUE_NACK, 84, 1, "kiyu", NULL, KEEPS)                                                      \
    X(QUEUE_EXTEND, 85, 1, "kie", NULL, KEEPS)                                                     \
    X(QUEUE_WAKE, 86, 1, "", NULL, KEEPS) /* no scope: leases and delays that are over */          \
    X(QUEUE_TAKE_ONCE, 87, 1, "kwemHB", NULL, KEEPS) /* a QUEUE_TAKE that may be repeated */       \
    X(QUEUE_NACK_REFUND, 88, 3, "kiy", NULL, KEEPS)  /* a nack that gives the attempt back */      \
    X(LOCK_ACQUIRE, 90, 1, "ktwmO", NULL, GROWS)     /* count: how many may hold it */             \
    X(LOCK_RENEW, 91, 1, "kFt", NULL, KEEPS)                                                       \
    X(LOCK_RELEASE, 92, 1, "kF", NULL, KEEPS)                                                      \
    X(LOCK_CANCEL, 93, 1, "q", NULL, KEEPS)             /* no scope: as QUEUE_POP_CANCEL */        \
    X(LOCK_WAIT_RENEW, 94, 1, "", NULL, KEEPS)          /* no scope: as QUEUE_WAIT_RENEW */        \
    X(LOCK_WAKE, 95, 1, "", NULL, KEEPS)                /* no scope: locks whose time is over */   \
    X(LOCK_ACQUIRE_ONCE, 96, 1, "ktwmOHB", NULL, GROWS) /* a LOCK_ACQUIRE that may be repeated */  \
    X(LOCK_CHECK, 97, 2, "kF", NULL, KEEPS)                                                        \
    X(QUOTA_SET, 100, 2, "L", NULL, KEEPS)       /* in a TRANSACTION of all workers */             \
    X(QUOTA_COUNT, 101, 2, "", NULL, KEEPS)      /* no scope: procs/worker/usage.h */              \
    X(BLOB_BEGIN, 110, 2, "kVWRSt", NULL, GROWS) /* see procs/storage/blobs.c */                   \
    X(BLOB_PIECE, 111, 2, "pSPt", NULL, GROWS)                                                     \
    X(BLOB_PUT, 112, 2, "kVWRpSP", NULL, GROWS) /* pieces 0: this is the only one */               \
    X(BLOB_DROP, 113, 2, "p", NULL, KEEPS)                                                         \
    X(BLOB_DELETE, 114, 2, "kVW", NULL, KEEPS)                                                     \
    X(BLOB_SWEEP, 115, 2, "", NULL, KEEPS) /* no scope: removes the next part of what is due */

#define COMMAND_PIECE_BYTES (256ul << 10) /* of the log's format: all but the last have as many */
#define QUEUE_WAIT_LEASE_MS 2000          /* also of acquisitions that wait for a lock */
#define LOCK_OWNER_BYTES 256
#define COMMAND_LIMITS_BYTES 56 /* 8 for each quota_kind (shm/quota.h), little-endian */
#define QUEUE_LEASE_KEPT (LIMIT_LEASE_MS + 1)          /* lease_ms: the one that the queue has */
#define QUEUE_ATTEMPTS_KEPT (LIMIT_QUEUE_ATTEMPTS + 1) /* max_attempts: likewise */
#define IDEMPOTENCY_HASH_BYTES 16
#define CACHE_TTL_MAX_MS (1ull << 53) /* a bound that adding to a stamp does not overflow */

enum command_operation {
#define X(name, number, level, operands, item, room) COMMAND_##name = number,
    COMMAND_LIST(X)
#undef X
};

struct command {
    enum command_operation operation;
    struct scope scope;
    struct slice key;      /* or the name of an API key, or a topic */
    struct slice value;    /* or the hash of an API key, or the data of an event */
    struct slice expected; /* cas */
    int64_t delta;         /* bumps, atomics */
    uint64_t created_ms;   /* API key, event: the date (shm/board.h) */
    uint64_t step;         /* purge: how many steps went before it */
    uint64_t ttl_ms;       /* cache: 1 to CACHE_TTL_MAX_MS, from the entry's stamp */
    uint64_t limit_bytes;  /* cache, queues, append */
    uint64_t wait_ms;      /* pop: at most LIMIT_QUEUE_WAIT_MS */
    uint64_t lease_ms;     /* up to LIMIT_LEASE_MS; 0: none; or QUEUE_LEASE_KEPT */
    struct slice leases;   /* ack, nack, extend: up to LIMIT_BATCH_ITEMS ids of popped.h */
    struct slice once;     /* take: hash of an idempotency key, as of a KEYED command */
    uint64_t count;        /* take: 1 to LIMIT_BATCH_ITEMS */
    uint64_t delay_ms;     /* at most LIMIT_QUEUE_DELAY_MS */
    uint64_t max_attempts; /* 0: any number; or QUEUE_ATTEMPTS_KEPT */
    struct slice dead;     /* the queue for items that had max_attempts; empty: as it is */
    uint64_t sequence;     /* cancel */
    uint64_t fence;        /* of a lock: the index of the entry that gave it to its holder */
    uint64_t conditions;   /* check: enum transaction_condition */
    uint64_t index;        /* check */
    uint64_t level;        /* raise */
    uint64_t pieces;       /* random: names the command that the pieces make */
    uint64_t total_bytes;  /* of that command: 1 to LIMIT_COMMAND_BYTES */
    uint64_t offset;       /* of a piece in it */
    uint64_t body_hash;    /* of a keyed command: of the body that the client sent */
    uint64_t most_keys;    /* limits.maxIdempotencyKeys of the node that the write came from */
    struct slice target;   /* the id of an API key, or a scope: the length says which */
    struct slice prefix;   /* of an API key, or of the keys to delete */
    uint64_t withheld;     /* the rights that an API key lacks: enum token_right */
    bool is_forced;        /* a scope is deleted even if it has other API keys */
    bool overwrite;        /* atomic new: an existing counter begins again */
    bool is_exact;         /* only for the gateway: a bump or add becomes its ..._EXACT */
    bool uncounted;        /* nack: the attempt does not count, because its client had left */
    uint32_t item_count;   /* batches; the items follow in .items, to be walked with command_item */
    struct unpack items;

    /* Blobs. Their `pieces` is the index of the upload's BLOB_BEGIN. */
    struct slice if_match, if_none_match; /* tags as in shm/blobs.h; empty: no condition */
    struct slice content_type;
    uint64_t blob_bytes; /* begin: the announced length; otherwise where the piece ends */
};

enum command_room { COMMAND_KEEPS, COMMAND_GROWS };

const char *command_name(int operation);
/* One that this program does not know counts as one that grows. */
enum command_room command_room(int operation);
/* What an encoded command asks for; 0: it is none. Looks at its beginning only. */
int command_operation(struct slice bytes);
/* How many bytes applying it may write: its own, or those of the command that pieces make. */
uint64_t command_weight(struct slice bytes);

/* The command in a KEYED one; any other is returned as it is. Empty: it is malformed. */
struct slice command_inner(struct slice bytes);

uint32_t command_level(int operation); /* from which it exists; 0 for an unknown number */
/* The same for an encoded command, including the one in it. */
uint32_t command_level_of(struct slice bytes);

/* Everything but batches. Appends; E_TOO_LARGE. pack: the result says whether it fits. After a
 * KEYED command, the caller encodes the command that belongs in it. */
int command_encode(struct buf *out, const struct command *command);
int command_pack(struct pack *pack, const struct command *command);

/* Batches: begin with the item count, then each item (value ignored for deletes). */
void command_batch_begin(struct pack *pack, enum command_operation operation,
                         const struct scope *scope, uint32_t item_count);
void command_batch_item(struct pack *pack, enum command_operation operation, struct slice key,
                        struct slice value);

/* Decodes and checks the whole command, the items of a batch included, but not the command in a
 * KEYED one. E_BAD_COMMAND. */
int command_decode(struct command *command, struct slice bytes);

/* Walks the items of a decoded batch: false after the last. Works on the command's own cursor, so
 * once per decode. */
bool command_item(struct command *command, struct slice *key, struct slice *value);

/* The first result of a keyed command: the detail of E_REPLAYED. */
struct replay {
    uint64_t index;
    int error;
    struct slice detail;
    uint64_t age_ms; /* of times in the detail, which began when it was applied; 0: they are new */
};
void replay_encode(struct buf *out, const struct replay *replay); /* appends */
int replay_decode(struct replay *replay, struct slice bytes); /* borrows; E_INVALID and others */

#endif
