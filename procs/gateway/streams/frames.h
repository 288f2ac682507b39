/* frames.h - what subscribers receive: each frame is built once and shared by all of them.
 *
 * A frame of an event holds its bytes for both kinds of subscribers in one block:
 *
 *     id: <position>\ndata: |WebSocket header|{"topic":...,"data":...,"index":N,...}|\n\n
 *
 * A WebSocket gets the header and the JSON; a stream (Server-Sent Events) gets the bytes before and
 * after the header. Servers do not mask their frames, so the bytes are the same for everybody. The
 * data is one line of JSON, so a stream needs one "data:" line. If another event of the same index
 * follows, the position is not the index (base/model/position.h), so the JSON names it, too.
 * U+0085, U+2028 and U+2029 are escaped, because the line readers of some libraries split there.
 *
 * Frames are counted by reference and never changed. Each subscriber queues its own in an outbox.
 */
#ifndef INSI_GATEWAY_STREAMS_FRAMES_H
#define INSI_GATEWAY_STREAMS_FRAMES_H

#include "ipc/events_gateway.h"

#define FRAME_FIN 0x80
#define FRAME_CONTROL_BYTES 125 /* the longest payload of a control frame */
#define FRAME_STREAM_PIECES 2

enum frame_opcode { FRAME_TEXT = 0x1, FRAME_CLOSE = 0x8, FRAME_PING = 0x9, FRAME_PONG = 0xa };

struct frame;

/* These return a frame with one reference, the caller's. Slices are copied. */
struct frame *frame_of_event(const struct msg_event *event);
struct frame *frame_of_gap(uint64_t from, uint64_t to);
/* The gap of a subscriber whose position was ahead of the log: all of it, up to this index. */
struct frame *frame_of_rewind(uint64_t index);

/* A frame for a watcher: one line of JSON. A stream also tells the client from which index it can
 * resume. */
enum frame_id {
    FRAME_ID_NEW,      /* `index` */
    FRAME_ID_KEPT,     /* nothing: the last one counts */
    FRAME_ID_FORGOTTEN /* an empty id: the client would come back without one */
};
struct frame *frame_of_json(struct slice json, enum frame_id id, uint64_t index);
struct frame *frame_of_control(enum frame_opcode opcode, struct slice payload); /* WebSocket only */

struct frame *frame_ref(struct frame *frame); /* adds a reference, and returns the frame */
void frame_unref(struct frame **frame);       /* NULL is fine */

bool frame_is_shared(const struct frame *frame);     /* it has several references */
bool frame_forgets_index(const struct frame *frame); /* FRAME_ID_FORGOTTEN */
uint64_t frame_cost(const struct frame *frame);      /* event_cost; 0 for other frames */
struct slice frame_of_websocket(const struct frame *frame);
void frame_of_stream(const struct frame *frame, struct slice out[FRAME_STREAM_PIECES]);

/* ---- the outbox ---- */

/* An outbox has the frames that wait for a subscriber's socket, and what they cost of its window.
 *
 * Frames leave in order: outbox_gather returns the next ones for a write, and outbox_written
 * releases them. An event costs its subscriber event_cost from its arrival until the gateway tells
 * the worker that it was written (EVENT_CREDIT). The gateway does that when a quarter of the window
 * is due.
 */
struct outbox {          /* embedded by its owner, zeroed before first use */
    struct frame **ring; /* its capacity is a power of two */
    unsigned first, count, capacity;
    unsigned gathered; /* number of leading frames handed to the socket */
    uint64_t queued;   /* the cost of all frames here */
    uint64_t due;      /* the cost of written frames that was not returned as credit yet */
};

void outbox_fini(struct outbox *outbox);

void outbox_add(struct outbox *outbox, struct frame *frame); /* takes a reference of its own */

/* Begins a write; no other one may be in flight. Fills out with the next frames, at most max, and
 * returns their number. Together they cost at most bytes, but the first one may cost more. out
 * borrows them. */
unsigned outbox_gather(struct outbox *outbox, struct frame **out, unsigned max, uint64_t bytes);

/* The gathered frames were written. */
void outbox_written(struct outbox *outbox);

/* Returns the credit that is due to the worker now; 0: none yet. It then counts as paid. */
uint64_t outbox_take_credit(struct outbox *outbox, uint64_t window);

/* Releases all frames that the socket does not have. */
void outbox_drop(struct outbox *outbox);

/* The part of the window that is in use, as the worker counts it. */
static inline uint64_t outbox_unpaid(const struct outbox *outbox)
{
    return outbox->queued + outbox->due;
}

static inline bool outbox_is_empty(const struct outbox *outbox)
{
    return outbox->count == 0;
}

#endif
