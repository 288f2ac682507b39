/* map_crashes.c - catches and notes the crashes that a map causes. */
#include "shm/map/map_crashes.h"

#include <fcntl.h>
#include <signal.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/os/path.h"

#define MAP_CRASHES_NAME "reader-crashes"

static const int map_faults[] = {SIGSEGV, SIGBUS, SIGILL, SIGFPE, SIGABRT};
#define MAP_FAULTS (sizeof(map_faults) / sizeof(map_faults[0]))

/* A signal handler can use only these variables. */
static struct {
    bool is_catching;
    struct sigaction before[MAP_FAULTS];
} map_crashes;
/* The map's folder. NULL: this thread is not reading. */
static thread_local const char *volatile map_crashes_reading;

void map_crashes_catch(void (*handler)(int signal_number))
{
    const struct sigaction action = {.sa_handler = handler};

    for (size_t i = 0; i < MAP_FAULTS && !map_crashes.is_catching; i++)
        sigaction(map_faults[i], &action, &map_crashes.before[i]);
    map_crashes.is_catching = true;
}

/* The process is about to end, so it closes nothing. If a call fails, the crash is not counted. */
void map_crashes_pass_on(int signal_number)
{
    const char *folder = map_crashes_reading;
    int folder_fd = folder != NULL ? open(folder, O_RDONLY | O_DIRECTORY | O_CLOEXEC) : -1;

    map_crashes_reading = NULL; /* the next handler may cause another fault */
    if (folder_fd >= 0) {
        int fd = openat(folder_fd, MAP_CRASHES_NAME,
                        O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0600);
        if (fd >= 0)
            (void)!write(fd, "x", 1);
    }
    for (size_t i = 0; i < MAP_FAULTS; i++) {
        if (map_faults[i] == signal_number)
            sigaction(signal_number, &map_crashes.before[i], NULL);
    }
    raise(signal_number);
}

/* ---- readers ---- */

void map_crashes_watch_reads(void)
{
    map_crashes_catch(map_crashes_pass_on);
}

void map_crashes_set_reading(const char *folder)
{
    map_crashes_reading = folder;
}

bool map_crashes_readers(const char *folder)
{
    char path[PATH_JOIN_BYTES];
    struct stat status;

    path_join(path, folder, MAP_CRASHES_NAME);
    return stat(path, &status) == 0 && status.st_size >= MAP_READER_CRASHES;
}
