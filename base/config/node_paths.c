/* node_paths.c - derives the names of a node's folders and sockets from its configuration. */
#include "base/config/node_paths.h"

#include <dirent.h>
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/hash.h"

static int path_of_run(struct node_paths *out, const struct config *config, const char *node_id)
{
    char base[PATH_BYTES], url[PROC_LINK_BYTES];
    if (config->run_dir[0]) {
        /* all nodes of the file share runDir, so each has its own folder in it */
        const int error = path_absolute(base, config->run_dir);
        return error != 0 ? error : path_set(out->run, base, node_id);
    }
    const int error = path_set(out->run, out->data, "run");
    if (error != 0 || proc_link_url(url, out->run, PROC_STORAGE, PROC_GATEWAY, 0) == 0)
        return error;
    return path_set(out->run, out->shm, "run"); /* dataDir is too deep for a socket */
}

static int path_of_pages(struct node_paths *out)
{
    int error = path_set(out->disk_pages, out->data, "pages");
    const char *folder =
        error == 0 && access(out->disk_pages, F_OK) == 0 ? out->disk_pages : out->shm;
    error = error != 0 ? error : path_set(out->board, folder, "board");
    error = error != 0 ? error : path_set(out->metrics, folder, "metrics");
    error = error != 0 ? error : path_set(out->rate, folder, "rate");
    error = error != 0 ? error : path_set(out->seats, folder, "seats");
    return error != 0 ? error : path_set(out->traffic, folder, "traffic");
}

static int path_of_maps(struct node_paths *out)
{
    char (*other)[PATH_BYTES] = out->other_maps;
    int error = path_set(out->values, out->data, "values");
    error = error != 0 ? error : path_set(out->volatile_map, out->shm, "volatile");
    error = error != 0 ? error : path_set(out->events_map, out->shm, "events");
    error =
        error != 0 ? error : path_set(other[PROC_WORKER_SLOT(PROC_STORAGE)], out->shm, "values");
    error =
        error != 0 ? error : path_set(other[PROC_WORKER_SLOT(PROC_CACHEQ)], out->data, "volatile");
    return error != 0 ? error : path_set(other[PROC_WORKER_SLOT(PROC_EVENTS)], out->data, "events");
}

const char *path_of_map(const struct node_paths *paths, enum proc worker, bool is_on_disk)
{
    if (is_on_disk != (worker == PROC_STORAGE))
        return paths->other_maps[PROC_WORKER_SLOT(worker)];
    if (worker == PROC_STORAGE)
        return paths->values;
    return worker == PROC_CACHEQ ? paths->volatile_map : paths->events_map;
}

int path_of_node(struct node_paths *out, const struct config *config, const char *node_id)
{
    char base[PATH_BYTES], shm[PATH_BYTES], name[32], hex[17];
    uint8_t digest[SHA256_BYTES];
    int error = path_absolute(base, config->data_dir);
    error = error != 0 ? error : path_set(out->data, base, node_id);
    error = error != 0 ? error : path_set(out->log, out->data, "log");
    error = error != 0 ? error : path_set(out->log_end, out->data, "log-end");
    error = error != 0 ? error : path_set(out->snapshots, out->data, "snapshots");
    error = error != 0 ? error : path_set(out->ballast, out->data, "ballast");
    error = error != 0 ? error : path_set(out->restoring, out->data, "restoring");
    error = error != 0 ? error : path_set(out->backup, out->data, "backup");
    if (error != 0)
        return error;
    hash_sha256(slice_text(out->data), digest);
    hash_hex(digest, 8, hex);
    snprintf(name, sizeof(name), "insi-%s", hex);
    error = path_absolute(shm, config->shm_dir);
    error = error != 0 ? error : path_set(out->shm, shm, name);
    error = error != 0 ? error : path_of_run(out, config, node_id);
    error = error != 0 ? error : path_of_pages(out);
    return error != 0 ? error : path_of_maps(out);
}

bool path_is_data(const char *name)
{
    static const char *const others[] = {
        ".", "..", "lost+found", "lock", "lock.workers", PATH_FILLED_IN, "restoring", PATH_ASIDE};
    for (unsigned i = 0; i < sizeof(others) / sizeof(others[0]); i++)
        if (strcmp(name, others[i]) == 0)
            return false;
    return true;
}

bool path_has_data(const char *folder)
{
    DIR *stream = opendir(folder);
    bool has_data = false;
    if (!stream)
        return errno != ENOENT;
    for (struct dirent *entry; !has_data && (entry = readdir(stream));)
        has_data = path_is_data(entry->d_name);
    closedir(stream);
    return has_data;
}
