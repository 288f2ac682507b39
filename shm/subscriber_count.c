/* subscriber_count.c - see subscriber_count.h. */
#include "shm/subscriber_count.h"

#include <errno.h>
#include <fcntl.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/check.h"
#include "base/error.h"
#include "base/limits.h"

#define SUBSCRIBER_COUNT_LINE_BYTES 64

struct subscriber_count_cell {
    _Alignas(SUBSCRIBER_COUNT_LINE_BYTES) _Atomic uint64_t count;
};

#define SUBSCRIBER_COUNT_FILE_BYTES (LIMIT_GATEWAYS * sizeof(struct subscriber_count_cell))

struct subscriber_count {
    struct subscriber_count_cell *cells;
    int fd; /* holds the lock */
    unsigned index;
};

_Static_assert(ATOMIC_LLONG_LOCK_FREE == 2, "shared between processes");

/* An open file description lock: it ends when the process ends or closes this file, and not
 * earlier. */
static struct flock subscriber_count_lock_of(unsigned index)
{
    return (struct flock){.l_type = F_WRLCK,
                          .l_whence = SEEK_SET,
                          .l_start = (off_t)(index * sizeof(struct subscriber_count_cell)),
                          .l_len = 1};
}

static int subscriber_count_lock(const struct subscriber_count *seats)
{
    struct flock lock = subscriber_count_lock_of(seats->index);
    if (fcntl(seats->fd, F_OFD_SETLK, &lock) == 0)
        return 0;
    return errno == EAGAIN || errno == EACCES ? E_BUSY : E_IO;
}

static bool subscriber_count_is_alive(const struct subscriber_count *seats, unsigned index)
{
    struct flock lock = subscriber_count_lock_of(index);
    return index == seats->index || fcntl(seats->fd, F_OFD_GETLK, &lock) != 0 ||
           lock.l_type != F_UNLCK;
}

static int subscriber_count_map(struct subscriber_count *seats)
{
    struct stat status;
    if (fstat(seats->fd, &status) != 0)
        return E_IO;
    if (!S_ISREG(status.st_mode) || (uint64_t)status.st_size > SUBSCRIBER_COUNT_FILE_BYTES)
        return E_INVALID;
    /* Allocate the memory now: a full tmpfs is then an error here instead of a SIGBUS later. */
    int error = posix_fallocate(seats->fd, 0, SUBSCRIBER_COUNT_FILE_BYTES);
    if (error != 0) {
        errno = error;
        return E_IO;
    }
    void *page =
        mmap(NULL, SUBSCRIBER_COUNT_FILE_BYTES, PROT_READ | PROT_WRITE, MAP_SHARED, seats->fd, 0);
    if (page == MAP_FAILED)
        return E_IO;
    seats->cells = page;
    return 0;
}

int subscriber_count_open(struct subscriber_count **out, const char *path, unsigned index)
{
    CHECK(index < LIMIT_GATEWAYS);
    *out = NULL;
    struct subscriber_count *seats = mem_alloc(sizeof(*seats));
    seats->index = index;
    seats->fd = open(path, O_RDWR | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0600);
    int error = seats->fd < 0 ? E_IO : subscriber_count_map(seats);
    error = error != 0 ? error : subscriber_count_lock(seats);
    if (error != 0) {
        int saved = errno;
        subscriber_count_close(&seats);
        errno = saved;
        return error;
    }
    atomic_store(&seats->cells[index].count, 0);
    *out = seats;
    return 0;
}

void subscriber_count_close(struct subscriber_count **seats)
{
    if (*seats == NULL)
        return;
    if ((*seats)->cells != NULL)
        munmap((*seats)->cells, SUBSCRIBER_COUNT_FILE_BYTES);
    if ((*seats)->fd >= 0)
        close((*seats)->fd); /* also releases the lock, so nobody counts this cell any more */
    free(*seats);
    *seats = NULL;
}

/* Sums up all counters, or only those of living processes. */
static uint64_t subscriber_count_sum(const struct subscriber_count *seats, bool of_living)
{
    uint64_t sum = 0;
    for (unsigned i = 0; i < LIMIT_GATEWAYS; i++) {
        uint64_t count = atomic_load(&seats->cells[i].count);
        if (count > 0 && (!of_living || subscriber_count_is_alive(seats, i)))
            sum += count;
    }
    return sum;
}

bool subscriber_count_take(struct subscriber_count *seats, uint64_t max)
{
    atomic_fetch_add(&seats->cells[seats->index].count, 1);
    if (subscriber_count_sum(seats, false) <= max || subscriber_count_sum(seats, true) <= max)
        return true;
    subscriber_count_give_back(seats);
    return false;
}

void subscriber_count_give_back(struct subscriber_count *seats)
{
    CHECK(atomic_fetch_sub(&seats->cells[seats->index].count, 1) > 0);
}

bool subscriber_count_are_in_use(const struct subscriber_count *seats, unsigned index)
{
    return atomic_load(&seats->cells[index].count) > 0 && subscriber_count_is_alive(seats, index);
}

uint64_t subscriber_count_taken(const struct subscriber_count *seats)
{
    return subscriber_count_sum(seats, true);
}
