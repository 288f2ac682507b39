/* failpoint.c - kills or pauses the process at the places that a test names. */
#include "base/os/failpoint.h"

#include <fcntl.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/log.h"

#define FAILPOINT_TEXT_BYTES 512
#define FAILPOINT_SELECTED_MAX 2
#define FAILPOINT_POLL_NS (5 * NS_PER_MS) /* interval between two checks of the file */

struct failpoint {
    const char *name;
    const char *file;
    int signal_number; /* 0: hold */
};

static struct {
    char text[FAILPOINT_TEXT_BYTES];
    struct failpoint selected[FAILPOINT_SELECTED_MAX];
    unsigned count;
} failpoints;

static pthread_once_t failpoint_once = PTHREAD_ONCE_INIT;

static void failpoint_read(void)
{
    const char *text = getenv("INSI_TEST_FAIL");
    char *rest = failpoints.text;

    if (text == NULL || strlen(text) >= sizeof(failpoints.text))
        return;
    memcpy(failpoints.text, text, strlen(text) + 1);
    while (rest != NULL && failpoints.count < FAILPOINT_SELECTED_MAX) {
        const char *name = strsep(&rest, ":"), *what = strsep(&rest, ":");
        const char *file = strsep(&rest, ";");
        if (file == NULL)
            return;
        int signal_number = strcmp(what, "stop") == 0   ? SIGSTOP
                            : strcmp(what, "hold") == 0 ? 0
                                                        : SIGKILL;
        failpoints.selected[failpoints.count++] = (struct failpoint){name, file, signal_number};
    }
}

static void failpoint_fire(const struct failpoint *failpoint)
{
    const struct timespec pause = {.tv_nsec = FAILPOINT_POLL_NS};
    struct stat info;
    int fd = open(failpoint->file, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    if (fd < 0)
        return;
    close(fd);
    LOG_INFO("failpoint", LOG_STR("name", failpoint->name));
    if (failpoint->signal_number != 0) {
        kill(getpid(), failpoint->signal_number);
        return;
    }
    while (stat(failpoint->file, &info) == 0 && info.st_size == 0)
        nanosleep(&pause, NULL);
}

void failpoint_pass(const char *name)
{
    pthread_once(&failpoint_once, failpoint_read);
    for (unsigned i = 0; i < failpoints.count; i++)
        if (strcmp(failpoints.selected[i].name, name) == 0)
            failpoint_fire(&failpoints.selected[i]);
}

const char *failpoint_file(unsigned index)
{
    pthread_once(&failpoint_once, failpoint_read);
    return index < failpoints.count ? failpoints.selected[index].file : NULL;
}

void failpoint_pass_of(const char *name, const char *process)
{
    failpoint_pass(name);
    if (failpoints.count == 0)
        return;
    char full_name[FAILPOINT_TEXT_BYTES];
    snprintf(full_name, sizeof(full_name), "%s_%s", name, process);
    failpoint_pass(full_name);
}
