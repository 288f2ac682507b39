/* spawn.h - starts a program as a child process with the descriptors that it needs. */
#ifndef INSI_BASE_SPAWN_H
#define INSI_BASE_SPAWN_H

#include <sys/types.h>

#define SPAWN_FDS_MAX 5

struct spawn {
    const char *program;      /* absolute path */
    char *const *arguments;   /* argv, ends with NULL */
    char *const *environment; /* ends with NULL; NULL: that of the parent */
    int fds[SPAWN_FDS_MAX];   /* become descriptors 3 to 7; -1: closed */
    bool quiet;               /* stdin is /dev/null, and stdout goes to stderr */
    int input_fd;             /* becomes stdin, even if quiet; 0: none */
    int log_fd;               /* becomes stderr; 0: that of the parent */
    bool is_background;       /* a low priority, and the first to be killed when memory is short */
};

/* Returns the pid, or -1 with errno. The child starts with default signal handlers, an empty signal
 * mask and no descriptors except 0, 1, 2 and the given ones. It has its own process group, so that
 * Ctrl-C reaches only the parent, and it is killed when that exits. */
pid_t spawn_start(const struct spawn *spawn);

/* Finds the absolute path that starts this program, or "" without /proc. out has PATH_BYTES. */
void spawn_find_self(char *out);
/* The same for another program in that folder. E_IO with errno: it is not executable. */
int spawn_find_beside(char *out, const char *name);

/* Finds the folder of the worker programs: "libexec/" next to insid (in a build folder) or
 * "../libexec/insi/" (installed). Returns E_NOT_FOUND after printing the missing program to stderr.
 * out has PATH_BYTES. */
int spawn_find_workers(char *out);

#endif
