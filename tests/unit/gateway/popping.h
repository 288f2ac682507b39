/* popping.h - what the tests of waiting pops share: pops over a wire that is played, at the time
 * that the test sets. */
#ifndef INSI_TESTS_UNIT_GATEWAY_POPPING_H
#define INSI_TESTS_UNIT_GATEWAY_POPPING_H

#include <criterion/criterion.h>
#include <string.h>

#include "base/clock.h"
#include "base/error.h"
#include "base/limits.h"
#include "ipc/command.h"
#include "procs/gateway/cluster/blocking.h"
#include "tests/unit/gateway/fake_time.h"

#define SESSIONS_MAX 256
#define SENT_MAX 80000
#define TIMEOUT_MS 5000

struct sent {
    uint64_t session, sequence, floor;
    enum command_operation operation;
    uint64_t wait_ms, cancelled;
};

struct popping {
    struct blocking *blocking;
    struct sent sent[SENT_MAX];
    unsigned sent_count, recalls, unclaimed;
    uint64_t sessions[SESSIONS_MAX]; /* sessions that were begun */
    unsigned session_count;
    uint64_t index;
    uint32_t level;
    struct scope scope; /* the scope of the next pops */
    bool acquires;      /* the next pops are keyed acquisitions instead */
    unsigned served;    /* entries of `sent` that were checked for openings */
};

extern struct popping rig;

struct client {
    unsigned reports;
    int error;
    uint64_t index;
    char item[16];
    struct wait *wait;
};

void popping_start(void);
void popping_stop(void);

/* The worker's result for it. */
void result(const struct sent *sent, int error, const char *item);
void serve(void); /* sessions open by themselves */

struct sent *find_last(enum command_operation operation); /* NULL: none was sent */
unsigned count_of(enum command_operation operation);

int begin_from(struct client *client, uint64_t wait_ms, uint64_t origin);
int begin(struct client *client, uint64_t wait_ms);
/* A client whose pop is in the log; what was sent for it. */
struct sent begin_waiting(struct client *client, uint64_t wait_ms);

void pass_ms(uint64_t ms);
void expect(const struct client *client, int error); /* it got exactly one result: this one */

#endif
