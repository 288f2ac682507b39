/* init.c - creates a configuration or secrets once. */
#include "insid-supervisor/init.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/check.h"
#include "base/config/config.h"
#include "base/config/node_paths.h"
#include "base/error.h"
#include "base/model/token.h"
#include "base/os/file.h"
#include "base/os/path.h"
#include "insid-supervisor/config_file.h"

#define INIT_DATA "node0" /* the folder of the node in CONFIG_TEMPLATE_SINGLE */

/* Any other error counts as "exists", so that the file is never replaced. */
static bool init_is_missing(const char *path)
{
    struct stat info;
    return lstat(path, &info) != 0 && errno == ENOENT;
}

static int init_refuse(const char *verb, const char *path)
{
    fprintf(stderr, "insid: user %u cannot %s %s: %s\n", geteuid(), verb, path, strerror(errno));
    return E_IO;
}

/* Containers that start together on one volume must not replace each other's secrets. Returns a
 * descriptor whose closing unlocks the folder, or -1 after printing the error. */
static int init_lock(const char *folder)
{
    int fd = open(folder, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd >= 0 && flock(fd, LOCK_EX) == 0)
        return fd;
    (void)init_refuse("lock", folder);
    if (fd >= 0)
        close(fd);
    return -1;
}

/* Writes the file unless it exists, and wipes the text. */
static int init_create(const char *path, char *text)
{
    int error = 0;
    if (!init_is_missing(path))
        error = access(path, R_OK) == 0 ? 0 : init_refuse("read", path);
    else if (file_replace(path, slice_text(text)) != 0)
        error = init_refuse("create", path);
    else
        printf("%s: created\n", path);
    fflush(stdout);
    explicit_bzero(text, strlen(text));
    return error;
}

/* Warns if a recreated container would keep the data but lose its secrets. */
static void init_check_volume(const char *path)
{
    struct stat config, data;
    if (stat(path, &config) == 0 && stat(INIT_DATA, &data) == 0 && config.st_dev != data.st_dev)
        fprintf(stderr,
                "insid: warning: %s is not on the volume of ./" INIT_DATA
                ", and the node cannot start without it; keep a copy, or mount the volume one "
                "folder higher\n",
                path);
}

int init_make_config(const char *path)
{
    bool has_data = path_has_data(INIT_DATA); /* first, because the file comes before it */
    if (!init_is_missing(path)) {
        config_file_drop_lease(path);
        return 0;
    }
    if (has_data) {
        fprintf(stderr,
                "insid: ./" INIT_DATA " has the data of a node, but %s is missing; put that file "
                "back, or name it with --config\n",
                path);
        return E_IO;
    }
    int lock = init_lock(".");
    if (lock < 0)
        return E_IO;
    char *text = config_template(CONFIG_TEMPLATE_SINGLE);
    int error = init_create(path, text);
    free(text);
    close(lock);
    init_check_volume(path);
    return error;
}

int init_make_secrets(const char *folder)
{
    static const char *const names[] = {"instance-secret", "root-prefix"};
    if (path_make_folder(folder) != 0)
        return init_refuse("create", folder);
    int error = 0, lock = init_lock(folder);
    if (lock < 0)
        return E_IO;
    for (unsigned i = 0; i < sizeof(names) / sizeof(names[0]) && error == 0; i++) {
        char *path, secret[TOKEN_SECRET_BYTES];
        CHECK(asprintf(&path, "%s/%s", folder, names[i]) > 0);
        token_secret_new(secret);
        error = init_create(path, secret);
        free(path);
    }
    close(lock);
    return error;
}

/* Docker and Podman name a container's host after its id, so the line can be pasted. */
void init_print_first_steps(const char *config, const char *host_name)
{
    printf("The settings and secrets of this node are in %s. To get a token, run\n"
           "`insic --root api add NAME` in this folder. From outside a container:\n"
           "\n"
           "  docker exec %s insic --root api add demo\n"
           "\n",
           config, host_name);
    fflush(stdout);
}
