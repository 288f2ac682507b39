/* path.h - joins paths, and creates, syncs, measures and removes folders. */
#ifndef INSI_BASE_PATH_H
#define INSI_BASE_PATH_H

#include <stdint.h>

#define PATH_BYTES 1024                    /* a folder of a node, or one that a user names */
#define PATH_JOIN_BYTES (PATH_BYTES + 768) /* any file that the node has below such a folder */
#define PATH_SOCKET_BYTES 104              /* the path of a socket, with its NUL */

/* Writes <folder>/<name>, and returns out. Aborts if that does not fit, so check a user's folder
 * against PATH_BYTES first. */
const char *path_join(char out[static PATH_JOIN_BYTES], const char *folder, const char *name);
/* The same for a folder that may be too long: E_TOO_LARGE. */
int path_set(char out[PATH_BYTES], const char *folder, const char *name);

/* Returns 0 if the path exists, E_NOT_FOUND if it does not, and E_IO with errno if nobody knows. */
int path_find(const char *path);

/* Makes one path absolute, from the working directory. Returns E_TOO_LARGE if it does not fit, or
 * E_IO with errno if the working directory has no path. */
int path_absolute(char out[PATH_BYTES], const char *path);

/* Creates a folder and its parents with mode 0700; existing folders do not change. Returns E_IO
 * with errno, also if something other than a folder has that name. */
int path_make_folder(const char *path);

/* Files that are created in the folder from now on are overwritten in place, even if the file
 * system (btrfs) copies on write. Otherwise a full disk could not even overwrite existing data.
 * Other file systems ignore this. */
void path_write_in_place(const char *folder);

/* Syncs a folder, so that the names in it survive a power failure. Returns E_IO with errno. */
int path_sync_folder(const char *path);

/* Reads the size of a path's file system, and how much of it is free for this user. Either pointer
 * may be NULL. Both are PATH_UNLIMITED if the file system reports no size, as ramfs, a tmpfs with
 * size=0 and some FUSE file systems do. Returns E_IO with errno. */
#define PATH_UNLIMITED UINT64_MAX
int path_space(const char *path, uint64_t *free_bytes, uint64_t *total_bytes);
/* Like path_space, for an open file. Safe in signal handlers. */
int path_space_of_fd(int fd, uint64_t *free_bytes);
/* The free space below which a node on a disk of this size refuses to let its data grow. */
uint64_t path_disk_floor(uint64_t total_bytes);

/* Returns how much space the files in a folder take, without those in its folders; 0: the folder is
 * missing. */
uint64_t path_taken(const char *folder);

/* Deletes a file, or a folder with up to 32 nested levels; a missing one is not an error. Follows
 * no links. Returns E_IO with errno; a part may then be deleted. */
int path_remove_tree(const char *path);

#endif
