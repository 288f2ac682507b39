/* packet.c - sends and receives packets and descriptors on Unix sockets. */
#include "base/os/packet.h"

#include <string.h>
#include <sys/socket.h>

#include "base/error.h"

int packet_send(int socket_fd, struct slice bytes, int fd)
{
    struct iovec iov = {(void *)bytes.data, bytes.len};
    struct msghdr message = {.msg_iov = &iov, .msg_iovlen = 1};
    alignas(struct cmsghdr) char space[CMSG_SPACE(sizeof(int))] = {0};
    if (fd >= 0) {
        message.msg_control = space;
        message.msg_controllen = sizeof(space);
        struct cmsghdr *part = CMSG_FIRSTHDR(&message);
        part->cmsg_level = SOL_SOCKET;
        part->cmsg_type = SCM_RIGHTS;
        part->cmsg_len = CMSG_LEN(sizeof(int));
        memcpy(CMSG_DATA(part), &fd, sizeof(fd));
    }
    return sendmsg(socket_fd, &message, MSG_NOSIGNAL | MSG_DONTWAIT) < 0 ? E_IO : 0;
}

ssize_t packet_receive(int socket_fd, void *bytes, size_t len, int *fd)
{
    struct iovec iov = {bytes, len};
    alignas(struct cmsghdr) char space[CMSG_SPACE(sizeof(int))];
    struct msghdr message = {
        .msg_iov = &iov, .msg_iovlen = 1, .msg_control = space, .msg_controllen = sizeof(space)};
    ssize_t got = recvmsg(socket_fd, &message, MSG_DONTWAIT | MSG_CMSG_CLOEXEC);
    const struct cmsghdr *part = got < 0 ? NULL : CMSG_FIRSTHDR(&message);
    *fd = -1;
    if (part != NULL && part->cmsg_level == SOL_SOCKET && part->cmsg_type == SCM_RIGHTS)
        memcpy(fd, CMSG_DATA(part), sizeof(*fd));
    return got;
}
