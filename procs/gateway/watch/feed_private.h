/* feed_private.h - shared by the files of a feed: feed.c (its life, what it is asked), feed_tick.c
 * (its turns), feed_places.c (who is served how), feed_read.c and feed_merge.c (changes),
 * feed_expiry.c (the cache), feed_walk.c (the state), feed_start.c (the beginning), feed_polls.c.
 *
 * Two readers go through the changes: one for the live watchers, and one for those that are behind.
 * The second one does what the events worker does (procs/events/feed.h): it sweeps from the lowest
 * position of its members to where the live ones are, and they join them there. So the changes are
 * read once, however many watchers are behind.
 *
 * Each step reads the map in one transaction and collects frames. They leave when read_now has
 * returned 0, and only then the positions move on.
 */
#ifndef INSI_GATEWAY_FEED_PRIVATE_H
#define INSI_GATEWAY_FEED_PRIVATE_H

#include "procs/gateway/request/steps.h"
#include "procs/gateway/watch/feed.h"
#include "procs/gateway/watch/groups.h"
#include "procs/gateway/watch/key_set.h"

#define FEED_NEVER UINT64_MAX
#define FEED_JSON_BYTES (6 * (size_t)LIMIT_ENTRY_BYTES) /* without the head: \u0001 is one byte */
#define FEED_HEAD_BYTES 256
#define FEED_STEP_BYTES (1u << 20) /* of the frames that a step builds; it ends a whole index */

struct reader {
    enum reader_kind kind;
    unsigned members;
    uint64_t index;       /* members have been sent everything up to it */
    uint64_t expired_due; /* they were told of all cache entries that expired up to here */
};

struct delivery {
    struct group_part *part;
    struct frame *frame; /* NULL: they get the state again */
    struct frame *bare;  /* the same without index, for members with a walk; NULL: there is none */
    uint64_t after;      /* members have been sent everything up to here */
    uint64_t index;      /* then they have this; FEED_NEVER: the frame has no index */
};

struct feed_match { /* a change concerns a group */
    struct group *group;
    unsigned change;  /* its place in the list */
    bool is_replaced; /* by a later change of the same index */
};

struct feed_merged { /* a change of a part that is merging: see feed_merge.c */
    struct group_part *part;
    uint64_t index;
    struct slice key; /* borrowed from the map */
};

struct feed {
    enum proc worker;
    struct reads *reads;
    const struct board *board;
    struct subscribers *subscribers;
    struct feed_wire wire;

    struct table watchers; /* without long polls */
    struct watcher_queue queues[WATCHER_STATE_COUNT];
    struct groups groups;
    struct reader readers[READER_COUNT];

    /* the beginning: feed_start.c */
    struct read_wait start_wait;
    bool is_start_known;  /* the answer has arrived for the watchers that were asked for */
    uint64_t start_index; /* the answer */

    struct frame *first_step; /* of the last walk that began, while somebody has to get it */

    uint64_t next_expiry_ms; /* the next deadline in the cache; FEED_NEVER: there is none */

    /* turns: feed_tick.c */
    bool is_useful;    /* the last live step brought somebody something */
    uint64_t awaited;  /* the worker reports when it has applied this; 0: it was not asked */
    uint64_t look_ns;  /* when to look for changes that may not concern anybody */
    uint64_t retry_ns; /* the map cannot be read until then; 0: it can */

    /* of the current step; kept to reuse their memory */
    struct change *changes;
    struct feed_match *matches;
    struct feed_merged *merged;
    struct delivery *deliveries;
    unsigned change_count, change_room, match_count, match_room, merged_count, merged_room;
    unsigned delivery_count, delivery_room;
    struct buf items, json;
    struct key_set keys;
};

static inline uint64_t feed_now(const struct feed *feed)
{
    return feed->wire.now_ns(feed->wire.arg);
}

static inline bool feed_is_of_cache(const struct feed *feed)
{
    return feed->worker == PROC_CACHEQ;
}

/* ---- reading the map: feed_tick.c ---- */

uint64_t feed_cluster_time_ms(const struct feed *feed); /* 0: unknown, or nothing has deadlines */

struct feed_state { /* what a transaction sees */
    const struct map *map;
    MDB_txn *txn;
    uint64_t index;  /* everything up to it */
    uint64_t from;   /* changes after it are retained */
    uint64_t now_ms; /* feed_cluster_time_ms */
};
typedef int feed_look_fn(const struct feed_state *state, void *arg);

/* As read_now. */
int feed_read(struct feed *feed, enum read_mode mode, uint64_t index, feed_look_fn *look,
              void *arg);

/* ---- feed_places.c ---- */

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
void feed_remove(struct feed *feed, struct watcher *watcher); /* and frees it */
/* Sends what a step has collected. */
void feed_deliver(struct feed *feed);
void feed_park(struct feed *feed, struct watcher *watcher, uint64_t position);
bool feed_has_window(const struct watcher *watcher);
void feed_forget_step(struct feed *feed); /* drops what a step has collected */
void feed_send(struct feed *feed, struct watcher *watcher, struct frame *frame, uint64_t index);

/* ---- feed_read.c ---- */

struct reading { /* a step of a reader */
    struct feed *feed;
    struct reader *reader;
    const struct feed_state *state;
    uint64_t until_ns;
    uint64_t state_index; /* of the transaction */
    uint64_t index;       /* of the collected changes; FEED_NEVER: expirations */
    uint64_t done_index;  /* everything up to it was read */
    uint64_t expired_due; /* of the reader, when the step counts */
    bool has_expired;     /* that is everything that has expired by now */
    uint64_t bytes;       /* of the frames */
    struct slice key;     /* for reading_on_group */
    unsigned looks;
    bool is_done;     /* what follows is read only for parts that are merging */
    bool is_too_long; /* and that takes too long */
};
void reading_add(struct reading *reading, const struct change *change); /* if somebody watches it */
int reading_end_index(struct reading *reading); /* makes frames of what was collected */
bool reading_is_over(struct reading *reading);  /* the step has to end */
/* Makes a frame of feed->items and collects it. `after` and `index` as in a delivery. */
void reading_collect(struct reading *reading, struct group_part *part, uint64_t after,
                     uint64_t index);

/* Both return an error as read_now does. */
int feed_read_live(struct feed *feed, uint64_t until_ns);
int feed_read_sweep(struct feed *feed, uint64_t until_ns);

/* ---- feed_merge.c ---- */

void merge_begin(struct reading *reading, const struct feed_match *matches, unsigned count,
                 struct group_part *part);
void merge_add(struct reading *reading, struct group_part *part, struct slice key);
bool merge_is_too_long(struct reading *reading);
/* Makes the frames. E_IO, E_CORRUPT. */
int merge_end(struct reading *reading);

/* ---- feed_expiry.c ---- */

uint64_t expiry_due_of(uint64_t now_ms); /* the last due of what has expired; now_ms may be 0 */
uint64_t expiry_due_now(const struct feed *feed);
/* Whether the watchers were told that the entry expired, or, if it was set, should be told now. */
bool expiry_was_told(const struct reading *reading, const struct change *change);
/* Collects what has expired, after all changes of the transaction. */
int expiry_read(struct reading *reading);

/* ---- feed_walk.c, feed_start.c, feed_polls.c ---- */

int feed_step_walk(struct feed *feed, struct watcher *watcher, uint64_t until_ns);
void feed_look_at_first_step(struct feed *feed); /* drops it if nobody has to get it any more */
int feed_start(struct feed *feed, uint64_t until_ns);
void feed_wake_poll(struct feed *feed, struct watcher *watcher);
void feed_call_polls(struct feed *feed); /* whom feed_wake_poll has woken */

#endif
