/* cluster_folder.c - see cluster_folder.h. */
#include "insid-supervisor/cluster_folder.h"

#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/stat.h>

#include "base/check.h"
#include "base/error.h"
#include "base/os/path.h"

static int cluster_folder_check_host(const struct host_item *host)
{
    static const char *const taken[] = {CLUSTER_FOLDER_CA, CLUSTER_FOLDER_CA_KEY,
                                        CLUSTER_FOLDER_ARCHIVER, CLUSTER_FOLDER_PROMETHEUS};
    for (unsigned i = 0; i < sizeof(taken) / sizeof(taken[0]); i++) {
        if (strcasecmp(host->text, taken[i]) != 0)
            continue;
        fprintf(stderr,
                "insid: --hosts: the folder needs the name '%s' for itself; give that host's full "
                "name or its address\n",
                taken[i]);
        return E_USAGE;
    }
    return 0;
}

int cluster_folder_parse(struct cluster_folder_lists *lists, const struct insid_options *options)
{
    int error = host_list_parse(&lists->hosts, "--hosts", options->hosts);
    if (error == 0)
        error = host_list_parse(&lists->admins, "--admin-hosts", options->admin_hosts);
    if (error == 0)
        error = host_list_parse(&lists->names, "--names", options->names);
    for (unsigned i = 0; i < lists->hosts.count && error == 0; i++)
        error = cluster_folder_check_host(&lists->hosts.items[i]);
    if (error != 0 || lists->admins.count == 0 || lists->admins.count == lists->hosts.count)
        return error;
    fprintf(stderr,
            "insid: --admin-hosts needs one address for each host, in the order of --hosts: it has "
            "%u, and --hosts has %u\n",
            lists->admins.count, lists->hosts.count);
    return E_USAGE;
}

/* Only a node that listens on all addresses anyway does so for its metrics. Nodes on addresses of
 * the loopback share a machine, and so cannot share 127.0.0.1. */
static const char *cluster_folder_admin_host(const struct host_item *host,
                                             const struct host_item *admin)
{
    if (!admin)
        return host->address_len == 4 && host->address[0] == 127 ? host->text : "127.0.0.1";
    return host->address_len == 0 && host_list_is_same(host, admin) ? "0.0.0.0" : admin->text;
}

struct config_machine cluster_folder_machine(const struct cluster_folder_lists *lists,
                                             unsigned index, const char *id)
{
    const struct host_item *host = &lists->hosts.items[index];
    const struct host_item *admin = lists->admins.count > 0 ? &lists->admins.items[index] : NULL;
    return (struct config_machine){.id = id,
                                   .host = host->text,
                                   .is_named = host->address_len == 0,
                                   .admin_host = cluster_folder_admin_host(host, admin)};
}

void cluster_folder_add_host(struct staging *staging, const struct cluster_folder_common *common,
                             const struct host_item *host, const char *id)
{
    char node[sizeof("NODE=\n") + LIMIT_NODE_ID_BYTES];
    EVP_PKEY *key = authority_new_key();
    char *certificate = authority_sign(common->authority, key, host, common->names, common->chain);
    char *key_text = authority_print_key(key);
    snprintf(node, sizeof(node), "NODE=%s\n", id);
    staging_add(staging, host->text, CLUSTER_FOLDER_CONFIG, common->config, CLUSTER_FOLDER_PRIVATE);
    staging_add(staging, host->text, CLUSTER_FOLDER_CA, common->ca, CLUSTER_FOLDER_PUBLIC);
    staging_add(staging, host->text, CLUSTER_FOLDER_CERT, certificate, CLUSTER_FOLDER_PUBLIC);
    staging_add(staging, host->text, CLUSTER_FOLDER_KEY, key_text, CLUSTER_FOLDER_PRIVATE);
    staging_add(staging, host->text, CLUSTER_FOLDER_NODE, node, CLUSTER_FOLDER_PRIVATE);
    free(key_text);
    free(certificate);
    EVP_PKEY_free(key);
}

/* Returns the file to which a path leads, as "name" or "subfolder/name" in the folder. Returns NULL
 * if the file is elsewhere, or hidden, because staging cannot reach it there. */
static char *cluster_folder_resolve(char real[static PATH_MAX], const char *folder,
                                    const char *path)
{
    char top[PATH_MAX];
    if (!realpath(folder, top) || !realpath(path, real))
        return NULL;
    const size_t len = strlen(top);
    if (strncmp(real, top, len) != 0 || real[len] != '/' || strstr(real + len, "/."))
        return NULL;
    char *inside = real + len + 1;
    return strchr(inside, '/') == strrchr(inside, '/') ? inside : NULL;
}

void cluster_folder_replace(struct staging *staging, const char *subfolder, const char *name,
                            const char *text, mode_t mode)
{
    char folder[PATH_JOIN_BYTES], path[PATH_JOIN_BYTES], real[PATH_MAX];
    struct stat info;
    path_join(path, subfolder ? path_join(folder, staging->folder, subfolder) : staging->folder,
              name);
    const bool is_link = lstat(path, &info) == 0 && (S_ISLNK(info.st_mode) || info.st_nlink > 1);
    char *shared = is_link && S_ISLNK(info.st_mode)
                       ? cluster_folder_resolve(real, staging->folder, path)
                       : NULL;
    if (shared) {
        subfolder = strchr(shared, '/') ? strsep(&shared, "/") : NULL;
        name = shared;
    } else if (is_link) {
        fprintf(
            stderr,
            "insid: warning: %s is a link, and becomes a file of its own; the linked file keeps "
            "its old text\n",
            path);
    }
    staging_add(staging, subfolder, name, text, mode);
}

void cluster_folder_add_target(struct buf *out, const struct host_item *admin, unsigned port)
{
    char address[CONFIG_ADDRESS_BYTES];
    CHECK(config_print_address(address, sizeof(address), admin->text, port) == 0);
    CHECK(buf_printf(out, "          - \"%s\"\n", address) == 0);
}

void cluster_folder_note_admin(const struct config_machine *machine, unsigned port)
{
    if (config_is_any_host(machine->admin_host))
        fprintf(stderr,
                "insid: note: %s serves its metrics without a token on port %u of all its "
                "addresses; guard that port with a firewall\n",
                machine->host, port);
}

void cluster_folder_note_count(unsigned node_count)
{
    if (node_count % 2 == 0)
        fprintf(stderr,
                "insid: warning: %u nodes survive no more failures than %u; prefer an odd number\n",
                node_count, node_count - 1);
}
