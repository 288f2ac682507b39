/* sse.h - parser for Server-Sent Events, after section 9.2.6 of the HTML standard.
 *
 * The bytes may arrive in pieces of any size. Lines end with LF, CR or CRLF. The parser skips a
 * byte order mark at the beginning, comments and unknown fields, and drops an event without a blank
 * line at its end. It ignores `retry`, because insic decides itself when it reconnects.
 *
 * Unlike the standard, the parser also reports a block with an id and without data. Such a block
 * gives the position of the stream.
 */
#ifndef INSI_INSIC_NET_SSE_H
#define INSI_INSIC_NET_SSE_H

#include "base/buf.h"

struct sse_event {
    struct slice type; /* "message" if the stream names no type */
    struct slice id;   /* the last id of the stream; empty: none yet */
    struct slice data; /* the data lines, with LF between them */
    bool has_data;     /* false: the block has only an id */
};

/* The slices are valid until the function returns. Any result but 0 ends sse_feed. */
typedef int (*sse_event_fn)(void *arg, const struct sse_event *event);

struct sse {
    sse_event_fn on_event;
    void *arg;
    struct buf line; /* the beginning of an incomplete line */
    struct buf data, id, type;
    size_t mark;   /* bytes of the byte order mark so far; SSE_MARK_BYTES: done */
    bool skips_lf; /* the last byte was a CR, so an LF belongs to it */
    bool names_id; /* the block has an id */
    bool has_data; /* the block has a data line, perhaps an empty one */
};

/* Neither a line nor the data of an event may be longer than bytes_max. */
void sse_init(struct sse *sse, size_t bytes_max, sse_event_fn on_event, void *arg);
void sse_fini(struct sse *sse);

/* Begins a new stream, and forgets the ids of the last one. */
void sse_restart(struct sse *sse);

/* Reports the events that these bytes complete. Returns E_TOO_LARGE or the result of on_event;
 * after an error the stream cannot continue. */
int sse_feed(struct sse *sse, struct slice bytes);

#endif
