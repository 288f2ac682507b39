/* link_ends.h - what the tests of links share: real ends that count what happens to them, driven by
 * hand (no loop, so a test decides who takes a turn), and a raw peer that can send anything. */
#ifndef INSI_TESTS_UNIT_IPC_LINK_ENDS_H
#define INSI_TESTS_UNIT_IPC_LINK_ENDS_H

#include <criterion/criterion.h>
#include <stdint.h>
#include <sys/un.h>

#include "base/clock.h"
#include "base/log.h"
#include "ipc/gateway_raft.h"
#include "ipc/link.h"
#include "ipc/link_bell.h"

#define NODE "node0"

struct end {
    struct link *link;
    enum proc self;
    unsigned ups, downs, batch_ends;
    struct link_peer peer; /* the peer at the last up */
    /* numbers received: READ_INDEX at raft, REFUSE (its sequence) at a gateway */
    uint64_t count, first, last;
    bool has_gap;         /* the numbers have a gap since the last up */
    uint64_t entry_bytes; /* the size of the last PROPOSE's entry */
    uint8_t entry_sum;
    unsigned echoes; /* answer this many READ_INDEX with a REFUSE of the same number */
};

/* A folder for the sockets, its path in ends_dir; removed with what the test left open by
 * ends_fini. */
extern char ends_dir[64];
void ends_init(void);
void ends_fini(void);

void end_open(struct end *end, enum proc self, uint64_t start_id);
void end_open_as(struct end *end, enum proc self, const char *node, uint64_t start_id);
void end_close(struct end *end);
int end_send(struct end *end, uint64_t number);

/* One turn of every open end: drain what is ready within the time, then flush. */
void ends_turn(int timeout_ms);

/* Takes turns until the condition holds; fails the test after 15 seconds. */
#define WAIT_FOR(condition)                                                                        \
    do {                                                                                           \
        uint64_t end_ms_ = clock_boot_ms() + 15000;                                                \
        while (!(condition)) {                                                                     \
            cr_assert_lt(clock_boot_ms(), end_ms_, "waited in vain: %s", #condition);              \
            ends_turn(5);                                                                          \
        }                                                                                          \
    } while (0)

/* Log lines since ends_init that contain the text. */
unsigned ends_logged(const char *text);

/* ---- a peer that is a socket and nothing else: it poses as gateway 0 for a raft end ---- */

struct raw {
    int fd;
    bool is_open;
    struct link_bell bell;
    uint64_t number; /* the bell's number, from the end's hello */
};

struct raw_hello { /* raw_good_hello fills in valid values */
    uint64_t version, proc, index;
    const char *node;
    uint64_t start_id;
};
struct raw_hello raw_good_hello(void);

bool end_is_connected(const struct end *end);
void end_skip_pause(const struct end *end); /* the second after it has refused a peer */

struct sockaddr_un raw_address(void);
void raw_dial(struct raw *raw);    /* dials, and waits for the end's hello */
void raw_connect(struct raw *raw); /* dials, and connects the bell */
void raw_close(struct raw *raw);
void raw_send_first(struct raw *raw, struct slice hello); /* on the connection, after its length */
void raw_send_hello(struct raw *raw, const struct raw_hello *hello);
/* Connects, sends a valid hello, and waits until the end is up. */
void raw_meet(struct raw *raw, struct end *end);

/* Each sends and rings: plain bytes; a batch after its length; READ_INDEX; one or two frames. */
void raw_send_bytes(struct raw *raw, struct slice bytes);
void raw_send(struct raw *raw, struct slice batch);
void raw_send_number(struct raw *raw, uint64_t number);
void raw_send_frame(struct raw *raw, struct slice frame);
void raw_send_frames(struct raw *raw, struct slice first, struct slice second);

#endif
