/* A forked child can allocate, also under sanitizers (tests/unit/lib/sanitizer.c). */
#include <criterion/criterion.h>
#include <pthread.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/check.h"

enum { ROUNDS = 50, THREADS = 4, ALLOCATIONS = 500 };

static void *allocate(void *arg)
{
    for (size_t i = 1; i <= ALLOCATIONS; i++)
        free(mem_alloc(i));
    return arg;
}

Test(fork, a_child_can_allocate_although_its_parent_has_busy_threads, .timeout = 60)
{
    for (unsigned round = 0; round < ROUNDS; round++) {
        pthread_t threads[THREADS];
        int status;
        for (unsigned i = 0; i < THREADS; i++)
            cr_assert_eq(pthread_create(&threads[i], NULL, allocate, NULL), 0);
        pid_t pid = fork();
        if (pid == 0) {
            alarm(20);
            allocate(NULL);
            _exit(0);
        }
        for (unsigned i = 0; i < THREADS; i++)
            cr_assert_eq(pthread_join(threads[i], NULL), 0);
        cr_assert_eq(waitpid(pid, &status, 0), pid);
        cr_assert_eq(status, 0, "round %u: status %x (SIGALRM means a deadlock)", round, status);
    }
}
