/* launch.c - see launch.h. */
#include "tests/unit/lib/launch.h"

#include <fcntl.h>
#include <spawn.h>
#include <unistd.h>

#include "base/check.h"
#include "base/model/proc.h"

#define LAUNCH_FDS 3
#define LAUNCH_FD_FREE (PROC_FD_CONFIG + 1)

pid_t launch_worker(const char *program, char *const *arguments, int log, int control, int config)
{
    const int from[LAUNCH_FDS] = {log, control, config};
    const int to[LAUNCH_FDS] = {STDERR_FILENO, PROC_FD_CONTROL, PROC_FD_CONFIG};
    int parked[LAUNCH_FDS]; /* above the targets, so that none is overwritten */
    posix_spawn_file_actions_t actions;
    pid_t pid;
    CHECK(posix_spawn_file_actions_init(&actions) == 0);
    for (unsigned i = 0; i < LAUNCH_FDS; i++) {
        parked[i] = fcntl(from[i], F_DUPFD_CLOEXEC, LAUNCH_FD_FREE);
        CHECK(posix_spawn_file_actions_adddup2(&actions, parked[i], to[i]) == 0);
    }
    CHECK(posix_spawn_file_actions_addclosefrom_np(&actions, LAUNCH_FD_FREE) == 0);
    CHECK(posix_spawn(&pid, program, &actions, NULL, arguments, environ) == 0);
    CHECK(posix_spawn_file_actions_destroy(&actions) == 0);
    for (unsigned i = 0; i < LAUNCH_FDS; i++)
        close(parked[i]);
    return pid;
}
