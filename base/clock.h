/* clock.h - the only module that reads a clock.
 *
 * Leases, timeouts and intervals use boot time (CLOCK_BOOTTIME) in ns since boot. It includes
 * suspend and never jumps. Wall time is for people and for the start of cluster time; it may jump.
 * Cluster time is on the board (shm/pages/board.h). All processes of a node must run in the same
 * time namespace. Only clock_boot_id can fail: without a clock, the process aborts.
 */
#ifndef INSI_BASE_CLOCK_H
#define INSI_BASE_CLOCK_H

#include <stdint.h>

#define NS_PER_MS 1000000ull
#define NS_PER_S 1000000000ull

uint64_t clock_boot_ns(void);
uint64_t clock_boot_ms(void);
uint64_t clock_wall_ms(void); /* ms since 1970-01-01 UTC; 0 if earlier */

/* The processor time that the calling thread has used. Unlike the others, this is a system call. */
uint64_t clock_thread_ns(void);

/* Tests of nodes whose clocks differ set the environment variable INSI_TEST_WALL_OFFSET_MS, which
 * shifts the wall clock of the process. Its value is a number, or the path of a symbolic link whose
 * target is one. The link is read at every call, so that a test can change the clock while the
 * process runs. */

/* Formats a time as RFC 3339 in UTC with milliseconds: "2026-11-24T08:15:30.123Z". Later times than
 * the year 9999 become its last moment. out holds CLOCK_RFC3339_BYTES. */
#define CLOCK_RFC3339_BYTES 32
void clock_format_rfc3339(uint64_t wall_ms, char *out);

/* Reads the kernel's boot id ("xxxxxxxx-xxxx-..."), which changes with every boot, as a string.
 * Returns E_IO with errno if it cannot be read. Tests can replace it with the environment variable
 * INSI_TEST_BOOT_ID. */
#define CLOCK_BOOT_ID_BYTES 37
int clock_boot_id(char out[CLOCK_BOOT_ID_BYTES]);

#endif
