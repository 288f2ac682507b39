/* link_bell.h - the doorbell of a link: it tells a loop when to ask NNG for bytes.
 *
 * NNG's streams have no descriptor that a loop could watch, and a receive that has to wait passes
 * through two of NNG's threads. So each direction has an eventfd. After a send, the sender adds the
 * number of bytes to it. The receiver asks NNG only for bytes that were announced, and gets them at
 * once. No byte of a message passes through the bell.
 *
 * NNG cannot pass descriptors, so the eventfds come through the wire, a Unix connection of its own.
 * The wire then stays silent, and its end reports the end of the peer: NNG reports that only to an
 * operation that waits. Each connection of the link has a new bell:
 *
 *   1. The listener listens at <link>.bell (mode 0600), and names a random number in its hello.
 *   2. The dialer connects, sends this number with each eventfd, and sends its hello.
 *   3. The listener accepts the wire that has the number, and removes the file.
 *
 * Functions that return an int return 0, or E_IO with errno. After an error, close the bell.
 */
#ifndef INSI_IPC_LINK_BELL_H
#define INSI_IPC_LINK_BELL_H

#include <stdint.h>
#include <sys/un.h>

struct link_bell {
    struct sockaddr_un address;
    uint64_t number; /* identifies this connection */
    int listen_fd;   /* the listening socket, between steps 1 and 3 */
    int wire_fd;     /* readable when the peer has ended */
    int in_fd;       /* readable when the peer has rung */
    int out_fd;
};

void link_bell_init(struct link_bell *bell, const char *url); /* url: the link's */
void link_bell_close(struct link_bell *bell);                 /* nothing if it is closed */

int link_bell_listen(struct link_bell *bell);                   /* chooses bell->number */
int link_bell_connect(struct link_bell *bell, uint64_t number); /* ENOENT: nobody listens */
int link_bell_accept(struct link_bell *bell);                   /* EAGAIN: nobody has connected */

void link_bell_ring(const struct link_bell *bell, uint64_t bytes);
uint64_t link_bell_take(const struct link_bell *bell); /* bytes announced since the last call */

void link_bell_hang_up(const struct link_bell *bell); /* both sides then find that it has ended */
bool link_bell_has_ended(const struct link_bell *bell);

#endif
