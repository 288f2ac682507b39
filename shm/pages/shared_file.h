/* shared_file.h - files of shared memory that insid creates for the workers of a node. The board
 * and the metrics begin with a head that names their format, so a worker of another release does
 * not misread them. The gateways' counters have none. */
#ifndef INSI_SHM_SHARED_FILE_H
#define INSI_SHM_SHARED_FILE_H

#include <stddef.h>
#include <stdint.h>

struct shared_file_head {
    uint64_t magic;
    uint32_t version;
    uint32_t bytes; /* size of the whole file */
};

/* Creates the file (mode 0600), zeroed except for the head. It replaces an older one. The memory is
 * allocated now, so that a full tmpfs cannot cause a SIGBUS later. Returns E_IO with errno. */
int shared_file_create(const char *path, const struct shared_file_head *head);

/* Maps the file if it has this magic and version. bytes: the expected size; 0: any, and *out has
 * the actual one in its head. Returns E_IO with errno, or E_VERSION. */
int shared_file_open(void **out, const char *path, const struct shared_file_head *head,
                     bool writable);
void shared_file_close(void *page);

/* Maps a file of counters, and creates it (zeros, mode 0600) if it is missing. Only its first
 * used_bytes are allocated. The caller unmaps it, and closes *out_fd, unless out_fd is NULL.
 * Returns E_IO with errno, or E_INVALID if the file is something else. */
int shared_file_open_counters(void **out, int *out_fd, const char *path, size_t bytes,
                              size_t used_bytes);

#endif
