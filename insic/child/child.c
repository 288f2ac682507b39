/* child.c - starts, signals and reaps the user's commands. */
#include "insic/child/child.h"

#include <errno.h>
#include <fcntl.h>
#include <glob.h>
#include <limits.h>
#include <poll.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/os/file.h"
#include "insic/text/print.h"

#define CHILD_TERM_MS 1000 /* the time from the end of the command to SIGTERM */
#define CHILD_POLL_MS 10   /* only the end of a direct child sends a signal */
#define CHILD_PATH_BYTES 64
#define CHILD_WAKE SIGALRM /* sent by the timer, by child_wake, and when the guard dies */

/* From the guard of a pool to its keepers. Only the guard counts signals, because a service manager
 * may send its SIGTERM to every process. */
#define CHILD_STOP SIGTERM
#define CHILD_END SIGQUIT
#define CHILD_ECHO_MS 50 /* timeout(1) sends its signal twice: to insic, and to the group */

struct child_list {
    pid_t *pids;
    size_t count;
};

static struct {
    pid_t guard;
    sigset_t awaited; /* the signals for commands, SIGCHLD and CHILD_WAKE */
    sigset_t mask;    /* the signal mask with which insic was started */
    timer_t timer;    /* in boot time, which includes the time for which the machine is suspended */
    char children[CHILD_PATH_BYTES]; /* the file that lists the children of this process */
    /* Children that the guard had from the program before exec, such as tee in "> >(tee log)". */
    struct child_list inherited;
    struct child_list keepers; /* used by the guard of a pool */
    void (*finish)(void *arg); /* the function given to child_at_exit; NULL: none */
    void *finish_arg;

    bool is_in_pool; /* this process is a keeper of a pool */
    _Atomic bool is_stopping;
    uint64_t end_ms; /* when CHILD_END came; 0: it has not */
} child_self;

/* ---- descendants ---- */

/* Reaps all children that have ended, up to this one. Returns whether it was among them. */
static bool child_reap(pid_t pid, int *status)
{
    pid_t ended;
    do
        ended = waitpid(-1, status, WNOHANG);
    while (ended > 0 && ended != pid);
    return ended == pid;
}

/* The children of a killed child become ours, so this kills all descendants. A signal handler of
 * the keeper may call it. */
static void child_kill_all(void)
{
    while (waitpid(-1, NULL, WNOHANG) >= 0) {
        char list[4096]; /* each number ends with a space */
        int fd = open(child_self.children, O_RDONLY | O_CLOEXEC);
        if (fd < 0)
            abort();
        ssize_t len = read(fd, list, sizeof(list));
        close(fd);
        pid_t pid = 0;
        for (ssize_t i = 0; i < len; i++) {
            if (list[i] == ' ' && pid > 0)
                kill(pid, SIGKILL);
            pid = list[i] == ' ' ? 0 : 10 * pid + (list[i] - '0');
        }
        (void)poll(NULL, 0, 1);
    }
}

static bool child_ignores(pid_t pid, int signal)
{
    static const char name[] = "SigIgn:";
    char path[CHILD_PATH_BYTES], line[128];
    unsigned long long ignored = 0;
    snprintf(path, sizeof(path), "/proc/%d/status", (int)pid);
    FILE *status = fopen(path, "re");
    if (!status)
        return false;
    while (fgets(line, sizeof(line), status))
        if (strncmp(line, name, strlen(name)) == 0)
            ignored = strtoull(line + strlen(name), NULL, 16);
    fclose(status);
    return ignored >> (signal - 1) & 1;
}

/* If insic itself runs under nohup, all its descendants ignore SIGHUP. */
static bool child_is_daemon(pid_t pid)
{
    return getsid(pid) != getsid(0) ||
           (child_ignores(pid, SIGHUP) && !child_ignores(getpid(), SIGHUP));
}

static bool child_is_in_our_group(pid_t pid)
{
    return getpgid(pid) == getpgrp();
}

static bool child_list_has(const struct child_list *list, pid_t pid)
{
    for (size_t i = 0; i < list->count; i++)
        if (list->pids[i] == pid)
            return true;
    return false;
}

/* Each thread of the parent has its own children. Inherited ones and keepers are left out. */
static void child_list_add(struct child_list *list, pid_t parent, bool with_daemons)
{
    char pattern[CHILD_PATH_BYTES], word[16];
    glob_t threads;
    snprintf(pattern, sizeof(pattern), "/proc/%d/task/*/children", (int)parent);
    if (glob(pattern, GLOB_NOSORT, NULL, &threads) != 0)
        return;
    for (size_t i = 0; i < threads.gl_pathc; i++) {
        FILE *children = fopen(threads.gl_pathv[i], "re");
        if (!children)
            continue;
        while (fscanf(children, "%15s", word) == 1) {
            pid_t pid = (pid_t)strtol(word, NULL, 10);
            if (pid <= 0 || child_list_has(&child_self.inherited, pid) ||
                child_list_has(&child_self.keepers, pid) || (!with_daemons && child_is_daemon(pid)))
                continue;
            list->pids = reallocarray(list->pids, list->count + 1, sizeof(pid));
            CHECK(list->pids);
            list->pids[list->count++] = pid;
        }
        fclose(children);
    }
    globfree(&threads);
}

/* Sends a signal to all descendants, or none if it is 0. Returns whether there are any. The list is
 * made first, because a process that ends hands its children over. of_terminal: the process group
 * of insic has the signal already. */
static bool child_signal_all(int signal, bool with_daemons, bool of_terminal)
{
    struct child_list list = {0};
    child_list_add(&list, getpid(), with_daemons);
    for (size_t i = 0; signal != 0 && i < list.count; i++)
        child_list_add(&list, list.pids[i], with_daemons);
    for (size_t i = 0; signal != 0 && i < list.count; i++)
        if (!of_terminal || !child_is_in_our_group(list.pids[i]))
            kill(list.pids[i], signal);
    free(list.pids);
    return list.count > 0;
}

/* ---- signals ---- */

/* Also blocks Ctrl-Z, because a stopped keeper could not end the processes that keep running. */
static void child_block(void)
{
    sigset_t blocked = child_self.awaited;
    sigaddset(&blocked, SIGTSTP);
    sigaddset(&blocked, SIGTTIN);
    sigaddset(&blocked, SIGTTOU);
    CHECK(pthread_sigmask(SIG_BLOCK, &blocked, NULL) == 0);
}

void child_unblock(int signal)
{
    sigset_t mask = child_self.mask;
    sigaddset(&mask, SIGCHLD); /* so that no thread of libcurl takes it */
    if (signal != 0)
        CHECK(raise(signal) == 0);
    CHECK(pthread_sigmask(SIG_SETMASK, &mask, NULL) == 0);
}

/* The signal goes to the main thread, so that it is not merged with a signal of the timer, which
 * the next timer_settime may withdraw. */
void child_wake(void)
{
    CHECK(tgkill(getpid(), getpid(), CHILD_WAKE) == 0);
}

/* Waits until this time, or until something happens. Returns a signal for the command, or 0. */
static int child_await(uint64_t until_ms, bool *of_terminal)
{
    struct itimerspec when = {0};
    siginfo_t info = {.si_code = 0};
    if (until_ms != CHILD_NEVER)
        when.it_value =
            (struct timespec){(time_t)(until_ms / 1000), (long)(until_ms % 1000 * NS_PER_MS) + 1};
    CHECK(timer_settime(child_self.timer, TIMER_ABSTIME, &when, NULL) == 0);
    int signal = sigwaitinfo(&child_self.awaited, &info);
    *of_terminal = info.si_code == SI_KERNEL && (signal == SIGINT || signal == SIGQUIT);
    if (signal < 0 || signal == SIGCHLD || signal == CHILD_WAKE)
        return 0;
    if (!child_self.is_in_pool)
        return signal;
    atomic_store(&child_self.is_stopping, true);
    if (signal == CHILD_END && child_self.end_ms == 0)
        child_self.end_ms = clock_boot_ms();
    return 0;
}

void child_pause(uint64_t until_ms)
{
    bool of_terminal;
    CHECK(child_await(until_ms, &of_terminal) == 0);
}

bool child_is_stopping(void)
{
    sigset_t pending;
    CHECK(sigpending(&pending) == 0);
    return sigismember(&pending, CHILD_STOP) || atomic_load(&child_self.is_stopping) ||
           child_guard_is_gone();
}

bool child_is_ending(void)
{
    return child_self.end_ms > 0 || child_guard_is_gone();
}

/* ---- a command ---- */

/* As fork. The child gets this signal when its parent dies. */
static pid_t child_fork(int signal_of_death)
{
    pid_t parent = getpid(), pid = fork();
    if (pid == 0) {
        CHECK(prctl(PR_SET_PDEATHSIG, signal_of_death) == 0);
        if (getppid() != parent)
            _exit(1);
    }
    return pid;
}

int child_open_input(struct slice bytes, bool ends_line)
{
    int fd = memfd_create("value", MFD_CLOEXEC);
    CHECK(fd >= 0 && file_write(fd, bytes) == 0);
    if (ends_line && (bytes.len == 0 || ((const char *)bytes.data)[bytes.len - 1] != '\n'))
        CHECK(file_write(fd, slice_text("\n")) == 0);
    CHECK(lseek(fd, 0, SEEK_SET) == 0);
    return fd;
}

/* If the command cannot run, errno goes to the pipe. */
[[noreturn]] static void child_exec(const struct child *child, int pipe)
{
    CHECK(dup2(child->input, STDIN_FILENO) == STDIN_FILENO);
    CHECK(!child->errors || dup2(child->errors, STDERR_FILENO) == STDERR_FILENO);
    if (child_self.is_in_pool) {
        CHECK(setpgid(0, 0) == 0); /* or "kill 0" in a script would stop the pool */
        (void)close_range(STDERR_FILENO + 1, ~0u, CLOSE_RANGE_CLOEXEC); /* libcurl's connections */
    }
    CHECK(signal(SIGPIPE, SIG_DFL) != SIG_ERR);
    CHECK(sigprocmask(SIG_SETMASK, &child_self.mask, NULL) == 0);
    execvp(child->words[0], child->words);
    int reason = errno;
    CHECK(write(pipe, &reason, sizeof(reason)) == sizeof(reason));
    _exit(1);
}

static int child_report_failure(const char *program, int reason)
{
    print_error("Error", "cannot run '%s': %s", program, strerror(reason));
    return reason == ENOENT ? 127 : 126;
}

int child_find(const char *program)
{
    const char *folders = strchr(program, '/') ? "" : getenv("PATH");
    int reason = ENOENT;
    if (!folders) /* execvp has a default */
        return 0;
    do {
        char path[PATH_MAX];
        int len = (int)strcspn(folders, ":");
        snprintf(path, sizeof(path), "%.*s%s%s", len, folders, len > 0 ? "/" : "", program);
        if (eaccess(path, X_OK) == 0)
            return 0;
        if (errno == EACCES)
            reason = EACCES;
        folders += len;
    } while (*folders++ == ':');
    return child_report_failure(program, reason);
}

int child_start(struct child *child)
{
    int ends[2], reason = 0;
    child_block();
    CHECK(pipe2(ends, O_CLOEXEC) == 0);
    child->pid = child_fork(SIGKILL);
    if (child->pid == 0)
        child_exec(child, ends[1]);
    if (child->pid < 0)
        reason = errno;
    close(ends[1]);
    if (read(ends[0], &reason, sizeof(reason)) > 0)
        CHECK(waitpid(child->pid, NULL, 0) == child->pid);
    close(ends[0]);
    return reason == 0 ? 0 : child_report_failure(child->words[0], reason);
}

/* Acts on the deadline. Returns the time of its next step, or 0 if all processes were killed. */
static uint64_t child_keep_deadline(struct child *child)
{
    struct child_deadline deadline = {CHILD_NEVER, CHILD_NEVER};
    uint64_t now_ms = clock_boot_ms();
    if (child->deadline)
        deadline = child->deadline(child->arg);
    if (child_self.end_ms > 0) {
        deadline.term_ms = 0;
        if (deadline.kill_ms > child_self.end_ms + CHILD_KILL_MS)
            deadline.kill_ms = child_self.end_ms + CHILD_KILL_MS;
    }
    if (now_ms >= deadline.kill_ms || child_guard_is_gone()) {
        child->is_cut = true;
        child_kill_all();
        return 0;
    }
    if (now_ms >= deadline.term_ms && !child->is_cut) {
        child->is_cut = true;
        child_signal_all(SIGTERM, true, false);
    }
    return child->is_cut ? deadline.kill_ms : deadline.term_ms;
}

static void child_pass(struct child *child, int signal, bool of_terminal)
{
    if (signal == SIGINT || of_terminal)
        child_signal_all(signal, true, of_terminal);
    else
        kill(child->pid, signal);
    child->is_signalled = child->signal != 0;
}

/* Returns false if all processes were killed. */
static bool child_wait_for_command(struct child *child)
{
    uint64_t forward_ms = CHILD_NEVER; /* when the command gets the signal that is held */
    while (!child_reap(child->pid, &child->status)) {
        bool of_terminal;
        uint64_t next_ms = child_keep_deadline(child);
        if (next_ms == 0)
            return false;
        int signal = child_await(next_ms < forward_ms ? next_ms : forward_ms, &of_terminal);
        bool is_first = signal != 0 && child->signal == 0;
        if (signal != 0 && !child_ignores(getpid(), signal))
            child->signal = signal;
        if (is_first && child->signal != 0 && child->patience_ms > 0 && !of_terminal) {
            forward_ms = clock_boot_ms() + child->patience_ms;
        } else if (signal != 0 && (forward_ms == CHILD_NEVER || of_terminal)) {
            child_pass(child, signal, of_terminal);
        } else if (clock_boot_ms() >= forward_ms) {
            child_pass(child, child->signal, false);
            forward_ms = CHILD_NEVER;
        }
    }
    return true;
}

/* Sends this signal to the rest, unless it is 0, and waits until the rest has ended. */
static void child_end_rest(struct child *child, int signal, bool with_daemons)
{
    uint64_t begin_ms = clock_boot_ms();
    bool is_asked = false, of_terminal = false;
    for (;;) {
        (void)child_reap(0, NULL);
        uint64_t now_ms = clock_boot_ms();
        if (now_ms >= begin_ms + (is_asked ? CHILD_KILL_MS : CHILD_TERM_MS)) {
            signal = is_asked ? SIGKILL : SIGTERM;
            of_terminal = false;
        }
        if (!child_signal_all(signal, with_daemons, of_terminal))
            return;
        if (signal == SIGTERM && !is_asked && !with_daemons && child->words)
            print_error("Note",
                        "ending what '%s' left running; start a daemon with setsid or nohup",
                        child->words[0]);
        is_asked |= signal == SIGTERM;
        if (child_keep_deadline(child) == 0)
            return;
        signal = child_await(now_ms + CHILD_POLL_MS, &of_terminal);
    }
}

void child_wait(struct child *child)
{
    if (!child_wait_for_command(child))
        return;
    if (child_guard_is_gone()) {
        (void)child_keep_deadline(child);
        return;
    }
    /* After SIGINT or the deadline, the remaining processes have already got their signal. */
    if (child->is_signalled || child->is_cut)
        child_end_rest(child, child->is_cut || child->signal == SIGINT ? 0 : child->signal, true);
    else if (!child->leaves_rest)
        child_end_rest(child, 0, WIFSIGNALED(child->status));
}

/* ---- guard and keepers ---- */

bool child_guard_is_gone(void)
{
    return getpid() != child_self.guard && getppid() != child_self.guard;
}

/* Runs only between two commands. */
static void child_on_wake(int)
{
    if (!child_guard_is_gone())
        return;
    child_kill_all();
    _exit(1);
}

/* A forked process inherits none of this. */
static void child_adopt_orphans(void)
{
    struct sigevent event = {.sigev_notify = SIGEV_SIGNAL, .sigev_signo = CHILD_WAKE};
    CHECK(prctl(PR_SET_CHILD_SUBREAPER, 1) == 0);
    CHECK(timer_create(CLOCK_BOOTTIME, &event, &child_self.timer) == 0);
    snprintf(child_self.children, sizeof(child_self.children), "/proc/self/task/%d/children",
             (int)getpid());
}

/* In the guard, after a keeper was killed. */
static void child_kill_orphans(void)
{
    for (; child_signal_all(SIGKILL, true, false); usleep(1000))
        (void)child_reap(0, NULL);
}

void child_at_exit(void (*finish)(void *arg), void *arg)
{
    child_self.finish = finish;
    child_self.finish_arg = arg;
}

static void child_finish(void)
{
    if (child_self.finish)
        child_self.finish(child_self.finish_arg);
}

[[noreturn]] static void child_guard(pid_t keeper)
{
    sigset_t received, pending;
    int status = 0;
    sigemptyset(&received);
    while (!child_reap(keeper, &status)) {
        bool of_terminal;
        int signal = child_await(CHILD_NEVER, &of_terminal);
        if (signal != 0)
            sigaddset(&received, signal);
        if (signal != 0 && !of_terminal)
            kill(keeper, signal);
    }
    /* A terminal signals guard and keeper at once, so the signal may still be pending here. */
    CHECK(sigpending(&pending) == 0 && sigorset(&received, &received, &pending) == 0);
    int signal = WIFSIGNALED(status)                   ? WTERMSIG(status)
                 : WEXITSTATUS(status) == 128 + SIGINT ? SIGINT
                                                       : 0;
    bool is_ours = signal != 0 && sigismember(&received, signal);
    if (WIFSIGNALED(status) && !is_ours) {
        child_kill_orphans();
        print_error("Error", "insic was killed, so the command was ended");
        child_finish();
        exit(1);
    }
    child_end_rest(&(struct child){0}, SIGTERM, false);
    child_finish();
    if (is_ours)
        child_unblock(signal); /* returns only if insic ignores the signal */
    exit(WIFSIGNALED(status) ? 128 + signal : WEXITSTATUS(status));
}

static void child_signal_keepers(int signal)
{
    for (size_t i = 0; i < child_self.keepers.count; i++)
        kill(child_self.keepers.pids[i], signal);
}

static bool child_list_remove(struct child_list *list, pid_t pid)
{
    for (size_t i = 0; i < list->count; i++)
        if (list->pids[i] == pid) {
            list->pids[i] = list->pids[--list->count];
            return true;
        }
    return false;
}

static void child_drop_echo(int signal)
{
    sigset_t echo;
    sigemptyset(&echo);
    sigaddset(&echo, signal);
    (void)sigtimedwait(&echo, NULL, &(struct timespec){.tv_nsec = CHILD_ECHO_MS * NS_PER_MS});
}

/* result: the exit status of the keepers that have ended so far. */
[[noreturn]] static void child_guard_pool(int result)
{
    bool was_signalled = false, has_orphans = false;
    while (child_self.keepers.count > 0) {
        bool of_terminal;
        int status;
        pid_t pid = waitpid(-1, &status, WNOHANG);
        int signal = pid > 0 ? 0 : child_await(CHILD_NEVER, &of_terminal);
        if (child_list_remove(&child_self.keepers, pid)) {
            child_signal_keepers(CHILD_STOP);
            has_orphans |= WIFSIGNALED(status);
            if (result == 0)
                result = WIFSIGNALED(status) ? 1 : WEXITSTATUS(status);
            if (WIFSIGNALED(status))
                print_error("Error",
                            "process %d of insic was ended by signal %d (%s), and so was its "
                            "command; stopping when the other jobs are done",
                            (int)pid, WTERMSIG(status), strsignal(WTERMSIG(status)));
        }
        if (has_orphans) /* the end of each one leads here again */
            child_signal_all(SIGKILL, true, false);
        if (signal == 0 || child_ignores(getpid(), signal))
            continue;
        child_signal_keepers(was_signalled ? CHILD_END : CHILD_STOP);
        if (!was_signalled) {
            child_drop_echo(signal);
            print_note("Stopping when the running jobs are done. Another signal ends them.");
        }
        was_signalled = true;
    }
    if (has_orphans)
        child_kill_orphans();
    exit(result);
}

static void child_become_guard(void)
{
    static const int signals[] = {SIGHUP,  SIGINT,  SIGQUIT, SIGTERM,
                                  SIGUSR1, SIGUSR2, SIGCHLD, CHILD_WAKE};
    sigemptyset(&child_self.awaited);
    for (size_t i = 0; i < sizeof(signals) / sizeof(signals[0]); i++)
        sigaddset(&child_self.awaited, signals[i]);
    CHECK(sigprocmask(SIG_BLOCK, &child_self.awaited, &child_self.mask) == 0);
    CHECK(signal(SIGCHLD, SIG_DFL) != SIG_ERR); /* if it is ignored, no exit status is kept */
    CHECK(signal(CHILD_WAKE, child_on_wake) != SIG_ERR);
    child_self.guard = getpid();
    child_list_add(&child_self.inherited, child_self.guard, true);
    child_adopt_orphans();
    fflush(stdout);
}

static void child_become_keeper(void)
{
    child_self.inherited.count = child_self.keepers.count = 0;
    child_adopt_orphans();
    child_block();
}

void child_split(void)
{
    child_become_guard();
    pid_t keeper = child_fork(CHILD_WAKE);
    CHECK(keeper >= 0);
    if (keeper > 0)
        child_guard(keeper);
    child_become_keeper();
}

void *child_share(size_t bytes)
{
    void *memory = mmap(NULL, bytes, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    CHECK(memory != MAP_FAILED);
    return memory;
}

void child_split_pool(unsigned keepers)
{
    struct child_list *list = &child_self.keepers;
    pid_t pid = 0;
    list->pids = mem_alloc(keepers * sizeof(pid_t));
    child_become_guard();
    while (list->count < keepers && (pid = child_fork(CHILD_WAKE)) > 0)
        list->pids[list->count++] = pid;
    if (pid < 0) {
        print_error("Error", "cannot start %u processes: %s", keepers, strerror(errno));
        child_signal_keepers(CHILD_STOP);
    }
    if (pid != 0)
        child_guard_pool(pid < 0 ? 1 : 0);
    CHECK(setsid() > 0);
    child_self.is_in_pool = true;
    child_become_keeper();
}
