/* ctl.c - the client of a running node's control socket. */
#include "insid-supervisor/ctl.h"

#include <ctype.h>
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include "base/config/node_paths.h"
#include "base/error.h"
#include "insid-supervisor/control.h"

/* Returns a connection to the node's supervisor, or -1 with errno. */
static int ctl_connect(const struct config *config, const char *node)
{
    struct node_paths paths;
    struct sockaddr_un address;
    if (path_of_node(&paths, config, node) != 0 || control_address(&address, paths.run) != 0) {
        errno = ENAMETOOLONG;
        return -1;
    }
    int fd = socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0);
    if (fd >= 0 && connect(fd, (const struct sockaddr *)&address, sizeof(address)) != 0) {
        int saved = errno;
        close(fd);
        errno = saved;
        return -1;
    }
    return fd;
}

static int ctl_connect_to_named(const struct ctl_request *request)
{
    int fd = ctl_connect(request->config, request->node);
    if (fd >= 0)
        return fd;
    if (errno == ENOENT || errno == ECONNREFUSED)
        fprintf(stderr, "insid: %s is not running on this machine\n", request->node);
    else
        fprintf(stderr, "insid: cannot connect to the supervisor of %s: %s\n", request->node,
                strerror(errno));
    return -1;
}

static void ctl_refuse_several(const struct ctl_request *request, const bool *runs)
{
    fprintf(stderr, "insid: several nodes of %s are running here; choose one with --as:",
            request->config_name);
    for (unsigned i = 0; i < request->config->node_count; i++)
        if (runs[i])
            fprintf(stderr, " %s", request->config->nodes[i].id);
    fprintf(stderr, "\n");
}

/* Connects to the only running node. After printing an error, returns -1 if none is running and -2
 * if several are. */
static int ctl_connect_to_only(const struct ctl_request *request)
{
    bool runs[LIMIT_NODES] = {false};
    int found = -1, problem = 0;
    unsigned count = 0;
    for (unsigned i = 0; i < request->config->node_count; i++) {
        int fd = ctl_connect(request->config, request->config->nodes[i].id);
        if (fd < 0) {
            problem = errno != ENOENT && errno != ECONNREFUSED ? errno : problem;
            continue;
        }
        runs[i] = true;
        if (++count == 1)
            found = fd;
        else
            close(fd);
    }
    if (count == 0)
        fprintf(stderr, "insid: %s node of %s on this machine%s%s\n",
                problem ? "cannot connect to any" : "no running", request->config_name,
                problem ? ": " : "", problem ? strerror(problem) : "");
    if (count <= 1)
        return found;
    close(found);
    ctl_refuse_several(request, runs);
    return -2;
}

static int ctl_send_request(int fd, const struct ctl_request *request)
{
    char text[CONTROL_REQUEST_BYTES];
    int len = snprintf(text, sizeof(text), "%s%s%s", request->what, request->worker ? " " : "",
                       request->worker ? request->worker : "");
    if (len >= (int)sizeof(text)) {
        fprintf(stderr, "insid: the name of the worker is too long\n");
        return E_NOT_FOUND;
    }
    if (send(fd, text, (size_t)len, MSG_NOSIGNAL) == len)
        return 0;
    fprintf(stderr, "insid: cannot send to the supervisor: %s\n", strerror(errno));
    return E_PEER_DOWN;
}

static ssize_t ctl_receive(int fd, char *text, size_t size)
{
    ssize_t got;
    do
        got = recv(fd, text, size, 0);
    while (got < 0 && errno == EINTR);
    return got;
}

/* The text comes from another process, so control characters must not reach the terminal. */
static void ctl_print(FILE *out, const char *text, size_t len)
{
    for (size_t i = 0; i < len; i++)
        putc(text[i] == '\n' || !iscntrl((unsigned char)text[i]) ? text[i] : '?', out);
}

static int ctl_print_success(struct slice text)
{
    while (text.len > 0) {
        const char *begin = text.data, *end = memchr(begin, '\n', text.len);
        const struct slice line = slice_cut(&text, end ? (size_t)(end - begin) + 1 : text.len);
        const bool is_warning = slice_begins_with(line, slice_text(CTL_WARNING));
        if (is_warning) {
            fflush(stdout); /* keeps the order in a shared pipe */
            fputs("insid: ", stderr);
        }
        ctl_print(is_warning ? stderr : stdout, line.data, line.len);
    }
    return fflush(stdout) == 0 && !ferror(stdout) ? 0 : E_IO;
}

/* Waits without a timeout, because a worker may need long to start. */
static int ctl_print_answer(int fd, bool until_end)
{
    char text[CONTROL_ANSWER_BYTES], rest;
    ssize_t got = ctl_receive(fd, text, sizeof(text));
    if (got <= 0) {
        fprintf(stderr, "insid: the supervisor closed the connection without an answer\n");
        return E_PEER_DOWN;
    }
    while (until_end && ctl_receive(fd, &rest, 1) > 0)
        ;
    if (text[0] == '+')
        return ctl_print_success(slice_of(text + 1, (size_t)got - 1));
    fputs("insid: ", stderr);
    ctl_print(stderr, text + 1, (size_t)got - 1);
    fputs("\n", stderr);
    return E_CONFLICT;
}

int ctl_run(const struct ctl_request *request)
{
    int fd = request->node ? ctl_connect_to_named(request) : ctl_connect_to_only(request);
    if (fd < 0)
        return fd == -2 ? E_USAGE : E_PEER_DOWN;
    int error = ctl_send_request(fd, request);
    if (error == 0)
        error = ctl_print_answer(fd, strcmp(request->what, "stop") == 0);
    close(fd);
    return error;
}
