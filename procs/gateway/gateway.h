/* gateway.h - the gateway process: its parts, and how it runs.
 *
 *   procs/gateway/   the process, and its links to raft and to the state workers
 *   calls/           the table of all calls, and a file for each kind of call
 *   requests/        a request's way from route to answer: token, query and body, reads of the
 *                    maps, questions to raft
 *   watch/           what watchers get, and long polls
 *   subscribers/     subscribers, their WebSockets and streams
 *   writes/          proposals until their results arrive; pops that wait
 *   http/            h2o: HTTP and TLS in and out, timers, queries, JSON
 *
 * There is one thread, which runs h2o's loop. In each turn, h2o_evloop_run dispatches sockets
 * (clients, links, the supervisor, the timer) and calls handlers, which answer or leave a request
 * waiting. Then gateway_end_turn sends what the turn has collected: one question to raft for all
 * reads, and the batch of every link. Nothing may be sent to a client outside of h2o_evloop_run,
 * because h2o completes a write only in the run in which it began.
 */
#ifndef INSI_GATEWAY_GATEWAY_H
#define INSI_GATEWAY_GATEWAY_H

#include "procs/gateway/http/server.h"
#include "procs/gateway/links.h"
#include "procs/gateway/request/request_shared.h"
#include "procs/gateway/subscriber_sources.h"

struct gateway_view { /* reads of one state worker's map: where they send their questions */
    struct gateway *gateway;
    enum proc worker;
};

struct gateway {
    struct process process;
    h2o_loop_t *loop;
    struct timers timers;
    int alarm_fd;      /* a timerfd, which wakes the loop for the timers ... */
    uint64_t alarm_ns; /* ... at this time, or TIMER_NEVER */
    struct timer writes_timer, reads_timer, admin_rpc_timer, blocking_timer, polls_timer;
    struct request_shared shared;
    struct gateway_view views[PROC_WORKER_COUNT];
    struct subscriber_count *seats;
    struct subscriber_sources subscriber_sources;
    struct links links;
    struct http http;
};

/* Passes raft's answer to a read index question to the reads that asked it. */
void gateway_on_answer(struct gateway *gateway, uint64_t id, int error, uint64_t index);

/* The whole life of the process. Does not return. */
_Noreturn void gateway_run(int argc, char **argv);

#endif
