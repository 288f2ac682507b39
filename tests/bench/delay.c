/* delay.c - forwards IPv4 packets between network namespaces after a delay, without netem.
 *
 *     bench-delay MICROSECONDS DEVICE NAMESPACE...
 *
 * Each namespace, given by its path, has a TUN device of that name. The last byte of a packet's
 * destination selects the namespace, counted from 1. The program prints "up" when it is ready.
 */
#include "base/clock.h"

#include <err.h>
#include <fcntl.h>
#include <linux/if_tun.h>
#include <net/if.h>
#include <poll.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <unistd.h>

#define DEVICES_MAX 8
#define PACKETS_MAX 8192  /* further ones wait in their devices */
#define PACKET_BYTES 9000 /* the MTU in zones.py */
#define HOST_OFFSET 19    /* the last byte of the destination in an IPv4 header */

struct packet {
    uint64_t due_ns;
    size_t size;
    int target;
    uint8_t bytes[PACKET_BYTES];
};

/* All packets have the same delay, so the oldest one is always due first. */
static struct packet ring[PACKETS_MAX];
static size_t received, sent;
static struct pollfd devices[DEVICES_MAX];
static size_t device_count;

static int open_device(const char *name, const char *path)
{
    const int namespace = open(path, O_RDONLY | O_CLOEXEC);
    if (namespace < 0 || setns(namespace, CLONE_NEWNET) != 0)
        err(1, "cannot enter %s", path);
    close(namespace);
    struct ifreq request = {.ifr_flags = IFF_TUN | IFF_NO_PI};
    snprintf(request.ifr_name, sizeof(request.ifr_name), "%s", name);
    const int device = open("/dev/net/tun", O_RDWR | O_CLOEXEC);
    if (device < 0 || ioctl(device, TUNSETIFF, &request) != 0)
        err(1, "cannot open the TUN device %s", name);
    return device;
}

static void receive(int device, uint64_t delay_ns)
{
    struct packet *packet = &ring[received % PACKETS_MAX];
    const ssize_t size = read(device, packet->bytes, sizeof(packet->bytes));
    if (size < 0)
        err(1, "cannot read a packet");
    const size_t host = packet->bytes[HOST_OFFSET];
    if (packet->bytes[0] >> 4 != 4 || host < 1 || host > device_count)
        return; /* such as the router solicitations of IPv6 */
    packet->due_ns = clock_boot_ns() + delay_ns;
    packet->size = (size_t)size;
    packet->target = devices[host - 1].fd;
    received++;
}

/* Returns the time until the next packet is due, or 0 if none is left. */
static uint64_t send_due(void)
{
    for (; sent < received; sent++) {
        const struct packet *packet = &ring[sent % PACKETS_MAX];
        const uint64_t now_ns = clock_boot_ns();
        if (packet->due_ns > now_ns)
            return packet->due_ns - now_ns;
        if (write(packet->target, packet->bytes, packet->size) < 0)
            err(1, "cannot write a packet");
    }
    return 0;
}

int main(int argc, char **argv)
{
    if (argc < 4 || argc > 3 + DEVICES_MAX)
        errx(2, "usage: bench-delay MICROSECONDS DEVICE NAMESPACE...");
    const uint64_t delay_ns = strtoull(argv[1], NULL, 10) * 1000;
    for (int i = 3; i < argc; i++)
        devices[device_count++] =
            (struct pollfd){.fd = open_device(argv[2], argv[i]), .events = POLLIN};
    prctl(PR_SET_TIMERSLACK, 1UL); /* the default would add 50 microseconds */
    puts("up");
    fflush(stdout);
    for (;;) {
        const uint64_t wait_ns = send_due();
        const struct timespec timeout = {(time_t)(wait_ns / NS_PER_S), (long)(wait_ns % NS_PER_S)};
        const size_t count = received - sent + device_count <= PACKETS_MAX ? device_count : 0;
        if (ppoll(devices, count, wait_ns > 0 ? &timeout : NULL, NULL) < 0)
            err(1, "cannot wait for packets");
        for (size_t i = 0; i < count; i++)
            if (devices[i].revents != 0)
                receive(devices[i].fd, delay_ns);
    }
}
