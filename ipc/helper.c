/* helper.c - a thread that runs blocking jobs for a loop. */
#include "ipc/helper.h"

#include <errno.h>
#include <pthread.h>
#include <semaphore.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/eventfd.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "base/check.h"
#include "base/os/duty_cycle.h"

#define HELPER_NICE 10 /* added to the main thread's niceness */

/* Jobs on their way to the other thread, the newest first. With a lock, the loop could wait for a
 * helper of low priority, and on a busy machine that may take seconds. */
typedef _Atomic(struct helper_job *) helper_stack;

struct helper {
    struct loop *loop;
    int wake_fd;
    pthread_t thread;

    sem_t work; /* raised for each job that was given, and for the end */
    helper_stack given, finished;
    struct helper_job *waiting; /* the thread's: taken from `given`, the oldest first */
    atomic_bool stops;
};

static void helper_push(helper_stack *stack, struct helper_job *job)
{
    job->next = atomic_load(stack);
    while (!atomic_compare_exchange_weak(stack, &job->next, job))
        continue;
}

/* Returns all jobs, the oldest first. */
static struct helper_job *helper_take_all(helper_stack *stack)
{
    struct helper_job *newest = atomic_exchange(stack, NULL), *oldest = NULL;

    while (newest != NULL) {
        struct helper_job *job = newest;
        newest = job->next;
        job->next = oldest;
        oldest = job;
    }
    return oldest;
}

/* Waits for the next job. Returns NULL when the thread is to end. */
static struct helper_job *helper_next(struct helper *helper)
{
    while (sem_wait(&helper->work) != 0)
        CHECK(errno == EINTR);
    if (atomic_load(&helper->stops))
        return NULL;
    if (helper->waiting == NULL)
        helper->waiting = helper_take_all(&helper->given);
    struct helper_job *job = helper->waiting;
    CHECK(job != NULL);
    helper->waiting = job->next;
    return job;
}

static void *helper_run(void *arg)
{
    const uint64_t one = 1;
    struct helper *helper = arg;

    for (struct helper_job *job; (job = helper_next(helper)) != NULL;) {
        job->run(job);
        helper_push(&helper->finished, job);
        CHECK(write(helper->wake_fd, &one, sizeof(one)) == (ssize_t)sizeof(one));
    }
    return NULL;
}

static void helper_on_finished(void *arg)
{
    struct helper *helper = arg;
    uint64_t count;
    ssize_t got = read(helper->wake_fd, &count, sizeof(count));
    CHECK(got == (ssize_t)sizeof(count) || errno == EAGAIN);
    for (struct helper_job *job = helper_take_all(&helper->finished), *next; job; job = next) {
        next = job->next; /* done may free the job, or give it again */
        job->done(job);
    }
}

struct helper *helper_new(struct loop *loop)
{
    struct helper *helper = mem_alloc(sizeof(*helper));
    helper->loop = loop;
    helper->wake_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    CHECK(helper->wake_fd >= 0);
    CHECK(sem_init(&helper->work, 0, 0) == 0);
    CHECK(loop_add_fd(loop, helper->wake_fd, helper_on_finished, helper) == 0);
    CHECK(pthread_create(&helper->thread, NULL, helper_run, helper) == 0);
    return helper;
}

void helper_free(struct helper **helper_pointer)
{
    struct helper *helper = *helper_pointer;
    *helper_pointer = NULL;
    if (helper == NULL)
        return;
    atomic_store(&helper->stops, true);
    CHECK(sem_post(&helper->work) == 0);
    CHECK(pthread_join(helper->thread, NULL) == 0);
    loop_remove_fd(helper->loop, helper->wake_fd);
    close(helper->wake_fd);
    sem_destroy(&helper->work);
    free(helper);
}

void helper_give(struct helper *helper, struct helper_job *job)
{
    helper_push(&helper->given, job);
    CHECK(sem_post(&helper->work) == 0);
}

/* Linux has a priority per thread. Errors are ignored: they only affect the latency of others. */
void helper_lower_priority(void)
{
    const int niceness = getpriority(PRIO_PROCESS, (id_t)getpid()) + HELPER_NICE;
    (void)setpriority(PRIO_PROCESS, (id_t)syscall(SYS_gettid), niceness);
    duty_cycle_yield_disk(true);
}
