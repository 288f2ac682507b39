/* scratch.h - temporary folders for tests that prove nothing about the disk. */
#ifndef INSI_TESTS_UNIT_LIB_SCRATCH_H
#define INSI_TESTS_UNIT_LIB_SCRATCH_H

#include <criterion/criterion.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/os/path.h"

#define SCRATCH_PATH_BYTES 64
#define SCRATCH_FREE_BYTES (4ull << 30) /* for all tests that run at once */

/* Creates a folder, which the caller removes. It is on tmpfs, where files and syncs cost less,
 * unless that is small, as in a container. */
static inline void scratch_make(char path[SCRATCH_PATH_BYTES], const char *name)
{
    uint64_t free_bytes;
    const bool fits = access("/dev/shm", W_OK) == 0 &&
                      path_space("/dev/shm", &free_bytes, NULL) == 0 &&
                      free_bytes >= SCRATCH_FREE_BYTES;
    snprintf(path, SCRATCH_PATH_BYTES, "%s/insi-%s-XXXXXX", fits ? "/dev/shm" : "/tmp", name);
    cr_assert_not_null(mkdtemp(path));
}

#endif
