/* small_disk.h - a file system of a few MiB that only this test process sees, and another program
 * that fills it. Needs root: the test is skipped elsewhere. */
#ifndef INSI_TESTS_UNIT_LIB_SMALL_DISK_H
#define INSI_TESTS_UNIT_LIB_SMALL_DISK_H

#include <stdint.h>

extern char small_disk[64]; /* its folder */

void small_disk_open(unsigned mib);
void small_disk_close(void);

void small_disk_fill(uint64_t leave_bytes); /* takes all free space except leave_bytes */
void small_disk_empty(void);                /* frees that space again */
uint64_t small_disk_free(void);

#endif
