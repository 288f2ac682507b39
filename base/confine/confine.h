/* confine.h - limits what a worker can do to its machine (docs/operations/security.md).
 *
 * Landlock limits files, TCP and Unix sockets, and a seccomp filter refuses system calls. insid
 * finds out what the system offers, and each worker applies that to itself.
 *
 * Raft is not confined. It resolves names at any time, and Landlock's rules follow inodes, so it
 * would lose /etc/hosts and resolv.conf whenever a tool replaces them.
 */
#ifndef INSI_BASE_CONFINE_H
#define INSI_BASE_CONFINE_H

#include "base/config/node_paths.h"
#include "base/model/proc.h"

/* The versions of Landlock's ABI that add something we use. */
enum confine_abi {
    CONFINE_ABI_FILES = 1,    /* Linux 5.13 */
    CONFINE_ABI_MOVES = 2,    /* 5.19; before it, no file can move to another folder */
    CONFINE_ABI_TRUNCATE = 3, /* 6.2 */
    CONFINE_ABI_TCP = 4,      /* 6.7 */
    CONFINE_ABI_SCOPES = 6,   /* 6.12: signals and abstract Unix sockets */
    CONFINE_ABI_UNIX = 9,     /* 7.1: Unix sockets with a path */
};

struct confinement {
    unsigned landlock_abi; /* 0: no Landlock */
    bool has_seccomp;
};

/* Finds out what the system offers. It tries each mechanism in a child process, because an outer
 * sandbox may kill a process for trying. INSI_TEST_LANDLOCK_ABI lowers the ABI. Returns E_IO with
 * errno if it cannot run a child. */
int confine_probe(struct confinement *out);

#define CONFINE_FOLDERS (3 + PROC_WORKER_COUNT)
/* The folders in which a confined worker can read and write. They point into paths. */
void confine_folders(const struct node_paths *paths, const char *out[CONFINE_FOLDERS]);

/* Confines the calling thread and those that it starts later, so call it before the first one.
 * Afterwards the process can open only the files of confine_folders, and read those of the kernel
 * in /proc and its cgroups. Returns E_IO with errno; the process may then be partly confined. */
int confine_apply(const struct confinement *confinement, enum proc proc,
                  const struct node_paths *paths);

#endif
