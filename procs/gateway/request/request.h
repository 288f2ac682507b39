/* request.h - one HTTP request, from its arrival to its answer.
 *
 * These are the steps: check the request, take the token and look it up (in the same transaction as
 * the data, if both are in one map), count the request for the rate limit, and then answer, read or
 * propose. If a step is not possible yet, the request waits in one of the tables
 * (read.h, inflight.h). After the wait it starts again with the token. So nothing that was read
 * before a wait is used after it.
 *
 * A token is refused as unknown only after a linearizable read, because another node may have
 * created the key a moment ago. A request with ?consistency=stale asks for this node's own state,
 * so a stale read is enough there.
 *
 * The struct is in the request's memory pool and is freed with it. A request that waits also has a
 * guard there. When the client has left, the guard's end takes the request out of the tables.
 *
 * A call of a transaction is a request of its own for the handlers of its row, so they parse it and
 * answer it like any other (request_init_call). It never waits, proposes or sends anything.
 */
#ifndef INSI_GATEWAY_REQUEST_H
#define INSI_GATEWAY_REQUEST_H

#include "procs/gateway/http/connection.h"
#include "procs/gateway/http/query.h"
#include "procs/gateway/http/reply.h"
#include "procs/gateway/json/parse.h"
#include "procs/gateway/request/request_shared.h"
#include "procs/gateway/request/route.h"

enum request_verdict {
    REQUEST_UNDECIDED,
    REQUEST_UNKNOWN_TOKEN,
    REQUEST_ADMITTED,   /* the token is valid and the request was counted; not a read */
    REQUEST_UNFINISHED, /* the handler needs another step */
    REQUEST_PAUSED,     /* the handler waits for something, and then needs another step */
    REQUEST_ANSWERED    /* the answer is built */
};

typedef void request_outcome_fn(struct request *request, const struct inflight_outcome *outcome);
typedef void request_rpc_fn(struct request *request, const struct admin_result *result);

struct request {
    struct request_shared *shared;
    h2o_req_t *http;
    const struct route *route;
    const struct body_value *call; /* of a transaction: its JSON object; otherwise NULL */
    enum http_port port;
    uint64_t began_ns; /* when it had arrived completely */
    uint8_t token_hash[SHA256_BYTES];
    struct identity who;
    struct subscriber_key *followed_key; /* in shared->waiting_keys; NULL: none */
    uint64_t deadline_ns;

    struct {
        enum read_mode mode;
        uint64_t index;        /* of READ_AT_INDEX; otherwise 0 */
        enum proc worker;      /* whose data it reads */
        uint64_t shared_index; /* the last transaction that this data must show (read.h) */
    } read;
    enum request_verdict verdict;
    bool is_stale;   /* consistency=stale */
    bool is_strict;  /* Prefer: handling=strict */
    bool has_body;   /* params_body has parsed and checked it */
    bool is_counted; /* for the rate limit */
    bool may_wait;   /* a pop, or a read, that the client lets wait */

    struct request_guard *guard; /* NULL until it waits */
    struct wait *awaited;        /* NULL: none */
    struct read_wait wait;
    struct reads *waits_at;                 /* NULL: it has not waited */
    struct reads *obstacle;                 /* the map that could not be read last time */
    uint64_t ticket;                        /* of inflight.h; 0: none */
    struct pop *pop;                        /* of blocking.h; NULL: none */
    struct poll *poll;                      /* of api/polls.h; NULL: none */
    void (*pause)(struct request *request); /* of request_pause */
    struct slice leases;   /* of that queue, in the answer: returned if it is not sent */
    uint64_t fence;        /* the same for that lock; 0: none */
    struct admin_call ask; /* of admin_rpc.h; the handler fills it in */
    struct step step;      /* of steps.h: the handler's next step */
    unsigned steps;        /* steps of the handler whose results are valid */

    struct {
        struct slice key;
        bool is_list, takes, has_bytes;
        unsigned items;
        uint64_t age_ms;
        size_t decoded_bytes;
        uint32_t level;
        request_outcome_fn *ended;
    } write;
    request_rpc_fn *called;

    TAILQ_ENTRY(request) revocation; /* in shared->revocations, ... */
    uint64_t revoked_ns;             /* ... until this time; 0: it is not in that list */

    struct reply reply;
    struct long_answer *long_answer; /* the values that the reply leaves out; NULL: none */

    void *own;                    /* for the handler, in the request's memory */
    struct slice idempotency_key; /* the client's idempotency key; empty: none */
    uint64_t body_hash;           /* with a key: of the body as it arrived */
    struct query query;
    struct body body; /* of a write */
};

/* Answers, now or later. route: the row of the call. NULL: there is none, and allow names the
 * methods of the path, or is NULL if no such path exists. */
void request_begin(struct request_shared *shared, h2o_req_t *http, enum http_port port,
                   const struct route *route, const char *allow);

/* For a request that lasts: whether its token is no longer valid, as far as this node knows. */
bool request_token_has_ended(struct request *request);

/* arg: a request that waits. */
bool request_client_has_left(void *arg);
bool request_key_has_ended(void *arg); /* it was deleted or revoked, or has expired */

/* Sends the answers to revocations that hold on every node by now. */
void request_revocations_tick(struct request_shared *shared);
uint64_t request_revocations_due_ns(const struct request_shared *shared); /* or UINT64_MAX */

/* ---- for transactions ---- */

/* Makes a request for one call of a transaction. When the row's write() proposes, the command only
 * stays in shared->command. */
void request_init_call(struct request *call, const struct request *request,
                       const struct route *route, const struct body_value *object);
/* Checks the token's right, and runs the row's write(). False: the call has a refusal, or is
 * REQUEST_UNFINISHED and has to be made again in the next step. */
bool request_pack_call(struct request *call);
/* Refuses a transaction with the refusal of the call at this place. call may be request. */
void request_refuse_for_call(struct request *request, const struct request *call, unsigned place);

/* Counts this many requests for a rate limit. False: it has built a refusal. */
bool request_pass_limiter(struct request *request, enum rate_class class, unsigned count);
/* The same for the limit of its scope, which has already counted some of the request's calls. */
bool request_pass_scope_limiter(struct request *request, unsigned calls, unsigned counted);

/* Packs the beginning of an IDEMPOTENT command, if the request has an idempotency key. */
void request_pack_key(const struct request *request, struct pack *pack);
/* Proposes one entry with a command for each of some workers. */
void request_propose_all(struct request *request, const struct upload_command *commands,
                         unsigned count, request_outcome_fn *ended);

/* *first: what the client gets. True: it is the answer to an earlier request with the same key,
 * and *age_ms is set. */
bool request_take_replay(const struct inflight_outcome *outcome, struct inflight_outcome *first,
                         uint64_t *age_ms);
/* Builds the answer to what the log has decided, as the request's row says. */
void request_show_outcome(struct request *request, const struct inflight_outcome *outcome);

/* ---- for handlers ---- */

/* The answer comes when this open wait has ended. If the client leaves before, it is cancelled. */
void request_await(struct request *request, struct wait *wait);

/* Ends a step of a handler that needs another one. The handler is called again after the token was
 * looked up again, and look() gets a new transaction under the lease of that moment. Only then may
 * the handler rely on what this step has found, and request->steps includes it. */
void request_again(struct request *request);

/* The same for a look() that has to wait. begin is called when what it has read is valid. Something
 * then has to call request_resume, but not from within begin. Or begin sends the response. */
void request_pause(struct request *request, void (*begin)(struct request *request));
void request_resume(struct request *request);
/* In place of request_resume: answers NO_LEADER, because this node is cut off
 * (subscriber_sources.h). */
void request_cut_off(struct request *request, const char *why);

/* An outcast is a node that was removed or replaced, or belongs to another cluster. Waiting for a
 * leader or a change is useless there. Returns the cause as a text for people, or NULL. */
const char *request_why_outcast(const struct request_shared *shared);
bool request_is_of_outcast(struct request *request); /* true: it has built a refusal */

/* A write to a queue can move items to its `dead` queue, and from there to the next one. So the
 * token's prefix must cover them all, whoever has set them. False after a refusal. Other calls and
 * an empty key always pass. */
bool request_check_dead(struct request *request, struct slice key);

/* An empty buffer to build an answer in, one at a time. Then call request_reply. */
struct buf *request_answer(struct request *request);
void request_reply(struct request *request);                         /* 200 with that buffer */
void request_reply_with(struct request *request, struct buf *built); /* 200; takes the bytes */
void request_refuse(struct request *request, enum reply_error error, const char *message);
void request_refuse_about(struct request *request, enum reply_error error, const char *before,
                          struct slice about, const char *after);
/* 404: there is no such key. fields as below. */
void request_refuse_absent(struct request *request, struct slice key, struct slice fields);
/* fields: more members of the answer, such as "\"ttl\":5". */
void request_refuse_with(struct request *request, enum reply_error error, const char *message,
                         struct slice fields);
void request_refuse_outcome(struct request *request, int error); /* of base/error.h */
void request_refuse_later(struct request *request, const char *message, uint64_t wait_ns); /* 429 */

/* Counts the request (shm/metrics.h). To be called just before its response begins, by handlers
 * that send it themselves. */
void request_count(const struct request *request, unsigned status, uint64_t response_bytes);

/* The write is refused with E_UPGRADE_PENDING while the cluster is below this level. */
void request_need_level(struct request *request, uint32_t level);

/* Where to pack a command, after the request's idempotency key if it has one. Then call
 * request_propose, which proposes it. Long strings are not copied, so they must stay in the
 * request's memory as long as the request exists. */
struct pack *request_command(struct request *request);
void request_propose(struct request *request, enum proc worker);

/* For a handler that proposes by itself. False: this node cannot take a write for that worker, and
 * it has built a refusal. */
bool request_may_propose(struct request *request, enum proc worker);
inflight_done_fn request_on_outcome;        /* arg: the request, which is answered */
void request_send(struct request *request); /* sends the answer that was built */

/* Proposes a QUEUE_POP, QUEUE_TAKE or LOCK_ACQUIRE, which may wait. With an idempotency
 * key it becomes a QUEUE_TAKE_IDEMPOTENT or LOCK_ACQUIRE_IDEMPOTENT. */
void request_pop(struct request *request, const struct command *wanted);

/* The answer names these leases (as in ipc/popped.h). If the client does not get it, the items go
 * back to the queue `kept`. If it has left already, they go at once, and this returns false. */
bool request_hand_over(struct request *request, struct slice popped);
/* The same for the lock `kept`, which is released. */
bool request_hand_over_lock(struct request *request, uint64_t fence);

/* Whether the answer is a stream: some calls also answer with a WebSocket, if asked for it. */
bool request_is_for_stream(const struct request *request);

/* Sends a copy of the call (admin_rpc.h). done builds or sends the answer. */
void request_rpc(struct request *request, const struct admin_call *call, request_rpc_fn *done);
void request_send(struct request *request); /* sends the answer that was built */
void request_refuse_no_leader(struct request *request, const char *why, const char *after);

#endif
