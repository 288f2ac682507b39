/* packet.h - packets on a Unix socket (SOCK_SEQPACKET), each with at most one descriptor attached.
 *
 * Neither function blocks or raises SIGPIPE.
 */
#ifndef INSI_BASE_PACKET_H
#define INSI_BASE_PACKET_H

#include <sys/types.h>

#include "base/slice.h"

/* Sends the bytes, and a copy of fd unless it is -1. Returns E_IO with errno. */
int packet_send(int socket_fd, struct slice bytes, int fd);

/* Receives one packet, and returns what recv(2) would. The caller closes *fd. It is -1 if the
 * packet has no descriptor, or if this process has too many open files to take it. */
ssize_t packet_receive(int socket_fd, void *bytes, size_t len, int *fd);

#endif
