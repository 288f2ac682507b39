/* link_bell.c - the doorbell of a link. */
#include "ipc/link_bell.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/check.h"
#include "base/error.h"
#include "base/model/token.h"
#include "base/os/packet.h"

#define BELL_SOCKET (SOCK_SEQPACKET | SOCK_NONBLOCK | SOCK_CLOEXEC)
#define BELL_BACKLOG 8

void link_bell_init(struct link_bell *bell, const char *url)
{
    const char *path = url + strlen("ipc://");
    *bell = (struct link_bell){
        .address.sun_family = AF_UNIX, .listen_fd = -1, .wire_fd = -1, .in_fd = -1, .out_fd = -1};
    int len = snprintf(bell->address.sun_path, sizeof(bell->address.sun_path), "%.*s.bell",
                       (int)(strlen(path) - strlen(".sock")), path);
    CHECK(len > 0 && (size_t)len < sizeof(bell->address.sun_path));
}

static void bell_close_fd(int *fd)
{
    if (*fd >= 0)
        close(*fd);
    *fd = -1;
}

static void bell_stop_listening(struct link_bell *bell)
{
    if (bell->listen_fd >= 0)
        unlink(bell->address.sun_path);
    bell_close_fd(&bell->listen_fd);
}

static void bell_disconnect(struct link_bell *bell)
{
    bell_close_fd(&bell->wire_fd);
    bell_close_fd(&bell->in_fd);
    bell_close_fd(&bell->out_fd);
}

void link_bell_close(struct link_bell *bell)
{
    bell_stop_listening(bell);
    bell_disconnect(bell);
    bell->number = 0;
}

int link_bell_listen(struct link_bell *bell)
{
    CHECK(bell->number == 0);
    while (bell->number == 0)
        token_random(&bell->number, sizeof(bell->number));
    unlink(bell->address.sun_path); /* a killed predecessor may have left it */
    bell->listen_fd = socket(AF_UNIX, BELL_SOCKET, 0);
    if (bell->listen_fd < 0 ||
        bind(bell->listen_fd, (struct sockaddr *)&bell->address, sizeof(bell->address)) != 0 ||
        chmod(bell->address.sun_path, 0600) != 0 || listen(bell->listen_fd, BELL_BACKLOG) != 0)
        return E_IO;
    return 0;
}

static int bell_send_eventfd(const struct link_bell *bell, int *fd)
{
    *fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    if (*fd < 0)
        return E_IO;
    return packet_send(bell->wire_fd, slice_of(&bell->number, sizeof(bell->number)), *fd);
}

int link_bell_connect(struct link_bell *bell, uint64_t number)
{
    CHECK(bell->number == 0 && number != 0);
    bell->number = number;
    bell->wire_fd = socket(AF_UNIX, BELL_SOCKET, 0);
    if (bell->wire_fd >= 0 &&
        connect(bell->wire_fd, (struct sockaddr *)&bell->address, sizeof(bell->address)) == 0 &&
        bell_send_eventfd(bell, &bell->out_fd) == 0 && bell_send_eventfd(bell, &bell->in_fd) == 0)
        return 0;
    if (errno == ECONNREFUSED || errno == ECONNRESET || errno == EPIPE)
        errno = ENOENT;
    return E_IO;
}

/* Returns whether the next packet on the wire has the number. */
static bool bell_receive_eventfd(const struct link_bell *bell, int *fd)
{
    uint64_t number;
    ssize_t got = packet_receive(bell->wire_fd, &number, sizeof(number), fd);
    return got == (ssize_t)sizeof(number) && number == bell->number;
}

int link_bell_accept(struct link_bell *bell)
{
    do { /* a slow dialer may answer the hello of an earlier connection */
        bell_disconnect(bell);
        bell->wire_fd = accept4(bell->listen_fd, NULL, NULL, SOCK_NONBLOCK | SOCK_CLOEXEC);
        if (bell->wire_fd < 0)
            return E_IO;
    } while (!bell_receive_eventfd(bell, &bell->in_fd) ||
             !bell_receive_eventfd(bell, &bell->out_fd));
    bell_stop_listening(bell);
    if (bell->in_fd >= 0 && bell->out_fd >= 0)
        return 0;
    errno = EMFILE;
    return E_IO;
}

void link_bell_ring(const struct link_bell *bell, uint64_t bytes)
{
    CHECK(eventfd_write(bell->out_fd, bytes) == 0);
}

uint64_t link_bell_take(const struct link_bell *bell)
{
    eventfd_t bytes = 0;
    CHECK(eventfd_read(bell->in_fd, &bytes) == 0 || errno == EAGAIN);
    return bytes;
}

void link_bell_hang_up(const struct link_bell *bell)
{
    shutdown(bell->wire_fd, SHUT_RDWR);
}

bool link_bell_has_ended(const struct link_bell *bell)
{
    char byte;
    return recv(bell->wire_fd, &byte, 1, MSG_PEEK) >= 0 || errno != EAGAIN;
}
