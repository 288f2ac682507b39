/* cgroup.c - finds the cgroups of this process. */
#include "base/os/cgroup.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/buf.h"
#include "base/os/file.h"

#define CGROUP_TEXT_BYTES (1u << 20) /* per file; hosts of containers have thousands of mounts */

char *cgroup_read(const char *path)
{
    struct buf text;

    buf_init(&text, CGROUP_TEXT_BYTES);
    if (file_read(&text, path) == 0 && buf_append_byte(&text, '\0') == 0)
        return (char *)text.data;
    buf_fini(&text);
    return NULL;
}

/* Cuts off and returns the next line, or NULL at the end. */
static char *cgroup_next_line(char **text)
{
    char *line = *text;

    if (line == NULL || *line == '\0')
        return NULL;
    line = strsep(text, "\n");
    return line;
}

char *cgroup_read_in(const char *folder, const char *name)
{
    char path[PATH_BYTES + 32];

    snprintf(path, sizeof(path), "%s/%s", folder, name);
    return cgroup_read(path);
}

static bool cgroup_lists(const char *list, const char *name)
{
    size_t len = strlen(name);

    for (const char *at = list; (at = strstr(at, name)) != NULL; at += len)
        if ((at == list || at[-1] == ',') && (at[len] == '\0' || at[len] == ','))
            return true;
    return false;
}

/* Each line of /proc/self/cgroup is "id:controllers:path" and describes a hierarchy; controllers is
 * empty for v2. */
static void cgroup_find_path(char *text, const char *controller, char out[PATH_BYTES])
{
    out[0] = '\0';
    for (char *line; (line = cgroup_next_line(&text)) != NULL;) {
        strsep(&line, ":");
        const char *controllers = strsep(&line, ":");
        bool is_it = line != NULL &&
                     (controller ? cgroup_lists(controllers, controller) : *controllers == '\0');
        if (is_it)
            snprintf(out, PATH_BYTES, "%s", line);
    }
}

struct cgroup_mount {
    char root[PATH_BYTES]; /* the mounted cgroup, as named in /proc/self/cgroup */
    char point[PATH_BYTES];
};

/* A line of /proc/self/mountinfo is "id parent device root point options … - type source
 * options". */
static bool cgroup_find_mount(char *text, const char *controller, struct cgroup_mount *out)
{
    char type[32], options[PATH_BYTES];

    for (char *line; (line = cgroup_next_line(&text)) != NULL;) {
        const char *end = strstr(line, " - ");
        if (end == NULL || sscanf(end, " - %31s %*s %1023s", type, options) != 2 ||
            sscanf(line, "%*s %*s %*s %1023s %1023s", out->root, out->point) != 2)
            continue;
        if (controller ? strcmp(type, "cgroup") == 0 && cgroup_lists(options, controller)
                       : strcmp(type, "cgroup2") == 0)
            return true;
    }
    return false;
}

/* Returns the part of a cgroup's path below the mounted cgroup. A container may see a path that
 * exists only on its host; then the mounted cgroup is its own. */
static const char *cgroup_below(const char *path, const char *root)
{
    size_t len = strcmp(root, "/") == 0 ? 0 : strlen(root);

    if (strncmp(path, root, len) != 0 || (path[len] != '/' && path[len] != '\0'))
        return "";
    return strcmp(path + len, "/") == 0 ? "" : path + len;
}

void cgroup_find(struct cgroup_tree *tree, const char *root, const char *controller)
{
    char path[PATH_BYTES], name[PATH_BYTES];
    struct cgroup_mount mount;

    tree->leaf[0] = '\0';
    snprintf(name, sizeof(name), "%s/proc/self/cgroup", root);
    char *cgroups = cgroup_read(name);
    snprintf(name, sizeof(name), "%s/proc/self/mountinfo", root);
    char *mounts = cgroup_read(name);
    if (cgroups != NULL && mounts != NULL && cgroup_find_mount(mounts, controller, &mount)) {
        cgroup_find_path(cgroups, controller, path);
        tree->top_len = strlen(root) + strlen(mount.point);
        if (snprintf(tree->leaf, sizeof(tree->leaf), "%s%s%s", root, mount.point,
                     cgroup_below(path, mount.root)) >= (int)sizeof(tree->leaf))
            tree->leaf[0] = '\0';
    }
    free(cgroups);
    free(mounts);
}

bool cgroup_first(const struct cgroup_tree *tree, char folder[PATH_BYTES])
{
    snprintf(folder, PATH_BYTES, "%s", tree->leaf);
    return folder[0] != '\0';
}

bool cgroup_parent(const struct cgroup_tree *tree, char folder[PATH_BYTES])
{
    char *slash = strrchr(folder, '/');

    if (slash == NULL || (size_t)(slash - folder) < tree->top_len)
        return false;
    *slash = '\0';
    return true;
}
