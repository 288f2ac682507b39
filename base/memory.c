/* memory.c - finds the limit and the use of a node's memory. */
#include "base/memory.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/auxv.h>

#include "base/buf.h"
#include "base/file.h"

#define MEMORY_TEXT_BYTES (1u << 20) /* of one file; hosts of containers have thousands of mounts */
#define MEMORY_NONE UINT64_MAX       /* no limit, or it cannot be read */
#define MEMORY_UNLIMITED (1ull << 60) /* v1 writes "no limit" as nearly 2^63 */
#define MEMORY_KIB 1024
/* A process has up to four maps open, and its program and libraries split the address space. */
#define MEMORY_MAP_PARTS 8

/* ---- files of the kernel ----------------------------------------------------------------------
 */

/* Returns the file's text, which the caller frees, or NULL if it cannot be read. */
static char *memory_read(const char *path)
{
    struct buf text;

    buf_init(&text, MEMORY_TEXT_BYTES);
    if (file_read(&text, path) == 0 && buf_append_byte(&text, '\0') == 0)
        return (char *)text.data;
    buf_fini(&text);
    return NULL;
}

/* Cuts off and returns the next line, or NULL at the end. */
static char *memory_next_line(char **text)
{
    char *line = *text;

    if (line == NULL || *line == '\0')
        return NULL;
    line = strsep(text, "\n");
    return line;
}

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

/* ---- finding the cgroups ----------------------------------------------------------------------
 */

static bool memory_lists(const char *list, const char *name)
{
    size_t len = strlen(name);

    for (const char *at = list; (at = strstr(at, name)) != NULL; at += len)
        if ((at == list || at[-1] == ',') && (at[len] == '\0' || at[len] == ','))
            return true;
    return false;
}

/* Each line of /proc/self/cgroup is "id:controllers:path" and describes a hierarchy; controllers is
 * empty for v2. */
static void memory_find_path(char *text, bool v2, char out[PATH_BYTES])
{
    out[0] = '\0';
    for (char *line; (line = memory_next_line(&text)) != NULL;) {
        strsep(&line, ":");
        const char *controllers = strsep(&line, ":");
        bool is_it =
            line != NULL && (v2 ? *controllers == '\0' : memory_lists(controllers, "memory"));
        if (is_it)
            snprintf(out, PATH_BYTES, "%s", line);
    }
}

struct memory_mount {
    char root[PATH_BYTES]; /* the mounted cgroup, as named in /proc/self/cgroup */
    char point[PATH_BYTES];
};

/* A line of /proc/self/mountinfo is "id parent device root point options … - type source
 * options". */
static bool memory_find_mount(char *text, bool v2, struct memory_mount *out)
{
    char type[32], options[PATH_BYTES];

    for (char *line; (line = memory_next_line(&text)) != NULL;) {
        const char *end = strstr(line, " - ");
        if (end == NULL || sscanf(end, " - %31s %*s %1023s", type, options) != 2 ||
            sscanf(line, "%*s %*s %*s %1023s %1023s", out->root, out->point) != 2)
            continue;
        if (v2 ? strcmp(type, "cgroup2") == 0
               : strcmp(type, "cgroup") == 0 && memory_lists(options, "memory"))
            return true;
    }
    return false;
}

/* Returns the part of a cgroup's path below the mounted cgroup. A container may see a path that
 * exists only on its host; then the mounted cgroup is its own. */
static const char *memory_below(const char *path, const char *root)
{
    size_t len = strcmp(root, "/") == 0 ? 0 : strlen(root);

    if (strncmp(path, root, len) != 0 || (path[len] != '/' && path[len] != '\0'))
        return "";
    return strcmp(path + len, "/") == 0 ? "" : path + len;
}

static void memory_find_tree(struct memory_tree *tree, const char *root, bool v2)
{
    char path[PATH_BYTES], name[PATH_BYTES];
    struct memory_mount mount;

    tree->leaf[0] = '\0';
    snprintf(name, sizeof(name), "%s/proc/self/cgroup", root);
    char *cgroups = memory_read(name);
    snprintf(name, sizeof(name), "%s/proc/self/mountinfo", root);
    char *mounts = memory_read(name);
    if (cgroups != NULL && mounts != NULL && memory_find_mount(mounts, v2, &mount)) {
        memory_find_path(cgroups, v2, path);
        tree->top_len = strlen(root) + strlen(mount.point);
        if (snprintf(tree->leaf, sizeof(tree->leaf), "%s%s%s", root, mount.point,
                     memory_below(path, mount.root)) >= (int)sizeof(tree->leaf))
            tree->leaf[0] = '\0';
    }
    free(cgroups);
    free(mounts);
}

void memory_find(struct memory_places *places, const char *root)
{
    snprintf(places->machine, sizeof(places->machine), "%s/proc/meminfo", root);
    memory_find_tree(&places->v1, root, false);
    memory_find_tree(&places->v2, root, true);
}

/* ---- reading the limits -----------------------------------------------------------------------
 */

static char *memory_read_in(const char *folder, const char *name)
{
    char path[PATH_BYTES + 32];

    snprintf(path, sizeof(path), "%s/%s", folder, name);
    return memory_read(path);
}

static uint64_t memory_number_in(const char *folder, const char *name)
{
    char *text = memory_read_in(folder, name);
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
static void memory_look_at(const char *folder, bool v2, struct memory *out)
{
    uint64_t limit = memory_number_in(folder, v2 ? "memory.max" : "memory.limit_in_bytes");
    uint64_t high = v2 ? memory_number_in(folder, "memory.high") : MEMORY_NONE;

    limit = high < limit ? high : limit;
    if (limit == MEMORY_NONE)
        return;
    uint64_t used = memory_number_in(folder, v2 ? "memory.current" : "memory.usage_in_bytes");
    char *stat = memory_read_in(folder, "memory.stat");
    if (used != MEMORY_NONE && stat != NULL) {
        uint64_t files = memory_field(stat, v2 ? "inactive_file" : "total_inactive_file") +
                         memory_field(stat, v2 ? "active_file" : "total_active_file");
        memory_note(out, limit, used > files ? used - files : 0, folder);
    }
    free(stat);
}

static void memory_look_up(const struct memory_tree *tree, bool v2, struct memory *out)
{
    char folder[PATH_BYTES];

    snprintf(folder, sizeof(folder), "%s", tree->leaf);
    for (size_t len = strlen(folder); len > 0 && len >= tree->top_len;) {
        folder[len] = '\0';
        memory_look_at(folder, v2, out);
        while (len > 0 && folder[len - 1] != '/')
            len--;
        len -= len > 0;
    }
}

void memory_look(const struct memory_places *places, struct memory *out)
{
    *out = (struct memory){.limit_bytes = UINT64_MAX, .free_bytes = UINT64_MAX};
    char *machine = memory_read(places->machine);
    if (machine != NULL) {
        uint64_t all = memory_field(machine, "MemTotal") * MEMORY_KIB;
        uint64_t left = memory_field(machine, "MemAvailable") * MEMORY_KIB;
        if (all > 0)
            memory_note(out, all, all > left ? all - left : 0, "");
    }
    free(machine);
    memory_look_up(&places->v1, false, out);
    memory_look_up(&places->v2, true, out);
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
    char *text = memory_read(path);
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
