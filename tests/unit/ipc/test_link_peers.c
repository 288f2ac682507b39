/* Links whose peers die, hang up, keep silent or are in the way. */
#include <fcntl.h>
#include <sched.h>
#include <signal.h>
#include <spawn.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/os/path.h"
#include "base/rng.h"
#include "ipc/link_private.h"
#include "link_ends.h"
#include "tests/unit/lib/rounds.h"
#include "tests/unit/lib/timing.h"

static struct end raft, gateway;

TestSuite(link_peers, .init = ends_init, .fini = ends_fini, .timeout = 60);

static bool both_are_up(void)
{
    return link_is_up(raft.link) && link_is_up(gateway.link);
}

/* ---- a peer in another process ---- */

/* Beside this test, in libexec. */
static void find_program(char program[PATH_BYTES], const char *name)
{
    ssize_t len = readlink("/proc/self/exe", program, PATH_BYTES - 64);
    cr_assert_gt(len, 0);
    program[len] = '\0';
    len = strrchr(program, '/') - program;
    snprintf(program + len, PATH_BYTES - (size_t)len, "/libexec/%s", name);
}

/* tests/fake/link_streamer.c, started by exec: NNG does not survive a fork, and Criterion itself
 * uses it. Streams numbers from 1 once it is told to go, until it is killed. */
static pid_t start_streamer(enum proc proc, uint64_t start_id, int *go_fd)
{
    char program[PATH_BYTES], id[24], node[] = NODE;
    char *arguments[] = {program, ends_dir, node, id, (char *)proc_name(proc), NULL};
    int fds[2];
    pid_t pid;
    posix_spawn_file_actions_t actions;
    find_program(program, "link-streamer");
    snprintf(id, sizeof(id), "%llu", (unsigned long long)start_id);
    cr_assert_eq(pipe2(fds, O_CLOEXEC), 0);
    cr_assert_eq(posix_spawn_file_actions_init(&actions), 0);
    cr_assert_eq(posix_spawn_file_actions_adddup2(&actions, fds[0], STDIN_FILENO), 0);
    cr_assert_eq(posix_spawn(&pid, program, &actions, NULL, arguments, environ), 0);
    posix_spawn_file_actions_destroy(&actions);
    close(fds[0]);
    *go_fd = fds[1];
    return pid;
}

Test(link_peers, a_peer_killed_in_mid_stream_is_down_at_once_and_its_successor_starts_afresh,
     TIMING)
{
    int go[3];
    pid_t pids[3];
    for (unsigned i = 0; i < 3; i++)
        pids[i] = start_streamer(PROC_GATEWAY, 500 + i, &go[i]);
    end_open(&raft, PROC_RAFT, 100);
    for (unsigned i = 0; i < 3; i++) {
        cr_assert_eq(write(go[i], "x", 1), 1);
        WAIT_FOR(raft.ups > raft.downs && raft.peer.start_id == 500 + i);
        WAIT_FOR(raft.count > 100000);
        cr_assert_eq(raft.first, 1);
        cr_assert(!raft.has_gap);
        unsigned downs = raft.downs;
        kill(pids[i], SIGKILL);
        uint64_t start_ms = clock_boot_ms();
        cr_assert_eq(waitpid(pids[i], NULL, 0), pids[i]);
        WAIT_FOR(raft.downs > downs);
        timing_expect_below(clock_boot_ms() - start_ms, 1000);
        cr_assert(!raft.has_gap);
        close(go[i]);
    }
}

/* ---- kills under traffic: where NNG's sockets got stuck, once in 30 to 1000 times ---- */

#define KILLS rounds(60, 200) /* `make test-long` sets INSI_TEST_KILLS */
#define KILL_LIMIT_S 60       /* for each one, in place of a limit for the test */
#define FLOOD_BYTES 100000

TestSuite(link_kills, .init = ends_init, .fini = ends_fini);

/* Queues more than the peer has taken so far. Returns whether the socket is full. */
static bool flood(struct end *end)
{
    for (unsigned i = 0; i < 2000 && link_queued_bytes(end->link) < FLOOD_BYTES; i++)
        end_send(end, i); /* the link may be down */
    return end->link->stream.out.pending.is_under_way;
}

static bool flood_until_heard(struct end *end, uint64_t start_id, uint64_t count)
{
    flood(end);
    return link_is_up(end->link) && end->peer.start_id == start_id && end->count > count;
}

/* Most peers die in full flow; some while they connect, and some after a stop has filled their
 * socket. Returns the milliseconds until the survivor has noticed. */
static uint64_t kill_one(struct end *survivor, uint64_t start_id, struct rng *rng)
{
    int go, status;
    uint64_t moment = rng_below(rng, 8), count = rng_below(rng, 30000);
    pid_t pid = start_streamer(survivor == &raft ? PROC_GATEWAY : PROC_RAFT, start_id, &go);
    cr_assert_eq(write(go, "x", 1), 1);
    if (moment == 0)
        WAIT_FOR(end_is_connected(survivor));
    else
        WAIT_FOR(flood_until_heard(survivor, start_id, count));
    if (moment == 1) {
        kill(pid, SIGSTOP);
        WAIT_FOR(flood(survivor));
    }
    kill(pid, SIGKILL);
    uint64_t killed_ms = clock_boot_ms();
    WAIT_FOR((flood(survivor), !end_is_connected(survivor)));
    uint64_t took_ms = clock_boot_ms() - killed_ms;
    cr_assert_eq(waitpid(pid, &status, 0), pid);
    cr_assert(WIFSIGNALED(status) && WTERMSIG(status) == SIGKILL, "the peer ended by itself");
    cr_assert(!survivor->has_gap);
    close(go);
    return took_ms;
}

static void kill_peers_of(struct end *survivor, enum proc self)
{
    const char *text = getenv("INSI_TEST_KILLS");
    uint64_t kills = text != NULL ? strtoull(text, NULL, 10) : KILLS, slowest_ms = 0;
    struct rng rng;
    rng_init(&rng, self);
    end_open(survivor, self, UINT64_MAX);
    for (uint64_t i = 1; i <= kills / 2; i++) {
        alarm(KILL_LIMIT_S);
        uint64_t took_ms = kill_one(survivor, i, &rng);
        slowest_ms = took_ms > slowest_ms ? took_ms : slowest_ms;
    }
    cr_assert_gt(survivor->ups, kills / 4);
    cr_assert_eq(ends_logged("event=link_") + ends_logged("event=message_"), 0);
    timing_expect_below(slowest_ms, 2000);
}

Test(link_kills, a_listener_outlives_all_its_dialers, TIMING)
{
    kill_peers_of(&raft, PROC_RAFT);
}

Test(link_kills, a_dialer_outlives_all_its_listeners, TIMING)
{
    kill_peers_of(&gateway, PROC_GATEWAY);
}

/* ---- peers that hang up at once, or say nothing ---- */

Test(link_peers, dialers_that_hang_up_at_once_do_not_end_the_listening, TIMING)
{
    const struct sockaddr_un address = raw_address();
    end_open(&raft, PROC_RAFT, 100);
    for (unsigned i = 0; i < 200; i++) {
        int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
        cr_assert_geq(fd, 0);
        // NOLINTNEXTLINE(bugprone-unused-return-value): a full backlog may refuse it
        (void)connect(fd, (const struct sockaddr *)&address, sizeof(address));
        close(fd);
        if (i % 8 == 0)
            ends_turn(0);
    }
    end_open(&gateway, PROC_GATEWAY, 200);
    uint64_t start_ms = clock_boot_ms();
    WAIT_FOR(both_are_up());
    timing_expect_below(clock_boot_ms() - start_ms, 4000);
}

Test(link_peers, a_listener_that_hangs_up_at_once_does_not_end_the_dialing, TIMING)
{
    const struct sockaddr_un address = raw_address();
    int listener = socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    cr_assert_eq(bind(listener, (const struct sockaddr *)&address, sizeof(address)), 0);
    cr_assert_eq(listen(listener, 8), 0);
    end_open(&gateway, PROC_GATEWAY, 200);
    uint64_t end_ms = clock_boot_ms() + 1000;
    unsigned met = 0;
    while (clock_boot_ms() < end_ms || (met <= 1 && clock_boot_ms() < end_ms + 15000)) {
        int fd = accept4(listener, NULL, NULL, SOCK_CLOEXEC);
        met += fd >= 0;
        if (fd >= 0)
            close(fd);
        else
            ends_turn(0);
    }
    cr_assert_gt(met, 1);
    close(listener);
    cr_assert_eq(unlink(address.sun_path), 0);
    end_open(&raft, PROC_RAFT, 100);
    uint64_t start_ms = clock_boot_ms();
    WAIT_FOR(both_are_up());
    timing_expect_below(clock_boot_ms() - start_ms, 4000);
}

Test(link_peers, a_socket_file_that_vanished_is_made_again)
{
    const struct sockaddr_un address = raw_address();
    end_open(&raft, PROC_RAFT, 100);
    cr_assert_eq(unlink(address.sun_path), 0);
    end_open(&gateway, PROC_GATEWAY, 200);
    WAIT_FOR(both_are_up());
}

/* No descriptor is free for it. */
Test(link_peers, a_bell_that_cannot_be_made_is_logged_and_tried_again)
{
    const struct sockaddr_un address = raw_address();
    struct rlimit limit;
    end_open(&raft, PROC_RAFT, 100);
    int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
    cr_assert_eq(connect(fd, (const struct sockaddr *)&address, sizeof(address)), 0);
    while (!atomic_load(&raft.link->stream.connecting.is_done))
        sched_yield();
    int next = dup(fd);
    cr_assert_eq(getrlimit(RLIMIT_NOFILE, &limit), 0);
    cr_assert_eq(close(next), 0);
    const struct rlimit none = {.rlim_cur = (rlim_t)next, .rlim_max = limit.rlim_max};
    cr_assert_eq(setrlimit(RLIMIT_NOFILE, &none), 0);
    link_drain(raft.link);
    cr_assert_eq(setrlimit(RLIMIT_NOFILE, &limit), 0);
    cr_assert_eq(ends_logged("event=link_failed"), 1);
    cr_assert_eq(ends_logged("Too many open files"), 1);
    cr_assert(!end_is_connected(&raft));
    close(fd);
    end_open(&gateway, PROC_GATEWAY, 200);
    WAIT_FOR(both_are_up());
}

Test(link_peers, a_silent_dialer_does_not_keep_others_waiting_for_ever)
{
    const struct sockaddr_un address = raw_address();
    end_open(&raft, PROC_RAFT, 100);
    int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
    cr_assert_eq(connect(fd, (const struct sockaddr *)&address, sizeof(address)), 0);
    WAIT_FOR(end_is_connected(&raft));
    end_open(&gateway, PROC_GATEWAY, 200);
    WAIT_FOR(both_are_up());
    close(fd);
}
