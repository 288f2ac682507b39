/* feeding.h - what the tests of feeds share: a map with changes that the test writes, real
 * subscribers, and clients that apply their frames to a map of their own.
 *
 * The test remembers the state at every index. So a client can check its map at each index that it
 * gets, and a map can be lost and written again. */
#ifndef INSI_TESTS_UNIT_GATEWAY_FEEDING_H
#define INSI_TESTS_UNIT_GATEWAY_FEEDING_H

#include "base/rng.h"
#include "procs/gateway/watch/feed.h"

#define FEEDING_KEYS 40 /* the first half starts with "a/", the others with "b/" */
#define FEEDING_INDEXES 4096
#define FEEDING_VERSIONS (1 << 17)
#define FEEDING_WINDOW 4096
#define FEEDING_TIME_MS UINT64_C(1000000000000) /* cluster time at the beginning */

extern struct feeding {
    char dir[64], folder[96];
    enum map_kind kind;
    enum proc worker;
    struct board *board;
    struct map *writer;
    struct changes changes;
    struct reads *reads;
    struct subscribers *subscribers;
    struct feed *feed;
    struct config config;
    struct rng rng;
    struct timers timers;
    uint64_t probed_ms;       /* time_ms at the last feed_wake */
    uint64_t now_ns, call_ns; /* call_ns: the time to read the clock */
    uint64_t call_ms;         /* the same in cluster time */
    uint64_t question;        /* a read's question for raft; 0: none */
    uint64_t awaited;         /* the index that the feed awaits */
    uint64_t retention_bytes;
    uint64_t last_index;                                /* the log's last index */
    uint64_t map_index;                                 /* the map's applied index */
    uint32_t states[FEEDING_INDEXES][FEEDING_KEYS];     /* the version of each key; 0: none */
    uint64_t changed_at[FEEDING_INDEXES][FEEDING_KEYS]; /* index of that version */
    uint32_t versions;
    /* the cache */
    uint64_t time_ms, ttl_ms;             /* time and TTL of new entries */
    uint64_t deadlines[FEEDING_VERSIONS]; /* the deadline of each version */
    uint64_t stamps[FEEDING_INDEXES];     /* cluster time */
} feeding;

void feeding_start(enum map_kind kind);
void feeding_stop(void);

struct slice feeding_key(unsigned key);
struct slice feeding_value(uint32_t version); /* valid until the next call */

/* Cluster time advances by this much. Compare with seconds only, because real time passes, too. */
void feeding_pass_time(uint64_t ms);

/* Appends an entry that sets or deletes keys, and has the map apply it. */
struct feeding_write {
    unsigned key;
    bool is_delete;
};
void feeding_log(const struct feeding_write *writes, unsigned count);
void feeding_apply(uint64_t index); /* the map applies the log up to here, and reports it */
void feeding_set(unsigned key);     /* one entry, applied */
void feeding_delete(unsigned key);
void feeding_skip(void);               /* entries that concern other workers */
void feeding_lose_map(uint64_t index); /* the map is loaded from a snapshot of this index */
void feeding_turn(void);               /* one turn of the gateway's loop */

struct watching { /* a client */
    struct subscriber *subscriber;
    struct feed_pattern pattern;
    uint32_t map[FEEDING_KEYS];
    uint64_t index; /* to resume after; 0: it has none */
    unsigned frames, resets, changes;
    char last[1 << 16]; /* the last frame, cut off */
    bool is_writing, is_lost;
    int placed;
};
/* Connects, with its index if it has one. */
void watching_begin(struct watching *watching, const struct feed_pattern *pattern);
void watching_end(struct watching *watching);
void watching_take(struct watching *watching);   /* its socket has taken what was written */
void watching_settle(struct watching *watching); /* takes all that the feed has for it now */
bool watching_concerns(const struct watching *watching, unsigned key);
void watching_expect_state(const struct watching *watching, uint64_t index);

#endif
