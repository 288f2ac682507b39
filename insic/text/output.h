/* output.h - writes to a file that the user has named.
 *
 * Names mean what they mean to cp. Links are followed. A file that exists must be writable, and
 * keeps its owner, mode and other names. stdout, pipes and devices get the bytes as they arrive.
 *
 * Unlike with cp, a regular file changes only when its new content is complete. The content goes to
 * <name>.part, which then replaces the file, or is copied into it if the file cannot be replaced.
 */
#ifndef INSI_INSIC_TEXT_OUTPUT_H
#define INSI_INSIC_TEXT_OUTPUT_H

#include <limits.h>
#include <stdio.h>
#include <sys/types.h>

#include "base/slice.h"

struct output {
    int fd;
    FILE *terminal;       /* filters what goes to fd (terminal.h); NULL: fd is no terminal */
    char name[PATH_MAX];  /* name of fd, for messages */
    bool is_pending;      /* nothing is saved before output_keep */
    bool has_part;        /* name has yet to be renamed or removed */
    char path[PATH_MAX];  /* the file's path, with symlinks resolved */
    int old_fd;           /* the regular file that exists; -1: none */
    bool keeps_old_inode; /* a rename would lose something of that file */
};

/* Whether a name is "-", or leads to the same file as stdout. insic must print nothing else
 * there. */
bool output_is_stdout(const char *file);

/* mode is that of a new file, before the umask. All return E_IO after reporting the error. Call
 * output_close in every case. */
int output_open(struct output *output, const char *file, mode_t mode);
int output_write(struct output *output, struct slice bytes);
int output_keep(struct output *output);
void output_close(struct output *output);

/* Creates a file in $TMPDIR or /tmp that vanishes when it is closed. name is for messages. Returns
 * E_IO after reporting the error. */
int output_create_temporary(char name[PATH_MAX], int *out_fd);

#endif
