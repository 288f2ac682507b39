/* exec.c - runs a command for a job. */
#include "insic/work/exec.h"

#include <signal.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/error.h"
#include "insic/child/relay.h"
#include "insic/net/job_headers.h"
#include "insic/text/print.h"
#include "insic/text/value.h"

#define EXEC_TEXT_BYTES 64

struct exec {
    struct work *work;
    char *const *words;
    bool ends_line;    /* --newline */
    int errors;        /* the stderr of commands; 0: the relay has not started */
    uint64_t until_ms; /* boot time at which the command exceeds --job-timeout */
};

/* Moves the value of the job into a new file. */
static int exec_open_input(const struct exec *exec, int *out_fd)
{
    json_t *job = exec->work->job;
    if (!value_decode(job))
        return client_refuse_answer();
    const json_t *value = json_object_get(job, "value");
    *out_fd = child_open_input(slice_of(json_string_value(value), json_string_length(value)),
                               exec->ends_line);
    CHECK(json_object_del(job, "value") == 0);
    return 0;
}

static void exec_set_variables(const struct work *work)
{
    char attempt[EXEC_TEXT_BYTES];
    const char *job = work_text(work, "job"), *batch = work_text(work, "batch");
    snprintf(attempt, sizeof(attempt), "%" JSON_INTEGER_FORMAT,
             json_integer_value(json_object_get(work->job, "attempt")));
    CHECK(setenv("INSI_QUEUE", work->queue, 1) == 0 && setenv("INSI_ATTEMPT", attempt, 1) == 0);
    CHECK(setenv("INSI_JOB", job ? job : "", 1) == 0);
    CHECK(setenv("INSI_BATCH", batch ? batch : "", 1) == 0);
    char *headers = job_headers_text(work->job);
    CHECK(setenv("INSI_HEADERS", headers, 1) == 0);
    free(headers);
}

/* A service manager may send its SIGTERM to every process. That is not the job's fault. */
static bool exec_was_terminated(int status)
{
    return child_is_stopping() && (WIFSIGNALED(status) ? WTERMSIG(status) == SIGTERM
                                                       : WEXITSTATUS(status) == 128 + SIGTERM);
}

static void exec_report_loss(const struct work *work)
{
    const char *cause =
        work->lease.error != 0 ? work->client->problem : "it was not extended in time";
    if (atomic_load(&work->lease.is_lost))
        cause = "the job was removed or moved, or another consumer has it";
    print_error("Error", "the lease was lost, so the command was ended: %s", cause);
}

/* SIGPIPE may have ended the command, and would end those of all other jobs, too. */
static int exec_stop_without_stdout(struct work *work)
{
    print_error("Error", "the job failed while nobody reads stdout; giving it back, and stopping");
    (void)work_give_back(work, 0);
    return E_IO;
}

/* ending: how the command ended. It serves as the error if the command wrote nothing to stderr. */
static int exec_nack(struct work *work, json_t *error, const char *ending)
{
    if (json_string_length(error) == 0)
        CHECK(json_string_set(error, ending) == 0);
    work_report_failure(work, ending);
    return work_nack(work, error, work_retry_delay_ms(work));
}

/* The deadline of the lease, or of --job-timeout if that comes first. */
static struct child_deadline exec_deadline(void *arg)
{
    const struct exec *exec = arg;
    struct work *work = exec->work;
    struct child_deadline deadline = lease_deadline(&work->lease);
    if (exec->until_ms < deadline.term_ms)
        deadline.term_ms = exec->until_ms;
    if (work->job_timeout && exec->until_ms + CHILD_KILL_MS < deadline.kill_ms)
        deadline.kill_ms = exec->until_ms + CHILD_KILL_MS;
    return deadline;
}

/* Waits for the command, ends the renewals, and settles the job. A command that insic has ended may
 * exit with 0, although its work is not done. */
static int exec_finish(struct exec *exec, struct child *child)
{
    struct work *work = exec->work;
    char ending[EXEC_TEXT_BYTES];
    int error = 0;
    child_wait(child);
    bool was_killed = WIFSIGNALED(child->status);
    bool has_timed_out =
        child->is_cut && clock_boot_ms() >= exec->until_ms && !atomic_load(&work->lease.is_lost);
    if (has_timed_out)
        snprintf(ending, sizeof(ending), "timed out after %s (--job-timeout)", work->job_timeout);
    else if (was_killed)
        snprintf(ending, sizeof(ending), "ended by signal %d (%s)", WTERMSIG(child->status),
                 strsignal(WTERMSIG(child->status)));
    else
        snprintf(ending, sizeof(ending), "exit status %d", WEXITSTATUS(child->status));
    json_t *stderr_end = relay_take(has_timed_out || was_killed ? ending : NULL);
    lease_stop_renewals(&work->lease);
    if (child->is_cut ? child_is_ending() : exec_was_terminated(child->status))
        error = work_give_back(work, 0);
    else if (has_timed_out)
        error = exec_nack(work, stderr_end, ending);
    else if (child->is_cut)
        exec_report_loss(work);
    else if (child->status == 0)
        error = work_ack(work);
    else if (print_reader_is_gone())
        error = exec_stop_without_stdout(work);
    else
        error = exec_nack(work, stderr_end, ending);
    json_decref(stderr_end);
    return error;
}

/* Starts the renewals and the command, or neither. Returns 0, E_IO, or minus an exit status. */
static int exec_start(struct exec *exec, struct child *child)
{
    struct work *work = exec->work;
    exec_set_variables(work);
    exec->until_ms = work->job_timeout ? clock_boot_ms() + work->job_timeout_ms : CHILD_NEVER;
    if (work_check_thread(lease_start_renewals(&work->lease)) != 0)
        return E_IO;
    int status = child_start(child);
    if (status != 0)
        lease_stop_renewals(&work->lease);
    return -status;
}

/* A command that cannot start would fail for every job, so it ends the slot. */
static int exec_deliver(void *arg)
{
    struct exec *exec = arg;
    struct child child = {
        .words = exec->words, .errors = exec->errors, .deadline = exec_deadline, .arg = exec};
    int error = exec_open_input(exec, &child.input);
    if (error != 0)
        return error;
    error = exec_start(exec, &child);
    if (error == 0)
        error = exec_finish(exec, &child);
    else
        (void)work_give_back(exec->work, 0);
    close(child.input);
    return error;
}

static int exec_prepare(void *arg)
{
    struct exec *exec = arg;
    return exec->errors == 0 ? work_check_thread(relay_start(&exec->errors)) : 0;
}

int exec_serve(struct work *work, const struct arguments *arguments)
{
    struct exec exec = {.work = work,
                        .words = (char *const *)arguments->list + 1,
                        .ends_line = arguments_flag(arguments, "--newline")};
    work_name_subject(work);
    int status = child_find(exec.words[0]); /* now, because the first job may come at night */
    if (status != 0)
        return -status;
    return work_serve(work, &(struct work_delivery){exec_prepare, exec_deliver, &exec});
}
