/* watchers.h - the state of a feed (feed.h): its watchers, and how far each has been served.
 *
 * reader.h brings them changes, and walk.h the state. Each step of those reads the map in one
 * transaction and collects frames. The frames leave when the read has succeeded, and only then do
 * the positions move on.
 */
#ifndef INSI_GATEWAY_WATCH_WATCHERS_H
#define INSI_GATEWAY_WATCH_WATCHERS_H

#include <sys/queue.h>

#include "base/table.h"
#include "procs/gateway/cluster/reads.h"
#include "procs/gateway/loop/budget.h"
#include "procs/gateway/streams/subscribers.h"
#include "procs/gateway/watch/groups.h"

struct feed_poll;

enum watcher_state {
    WATCHER_STARTING, /* waits until the node knows an index above every earlier write */
    WATCHER_WALKING,  /* waits for the first step of the state */
    WATCHER_PASSING,  /* gets the rest of the state in steps, and live changes at the same time */
    WATCHER_WAITING,  /* is behind, and waits for the next sweep */
    WATCHER_SWEEPING, /* is behind, in the current sweep */
    WATCHER_LIVE,     /* has everything that exists */
    WATCHER_PARKED,   /* its window is full */
    WATCHER_WOKEN,    /* a long poll whose owner will be called at the end of the turn */
    WATCHER_STATE_COUNT
};

struct walk {
    uint64_t index;    /* index of the last state seen; no step may see an older one */
    bool has_begun;    /* the frame with "reset" was sent */
    bool is_done;      /* all keys were sent */
    size_t passed_len; /* length of the last key that was sent; 0: none */
    uint8_t passed[LIMIT_KEY_BYTES];
};

struct watcher {
    struct table_entry entry;
    uint64_t number;        /* chosen by the gateway; 0: a long poll */
    struct feed_poll *poll; /* NULL: a watcher */
    enum watcher_state state;
    /* It has been sent everything up to this index. If it is live or in a sweep, it may have more,
     * see feed_place. */
    uint64_t position;
    uint64_t expired_due;    /* it was notified of all cache entries that expired up to here */
    uint64_t window, unpaid; /* as in ipc/events_gateway.h */
    bool is_from_now;        /* it has no position, and gets the state */
    bool is_asked;           /* STARTING: the awaited index is valid for it */
    struct walk *walk;       /* NULL: it needs none */
    struct group *group;
    TAILQ_ENTRY(watcher) members; /* in the group's part, if live or in a sweep */
    TAILQ_ENTRY(watcher) queue;   /* in the queue of its state */
};

TAILQ_HEAD(watcher_queue, watcher);

static inline struct watcher *watchers_find(const struct table *all, uint64_t number)
{
    return (struct watcher *)table_first(all, table_hash_number(number));
}

#define FEED_NEVER UINT64_MAX
/* Maximum JSON size without the head. One byte may become \u0001. */
#define FEED_JSON_BYTES (6 * (size_t)LIMIT_ENTRY_BYTES)
#define FEED_HEAD_BYTES 256
#define FEED_STEP_BYTES (1u << 20) /* frame bytes per step; a step completes its index */

struct reader {
    enum reader_kind kind;
    unsigned members;
    uint64_t index;       /* members have been sent everything up to it */
    uint64_t expired_due; /* they were notified of all cache entries that expired up to here */
};

struct pending_frame {
    struct group_part *part;
    struct frame *frame; /* NULL: they get the state again */
    struct frame *bare;  /* variant without index, for members with a walk; NULL: there is none */
    uint64_t after;      /* members have been sent everything up to here */
    uint64_t index;      /* then they have this; FEED_NEVER: the frame has no index */
};

struct feed_match { /* a change concerns a group */
    struct group *group;
    unsigned change;  /* its place in the list */
    bool is_replaced; /* a later change at the same index replaces it */
};

struct feed_merged { /* a change of a part that is merging (reader.c) */
    struct group_part *part;
    uint64_t index;
    struct slice key; /* borrowed from the map */
};

struct feed {
    enum proc worker;
    struct reads *reads;
    const struct board *board;
    struct subscribers *subscribers;
    int (*wait_applied)(void *arg, uint64_t index); /* callback from its wire */
    void *arg;
    struct timer timer;

    struct table watchers; /* all watchers except long polls */
    struct watcher_queue queues[WATCHER_STATE_COUNT];
    struct groups groups;
    struct reader readers[READER_COUNT];

    /* where new watchers begin */
    struct read_wait start_wait;
    bool is_start_known;  /* the answer has arrived for the watchers that were asked for */
    uint64_t start_index; /* the answer */

    struct frame *first_step; /* first frame of the newest walk, while an outbox has it */

    uint64_t next_expiry_ms; /* the next deadline in the cache; FEED_NEVER: there is none */

    /* turns */
    bool is_useful;    /* the last live step made a frame */
    uint64_t awaited;  /* the worker reports when it has applied this; 0: it was not asked */
    uint64_t poll_ns;  /* when to poll for changes that may not concern anybody */
    uint64_t retry_ns; /* the map cannot be read until then; 0: it can */

    /* Scratch arrays of the current step, kept to reuse their memory. */
    struct change *changes;
    struct feed_match *matches;
    struct feed_merged *merged;
    struct pending_frame *pending_frames;
    unsigned change_count, change_capacity, match_count, match_capacity, merged_count,
        merged_capacity;
    unsigned pending_count, pending_capacity;
    struct buf items, json;
};

static inline uint64_t feed_now(const struct feed *feed)
{
    return timers_now(feed->timer.timers);
}

static inline bool feed_is_of_cache(const struct feed *feed)
{
    return feed->worker == PROC_CACHEQ;
}

/* ---- reading the map ---- */

uint64_t feed_cluster_time_ms(const struct feed *feed); /* 0: unknown, or nothing has deadlines */
uint64_t expiry_due_of(uint64_t now_ms); /* the last due of what has expired; now_ms may be 0 */
uint64_t expiry_due_now(const struct feed *feed);

struct feed_state { /* the state that a read transaction sees */
    const struct map *map;
    MDB_txn *txn;
    uint64_t index;  /* the state has everything up to this index */
    uint64_t from;   /* changes after it are retained */
    uint64_t now_ms; /* feed_cluster_time_ms */
};
typedef int feed_visit_fn(const struct feed_state *state, void *arg);

/* Like read_now, but it passes a feed_state. */
int feed_read(struct feed *feed, enum read_mode mode, uint64_t index, feed_visit_fn *call,
              void *arg);

/* ---- the states of watchers ---- */

uint64_t feed_place(const struct feed *feed, const struct watcher *watcher);
/* The watcher has been sent everything up to `position`. */
void feed_set_state(struct feed *feed, struct watcher *watcher, enum watcher_state state,
                    uint64_t position);
void feed_settle(struct feed *feed, struct watcher *watcher); /* it has a position */
/* If nobody is live yet, this is where the live changes begin. */
void feed_begin_live(struct feed *feed, uint64_t index, uint64_t expired_due);
void feed_go_live(struct feed *feed, struct watcher *watcher);
/* The changes that it needs are not retained. */
void feed_reset(struct feed *feed, struct watcher *watcher, uint64_t state_index);
void feed_begin_walk(struct feed *feed, struct watcher *watcher, uint64_t state_index);
void feed_remove(struct feed *feed, struct watcher *watcher); /* also frees the watcher */
/* Sends what a step has collected. */
void feed_send_pending(struct feed *feed);
void feed_park(struct feed *feed, struct watcher *watcher, uint64_t position);
bool feed_has_window(const struct watcher *watcher);
void feed_forget_step(struct feed *feed); /* drops what a step has collected */
void feed_send(struct feed *feed, struct watcher *watcher, struct frame *frame, uint64_t index);

#endif
