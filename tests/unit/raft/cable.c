/* cable.c - a connection whose bytes pass when the test says so. */
#include "tests/unit/raft/cable.h"

#include <arpa/inet.h>
#include <errno.h>
#include <netinet/tcp.h>
#include <sys/socket.h>
#include <unistd.h>

#include "tests/unit/lib/ports.h"
#include "tests/unit/raft/peer_nodes.h"

#define CABLE_BYTES (64u << 10) /* that wait in it; more wait in the kernel */
#define CABLE_RECORD_HEAD_BYTES 5

static struct sockaddr_in cable_at(unsigned port)
{
    return (struct sockaddr_in){.sin_family = AF_INET,
                                .sin_addr.s_addr = htonl(INADDR_LOOPBACK),
                                .sin_port = htons((uint16_t)port)};
}

unsigned cable_init(struct cable *cable)
{
    unsigned port = port_find(true);
    struct sockaddr_in at = cable_at(port);
    *cable = (struct cable){.dialer = -1, .dialed = -1};
    buf_init(&cable->to, CABLE_BYTES);
    buf_init(&cable->from, CABLE_BYTES);
    cable->listener = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    setsockopt(cable->listener, SOL_SOCKET, SO_REUSEADDR, &(int){1}, sizeof(int));
    cr_assert_eq(bind(cable->listener, (struct sockaddr *)&at, sizeof(at)), 0);
    cr_assert_eq(listen(cable->listener, 8), 0);
    return port;
}

static void cable_close(int *fd)
{
    if (*fd >= 0)
        close(*fd);
    *fd = -1;
}

void cable_fini(struct cable *cable)
{
    cable_close(&cable->listener);
    cable_close(&cable->dialer);
    cable_close(&cable->dialed);
    buf_fini(&cable->to);
    buf_fini(&cable->from);
}

void cable_accept(struct cable *cable)
{
    NODES_WAIT((cable->dialer = accept4(cable->listener, NULL, NULL, SOCK_CLOEXEC)) >= 0);
}

void cable_lead_to(struct cable *cable, unsigned port)
{
    struct sockaddr_in to = cable_at(port);
    cable->dialed = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    setsockopt(cable->dialed, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
    setsockopt(cable->dialer, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
    cr_assert_eq(connect(cable->dialed, (struct sockaddr *)&to, sizeof(to)), 0);
}

void cable_cut(struct cable *cable, bool resets)
{
    const struct linger linger = {.l_onoff = resets};
    cable_take(cable); /* unread bytes would cause a reset */
    setsockopt(cable->dialer, SOL_SOCKET, SO_LINGER, &linger, sizeof(linger));
    setsockopt(cable->dialed, SOL_SOCKET, SO_LINGER, &linger, sizeof(linger));
    cable_close(&cable->dialer);
    cable_close(&cable->dialed);
    buf_clear(&cable->to);
    buf_clear(&cable->from);
}

static void cable_take_from(int fd, struct buf *out)
{
    while (fd >= 0 && out->len < out->max) {
        uint8_t *buffer = buf_reserve(out, out->max - out->len);
        ssize_t got = recv(fd, buffer, out->max - out->len, MSG_DONTWAIT);
        if (got <= 0)
            return;
        out->len += (size_t)got;
    }
}

void cable_take(struct cable *cable)
{
    cable_take_from(cable->dialer, &cable->to);
    cable_take_from(cable->dialed, &cable->from);
}

static void cable_pass(int fd, struct buf *from, size_t bytes)
{
    size_t len = bytes < from->len ? bytes : from->len;
    ssize_t put = len > 0 ? send(fd, from->data, len, MSG_DONTWAIT | MSG_NOSIGNAL) : 0;
    if (put > 0)
        buf_consume(from, (size_t)put);
}

void cable_pass_to(struct cable *cable, size_t bytes)
{
    cable_pass(cable->dialed, &cable->to, bytes);
}

void cable_pass_from(struct cable *cable, size_t bytes)
{
    cable_pass(cable->dialer, &cable->from, bytes);
}

size_t cable_record(const struct cable *cable)
{
    if (cable->to.len < CABLE_RECORD_HEAD_BYTES)
        return 0;
    size_t len = CABLE_RECORD_HEAD_BYTES + (cable->to.data[3] << 8 | cable->to.data[4]);
    return cable->to.len >= len ? len : 0;
}
