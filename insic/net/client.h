/* client.h - calls of the API: responses as JSON, errors as text. failover.h chooses the server. */
#ifndef INSI_INSIC_NET_CLIENT_H
#define INSI_INSIC_NET_CLIENT_H

#include <jansson.h>

#include "base/config/config.h"
#include "insic/net/http.h"
#include "insic/net/probe.h"
#include "insic/net/target.h"
#include "insic/text/options.h"

#define CLIENT_API "/db/api/v1" /* every path begins with it */
#define CLIENT_PATH_BYTES 128
#define CLIENT_BODY_BYTES_MAX (512u << 20)
#define CLIENT_BATCH_BYTES (256u << 10) /* far below limits.maxBody, unless one item is longer */
#define CLIENT_PROBLEM_BYTES 1024

#define CLIENT_NAME_BYTES 16 /* random, of an idempotency key or a slot */

struct client_write {                      /* what all attempts of one write share */
    char key[2 * CLIENT_NAME_BYTES + 1];   /* "": it takes none */
    char slot[2 * CLIENT_NAME_BYTES + 22]; /* "<name>:<number>"; "": it takes none */
};

struct client_slot { /* one is enough, because a client makes one call at a time */
    pid_t owner;     /* a process that was forked needs its own; 0: there is none yet */
    char name[2 * CLIENT_NAME_BYTES + 1];
    uint64_t number; /* sequence number of the last write */
};

struct client {
    const struct options *options;
    struct config config; /* all zero if there is none */
    bool configured;
    struct endpoints endpoints; /* all zero without --endpoint */
    struct targets targets;
    unsigned first; /* the server to ask first: it responded last */
    char token[TARGET_TOKEN_BYTES];
    struct insic_http *http;
    struct probe *probe;
    bool is_alive[LIMIT_NODES]; /* the target has responded to a probe before a write */
    bool has_called;            /* so the next call may get a connection that has died since */
    bool was_served; /* the cluster has served a call, so the token and an endpoint were right */
    struct client_slot slot;
    /* The error text of the last failed call that had `refusal`, for the caller's report. */
    char problem[CLIENT_PROBLEM_BYTES];
};

/* Reads --endpoint. Returns E_USAGE after reporting the error. Call client_close in every case. */
int client_init(struct client *client, const struct options *options);

/* Reads the configuration and the token, as far as the flags need them. Returns E_USAGE, E_INVALID,
 * E_IO or E_PEER_DOWN after reporting the error. */
int client_open(struct client *client, bool needs_token);
void client_close(struct client *client);

/* Closes all connections. Call it before a fork. */
void client_disconnect(struct client *client);

/* Makes a node the first one to ask, if it is one of the targets. */
void client_prefer(struct client *client, const char *id);

struct call {
    const char *path;           /* "/get" */
    const char *query;          /* "?key=a", or the key of a blob; NULL: none */
    json_t *body;               /* POST body; the call frees it. NULL: see text */
    const struct buf *text;     /* POST body as JSON text; if NULL too: a GET */
    const char *method;         /* "DELETE", with an empty text; NULL: GET, POST or PUT */
    const char *header;         /* one more, such as "If-Match: *"; NULL: none */
    struct http_upload *upload; /* PUT body; --timeout then limits each pause */
    const char *token;          /* NULL: the client's */
    const char *missing;        /* message for 404 NOT_FOUND; NULL: use the server's */
    const char *conflict;       /* message for 412; NULL: use the server's */
    const char *subject;        /* "key 'a'", for a CONFLICT that names its reason; NULL: none */
    uint64_t timeout_ms;        /* instead of --timeout; 0: --timeout */
    json_t **refusal;           /* takes a refusal, and errors are not reported; NULL: they are */
    /* Time for which the server may hold the request, beyond --timeout. A GET needs a query, to
     * which each attempt adds the remaining time as "wait". */
    uint64_t hold_ms;
    /* Time for which the request keeps its place in a line, also at another server; 0: it has no
     * idempotency key. Unless the server ends the wait, insic does, and the outcome is unknown. */
    uint64_t line_ms;
    const struct buf *without_wait;     /* a pop's body for when its wait is over; NULL: none */
    const struct client_write *repeats; /* an item of a pipeline; NULL: it is a new write */

    bool may_abandon; /* the call leaves a failed server even without a key; the caller recovers */
    bool is_urgent;   /* the caller soon tries again, so the call waits for nothing but responses */
    bool is_read;     /* the call has a body, but any server may get it again without harm */
    bool is_stale;    /* a read that the node answers from its own state */
    bool takes_raw;   /* client_call_member may get the value without JSON, and print that */
    bool is_leased;   /* a pop with a lease, which takes an idempotency key */
    bool raw;         /* print the member without a newline */
    bool is_text;     /* the response is text: a JSON string in *out, never printed */
    bool keep_quiet;  /* do not print the response with -o json, unless it is a refusal */
    bool may_miss;    /* return E_NOT_FOUND for a missing item or queue, but print nothing of it */
};

/* Returns 0 with the response in *out; the caller decrefs it. Otherwise it has reported the error:
 * E_NOT_FOUND, E_CONFLICT, E_DENIED (401, 403), E_TIMEOUT, E_PEER_DOWN, E_OUTCOME_UNKNOWN, or E_IO
 * for any other refusal. With -o json it has printed the response, also that of a refusal.
 * A call with `refusal` gets E_BUSY for a proxy's refusal, and for an E_DENIED that may pass. */
int client_call(struct client *client, const struct call *call, json_t **out);

/* Whether a refusal, which may be NULL, has this error_type. */
bool client_refusal_is(const json_t *refusal, const char *type);

/* Calls, and prints "OK". */
int client_call_ok(struct client *client, const struct call *call);

/* Calls, and prints a member of the response: the bytes of a JSON_STRING, or a JSON_INTEGER. */
int client_call_member(struct client *client, const struct call *call, const char *member,
                       json_type type);

/* Like client_call_member, for a GET with "?key=...". */
int client_get_member(struct client *client, const struct call *call, const char *key,
                      const char *member, json_type type);

/* An attempt at one server, for callers that choose the servers themselves. */
struct client_attempt {
    const struct target *target;
    struct http_answer answer;
    int error;
};

/* Reports that no server responded, or the reason if a node knows it. Returns an error. */
int client_report_unreachable(struct client *client, const struct client_attempt *attempts,
                              unsigned count);

/* Reports a refusal. Returns an error like client_call. The path is for messages: "/get". */
int client_report_answer(struct client *client, const struct client_attempt *attempt,
                         const char *path);

/* Reports a response without a member that the API promises. Returns E_IO. */
int client_refuse_answer(void);

#endif
