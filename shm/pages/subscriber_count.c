/* subscriber_count.c - the counter of each gateway, and the lock that shows that it lives. */
#include "shm/pages/subscriber_count.h"

#include <errno.h>
#include <fcntl.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

#include "base/check.h"
#include "base/error.h"
#include "base/limits.h"
#include "shm/pages/shared_file.h"

#define SUBSCRIBER_COUNT_LINE_BYTES 64

struct subscriber_count_cell {
    alignas(SUBSCRIBER_COUNT_LINE_BYTES) _Atomic uint64_t count;
};

#define SUBSCRIBER_COUNT_FILE_BYTES (LIMIT_GATEWAYS * sizeof(struct subscriber_count_cell))

struct subscriber_count {
    struct subscriber_count_cell *cells;
    int fd; /* holds the lock */
    unsigned index;
};

static_assert(ATOMIC_LLONG_LOCK_FREE == 2, "shared between processes");

/* An open file description lock: it ends when the process ends or closes this file, and not
 * earlier. */
static struct flock subscriber_count_lock_of(unsigned index)
{
    return (struct flock){.l_type = F_WRLCK,
                          .l_whence = SEEK_SET,
                          .l_start = (off_t)(index * sizeof(struct subscriber_count_cell)),
                          .l_len = 1};
}

static int subscriber_count_lock(const struct subscriber_count *counts)
{
    struct flock lock = subscriber_count_lock_of(counts->index);
    if (fcntl(counts->fd, F_OFD_SETLK, &lock) == 0)
        return 0;
    return errno == EAGAIN || errno == EACCES ? E_BUSY : E_IO;
}

static bool subscriber_count_is_alive(const struct subscriber_count *counts, unsigned index)
{
    struct flock lock = subscriber_count_lock_of(index);
    return index == counts->index || fcntl(counts->fd, F_OFD_GETLK, &lock) != 0 ||
           lock.l_type != F_UNLCK;
}

int subscriber_count_open(struct subscriber_count **out, const char *path, unsigned index)
{
    CHECK(index < LIMIT_GATEWAYS);
    const size_t bytes = SUBSCRIBER_COUNT_FILE_BYTES;
    void *cells;
    int fd;
    *out = NULL;
    int error = shared_file_open_counters(&cells, &fd, path, bytes, bytes);
    if (error != 0)
        return error;
    struct subscriber_count *counts = mem_alloc(sizeof(*counts));
    *counts = (struct subscriber_count){cells, fd, index};
    error = subscriber_count_lock(counts);
    if (error != 0) {
        int saved = errno;
        subscriber_count_close(&counts);
        errno = saved;
        return error;
    }
    atomic_store(&counts->cells[index].count, 0);
    *out = counts;
    return 0;
}

void subscriber_count_close(struct subscriber_count **counts)
{
    if (*counts == NULL)
        return;
    munmap((*counts)->cells, SUBSCRIBER_COUNT_FILE_BYTES);
    close((*counts)->fd); /* also releases the lock, so nobody counts this cell any more */
    free(*counts);
    *counts = NULL;
}

/* Sums up all counters, or only those of living processes. */
static uint64_t subscriber_count_sum(const struct subscriber_count *counts, bool of_living)
{
    uint64_t sum = 0;
    for (unsigned i = 0; i < LIMIT_GATEWAYS; i++) {
        uint64_t count = atomic_load(&counts->cells[i].count);
        if (count > 0 && (!of_living || subscriber_count_is_alive(counts, i)))
            sum += count;
    }
    return sum;
}

bool subscriber_count_take(struct subscriber_count *counts, uint64_t max)
{
    atomic_fetch_add(&counts->cells[counts->index].count, 1);
    if (subscriber_count_sum(counts, false) <= max || subscriber_count_sum(counts, true) <= max)
        return true;
    subscriber_count_give_back(counts);
    return false;
}

void subscriber_count_give_back(struct subscriber_count *counts)
{
    CHECK(atomic_fetch_sub(&counts->cells[counts->index].count, 1) > 0);
}

bool subscriber_count_is_in_use(const struct subscriber_count *counts, unsigned index)
{
    return atomic_load(&counts->cells[index].count) > 0 && subscriber_count_is_alive(counts, index);
}

uint64_t subscriber_count_taken(const struct subscriber_count *counts)
{
    return subscriber_count_sum(counts, true);
}
