/* writes.h - what the tests of open proposals share: a table of them on a wire that keeps what it
 * is given, a stopped clock, and clients that remember their outcomes. */
#ifndef INSI_TESTS_UNIT_GATEWAY_WRITES_H
#define INSI_TESTS_UNIT_GATEWAY_WRITES_H

#include "base/clock.h"
#include "ipc/command.h"
#include "procs/gateway/cluster/inflight.h"
#include "tests/unit/gateway/fake_time.h"

#define SESSION 77
#define EVERY_WORKER 3
#define SENT_MAX 40000
#define TIMEOUT_NS (5 * NS_PER_S) /* the clients' timeout */

struct sent {
    uint64_t session, sequence, floor;
    unsigned parts;
    enum command_operation operation; /* the first part's operation */
};

struct report {
    unsigned count;
    int error;
    uint64_t index;
    char detail[16];
};

extern struct writes {
    struct inflight *inflight;
    struct sent sent[SENT_MAX];
    unsigned sent_count, recall_count;
    uint64_t recalled[SENT_MAX];
    unsigned renewals, unclaimed;
    uint64_t session;          /* the session of the results */
    int wire_error;            /* what the wire answers */
    bool gives_back;           /* the flag for the next writes */
    const struct scope *scope; /* the scope of the next writes */
    bool is_for_events;        /* the next writes go there instead of to storage */
    uint32_t level;            /* the cluster's level */
} writes;

void writes_start(void);
void writes_stop(void);

/* A SET from the connection origin; returns what inflight_add does. */
int writes_add_from(uint64_t origin, struct report *report, uint64_t *ticket);
uint64_t writes_add(struct report *report); /* the write must be accepted; returns its ticket */
/* The same for a command that exists from level 1 on. */
int writes_add_new(struct report *report, uint64_t *ticket);

void writes_on_done(void *arg, const struct inflight_outcome *outcome); /* arg: struct report */

void writes_result(enum proc worker, uint64_t sequence, uint64_t index, int error);
const struct sent *writes_last(void);
void writes_confirm(void); /* the session is open at every worker */
void writes_serve(void);   /* a leader, and the session open */
/* Whether a turn of the loop replaces the session. Later results are then of the new one. */
bool writes_renew(void);
void writes_expect_report(const struct report *report, int error); /* once */

#endif
