/* gateway.h - the gateway process: its parts, and how it runs.
 *
 *   procs/gateway/   the process, and its links to raft and to the state workers
 *   api/             the table of all calls, and their handlers
 *   watch/           what watchers get
 *   request/         a request's phases: token, parameters, its wait, its answer
 *   streams/         subscribers, their WebSockets and streams
 *   cluster/         reads of the maps, proposals, waiters and admin calls, until they have ended
 *   http/, json/     HTTP and TLS, and JSON, in and out
 *   loop/            the event loop, timers, budgets, waits, and long work in steps
 *
 * There is one thread, which runs the loop. In each turn, evloop_run_turn dispatches sockets
 * (clients, links, the supervisor, the timers) and calls handlers, which answer or leave a request
 * waiting. Then gateway_end_turn sends what the turn has collected: one question to raft for all
 * reads, and the batch of every link. Nothing may be sent to a client outside of evloop_run_turn,
 * because the loop completes a write only in the turn in which it began.
 */
#ifndef INSI_GATEWAY_GATEWAY_H
#define INSI_GATEWAY_GATEWAY_H

/* The whole life of the process. Does not return. */
[[noreturn]] void gateway_run(int argc, char **argv);

#endif
