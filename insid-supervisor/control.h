/* control.h - the socket through which `insid ctl` talks to the supervisor of a node.
 *
 * The socket is <runDir>/control.sock with mode 0600. The supervisor rejects peers that are neither
 * its own user nor root. A connection carries one request in one packet of text: "status",
 * "reload", "restart <worker>", "scrub" or "stop". The answer is one packet: '+' and the text for
 * stdout, or '!' and an error. The supervisor answers a scrub when it has ended, and a restart when
 * the worker serves again ("gateway": when all gateways do, restarted one after the other). It
 * answers a stop when all workers have exited, and the client then waits until the connection
 * closes, which happens when the supervisor itself exits.
 *
 * Bounds: CONTROL_CLIENTS_MAX connections, CONTROL_REQUEST_BYTES per request, and CONTROL_SILENT_MS
 * until the request must have arrived. Only the supervisor's thread uses this module.
 */
#ifndef INSI_SUPERVISOR_CONTROL_H
#define INSI_SUPERVISOR_CONTROL_H

#include <stdint.h>

#include "base/buf.h"
#include "insid-supervisor/child.h"

#define CONTROL_SOCKET "control.sock"
#define CONTROL_CLIENTS_MAX 8
#define CONTROL_REQUEST_BYTES 128
#define CONTROL_ANSWER_BYTES (16u << 10) /* enough for a table of all workers */
#define CONTROL_SILENT_MS 5000

struct control;

struct control_options {
    const char *run_dir, *node;
    const struct child *children; /* owned by the supervisor */
    unsigned child_count;
    void (*restart)(void *arg, unsigned child);
    void (*stop)(void *arg);
    int (*reload)(void *arg, struct buf *errors); /* as reload_file */
    void (*remark)(void *arg, struct buf *out);   /* more lines for a status; NULL: none */
    void *arg;
};

/* Returns E_IO with errno. */
int control_open(struct control **out, const struct control_options *options);
/* Keeps the connections of clients that wait for a stop: they close when this process exits. */
void control_close(struct control **control);

int control_fd(const struct control *control); /* readable when control_drain has work */
void control_drain(struct control *control);

/* Call after every turn: answers clients whose worker serves again, and drops silent clients. */
void control_poll(struct control *control, bool is_stopping);
uint64_t control_due_ms(const struct control *control); /* next control_poll; 0: none */

void control_stopped(struct control *control, bool failed); /* call when all workers have exited */

/* Builds the address of a node's socket. Returns E_TOO_LARGE if the path is too long for one. */
struct sockaddr_un;
int control_address(struct sockaddr_un *out, const char *run_dir);

#endif
