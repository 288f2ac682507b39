/* memory.h - how much memory the processes of a node may use, and how much of it is left before the
 * kernel kills one of them.
 *
 * The smallest limit counts: the machine's memory, or the limit of this process's memory cgroup or
 * of any cgroup above it (v1 and v2). Files on tmpfs count as used, because only deleting them
 * frees the memory. The page cache counts as free, because the kernel drops it when memory runs
 * short.
 *
 * The nodes that insid --host starts share the memory. Each of them and their workers inherit the
 * number of nodes in an environment variable.
 */
#ifndef INSI_BASE_MEMORY_H
#define INSI_BASE_MEMORY_H

#include <stddef.h>
#include <stdint.h>

#include "base/os/cgroup.h"
#include "base/os/path.h"

#define MEMORY_NODES_ENV "INSI_NODES" /* number of nodes that share the memory; unset: 1 */

struct memory_places {
    char machine[PATH_BYTES]; /* path of /proc/meminfo */
    struct cgroup_tree v1, v2;
};

/* root: "" for this system; tests pass a folder with its own proc/ and sys/. */
void memory_find(struct memory_places *places, const char *root);

struct memory {
    uint64_t limit_bytes; /* UINT64_MAX: unknown */
    uint64_t free_bytes;
    char limited_by[PATH_BYTES]; /* the cgroup's folder; "": the machine's memory */
};

/* Reads a few small files of the kernel, which takes about 0.1 ms. */
void memory_measure(const struct memory_places *places, struct memory *out);

unsigned memory_nodes(void);

/* Returns the memory that a process uses, excluding mapped files; 0: it does not exist. */
uint64_t memory_of_process(uint64_t pid);

/* The address space that each map reserves, which is also the size of its sparse file:
 * LIMIT_MAP_BYTES, or less if the kernel's addresses are short. The same in all processes of a
 * node. INSI_TEST_MAP_BYTES overrides it. */
uint64_t memory_map_bytes(void);
/* Like memory_map_bytes, for a process whose stack is at this address, near the top of its address
 * space. */
uint64_t memory_map_bytes_below(uint64_t stack_address);

#endif
