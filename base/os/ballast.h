/* ballast.h - a file that reserves disk space for work that can no longer be refused.
 *
 * Free space cannot be relied on: another process may take it at any time, and quotas do not even
 * show it. So each node has the file <dataDir>/<node>/ballast. A process that finds the
 * disk full in the middle of an operation gives up a little of the ballast and tries again. The
 * storage worker refills the ballast when there is space.
 */
#ifndef INSI_BASE_BALLAST_H
#define INSI_BASE_BALLAST_H

#include <stdint.h>

#define BALLAST_BYTES (16u << 20)
#define BALLAST_PIECE_BYTES (4u << 20) /* refilled at a time */
/* Given up at a time. It is small, because other programs may take what is left of it. */
#define BALLAST_CRUMB_BYTES (1u << 20)

/* Returns the descriptor, or -1 with errno, which may be ENOSPC. */
int ballast_open(const char *path);

/* Returns the size of the ballast; 0 for a descriptor of -1. */
uint64_t ballast_held(int fd);
/* Refills the ballast, but always leaves BALLAST_PIECE_BYTES of the disk free. */
void ballast_fill(int fd);

/* Frees this many bytes, or what is left. Returns false if the ballast is empty. Safe in signal
 * handlers. */
bool ballast_give(int fd, unsigned bytes);

/* Sets the path of the node's ballast for this process; the string must stay valid. NULL: no
 * ballast. */
void ballast_use(const char *path);
/* Call after writing a small file at this path has failed with errno. Returns true if the disk was
 * full and the ballast has freed BALLAST_CRUMB_BYTES; then try again. Does not change
 * errno. */
bool ballast_helps(const char *path);

/* Returns the free space of the ballast's disk, or UINT64_MAX if it is not known. */
uint64_t ballast_free_bytes(int fd);
/* Returns whether less than a piece is free on the disk. Safe in signal handlers. */
bool ballast_disk_is_full(int fd);

#endif
