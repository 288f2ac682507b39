/* route.h - what a call is like: a row in the table of all calls (api/routes.c). */
#ifndef INSI_GATEWAY_ROUTE_H
#define INSI_GATEWAY_ROUTE_H

#include <stdbool.h>

#include "ipc/command.h"
#include "procs/gateway/cluster/admin_rpc.h"
#include "procs/gateway/cluster/inflight.h"
#include "procs/gateway/http/reply.h"
#include "procs/gateway/request/read.h"
#include "procs/gateway/request/write.h"
#include "shm/rate.h"

struct request;
struct subscriber;

enum route_kind {
    ROUTE_LOCAL,    /* answer(); the map is read only for the token */
    ROUTE_READ,     /* look(), in a linearizable (or stale) read of one worker's map */
    ROUTE_WRITE,    /* write(), which proposes a command */
    ROUTE_SUBSCRIBE /* subscribe(), when this node is up to date; the answer may last */
};

/* The right that a token needs. docs/reference/http.md has a table of them. */
enum route_right {
    ROUTE_ANYBODY, /* no token is needed */
    ROUTE_ANY_TOKEN,
    ROUTE_MAY_READ,
    ROUTE_MAY_WRITE,
    ROUTE_MAY_TAKE, /* read and write: the call returns stored data, and removes it */
    ROUTE_MAY_PUBLISH,
    ROUTE_MAY_SUBSCRIBE,
    ROUTE_BY_CALL,  /* a transaction: each of its calls needs the right of its own row */
    ROUTE_MAIN_KEY, /* an API key that is not an alias */
    ROUTE_ROOT,
    ROUTE_ROOT_OR_ADMIN /* the root token; on adminBinding none is needed */
};

#define ROUTE_NAMES_MAX 6 /* with the NULL at the end */
#define ROUTE_UNLIMITED (-1)

struct route {
    const char *path;   /* below /db/api/v1 */
    const char *method; /* GET answers HEAD too, unless it writes or subscribes */
    enum route_kind kind;
    enum route_right right;
    int rate_class;       /* enum rate_class, or ROUTE_UNLIMITED */
    enum proc worker;     /* whose map is read, or who applies the write */
    unsigned patience_ms; /* how long it waits for a leader; 0: limits.requestTimeout */
    bool has_two_values;  /* the body may have twice limits.maxBody */
    bool streams_body;    /* the handler runs before the body has arrived (http/body_stream.h) */
    bool has_key_in_path; /* the path ends with a slash, and a key follows */
    bool of_both;         /* look() reads both maps, to show that both can be read now */
    bool of_all;          /* look() reads the map of each worker in turn, until it answers */
    bool looks_first;     /* look() reads storage's map before each step of write() */
    bool revokes;         /* the answer waits until no gateway trusts the key any more */
    bool needs_time;      /* a read that compares deadlines */
    bool is_stream;       /* answers with Server-Sent Events, see request_is_for_stream */
    bool pages_as_go;     /* a list ignores a limit of 0, and a '*' at the end of its prefix */
    bool is_for_machines; /* also without /db/api/v1, and on adminBinding */

    /* For a write that write_call reads from the body and write_answer answers (write.h). A
     * transaction takes the rows whose command it allows, and treats reads like writes. */
    enum command_operation command;
    struct write_field fields[WRITE_FIELDS_MAX];
    struct write_answer_field says[WRITE_FIELDS_MAX];
    bool keeps_for_ever;   /* the data never expires, so a time to live in the body is refused */
    const char *raw_field; /* its JSON value stays as the client wrote it; NULL: none */

    /* The conditions of a write (api/checks.h). A row with write_if takes "lock" and "fence". */
    const struct route *key_check; /* for "exists", "old_value" and "index"; NULL: it takes none */
    bool takes_tags;               /* If-Match and If-None-Match */

    /* The optional parameters of a read or a subscription whose near misses are always refused,
     * besides "consistency". The list is closed (unknown_fields.h). */
    const char *parameters[ROUTE_NAMES_MAX];
    /* All other names that the call takes: in the body of a POST, otherwise in the query. */
    const char *other_names[ROUTE_NAMES_MAX];
    bool checks_own_fields; /* the handler refuses each field that it does not know */

    /* For files outside of /db/api/v1: returns whether this is the path of one. Else NULL. */
    bool (*has_file)(struct slice path);
    /* Returns whose map is read, if that depends on the query. NULL: worker. */
    enum proc (*worker_of)(const struct request *request);
    /* Builds the answer, or ends with request_ask. */
    void (*answer)(struct request *request);
    /* Builds the answer from the map. After E_IO or E_CORRUPT the caller answers. */
    int (*look)(struct request *request, struct map *map, MDB_txn *txn);
    /* Ends with request_propose or request_ask, or builds an answer. NULL: write_call. */
    void (*write)(struct request *request);
    /* Runs before write(), except for a call of a transaction. False: the request has no
     * conditions, so write() follows. May be NULL. */
    bool (*write_if)(struct request *request);
    /* Builds the answer to a write that was applied. NULL: write_answer. */
    void (*applied)(struct request *request, const struct inflight_outcome *outcome);
    /* Builds the answer to E_CONFLICT, E_KEY_MISSING and E_QUEUE_EMPTY. NULL: the general one. */
    void (*refused)(struct request *request, const struct inflight_outcome *outcome);
    /* Builds the answer to any outcome, in place of request_show_outcome. May be NULL. */
    void (*ended)(struct request *request, const struct inflight_outcome *outcome);
    /* Ends with request_subscribe or request_ask, or builds an answer. */
    void (*subscribe)(struct request *request);
    /* The subscriber exists: sends the answer, and passes the subscriber to its transport. */
    void (*subscribed)(struct request *request, struct subscriber *subscriber);
    /* Builds or sends the answer when the question of request_ask has ended, with or without an
     * answer. */
    void (*asked)(struct request *request, const struct ask_answer *answer);
    /* Messages for CONFLICT and NOT_FOUND; NULL: the general ones. */
    const char *conflict, *not_found;
    enum reply_error reason; /* goes with `conflict` */
};

#endif
