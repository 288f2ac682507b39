/* host.h - `insid --host`: starts one `insid --as <node>` per node of the file, so that a single
 * node and a local cluster run the same code.
 *
 * SIGTERM and SIGINT stop all nodes; SIGHUP is forwarded to them. If the insid of a node is killed
 * by a signal, the host restarts it, with the delays of a worker. A node that exits by itself, or
 * because somebody stopped it, is not restarted, and the other nodes continue.
 */
#ifndef INSI_SUPERVISOR_HOST_H
#define INSI_SUPERVISOR_HOST_H

#include "insid-supervisor/config_file.h"

/* Runs until it is stopped or no node is left. Returns the exit status: 0 stopped on request, 1 a
 * node failed. */
int host_run(const struct config_file *file);

#endif
