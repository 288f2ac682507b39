/* read_error.c - classifies read errors, and waits for them to pass. */
#include "base/node/read_error.h"

#include <errno.h>
#include <time.h>

/* A direct read reports a bad sector as ENODATA or EILSEQ. ext4 and XFS use the last two. */
bool read_error_is_of_device(int error_number)
{
    return error_number == EIO || error_number == ENODATA || error_number == EILSEQ ||
           error_number == EBADMSG || error_number == EUCLEAN;
}

bool read_error_wait(uint64_t *since_ns)
{
    const uint64_t now_ns = clock_boot_ns();
    if (*since_ns == 0)
        *since_ns = now_ns;
    if (now_ns - *since_ns >= READ_ERROR_LASTING_NS)
        return false;
    (void)nanosleep(&(struct timespec){.tv_sec = 1}, NULL);
    return true;
}
