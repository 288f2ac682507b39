/* tcp.c - socket options. It has a file of its own because it needs the kernel's header for the
 * newer counters, and that conflicts with the C library's. */
#include "procs/gateway/http/tcp.h"

#include <linux/tcp.h>
#include <netdb.h>
#include <netinet/in.h>
#include <stddef.h>
#include <sys/socket.h>

uint64_t tcp_acknowledged(int fd)
{
    struct tcp_info info = {0};
    socklen_t len = sizeof(info);
    if (getsockopt(fd, IPPROTO_TCP, TCP_INFO, &info, &len) != 0 ||
        len < offsetof(struct tcp_info, tcpi_bytes_acked) + sizeof(info.tcpi_bytes_acked))
        return 0;
    return info.tcpi_bytes_acked;
}

void tcp_limit_unsent(int fd, uint64_t bytes)
{
    uint32_t limit = bytes < INT32_MAX ? (uint32_t)bytes : INT32_MAX;
    setsockopt(fd, IPPROTO_TCP, TCP_NOTSENT_LOWAT, &limit, sizeof(limit));
}

void tcp_limit_unread(int fd, int bytes)
{
    int half = bytes / 2; /* the kernel doubles it */
    setsockopt(fd, SOL_SOCKET, SO_RCVBUF, &half, sizeof(half));
}

void tcp_peer_address(int fd, char out[TCP_ADDRESS_BYTES])
{
    struct sockaddr_storage peer;
    socklen_t len = sizeof(peer);
    if (getpeername(fd, (struct sockaddr *)&peer, &len) != 0 ||
        getnameinfo((struct sockaddr *)&peer, len, out, TCP_ADDRESS_BYTES, NULL, 0,
                    NI_NUMERICHOST) != 0)
        out[0] = '\0';
}
