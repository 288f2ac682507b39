/* failpoint.h - places where a test can kill or pause a process.
 *
 * FAILPOINT("snapshot_renamed") names a place between two steps whose order matters: a crash there
 * must do no harm. The environment selects one or two places:
 *
 *     INSI_TEST_FAIL=<name>:<what>:<file>[;<name>:<what>:<file>]
 *
 * With "kill" the process sends itself SIGKILL, with "stop" SIGSTOP. With "hold" the thread waits
 * until the test writes to the file, while the other threads of the process continue. This happens
 * only once: to the process that creates the file (O_EXCL). A process reads the variable once.
 * Without it, a failpoint costs one load; none is on a path that runs for every command.
 */
#ifndef INSI_BASE_FAILPOINT_H
#define INSI_BASE_FAILPOINT_H

#define FAILPOINT(name) failpoint_pass(name)
/* A place that several processes pass. "<name>_<process>" selects it for one of them. */
#define FAILPOINT_OF(name, process) failpoint_pass_of(name, process)

void failpoint_pass(const char *name);
void failpoint_pass_of(const char *name, const char *process);

/* The file of a selected place, which a confined worker must be able to create; NULL: no more. */
const char *failpoint_file(unsigned index);

#endif
