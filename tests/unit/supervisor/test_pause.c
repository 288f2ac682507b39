/* A pause of the supervisor that begins in the middle of a turn of its loop. */
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/wait.h>

#include "fakes.h"

TestSuite(pause, .init = fakes_init, .fini = fakes_fini, .timeout = 60);

#define START_MS 3000 /* a healthy worker starts in this time, even on a busy machine */

/* Events never gets ready, so at least one deadline is open in the first turn. */
Test(pause, a_pause_between_messages_and_deadlines_is_not_held_against_the_workers)
{
    char failpoint[128];
    int status;
    snprintf(failpoint, sizeof(failpoint), "supervisor_heard:stop:%s/stopped", fakes_folder);
    setenv("INSI_TEST_FAIL", failpoint, 1);
    fakes_limits.start_ms = START_MS;
    fakes_script("events", "slow");
    fakes_start();
    cr_assert_eq(waitpid(fakes_pid(), &status, WUNTRACED), fakes_pid());
    cr_assert(WIFSTOPPED(status));
    uint64_t end_ms = clock_boot_ms() + START_MS;
    FAKES_WAIT_FOR(clock_boot_ms() > end_ms);
    cr_assert_eq(kill(fakes_pid(), SIGCONT), 0);
    FAKES_WAIT_FOR(fakes_logged("child_ready", "") == 4);
    cr_assert_eq(kill(fakes_pid(), SIGTERM), 0);
    cr_assert_eq(fakes_wait(), 0);
    /* The workers may have been ready before the pause. Only the exit proves that the supervisor
     * has finished the paused turn. */
    cr_expect_geq(fakes_logged("supervisor_paused", ""), 1);
    cr_expect_eq(fakes_logged("child_hung", ""), 0);
}
