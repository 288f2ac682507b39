/* listen.c - the supervisor owns the listening sockets, so that connections wait in the backlog
 * while a gateway restarts. */
#include "insid-supervisor/listen.h"

#include <errno.h>
#include <netdb.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/error.h"
#include "base/os/loopback.h"

#define LISTEN_BACKLOG 4096
#define LISTEN_RETRY_NS (10 * NS_PER_MS)

/* Returns a bound socket, or -1 with errno. */
static int listen_bind(const struct addrinfo *address, bool shared)
{
    static const int on = 1;
    int fd = socket(address->ai_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd < 0)
        return -1;
    if (setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof(on)) == 0 &&
        (!shared || setsockopt(fd, SOL_SOCKET, SO_REUSEPORT, &on, sizeof(on)) == 0) &&
        bind(fd, address->ai_addr, address->ai_addrlen) == 0)
        return fd;
    int saved = errno;
    close(fd);
    errno = saved;
    return -1;
}

/* Binds without SO_REUSEPORT, which fails if any other process listens on the address. */
static int listen_probe(const struct addrinfo *address, unsigned wait_ms)
{
    const uint64_t give_up_ms = clock_boot_ms() + wait_ms;
    int fd;
    while ((fd = listen_bind(address, false)) < 0) {
        if (errno != EADDRINUSE || clock_boot_ms() >= give_up_ms)
            return E_IO;
        (void)nanosleep(&(struct timespec){.tv_nsec = LISTEN_RETRY_NS}, NULL);
    }
    close(fd);
    return 0;
}

int listen_open(const struct config_address *binding, const char *key, int *fds, unsigned count,
                unsigned wait_ms)
{
    const struct addrinfo hints = {
        .ai_family = AF_UNSPEC, .ai_socktype = SOCK_STREAM, .ai_flags = AI_PASSIVE};
    struct addrinfo *found = NULL;
    char port[8];
    for (unsigned i = 0; i < count; i++)
        fds[i] = -1;
    snprintf(port, sizeof(port), "%u", binding->port);
    int failed = getaddrinfo(binding->host, port, &hints, &found);
    if (failed) {
        fprintf(stderr, "insid: %s %s: %s\n", key, binding->host, gai_strerror(failed));
        return E_IO;
    }
    loopback_warn(key, binding->host, found->ai_addr, found->ai_addrlen);
    int error = listen_probe(found, wait_ms);
    for (unsigned i = 0; i < count && error == 0; i++) {
        fds[i] = listen_bind(found, true);
        if (fds[i] < 0 || listen(fds[i], LISTEN_BACKLOG) != 0)
            error = E_IO;
    }
    if (error != 0) {
        fprintf(stderr, "insid: %s: cannot listen on %s:%s: %s%s\n", key, binding->host, port,
                strerror(errno),
                errno == EADDRNOTAVAIL ? "; write an address of this machine there" : "");
        listen_close(fds, count);
    }
    freeaddrinfo(found);
    return error;
}

void listen_close(int *fds, unsigned count)
{
    for (unsigned i = 0; i < count; i++) {
        if (fds[i] >= 0)
            close(fds[i]);
        fds[i] = -1;
    }
}
