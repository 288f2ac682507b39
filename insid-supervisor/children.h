/* children.h - the life of one worker as a table: state x event -> action and next state.
 *
 * The table is pure: it uses no process, clock or descriptor. workers.c feeds it events
 * and carries out the actions.
 *
 *   IDLE ──START──► STARTING ──READY──► READY
 *                      │ silent, hung or hung up  │
 *                      └──────────► LEAVING ◄─────┘   LEAVING ──1 s──► KILLING
 *   READY ──RESTART──► RESTARTING ──too slow──► KILLING
 *   any of them ──EXITED──► WAITING ──back-off over, or RESTART──► STARTING
 *   any of them ──STOP────► STOPPING ──too slow──► ENDING ──too slow──► OVERDUE
 *     each of these ──EXITED──► STOPPED; an OVERDUE one also when the stop's time is over
 *   any of them ──GAVE_UP─► STOPPED, and the node stops
 */
#ifndef INSI_SUPERVISOR_CHILDREN_H
#define INSI_SUPERVISOR_CHILDREN_H

#include <stdint.h>

#include "base/model/proc.h"

/* X(name, text) */
#define CHILD_STATES(X)                                                                            \
    X(IDLE, "idle")             /* never started */                                                \
    X(STARTING, "starting")     /* the process exists, but does not serve yet */                   \
    X(READY, "ready")           /* serves */                                                       \
    X(LEAVING, "leaving")       /* aborted or closed its channel; should exit by itself */         \
    X(RESTARTING, "restarting") /* asked to stop; will be started again */                         \
    X(KILLING, "killing")       /* SIGKILL sent; will be started again */                          \
    X(WAITING, "waiting")       /* exited; will be started after the delay */                      \
    X(STOPPING, "stopping")     /* asked to stop */                                                \
    X(ENDING, "ending")         /* did not stop in time, SIGKILL sent */                           \
    X(OVERDUE, "overdue")       /* still running after SIGKILL; the stop continues without it */   \
    X(STOPPED, "stopped")       /* exited for good */

#define CHILD_EVENTS(X)                                                                            \
    X(START, "start")               /* the node starts */                                          \
    X(READY, "ready")               /* the worker reports that it serves */                        \
    X(BEAT, "beat")                 /* a heartbeat is due */                                       \
    X(ANSWER, "answer")             /* the worker answered a heartbeat */                          \
    X(HANGUP, "hangup")             /* the worker's end of the channel is closed */                \
    X(TIMEOUT, "timeout")           /* the state's time limit has passed */                        \
    X(EXITED, "exited")             /* the process exited */                                       \
    X(GAVE_UP, "gave_up")           /* its exit status asks to stop the whole node */              \
    X(SPAWN_FAILED, "spawn_failed") /* fork failed */                                              \
    X(YIELDED, "yielded")           /* the worker has handed over leadership, if it had it */      \
    X(RESTART, "restart")           /* an operator requested a restart */                          \
    X(STOP, "stop")                 /* it is the worker's turn to stop with the node */

#define CHILD_ACTIONS(X)                                                                           \
    X(NEVER, "never")         /* a bug in the supervisor */                                        \
    X(IGNORE, "ignore")       /* do nothing and keep the state */                                  \
    X(NOTHING, "nothing")     /* only change the state */                                          \
    X(SPAWN, "spawn")         /* start the process */                                              \
    X(SEND_BEAT, "send_beat") /* unless one is unanswered; the answer has a time limit */          \
    X(RENEW, "renew")         /* the worker responds: restart the state's time limit */            \
    X(ANNOUNCE, "announce")   /* log that the worker serves */                                     \
    X(ABORT, "abort")         /* the worker hangs: send SIGABRT */                                 \
    X(KILL, "kill")           /* send SIGKILL */                                                   \
    X(BACK_OFF, "back_off")   /* start the worker after a delay */                                 \
    X(ASK, "ask")             /* send STOP */                                                      \
    X(HASTEN, "hasten")       /* start the next process without a delay */                         \
    X(PASS_OVER, "pass_over") /* SIGKILL was not enough yet: continue the stop */                  \
    X(ABANDON, "abandon")     /* still running when the stop's time is over: give it up */         \
    X(STOP_NODE, "stop_node") /* a restart cannot help: stop the node */

enum child_state {
#define X(name, text) CHILD_STATE_##name,
    CHILD_STATES(X)
#undef X
        CHILD_STATE_COUNT
};

enum child_event {
#define X(name, text) CHILD_EVENT_##name,
    CHILD_EVENTS(X)
#undef X
        CHILD_EVENT_COUNT
};

enum child_action {
#define X(name, text) CHILD_ACTION_##name,
    CHILD_ACTIONS(X)
#undef X
        CHILD_ACTION_COUNT
};

struct child_rule {
    enum child_action action;
    enum child_state next;
};

struct child_rule children_rule(enum child_state state, enum child_event event);
const char *children_state_name(enum child_state state);
const char *children_event_name(enum child_event event);

/* Time limits and delays. */
struct child_limits {
    uint64_t beat_ms;   /* interval between heartbeats */
    uint64_t answer_ms; /* a READY worker without an answer for this long hangs */
    uint64_t start_ms;  /* a STARTING worker without a sign of life for this long hangs */
    uint64_t leave_ms;  /* delay between SIGABRT and SIGKILL */
    uint64_t yield_ms;  /* time for raft to hand over leadership, before the rounds of a stop */
    uint64_t stop_gateway_ms; /* for a gateway to finish its clients' requests; in a stop of the
                                 node, this includes the time that raft took to yield */
    uint64_t stop_ms;         /* time for any other worker to finish what it has accepted */
    uint64_t save_ms;         /* time to save the maps, from the beginning of the node's stop */
    uint64_t end_ms;          /* delay between the stop's SIGKILL and the next round */
    uint64_t stop_total_ms;   /* time for the node to stop; workers that still run are abandoned */
    uint64_t delay_first_ms;  /* first restart delay, doubled each time */
    uint64_t delay_max_ms;    /* longest restart delay */
    uint64_t delay_reset_ms;  /* a worker that ran for this long begins with the first delay */
    uint64_t operator_ms;     /* a worker that ran for this long exits cleanly only on request */
    unsigned starts_max;      /* a worker that has never served after this many starts ends the
                                 node: it cannot start on this machine */
};

/* The limits that insid uses. In tests, the environment variable INSI_TEST_HANG_MS replaces
 * answer_ms. All rounds of a stop, with their kills, fit into stop_total_ms, which is less than ten
 * seconds. The rest of that time is for killed workers that have not exited yet, such as a process
 * that waits for its disk. */
extern const struct child_limits children_limits;

/* The longest time that a worker may stay in a state; 0: unlimited. */
uint64_t children_limit_ms(const struct child_limits *limits, enum child_state state,
                           enum proc proc);

/* Workers are asked to stop in rounds: gateways (0), state workers (1), raft (2). */
#define CHILDREN_STOP_ROUNDS 3
unsigned children_stop_round(enum proc proc);

/* Returns the delay before the next start: none the first time, then delay_first_ms, doubled each
 * time up to delay_max_ms. A worker that served for operator_ms and exited with status 0 was
 * restarted by an operator: it starts without a delay, and the restart does not count. */
struct child_end {
    bool clean; /* exited with status 0 after READY */
    uint64_t alive_ms;
};
uint64_t children_delay_ms(const struct child_limits *limits, unsigned *failures,
                           const struct child_end *end);

#endif
