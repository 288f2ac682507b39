/* memory.c - finds the limit and the use of a node's memory. */
#include "base/os/memory.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/auxv.h>

#include "base/limits.h"

#define MEMORY_NONE UINT64_MAX        /* no limit, or it cannot be read */
#define MEMORY_UNLIMITED (1ull << 60) /* v1 writes "no limit" as nearly 2^63 */
#define MEMORY_KIB 1024
/* A process has up to four maps open, and its program and libraries split the address space. */
#define MEMORY_MAP_PARTS 8

static uint64_t memory_number_of(const char *text)
{
    char *end;

    errno = 0;
    uint64_t number = strtoull(text, &end, 10);
    return end == text || errno != 0 || number >= MEMORY_UNLIMITED ? MEMORY_NONE : number;
}

/* Returns the number after this name at the beginning of a line, or 0. */
static uint64_t memory_field(const char *text, const char *name)
{
    size_t len = strlen(name);

    for (const char *line = text; line != NULL; line = strchr(line, '\n')) {
        line += *line == '\n';
        if (strncmp(line, name, len) == 0 && (line[len] == ' ' || line[len] == ':'))
            return strtoull(line + len + 1, NULL, 10);
    }
    return 0;
}

void memory_find(struct memory_places *places, const char *root)
{
    snprintf(places->machine, sizeof(places->machine), "%s/proc/meminfo", root);
    cgroup_find(&places->v1, root, "memory");
    cgroup_find(&places->v2, root, CGROUP_V2);
}

static uint64_t memory_number_in(const char *folder, const char *name)
{
    char *text = cgroup_read_in(folder, name);
    uint64_t number = text != NULL ? memory_number_of(text) : MEMORY_NONE;

    free(text);
    return number;
}

static void memory_note(struct memory *out, uint64_t limit, uint64_t used, const char *who)
{
    uint64_t left = limit > used ? limit - used : 0;

    if (left < out->free_bytes)
        out->free_bytes = left;
    if (limit >= out->limit_bytes)
        return;
    out->limit_bytes = limit;
    snprintf(out->limited_by, sizeof(out->limited_by), "%s", who);
}

/* Above memory.high the kernel slows processes down. It cannot reclaim files on tmpfs, so the
 * processes would come to a standstill. That makes memory.high a limit like memory.max. */
static void memory_read_cgroup(const char *folder, bool v2, struct memory *out)
{
    uint64_t limit = memory_number_in(folder, v2 ? "memory.max" : "memory.limit_in_bytes");
    uint64_t high = v2 ? memory_number_in(folder, "memory.high") : MEMORY_NONE;

    limit = high < limit ? high : limit;
    if (limit == MEMORY_NONE)
        return;
    uint64_t used = memory_number_in(folder, v2 ? "memory.current" : "memory.usage_in_bytes");
    char *stat = cgroup_read_in(folder, "memory.stat");
    if (used != MEMORY_NONE && stat != NULL) {
        uint64_t files = memory_field(stat, v2 ? "inactive_file" : "total_inactive_file") +
                         memory_field(stat, v2 ? "active_file" : "total_active_file");
        memory_note(out, limit, used > files ? used - files : 0, folder);
    }
    free(stat);
}

static void memory_read_tree(const struct cgroup_tree *tree, bool v2, struct memory *out)
{
    char folder[PATH_BYTES];

    for (bool more = cgroup_first(tree, folder); more; more = cgroup_parent(tree, folder))
        memory_read_cgroup(folder, v2, out);
}

void memory_measure(const struct memory_places *places, struct memory *out)
{
    *out = (struct memory){.limit_bytes = UINT64_MAX, .free_bytes = UINT64_MAX};
    char *machine = cgroup_read(places->machine);
    if (machine != NULL) {
        uint64_t all = memory_field(machine, "MemTotal") * MEMORY_KIB;
        uint64_t left = memory_field(machine, "MemAvailable") * MEMORY_KIB;
        if (all > 0)
            memory_note(out, all, all > left ? all - left : 0, "");
    }
    free(machine);
    memory_read_tree(&places->v1, false, out);
    memory_read_tree(&places->v2, true, out);
}

unsigned memory_nodes(void)
{
    const char *text = getenv(MEMORY_NODES_ENV);
    unsigned long count = text != NULL ? strtoul(text, NULL, 10) : 0;

    return count > 0 && count <= LIMIT_NODES ? (unsigned)count : 1;
}

uint64_t memory_of_process(uint64_t pid)
{
    char path[64];

    snprintf(path, sizeof(path), "/proc/%" PRIu64 "/status", pid);
    char *text = cgroup_read(path);
    uint64_t kib = text != NULL ? memory_field(text, "RssAnon") : 0;
    free(text);
    return kib * MEMORY_KIB;
}

uint64_t memory_map_bytes_below(uint64_t stack_address)
{
    uint64_t bytes = LIMIT_MAP_BYTES;

    while (bytes / 2 * MEMORY_MAP_PARTS > stack_address)
        bytes /= 2;
    return bytes;
}

uint64_t memory_map_bytes(void)
{
    const char *text = getenv("INSI_TEST_MAP_BYTES");
    uint64_t bytes = text != NULL ? strtoull(text, NULL, 10) : 0;

    /* The kernel puts these random bytes on the first stack. */
    return bytes > 0 ? bytes : memory_map_bytes_below(getauxval(AT_RANDOM));
}
