/* rig.c - see rig.h. This file sets the rig up, plays the supervisor and takes the turns. */
#include "tests/unit/raft/rig.h"

#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/check.h"
#include "tests/unit/lib/launch.h"
#include "tests/unit/lib/ports.h"
#include "tests/unit/lib/scratch.h"

struct rig rig;

/* ---- setting up ---- */

static void rig_on_config_error(const char *message, void *)
{
    cr_assert_fail("%s", message);
}

static void rig_write_config(const char *extra)
{
    bool has_other = extra && strstr(extra, "node1");
    struct buf text;
    buf_init(&text, 1 << 16);
    buf_printf(&text,
               "instanceSecret: \"0123456789abcdef0123456789abcdef\"\n"
               "rootPrefix: \"0123456789abcdef0123456789abcdef\"\n"
               "dataDir: %s/data\nshmDir: %s\n"
               "gateway: {processes: 1}\n"
               "%s"
               "nodes:\n"
               "  node0: {raftBinding: \"127.0.0.1:%u\", httpBinding: 127.0.0.1:8443, "
               "nodeSecret: \"0123456789abcdef0123456789abcdef\"}\n",
               rig.dir, rig.dir, extra ? extra : "", rig.port);
    if (has_other)
        buf_printf(&text,
                   "  node1: {raftBinding: \"127.0.0.1:%u\", httpBinding: 127.0.0.1:8444, "
                   "nodeSecret: \"1123456789abcdef0123456789abcdef\"}\n",
                   rig.other_port);
    if (!extra || !strstr(extra, "defaultLeader"))
        buf_append_text(&text, "defaultLeader: node0\n");
    cr_assert_eq(config_parse(&rig.config, buf_slice(&text), "test", rig_on_config_error, NULL), 0);
    buf_append_byte(&text, '\0');
    rig.config_text = mem_copy_string((char *)text.data);
    buf_fini(&text);
}

void rig_init(const char *extra)
{
    rig = (struct rig){.control_fd = -1, .port = port_find(true), .other_port = port_find(true)};
    scratch_make(rig.dir, "rig");
    rig_write_config(extra);
    cr_assert_eq(path_of_node(&rig.paths, &rig.config, "node0"), 0);
    cr_assert_eq(path_make_folder(rig.paths.data), 0);
    cr_assert_eq(path_make_folder(rig.paths.run), 0);
    cr_assert_eq(path_make_folder(rig.paths.shm), 0);
    cr_assert_eq(board_create(rig.paths.board), 0);
    cr_assert_eq(board_open(&rig.board, rig.paths.board, true), 0);
    for (unsigned i = 0; i < PROC_WORKER_COUNT; i++)
        rig.workers[i].proc = (enum proc)(PROC_FIRST_WORKER + (int)i);
}

void rig_fini(void)
{
    if (rig.pid > 0)
        rig_kill();
    link_close(&rig.gateway.link);
    for (unsigned i = 0; i < PROC_WORKER_COUNT; i++) {
        link_close(&rig.workers[i].link);
        free(rig.workers[i].applied);
    }
    board_close(&rig.board);
    config_fini(&rig.config);
    free(rig.config_text);
    cr_expect_eq(path_remove_tree(rig.dir), 0);
}

/* ---- the supervisor ---- */

static pid_t rig_spawn_raft(const char *program, int control, int config)
{
    char log[128], name[] = "insi-raft", node[] = "--node", node0[] = "node0", index[] = "--index",
                   zero[] = "0", config_name[] = "--config-name", file[] = "cluster.yaml",
                   found[] = "--found", recovery[] = "--found-anew";
    char *option = rig.founds ? found : rig.founds_anew ? recovery : NULL;
    char *arguments[] = {name, node, node0, index, zero, config_name, file, option, NULL};
    snprintf(log, sizeof(log), "%s/raft.log", rig.dir);
    const int out = open(log, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600);
    cr_assert_geq(out, 0);
    const pid_t pid = launch_worker(program, arguments, out, control, config);
    close(out);
    return pid;
}

void rig_launch(void)
{
    char self[PATH_BYTES], program[PATH_BYTES + 64];
    int pair[2];
    ssize_t len = readlink("/proc/self/exe", self, sizeof(self) - 1);
    cr_assert_gt(len, 0);
    self[len] = '\0';
    snprintf(program, sizeof(program), "%s/../libexec/insi-raft", dirname(self));
    cr_assert_eq(access(program, X_OK), 0, "%s is to be built first", program);
    cr_assert_eq(rig.control_fd, -1);
    cr_assert_eq(socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, pair), 0);
    int config = memfd_create("config", MFD_CLOEXEC);
    size_t text_len = strlen(rig.config_text);
    cr_assert_eq(write(config, rig.config_text, text_len), (ssize_t)text_len);
    rig.pid = rig_spawn_raft(program, pair[1], config);
    close(pair[1]);
    close(config);
    rig.control_fd = pair[0];
    rig.is_ready = false;
}

void rig_start(void)
{
    rig_launch();
    RIG_WAIT(rig.is_ready);
}

static bool rig_is_down(const struct link *link)
{
    return link == NULL || !link_is_up(link);
}

/* Tests wait for this, so that no link still sends to the process that has ended. */
static bool rig_is_alone(void)
{
    for (unsigned i = 0; i < PROC_WORKER_COUNT; i++)
        if (!rig_is_down(rig.workers[i].link))
            return false;
    return rig_is_down(rig.gateway.link);
}

int rig_wait_exit(void)
{
    int status;
    uint64_t end_ms = clock_boot_ms() + 30000;
    pid_t pid;
    while ((pid = waitpid(rig.pid, &status, WNOHANG)) == 0) {
        cr_assert_lt(clock_boot_ms(), end_ms, "insi-raft does not end");
        rig_turn(2);
    }
    cr_assert_eq(pid, rig.pid);
    rig.pid = 0;
    if (rig.control_fd >= 0)
        close(rig.control_fd);
    rig.control_fd = -1;
    RIG_WAIT(rig_is_alone());
    return WIFEXITED(status) ? WEXITSTATUS(status) : -WTERMSIG(status);
}

void rig_kill(void)
{
    cr_assert_gt(rig.pid, 0);
    kill(rig.pid, SIGKILL);
    cr_assert_eq(rig_wait_exit(), -SIGKILL);
}

void rig_renew_board(void)
{
    cr_assert_eq(rig.pid, 0);
    board_close(&rig.board);
    cr_assert_eq(board_create(rig.paths.board), 0);
    cr_assert_eq(board_open(&rig.board, rig.paths.board, true), 0);
}

struct board_lease rig_lease(void)
{
    struct board_lease lease;
    RIG_WAIT(board_read_lease(rig.board, &lease) == 0); /* its writer may have been interrupted */
    return lease;
}

void rig_yield(void)
{
    const char yield = PROC_CONTROL_YIELD;
    rig.has_yielded = false;
    cr_assert_eq(send(rig.control_fd, &yield, 1, 0), 1);
}

int rig_stop(int signal_number)
{
    const char stop = PROC_CONTROL_STOP;
    cr_assert_gt(rig.pid, 0);
    if (signal_number)
        kill(rig.pid, signal_number);
    else
        cr_assert_eq(send(rig.control_fd, &stop, 1, 0), 1);
    return rig_wait_exit();
}

static void rig_hear_control(void)
{
    char byte;
    ssize_t got = recv(rig.control_fd, &byte, 1, MSG_DONTWAIT);
    if (got == 1 && byte == PROC_CONTROL_READY)
        rig.is_ready = true;
    if (got == 1 && byte == PROC_CONTROL_YIELD)
        rig.has_yielded = true;
    if (got == 0 || (got < 0 && errno != EAGAIN)) {
        close(rig.control_fd);
        rig.control_fd = -1;
    }
}

unsigned rig_logged(const char *text)
{
    char path[128], line[4096];
    unsigned count = 0;
    snprintf(path, sizeof(path), "%s/raft.log", rig.dir);
    FILE *file = fopen(path, "r");
    while (file && fgets(line, sizeof(line), file))
        count += strstr(line, text) != NULL;
    if (file)
        fclose(file);
    return count;
}

/* ---- turns ---- */

static void rig_flush(struct link *const links[1 + PROC_WORKER_COUNT])
{
    for (unsigned i = 0; i <= PROC_WORKER_COUNT; i++)
        if (links[i])
            link_flush(links[i]);
}

void rig_turn(int timeout_ms)
{
    struct pollfd fds[2 + PROC_WORKER_COUNT] = {{.fd = rig.control_fd, .events = POLLIN}};
    struct link *links[1 + PROC_WORKER_COUNT] = {rig.gateway.link};
    for (unsigned i = 0; i < PROC_WORKER_COUNT; i++)
        links[1 + i] = rig.workers[i].link;
    rig_flush(links);
    for (unsigned i = 0; i <= PROC_WORKER_COUNT; i++)
        fds[1 + i] = (struct pollfd){.fd = links[i] ? link_fd(links[i]) : -1, .events = POLLIN};
    poll(fds, 2 + PROC_WORKER_COUNT, timeout_ms);
    if (fds[0].revents != 0)
        rig_hear_control();
    for (unsigned i = 0; i <= PROC_WORKER_COUNT; i++)
        if (fds[1 + i].revents != 0)
            link_drain(links[i]);
    rig_flush(links);
}

void rig_start_all(void)
{
    rig_start();
    rig_open_workers();
    rig_open_gateway();
    RIG_WAIT(rig.gateway.leader_is_known);
    for (enum proc proc = PROC_FIRST_WORKER; proc <= PROC_LAST_WORKER; proc++)
        RIG_WAIT(rig_worker_of(proc)->resumed > 0 && rig_applied_index(proc) >= RIG_BEGINNING);
}

void rig_fill(unsigned count)
{
    uint64_t sequence = 0;
    for (unsigned i = 0; i < count; i++)
        sequence = rig_propose(i % 3 == 0 ? PROC_EVENTS : PROC_STORAGE, 50);
    RIG_WAIT(rig_has(count % 3 == 1 ? PROC_EVENTS : PROC_STORAGE, sequence));
    RIG_WAIT(rig_applied_index(PROC_STORAGE) == count + RIG_BEGINNING);
    RIG_WAIT(rig_applied_index(PROC_EVENTS) == count + RIG_BEGINNING);
}
