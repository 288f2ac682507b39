/* reply.h - what the response of a route means for a job or a probe. Nothing here sends or prints.
 * docs/reference/insic.md has the protocol, under "Sending jobs to a route". */
#ifndef INSI_INSIC_WORK_REPLY_H
#define INSI_INSIC_WORK_REPLY_H

#include "base/limits.h"
#include "insic/net/http.h"

enum reply_kind {
    REPLY_READY, /* the only outcome of a probe */

    /* the outcomes of a job */
    REPLY_DONE,
    REPLY_RETRY,
    REPLY_POSTPONE,
    REPLY_FAIL,

    /* no outcome */
    REPLY_UNSENT,      /* no connection */
    REPLY_UNAVAILABLE, /* 503 with Retry-After */
    REPLY_THROTTLED,   /* 429 */
    REPLY_BROKEN,      /* the job may have killed the application */
    REPLY_ABANDONED,   /* insic or a proxy has stopped waiting, so the handler may still run */
    REPLY_INVALID      /* any other response */
};

struct route_reply {
    /* set by the caller: the results of http_send */
    int error;
    struct http_answer answer;

    enum reply_kind kind;
    bool has_delay;
    uint64_t delay_ms;  /* "delay", or a bounded Retry-After; 0 without has_delay */
    struct slice calls; /* with REPLY_DONE: the answer's text between the brackets of "do" */
    struct slice result, taken, restart; /* with REPLY_DONE: their JSON in the answer, or empty */
    /* The route's "error", or why there is no outcome. It may have any bytes. */
    char problem[LIMIT_QUEUE_ERROR_BYTES + 1];
};

/* Sets the other members, which must be zeroed. */
void reply_read(struct route_reply *reply, bool is_probe);

bool reply_has_outcome(const struct route_reply *reply);

/* Replaces the secret in a text by asterisks. Error pages escape or shorten what they quote, so
 * that includes its pieces of eight bytes or more, with or without escapes. */
void reply_hide_secret(char *text, const char *secret);

#endif
