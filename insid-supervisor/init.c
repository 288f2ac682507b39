/* init.c - creates a configuration or secrets once. */
#include "insid-supervisor/init.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/check.h"
#include "base/config/config.h"
#include "base/error.h"
#include "base/file.h"
#include "base/path.h"
#include "base/token.h"

#define INIT_DATA "node0" /* the folder of the node in CONFIG_TEMPLATE_SINGLE */

/* If that cannot be told, the file must not be replaced. */
static bool init_is_missing(const char *path)
{
    struct stat info;
    return lstat(path, &info) != 0 && errno == ENOENT;
}

static int init_refuse(const char *path)
{
    fprintf(stderr, "insid: user %u cannot create %s: %s\n", geteuid(), path, strerror(errno));
    return E_IO;
}

/* Wipes the text. */
static int init_write(const char *path, char *text)
{
    int error = file_replace(path, slice_text(text)) == 0 ? 0 : init_refuse(path);
    explicit_bzero(text, strlen(text));
    if (!error)
        printf("%s: created\n", path);
    fflush(stdout);
    return error;
}

int init_make_config(const char *path)
{
    if (!init_is_missing(path))
        return 0;
    if (access(INIT_DATA, F_OK) == 0) {
        fprintf(stderr,
                "insid: ./" INIT_DATA " has the data of a node, but %s is missing; put that file "
                "back, or name it with --config\n",
                path);
        return E_IO;
    }
    char *text = config_template(CONFIG_TEMPLATE_SINGLE);
    int error = init_write(path, text);
    free(text);
    return error;
}

int init_make_secrets(const char *folder)
{
    static const char *const names[] = {"instance-secret", "root-prefix"};
    int error = path_make_folder(folder) == 0 ? 0 : init_refuse(folder);
    for (unsigned i = 0; i < sizeof(names) / sizeof(names[0]) && !error; i++) {
        char *path, secret[TOKEN_SECRET_BYTES];
        CHECK(asprintf(&path, "%s/%s", folder, names[i]) > 0);
        if (init_is_missing(path)) {
            token_secret_new(secret);
            error = init_write(path, secret);
        } else if (access(path, R_OK) != 0) {
            error = init_refuse(path);
        }
        free(path);
    }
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
