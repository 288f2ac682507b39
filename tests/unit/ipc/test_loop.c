/* The event loop: timers, descriptors, runners, waking. */
#include <criterion/criterion.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/error.h"
#include "ipc/loop.h"
#include "tests/unit/lib/timing.h"

static struct loop *loop;

static void open_loop(void)
{
    loop = loop_new();
}

static void close_loop(void)
{
    loop_free(&loop);
    cr_assert_null(loop);
}

TestSuite(loop, .init = open_loop, .fini = close_loop, .timeout = 20);

static void stop(void *)
{
    loop_stop(loop);
}

static void stop_in_ms(struct loop_timer *timer, unsigned ms)
{
    timer->fire = stop;
    loop_timer_set(loop, timer, clock_boot_ns() + ms * NS_PER_MS);
}

/* ---- timers ---- */

#define MANY 500
static struct loop_timer many[MANY];
static unsigned fired_order[MANY], fired_count;

static void note_fired(void *arg)
{
    struct loop_timer *timer = arg;
    fired_order[fired_count++] = (unsigned)(timer - many);
}

Test(loop, timers_fire_in_the_order_of_their_due_times_and_cleared_ones_never)
{
    uint64_t due[MANY], now_ns = clock_boot_ns();
    unsigned expected = 0;
    srand(3);
    for (unsigned i = 0; i < MANY; i++) {
        many[i].fire = note_fired;
        many[i].arg = &many[i];
        loop_timer_set(loop, &many[i], now_ns + (uint64_t)(rand() % 1000000) + 1);
        due[i] = many[i].due_ns;
    }
    for (unsigned i = 0; i < MANY; i += 3) {
        due[i] = now_ns + (uint64_t)(rand() % 3000000);
        loop_timer_set(loop, &many[i], due[i]); /* moved while queued */
    }
    for (unsigned i = 0; i < MANY; i += 5) {
        loop_timer_clear(loop, &many[i]);
        due[i] = 0;
    }
    struct loop_timer end = {0};
    stop_in_ms(&end, 20);
    loop_run(loop);
    for (unsigned i = 0; i < MANY; i++)
        expected += due[i] != 0;
    cr_assert_eq(fired_count, expected);
    for (unsigned i = 0; i < fired_count; i++) {
        cr_assert_neq(due[fired_order[i]], 0, "a cleared timer fired");
        cr_assert(i == 0 || due[fired_order[i - 1]] <= due[fired_order[i]]);
        cr_assert_eq(many[fired_order[i]].due_ns, 0, "a fired timer is not set any more");
    }
}

static struct loop_timer again_timer, victim_timer;
static unsigned again_count, victim_count;

static void fire_again(void *)
{
    loop_timer_clear(loop, &victim_timer);
    if (++again_count < 5)
        loop_timer_set(loop, &again_timer, loop_now_ns(loop)); /* due at once: next turn */
    else
        loop_stop(loop);
}

static void fire_victim(void *)
{
    victim_count++;
}

Test(loop, a_timer_may_set_itself_and_clear_another_one_that_is_due)
{
    uint64_t now_ns = clock_boot_ns();
    again_timer.fire = fire_again;
    victim_timer.fire = fire_victim;
    loop_timer_set(loop, &again_timer, now_ns);
    loop_timer_set(loop, &victim_timer, now_ns + 1);
    loop_run(loop);
    cr_assert_eq(again_count, 5);
    cr_assert_eq(victim_count, 0);
}

Test(loop, a_timer_is_never_early_and_not_late_by_a_scheduler_tick, TIMING)
{
    uint64_t best_ns = UINT64_MAX;
    for (int i = 0; i < 200 && best_ns >= 900000; i++) { /* the machine may be busy */
        struct loop_timer timer = {.fire = stop};
        uint64_t due_ns = clock_boot_ns() + 2 * NS_PER_MS + 300000;
        loop_timer_set(loop, &timer, due_ns);
        loop_run(loop);
        uint64_t now_ns = clock_boot_ns();
        cr_assert_geq(now_ns, due_ns);
        best_ns = now_ns - due_ns < best_ns ? now_ns - due_ns : best_ns;
    }
    timing_expect_below(best_ns, 900000);
}

/* ---- descriptors ---- */

struct source {
    int fd;
    unsigned count;
    struct source *removes;
};

static void consume(void *arg)
{
    struct source *source = arg;
    uint64_t value;
    source->count++;
    cr_assert_eq(read(source->fd, &value, sizeof(value)), sizeof(value));
    if (source->removes != NULL) {
        loop_remove_fd(loop, source->removes->fd);
        close(source->removes->fd);
        source->removes = NULL;
    }
    loop_stop(loop);
}

static void signal_source(const struct source *source)
{
    uint64_t one = 1;
    cr_assert_eq(write(source->fd, &one, sizeof(one)), sizeof(one));
}

Test(loop, a_ready_descriptor_is_dispatched)
{
    struct source source = {.fd = eventfd(0, EFD_CLOEXEC)};
    cr_assert_eq(loop_add_fd(loop, source.fd, consume, &source), 0);
    signal_source(&source);
    loop_run(loop);
    cr_assert_eq(source.count, 1);
    loop_remove_fd(loop, source.fd);
    loop_remove_fd(loop, source.fd); /* a second time is harmless */
    close(source.fd);
}

Test(loop, a_callback_may_remove_another_ready_descriptor_and_its_own)
{
    struct source a = {.fd = eventfd(0, EFD_CLOEXEC)}, b = {.fd = eventfd(0, EFD_CLOEXEC)};
    a.removes = &b;
    b.removes = &a;
    cr_assert_eq(loop_add_fd(loop, a.fd, consume, &a), 0);
    cr_assert_eq(loop_add_fd(loop, b.fd, consume, &b), 0);
    signal_source(&a);
    signal_source(&b);
    loop_run(loop);
    cr_assert_eq(a.count + b.count, 1, "whoever came first removed the other");
    struct source *left = a.count == 1 ? &a : &b;
    left->removes = left;
    signal_source(left);
    loop_run(loop);
    cr_assert_eq(left->count, 2);
}

Test(loop, a_descriptor_number_can_be_used_again)
{
    for (int i = 0; i < 3; i++) {
        struct source source = {.fd = eventfd(0, EFD_CLOEXEC)};
        cr_assert_eq(loop_add_fd(loop, source.fd, consume, &source), 0);
        signal_source(&source);
        loop_run(loop);
        cr_assert_eq(source.count, 1);
        loop_remove_fd(loop, source.fd);
        close(source.fd);
    }
}

Test(loop, what_epoll_does_not_take_is_an_error)
{
    char path[] = "/tmp/insi-loop-XXXXXX";
    int fd = mkstemp(path);
    cr_assert_geq(fd, 0);
    unlink(path);
    cr_assert_eq(loop_add_fd(loop, fd, consume, NULL), E_IO);
    loop_remove_fd(loop, fd);
    close(fd);
}

static struct {
    int fd;
    unsigned calls;
} writable;

static void on_writable(void *)
{
    if (++writable.calls == 3) {
        loop_watch_write(loop, writable.fd, false);
        loop_stop(loop);
    }
}

Test(loop, a_descriptor_is_watched_for_writing_only_as_long_as_it_is_wanted)
{
    int pair[2];
    struct loop_timer end = {0};
    cr_assert_eq(socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0, pair), 0);
    writable.fd = pair[0];
    cr_assert_eq(loop_add_fd(loop, pair[0], on_writable, NULL), 0);
    stop_in_ms(&end, 20);
    loop_run(loop);
    cr_assert_eq(writable.calls, 0);
    loop_watch_write(loop, pair[0], true);
    loop_run(loop);
    stop_in_ms(&end, 20);
    loop_run(loop);
    cr_assert_eq(writable.calls, 3);
    cr_assert_eq(write(pair[1], "x", 1), 1);
    stop_in_ms(&end, 20);
    loop_run(loop);
    cr_assert_gt(writable.calls, 3, "reading goes on");
    loop_remove_fd(loop, pair[0]);
    close(pair[0]);
    close(pair[1]);
}

/* ---- runners ---- */

static unsigned runner_calls[3], runner_wishes;
static struct loop_timer after_wishes;

static void fire_nothing(void *)
{
}

static void run_first(void *)
{
    runner_calls[0]++;
}

static void run_second(void *)
{
    cr_assert_eq(runner_calls[1] + 1, runner_calls[0], "runners run in order of registration");
    runner_calls[1]++;
    if (runner_wishes > 0) {
        if (--runner_wishes == 0)
            stop_in_ms(&after_wishes, 50);
        loop_run_again(loop);
    }
}

Test(loop, runners_end_every_turn_and_again_means_before_sleeping)
{
    struct loop_timer timer = {.fire = stop};
    cr_assert_eq(loop_add_runner(loop, run_first, NULL), 0);
    cr_assert_eq(loop_add_runner(loop, run_second, NULL), 0);
    loop_timer_set(loop, &timer, clock_boot_ns());
    loop_run(loop);
    cr_assert_eq(runner_calls[1], 1, "the turn that stops is finished");
    runner_wishes = 100; /* more than the rounds of one turn: descriptors get a chance between */
    struct loop_timer first = {.fire = fire_nothing};
    loop_timer_set(loop, &first, clock_boot_ns());
    loop_run(loop);
    cr_assert_eq(runner_wishes, 0);
    cr_assert_eq(runner_calls[1], 1 + 100 + 1 + 1, "each wish, the round after, and the last turn");
    loop_remove_runner(loop, run_first, NULL);
    loop_remove_runner(loop, run_second, NULL);
    loop_timer_set(loop, &timer, clock_boot_ns());
    loop_run(loop);
    cr_assert_eq(runner_calls[1], 103);
}

Test(loop, an_idle_loop_takes_no_turns)
{
    struct loop_timer timer = {0};
    cr_assert_eq(loop_add_runner(loop, run_first, NULL), 0);
    stop_in_ms(&timer, 100);
    loop_run(loop);
    cr_assert_leq(runner_calls[0], 2);
}

/* As a kernel before 5.11 (ENOSYS), or a container that does not know the call (EPERM). */
static void refuse_epoll_pwait2(int error)
{
    struct sock_filter rules[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_epoll_pwait2, 0, 1),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ERRNO | (unsigned)error),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
    };
    const struct sock_fprog filter = {.len = sizeof(rules) / sizeof(rules[0]), .filter = rules};
    cr_assert_eq(prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0), 0);
    cr_assert_eq(prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &filter), 0);
    cr_assert_eq(syscall(SYS_epoll_pwait2, -1, NULL, 0, NULL, NULL, 0), -1);
    cr_assert_eq(errno, error);
}

static void timers_work_without_epoll_pwait2(int error)
{
    struct loop_timer timer = {0};
    refuse_epoll_pwait2(error);
    for (unsigned i = 0; i < 20; i++) {
        uint64_t due_ns = clock_boot_ns() + NS_PER_MS / 3;
        timer.fire = stop;
        loop_timer_set(loop, &timer, due_ns);
        loop_run(loop);
        cr_expect_geq(clock_boot_ns(), due_ns);
    }
}

Test(loop, timers_work_on_a_kernel_without_epoll_pwait2)
{
    timers_work_without_epoll_pwait2(ENOSYS);
}

Test(loop, timers_work_in_a_container_that_forbids_epoll_pwait2)
{
    timers_work_without_epoll_pwait2(EPERM);
}

Test(loop, runners_are_bounded)
{
    for (int i = 0; i < 96; i++)
        cr_assert_eq(loop_add_runner(loop, run_first, NULL), 0);
    cr_assert_eq(loop_add_runner(loop, run_first, NULL), E_BUSY);
}
