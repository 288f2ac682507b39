/* cgroup.h - the folders of this process's cgroup and of those above it, whose limits all apply. */
#ifndef INSI_BASE_CGROUP_H
#define INSI_BASE_CGROUP_H

#include <stddef.h>

#include "base/os/path.h"

#define CGROUP_V2 NULL /* as a controller: version 2 has one hierarchy for all of them */

struct cgroup_tree {       /* the cgroups of one hierarchy */
    char leaf[PATH_BYTES]; /* folder of this process's cgroup; "": none */
    size_t top_len;        /* length of the topmost visible cgroup's folder in leaf */
};

/* root: "" for this system; tests pass a folder with its own proc/ and sys/.
 * controller: one of version 1, or CGROUP_V2. */
void cgroup_find(struct cgroup_tree *tree, const char *root, const char *controller);

/* These walk from the leaf to the top. They return false if there is no such cgroup. */
bool cgroup_first(const struct cgroup_tree *tree, char folder[PATH_BYTES]);
bool cgroup_parent(const struct cgroup_tree *tree, char folder[PATH_BYTES]);

/* The text of a small file of the kernel, which the caller frees; NULL: it cannot be read. */
char *cgroup_read(const char *path);
char *cgroup_read_in(const char *folder, const char *name);

#endif
