/* tcp.h - what the kernel knows of a connection. */
#ifndef INSI_GATEWAY_TCP_H
#define INSI_GATEWAY_TCP_H

#include <stdint.h>

/* Bytes that the other machine has acknowledged so far; 0 if the kernel does not report it. */
uint64_t tcp_acknowledged(int fd);

/* Limits the bytes that wait in the kernel to be sent, not counting those in flight. The others
 * wait in the gateway, where they are counted. */
void tcp_limit_unsent(int fd, uint64_t bytes);

/* Limits the bytes that wait in the kernel to be read. net.core.rmem_max may limit them more. */
void tcp_limit_unread(int fd, int bytes);

#define TCP_ADDRESS_BYTES 64
/* Writes the other machine's IP address, or "" if the connection has ended. */
void tcp_peer_address(int fd, char out[TCP_ADDRESS_BYTES]);

#endif
