/* cores.h - how many cores a node may use.
 *
 * The smallest number counts: the cores on which the process may run, or the CPU quota of its
 * cgroup or of any cgroup above it (v1 and v2), rounded up.
 */
#ifndef INSI_BASE_CORES_H
#define INSI_BASE_CORES_H

#define CORES_ENV "INSI_CORES"

/* Returns at least 1. */
unsigned cores_count(void);

/* Fixes the count for this process and its descendants, through CORES_ENV. The processes of a node
 * must agree on it, even if one of them restarts after the quota has changed. */
void cores_fix(void);

/* Returns only the CPU quota, in cores; UINT_MAX: none. root: as for cgroup_find. */
unsigned cores_quota(const char *root);

#endif
