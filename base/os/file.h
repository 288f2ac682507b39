/* file.h - reads and replaces small files as a whole.
 *
 * All functions block; the replacing ones also wait for a sync.
 */
#ifndef INSI_BASE_FILE_H
#define INSI_BASE_FILE_H

#include <time.h>

#include "base/buf.h"

/* Appends the whole file, or everything from the descriptor until its end. Returns E_IO with errno,
 * or E_TOO_LARGE if the buffer cannot hold it. After an error, the buffer may contain a part. */
[[nodiscard]] int file_read(struct buf *out, const char *path);
[[nodiscard]] int file_read_from(struct buf *out, int fd);

/* Whether a name that a user gave refers to this descriptor: it is "-", or names the same file, as
 * /dev/stdout does. */
bool file_leads_to(const char *path, int fd);

/* Opens a file that a user named, for reading; "-" is stdin. Returns a new descriptor, or -1 with
 * errno. */
[[nodiscard]] int file_open_input(const char *path);

/* Writes everything to the descriptor. Returns E_IO with errno. */
[[nodiscard]] int file_write(int fd, struct slice bytes);

/* Creates an empty file, or sets its time to now. Does not sync. Returns E_IO with errno. */
[[nodiscard]] int file_touch(const char *path);
[[nodiscard]] int file_touch_at(const char *path,
                                struct timespec date); /* the same with another time */

/* Makes `to` a hard link of `from`, and replaces another file of that name. Does not sync. Returns
 * E_IO with errno. */
[[nodiscard]] int file_link(const char *from, const char *to);

/* Copies a file with its holes, replaces `to` (mode 0600), and syncs it. E_IO with errno. */
[[nodiscard]] int file_copy(const char *from, const char *to);

/* Cuts this many bytes off a file that is about to be deleted. Returns false and changes nothing if
 * the file is not larger than that, or if it may still be read: it is open anywhere, has another
 * name, or its file system cannot rule that out. */
bool file_shrink_unused(const char *path, uint64_t bytes);

/* Writes <path>.new (mode 0600), syncs it, renames it to path and syncs the folder. After a crash,
 * path has either the old or the new content. Returns E_IO with errno. */
[[nodiscard]] int file_replace(const char *path, struct slice bytes);
/* Like file_replace, for files that a node cannot do without: on a full disk the ballast
 * provides the space (ballast.h). */
[[nodiscard]] int file_replace_surely(const char *path, struct slice bytes);

#endif
