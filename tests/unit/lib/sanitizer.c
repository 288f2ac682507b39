/* sanitizer.c - in a sanitized build, a leak fails the test that has it, and tests can fork.
 *
 * Criterion runs each test in a process of its own, and ignores its exit status once the test has
 * passed, but not a signal. Criterion's first process, which runs no code of ours, never frees some
 * of its memory, so it is not checked for leaks.
 */
#ifdef __SANITIZE_ADDRESS__
#include <glob.h>
#include <pthread.h>
#include <sanitizer/common_interface_defs.h>
#include <sanitizer/lsan_interface.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/check.h"

static bool sanitizer_is_in_test(void)
{
    return getenv("BXFI_MAP") != NULL; /* set by Criterion's BoxFort for the process of a test */
}

int __lsan_is_turned_off(void)
{
    return !sanitizer_is_in_test();
}

static void sanitizer_on_death(void)
{
    kill(getpid(), SIGKILL);
}

/* Whether all threads but the caller sleep. Adds up how often they have gone to sleep. */
static bool sanitizer_others_sleep(unsigned long *switches)
{
    static const char field[] = "\nvoluntary_ctxt_switches:";
    glob_t threads = {0};
    size_t awake = 0;
    (void)glob("/proc/self/task/*/status", GLOB_NOSORT, NULL, &threads);
    *switches = 0;
    for (size_t i = 0; i < threads.gl_pathc; i++) {
        char status[4096] = "";
        FILE *file = fopen(threads.gl_pathv[i], "re");
        if (!file)
            continue; /* the thread has ended */
        status[fread(status, 1, sizeof(status) - 1, file)] = '\0';
        fclose(file);
        const char *count = strstr(status, field);
        if (!strstr(status, "\nState:\tS"))
            awake++;
        else if (count)
            *switches += strtoul(count + strlen(field), NULL, 10);
    }
    globfree(&threads);
    return awake <= 1;
}

/* Unlike glibc's allocator, that of GCC 12's AddressSanitizer is not fork-safe: a child deadlocks
 * on a lock that another thread held. Every test has other threads, because Criterion starts some
 * just before it. So fork waits until they sleep. It checks twice, as one may wake another.
 * The timers of open links keep waking threads, so a test that has some uses launch.h. */
static void sanitizer_before_fork(void)
{
    for (unsigned waited_ms = 0;; waited_ms++) {
        unsigned long first, second;
        if (sanitizer_others_sleep(&first) && sanitizer_others_sleep(&second) && first == second)
            return;
        CHECK(waited_ms < 30000);
        usleep(1000);
    }
}

__attribute__((constructor)) static void sanitizer_init(void)
{
    if (!sanitizer_is_in_test())
        return;
    __sanitizer_set_death_callback(sanitizer_on_death);
    CHECK(pthread_atfork(sanitizer_before_fork, NULL, NULL) == 0);
}
#endif
