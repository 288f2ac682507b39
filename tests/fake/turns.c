/* turns.c - a library to preload (LD_PRELOAD) into a worker: how long the turns of its loop are.
 *
 * A turn is what the main thread does between two waits for events. Its processor time counts, so
 * that other programs on the machine change little. The folder in INSI_TEST_TURNS gets a file
 * <program>.<pid> of three numbers (64 bits, of this machine): turns, nanoseconds of the longest,
 * nanoseconds of all. Writing zeros there resets them.
 */
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

struct turns {
    uint64_t count, longest_ns, total_ns;
};

static struct turns *turns; /* NULL: nothing is recorded */
static uint64_t turn_began_ns;

static uint64_t turns_now_ns(void)
{
    struct timespec now;
    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &now);
    return (uint64_t)now.tv_sec * 1000000000u + (uint64_t)now.tv_nsec;
}

static __attribute__((constructor)) void turns_open(void)
{
    const char *folder = getenv("INSI_TEST_TURNS");
    char path[4096];
    if (folder == NULL)
        return;
    snprintf(path, sizeof(path), "%s/%s.%ld", folder, program_invocation_short_name,
             (long)getpid());
    int fd = open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0600);
    if (fd < 0 || ftruncate(fd, sizeof(*turns)) != 0)
        abort();
    turns = mmap(NULL, sizeof(*turns), PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    if (turns == MAP_FAILED)
        abort();
    close(fd);
}

static void turn_end(void)
{
    if (turns == NULL || gettid() != getpid() || turn_began_ns == 0)
        return;
    uint64_t ns = turns_now_ns() - turn_began_ns;
    turns->count++;
    turns->total_ns += ns;
    if (ns > turns->longest_ns)
        turns->longest_ns = ns;
}

static void turn_begin(void)
{
    if (turns != NULL && gettid() == getpid())
        turn_began_ns = turns_now_ns();
}

/* The gateway's loop is h2o's, which waits by this one ... */
/* NOLINTNEXTLINE(readability-inconsistent-declaration-parameter-name): the system's are __epfd */
int epoll_wait(int epoll, struct epoll_event *events, int capacity, int timeout)
{
    static int (*real)(int, struct epoll_event *, int, int);
    if (real == NULL)
        real = (int (*)(int, struct epoll_event *, int, int))dlsym(RTLD_NEXT, "epoll_wait");
    turn_end();
    int count = real(epoll, events, capacity, timeout);
    turn_begin();
    return count;
}

/* ... the others' is ours (ipc/loop.c). */
/* NOLINTNEXTLINE(readability-inconsistent-declaration-parameter-name) */
long syscall(long number, ...)
{
    static long (*_Atomic real)(long, ...);
    long words[6];
    va_list arguments;

    if (real == NULL)
        real = (long (*)(long, ...))dlsym(RTLD_NEXT, "syscall");
    va_start(arguments, number);
    for (unsigned i = 0; i < 6; i++)
        words[i] = va_arg(arguments, long);
    va_end(arguments);
    if (number == SYS_epoll_pwait2)
        turn_end();
    long result = real(number, words[0], words[1], words[2], words[3], words[4], words[5]);
    if (number == SYS_epoll_pwait2)
        turn_begin();
    return result;
}
