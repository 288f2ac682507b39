/* test_subscriber_count.c - the count of a node's subscribers, over several processes. */
#include <criterion/criterion.h>
#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/error.h"
#include "shm/pages/subscriber_count.h"

static char folder[] = "/tmp/insi-seats-XXXXXX";
static char path[64];

static void start(void)
{
    cr_assert_not_null(mkdtemp(folder));
    snprintf(path, sizeof(path), "%s/seats", folder);
}

static void stop(void)
{
    unlink(path);
    rmdir(folder);
}

TestSuite(counts, .init = start, .fini = stop);

Test(counts, the_limit_is_the_nodes)
{
    struct subscriber_count *one, *other;
    cr_assert_eq(subscriber_count_open(&one, path, 0), 0);
    cr_assert_eq(subscriber_count_open(&other, path, 5), 0);
    cr_assert(subscriber_count_take(one, 3) && subscriber_count_take(other, 3) &&
              subscriber_count_take(one, 3));
    cr_assert(!subscriber_count_take(other, 3) && !subscriber_count_take(one, 3));
    cr_assert_eq(subscriber_count_taken(other), 3);
    cr_assert(subscriber_count_take(other, 4)); /* every process brings its own limit */
    subscriber_count_give_back(other);
    subscriber_count_give_back(one);
    cr_assert(subscriber_count_take(other, 3));
    cr_assert(!subscriber_count_take(one, 3));
    subscriber_count_close(&one);
    subscriber_count_close(&other);
}

/* A process of its own, which takes this many and stays. */
static pid_t take_elsewhere(unsigned index, unsigned count)
{
    int ready[2];
    char byte;
    cr_assert_eq(pipe(ready), 0);
    pid_t pid = fork();
    if (pid == 0) {
        struct subscriber_count *counts;
        if (subscriber_count_open(&counts, path, index) != 0)
            _exit(1);
        for (unsigned i = 0; i < count; i++)
            subscriber_count_take(counts, 1000);
        if (write(ready[1], "r", 1) == 1)
            pause();
        _exit(0);
    }
    close(ready[1]);
    cr_assert_eq(read(ready[0], &byte, 1), 1);
    close(ready[0]);
    return pid;
}

Test(counts, a_process_that_was_killed_gives_back_what_it_had)
{
    struct subscriber_count *counts, *again;
    cr_assert_eq(subscriber_count_open(&counts, path, 0), 0);
    pid_t pid = take_elsewhere(1, 7);
    cr_assert_eq(subscriber_count_taken(counts), 7);
    cr_assert(!subscriber_count_take(counts, 7));
    cr_assert_eq(subscriber_count_open(&again, path, 1), E_BUSY); /* it is alive */
    kill(pid, SIGKILL);
    waitpid(pid, NULL, 0);
    cr_assert_eq(subscriber_count_taken(counts), 0);
    cr_assert(subscriber_count_take(counts, 1)); /* even before its restart */
    cr_assert_eq(subscriber_count_open(&again, path, 1), 0);
    cr_assert_eq(subscriber_count_taken(again), 1);
    subscriber_count_close(&counts);
    cr_assert_eq(subscriber_count_taken(again), 0);
    subscriber_count_close(&again);
}

Test(counts, something_else_of_that_name_is_refused)
{
    struct subscriber_count *counts;
    FILE *file = fopen(path, "w");
    cr_assert_not_null(file);
    for (unsigned i = 0; i < 10000; i++)
        fputc('x', file);
    fclose(file);
    cr_assert_eq(subscriber_count_open(&counts, path, 0), E_INVALID);
    cr_assert_null(counts);
    unlink(path);
    cr_assert_eq(mkdir(path, 0700), 0);
    cr_assert_eq(subscriber_count_open(&counts, path, 0), E_IO);
    cr_assert_eq(errno, EISDIR);
    rmdir(path);
}
