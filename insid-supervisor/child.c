/* child.c - one worker process: fork, exec and the control channel. */
#include "insid-supervisor/child.h"

#include <errno.h>
#include <fnmatch.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/bytes.h"
#include "base/check.h"
#include "base/clock.h"
#include "base/error.h"
#include "base/log.h"
#include "base/node/spawn.h"
#include "base/os/cores.h"
#include "base/os/memory.h"
#include "base/os/packet.h"

#define CHILD_ARGUMENTS 7    /* arguments that every worker gets, including argv[0] */
#define CHILD_PACKETS_MAX 64 /* per turn, so that one worker cannot block the others */

void child_init(struct child *child, enum proc proc, unsigned index)
{
    *child = (struct child){.proc = proc, .index = index, .control_fd = -1};
    if (proc == PROC_GATEWAY)
        snprintf(child->name, sizeof(child->name), "%s%u", proc_name(proc), index);
    else
        snprintf(child->name, sizeof(child->name), "%s", proc_name(proc));
}

/* Any other variable may hold a secret, of the node or of another program. */
static bool child_needs_variable(const char *variable)
{
    static const char *const needed[] = {(CORES_ENV "=*"),   (MEMORY_NODES_ENV "=*"),
                                         "INSI_TEST_*",      "LD_*",
                                         "GLIBC_TUNABLES=*", "MALLOC_*",
                                         "MIMALLOC_*",       "TCMALLOC_*",
                                         "OPENSSL_*",        "SSL_CERT_DIR=*",
                                         "SSL_CERT_FILE=*",  "TZ=*",
                                         "TZDIR=*",          "ASAN_OPTIONS=*",
                                         "UBSAN_OPTIONS=*",  "QEMU_*"};
    for (unsigned i = 0; i < sizeof(needed) / sizeof(needed[0]); i++)
        if (fnmatch(needed[i], variable, 0) == 0)
            return true;
    return false;
}

/* Returns the environment of a confined worker. The caller frees the array, but not its strings. */
static char **child_filter_environment(const char *instance_secret)
{
    size_t count = 0, kept = 0;
    while (environ[count])
        count++;
    char **variables = (char **)mem_alloc((count + 1) * sizeof(*variables));
    for (size_t i = 0; i < count; i++) {
        const char *sign = strchr(environ[i], '=');
        if (sign && child_needs_variable(environ[i]) && strcmp(sign + 1, instance_secret) != 0)
            variables[kept++] = environ[i];
    }
    return variables;
}

/* Returns a descriptor with the configuration that this worker may know; -1 with errno. */
static int child_share_config(const struct child *child, const struct config_file *file)
{
    if (child->is_confined && child->proc != PROC_GATEWAY)
        return config_file_share_without_secrets(file);
    return config_file_share(file);
}

static pid_t child_spawn(const struct child *child, const struct node *node,
                         const struct config_file *file, const char *workers, const int fds[2])
{
    char program[PATH_BYTES + 64], name[32], index[16], landlock[32], seccomp[] = "--seccomp";
    char option_node[] = "--node", option_index[] = "--index", option_config[] = "--config-name";
    bool gateway = child->proc == PROC_GATEWAY, raft = child->proc == PROC_RAFT;
    snprintf(program, sizeof(program), "%s/%s", workers, proc_program(child->proc));
    snprintf(name, sizeof(name), "%s", proc_program(child->proc));
    snprintf(index, sizeof(index), "%u", child->index);
    char *path = mem_copy_string(file->path);
    char *arguments[CHILD_ARGUMENTS + PROC_FOUNDING_ARGUMENTS + 1] = {
        name, option_node, node->self->id, option_index, index, option_config, path};
    if (raft)
        memcpy((void *)&arguments[CHILD_ARGUMENTS], (const void *)node->founding,
               sizeof(node->founding));
    char **next = &arguments[CHILD_ARGUMENTS]; /* raft is never confined */
    snprintf(landlock, sizeof(landlock), "--landlock=%u", child->confinement.landlock_abi);
    if (child->confinement.landlock_abi > 0)
        *next++ = landlock;
    if (child->confinement.has_seccomp)
        *next = seccomp;
    char **environment =
        child->is_confined ? child_filter_environment(file->config.instance_secret) : NULL;
    int input = gateway ? node->http_fds[child->index] : node->backup_fd;
    const struct spawn spawn = {.program = program,
                                .arguments = arguments,
                                .environment = environment,
                                .fds = {fds[0], fds[1], input,
                                        gateway && child->index == 0 ? node->admin_fd : -1,
                                        node->workers_lock_fd},
                                .quiet = true};
    pid_t pid = spawn_start(&spawn);
    free((void *)environment);
    free(path);
    return pid;
}

int child_start(struct child *child, const struct node *node, const struct config_file *file,
                const char *workers)
{
    int pair[2];
    child->started_ms = clock_boot_ms();
    child->beat_open = child->served = child->late = child->is_garbled = child->asked = false;
    int config = child_share_config(child, file);
    if (config < 0)
        return E_IO;
    if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC | SOCK_NONBLOCK, 0, pair) != 0) {
        int saved = errno;
        close(config);
        errno = saved;
        return E_IO;
    }
    node_free_disk_space(node);
    pid_t pid = child_spawn(child, node, file, workers, (const int[]){pair[1], config});
    int saved = errno;
    close(config);
    close(pair[1]);
    if (pid < 0) {
        close(pair[0]);
        errno = saved;
        return E_IO;
    }
    child->pid = pid;
    child->control_fd = pair[0];
    child->reason[0] = '\0';
    child->starts++;
    return 0;
}

/* Maps a byte from a worker to an event. Returns false for an unknown byte. */
static bool child_decode(char byte, enum child_event *out)
{
    switch (byte) {
    case PROC_CONTROL_READY:
        *out = CHILD_EVENT_READY;
        return true;
    case PROC_CONTROL_HEARTBEAT:
        *out = CHILD_EVENT_ANSWER;
        return true;
    case PROC_CONTROL_YIELD:
        *out = CHILD_EVENT_YIELDED;
        return true;
    default:
        return false;
    }
}

int child_send(const struct child *child, enum proc_control what, int fd)
{
    uint8_t bytes[1 + sizeof(uint64_t)] = {(uint8_t)what};
    bytes_put_u64(bytes + 1, child->deadline_ms);
    if (child->control_fd < 0) {
        errno = ENOTCONN;
        return E_IO;
    }
    return packet_send(child->control_fd,
                       slice_of(bytes, what == PROC_CONTROL_STOP ? sizeof(bytes) : 1), fd);
}

int child_reload(const struct child *child, const struct config_file *file)
{
    int fd = child_share_config(child, file);
    if (fd < 0)
        return E_IO;
    int error = child_send(child, PROC_CONTROL_RELOAD, fd), saved = errno;
    close(fd);
    errno = saved;
    return error;
}

bool child_receive(struct child *child, enum child_event *out)
{
    for (unsigned i = 0; child->control_fd >= 0 && i < CHILD_PACKETS_MAX; i++) {
        char text[1 + PROC_REASON_BYTES] = "", byte;
        ssize_t got = recv(child->control_fd, text, sizeof(text) - 1, MSG_DONTWAIT);
        /* The kernel reports once that the worker exited without reading everything. Its earlier
         * messages follow that error. */
        if (got < 0 && (errno == EINTR || errno == ECONNRESET))
            continue;
        if (got < 0 && errno == EAGAIN)
            return false;
        if (got <= 0) {
            child_close(child);
            *out = CHILD_EVENT_HANGUP;
            return true;
        }
        byte = text[0];
        if (child_decode(byte, out))
            return true;
        if (byte == PROC_CONTROL_FAILED) {
            snprintf(child->reason, sizeof(child->reason), "%s", text + 1);
            continue;
        }
        if (byte == PROC_CONTROL_SCRUB_CLEAN || byte == PROC_CONTROL_SCRUB_REPAIRED ||
            byte == PROC_CONTROL_SCRUB_FAILED) {
            child->scrub_result = (enum proc_control)byte;
            child->scrubs++;
            continue;
        }
        if (!child->is_garbled)
            LOG_WARN("control_not_understood", LOG_STR("child", child->name),
                     LOG_U64("byte", (unsigned char)byte));
        child->is_garbled = true;
    }
    return false;
}

void child_note_failed_start(struct child *child, int status)
{
    child->failed_starts++;
    if (child->reason[0])
        return;
    if (WIFSIGNALED(status))
        snprintf(child->reason, sizeof(child->reason), "it was killed by signal %d (%s)",
                 WTERMSIG(status), strsignal(WTERMSIG(status)));
    else
        snprintf(child->reason, sizeof(child->reason), "it exited with status %d",
                 WEXITSTATUS(status));
}

int child_run_raft(const struct node *node, const struct config_file *file, const char *workers)
{
    struct child raft;
    int status = 0;
    child_init(&raft, PROC_RAFT, 0);
    if (child_start(&raft, node, file, workers) != 0) {
        fprintf(stderr, "insid: cannot start %s: %s\n", proc_program(PROC_RAFT), strerror(errno));
        return 1;
    }
    while (waitpid(raft.pid, &status, 0) < 0)
        CHECK(errno == EINTR);
    for (enum child_event event; child_receive(&raft, &event);)
        continue; /* its last message may be the reason of a failure */
    child_close(&raft);
    if (WIFEXITED(status) && WEXITSTATUS(status) <= PROC_EXIT_MISUSED)
        return WEXITSTATUS(status);
    child_note_failed_start(&raft, status);
    fprintf(stderr, "insid: %s failed: %s\n", proc_program(PROC_RAFT), raft.reason);
    return 1;
}

void child_signal(const struct child *child, int number)
{
    CHECK(child->pid > 0); /* kill() takes 0 and -1 for groups of processes */
    kill(child->pid, number);
}

void child_close(struct child *child)
{
    if (child->control_fd >= 0)
        close(child->control_fd); /* also removes it from epoll */
    child->control_fd = -1;
}
