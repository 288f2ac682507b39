/* spawn.c - fork and exec. Only async-signal-safe calls are allowed between the two. */
#include "base/node/spawn.h"

#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <linux/close_range.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/auxv.h>
#include <sys/prctl.h>
#include <unistd.h>

#include "base/error.h"
#include "base/model/proc.h"
#include "base/os/path.h"

#define SPAWN_FD_FIRST 3
#define SPAWN_NICENESS 10
#define SPAWN_EXIT 127      /* as in a shell: the program could not be started */
#define SPAWN_FD_PARKED 100 /* above all target numbers, so that dup2 overwrites none of these */

static void spawn_place_fds(const struct spawn *spawn)
{
    int parked[SPAWN_FDS_MAX];
    if (spawn->log_fd > 0 && dup2(spawn->log_fd, STDERR_FILENO) < 0)
        _exit(SPAWN_EXIT);
    if (spawn->input_fd > 0 && dup2(spawn->input_fd, STDIN_FILENO) < 0)
        _exit(SPAWN_EXIT);
    close_range(SPAWN_FD_FIRST, ~0u, CLOSE_RANGE_CLOEXEC); /* inherited ones, too */
    for (int i = 0; i < SPAWN_FDS_MAX; i++)
        parked[i] =
            spawn->fds[i] >= 0 ? fcntl(spawn->fds[i], F_DUPFD_CLOEXEC, SPAWN_FD_PARKED) : -1;
    for (int i = 0; i < SPAWN_FDS_MAX; i++)
        if (spawn->fds[i] >= 0 && dup2(parked[i], SPAWN_FD_FIRST + i) < 0) /* no FD_CLOEXEC */
            _exit(SPAWN_EXIT);
    if (spawn->quiet) {
        int input = spawn->input_fd > 0 ? STDIN_FILENO : open("/dev/null", O_RDONLY | O_CLOEXEC);
        if (input < 0 || dup2(input, STDIN_FILENO) < 0 || dup2(STDERR_FILENO, STDOUT_FILENO) < 0)
            _exit(SPAWN_EXIT);
    }
}

/* Only a dumpable process may set its score, and exec is about to make this one dumpable. */
static void spawn_lower_priority(void)
{
    static const char score[] = "1000";
    (void)!nice(SPAWN_NICENESS);
    prctl(PR_SET_DUMPABLE, 1);
    const int fd = open("/proc/self/oom_score_adj", O_WRONLY | O_CLOEXEC);
    if (fd >= 0)
        (void)!write(fd, score, strlen(score));
}

[[noreturn]] static void spawn_become(const struct spawn *spawn, pid_t parent)
{
    const struct sigaction by_default = {.sa_handler = SIG_DFL};
    sigset_t none;
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    if (getppid() != parent) /* the parent exited before prctl took effect */
        _exit(SPAWN_EXIT);
    setpgid(0, 0);
    for (int number = 1; number < NSIG; number++)
        sigaction(number, &by_default, NULL);
    sigemptyset(&none);
    sigprocmask(SIG_SETMASK, &none, NULL);
    spawn_place_fds(spawn);
    if (spawn->is_background)
        spawn_lower_priority();
    execve(spawn->program, spawn->arguments, spawn->environment ? spawn->environment : environ);
    _exit(SPAWN_EXIT);
}

pid_t spawn_start(const struct spawn *spawn)
{
    pid_t parent = getpid(), pid = fork();
    if (pid == 0)
        spawn_become(spawn, parent);
    return pid;
}

void spawn_find_self(char *out)
{
    /* The tarball's launcher runs the dynamic loader as the program, so the kernel has loaded no
     * interpreter, and /proc/self/exe is the loader. The launcher names itself in argv[0]. */
    if (getauxval(AT_BASE) == 0 && program_invocation_name[0] == '/') {
        snprintf(out, PATH_BYTES, "%s", program_invocation_name);
        return;
    }
    ssize_t len = readlink("/proc/self/exe", out, PATH_BYTES - 1);
    out[len > 0 ? len : 0] = '\0';
}

int spawn_find_beside(char *out, const char *name)
{
    char self[PATH_BYTES];
    spawn_find_self(self);
    snprintf(out, PATH_BYTES, "%s/%s", self[0] ? dirname(self) : "", name);
    return access(out, X_OK) == 0 ? 0 : E_IO;
}

/* Returns the first worker program that is missing or not executable in a folder, or NULL. */
static const char *spawn_missing(const char *folder)
{
    char probe[PATH_BYTES + 64];
    for (enum proc proc = PROC_RAFT; proc < PROC_COUNT; proc++) {
        snprintf(probe, sizeof(probe), "%s/%s", folder, proc_program(proc));
        if (access(probe, X_OK) != 0)
            return proc_program(proc);
    }
    return NULL;
}

int spawn_find_workers(char *out)
{
    static const char *const places[] = {"/libexec", "/../libexec/insi"};
    char self[PATH_BYTES];
    const char *missing = proc_program(PROC_RAFT);
    spawn_find_self(self);
    char *slash = strrchr(self, '/');
    if (slash)
        *slash = '\0';
    for (unsigned i = 0; slash && i < sizeof(places) / sizeof(places[0]); i++) {
        if (snprintf(out, PATH_BYTES, "%s%s", self, places[i]) >= PATH_BYTES)
            continue;
        const char *missing_here = spawn_missing(out);
        if (!missing_here)
            return 0;
        if (strcmp(missing_here, missing) != 0) /* the folder exists, but is incomplete */
            missing = missing_here;
    }
    fprintf(stderr,
            "insid: cannot find the worker program %s in %s/libexec or %s/../libexec/insi\n",
            missing, self, self);
    return E_NOT_FOUND;
}
