/* cores.c - counts the cores that a node may use. */
#include "base/os/cores.h"

#include <limits.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/check.h"
#include "base/os/cgroup.h"

/* v2 has "quota period" in one file, v1 has a file for each. No quota is "max" or -1. */
static unsigned cores_quota_in(const char *folder, bool v2)
{
    char *first = cgroup_read_in(folder, v2 ? "cpu.max" : "cpu.cfs_quota_us");
    char *second = v2 ? NULL : cgroup_read_in(folder, "cpu.cfs_period_us");
    char *rest = NULL;
    long long quota = first ? strtoll(first, &rest, 10) : 0;
    const char *period_text = v2 ? rest : second;
    long long period = period_text ? strtoll(period_text, NULL, 10) : 0;

    free(first);
    free(second);
    if (quota <= 0 || period <= 0 || quota / period >= UINT_MAX)
        return UINT_MAX;
    return (unsigned)((quota - 1) / period + 1);
}

static unsigned cores_quota_of(const char *root, bool v2)
{
    struct cgroup_tree tree;
    char folder[PATH_BYTES];
    unsigned least = UINT_MAX;

    cgroup_find(&tree, root, v2 ? CGROUP_V2 : "cpu");
    for (bool more = cgroup_first(&tree, folder); more; more = cgroup_parent(&tree, folder)) {
        unsigned quota = cores_quota_in(folder, v2);
        least = quota < least ? quota : least;
    }
    return least;
}

unsigned cores_quota(const char *root)
{
    unsigned v1 = cores_quota_of(root, false), v2 = cores_quota_of(root, true);

    return v1 < v2 ? v1 : v2;
}

static unsigned cores_measure(void)
{
    cpu_set_t set; /* too small for machines with more than 1024 cores */
    long allowed = sched_getaffinity(0, sizeof(set), &set) == 0 ? CPU_COUNT(&set)
                                                                : sysconf(_SC_NPROCESSORS_ONLN);
    unsigned cores = allowed > 1 ? (unsigned)allowed : 1, quota = cores_quota("");

    return quota < cores ? quota : cores;
}

unsigned cores_count(void)
{
    const char *text = getenv(CORES_ENV);
    unsigned long fixed = text ? strtoul(text, NULL, 10) : 0;

    return fixed > 0 && fixed <= UINT_MAX ? (unsigned)fixed : cores_measure();
}

void cores_fix(void)
{
    char text[16];

    snprintf(text, sizeof(text), "%u", cores_measure());
    CHECK(setenv(CORES_ENV, text, 1) == 0);
}
