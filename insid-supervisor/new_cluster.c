/* new_cluster.c - see new_cluster.h. */
#include "insid-supervisor/new_cluster.h"

#include <dirent.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/error.h"
#include "insid-supervisor/cluster_folder.h"

struct new_cluster {
    struct cluster_folder_lists lists;
    char ids[LIMIT_NODES][LIMIT_NODE_ID_BYTES];
    struct config_machine machines[LIMIT_NODES];
    struct staging staging;
};

static int new_cluster_check_empty(const char *folder)
{
    DIR *stream = opendir(folder);
    if (!stream) {
        fprintf(stderr, "insid: cannot read %s: %s\n", folder, strerror(errno));
        return E_IO;
    }
    bool is_empty = true;
    for (struct dirent *entry; is_empty && (entry = readdir(stream));)
        is_empty = strcmp(entry->d_name, ".") == 0 || strcmp(entry->d_name, "..") == 0;
    closedir(stream);
    if (!is_empty)
        fprintf(stderr,
                "insid: %s is not empty; name a new folder, or add a host to its cluster with "
                "--renew-certs\n",
                folder);
    return is_empty ? 0 : E_EXISTS;
}

/* The first host names the cluster, because no other cluster has it. */
static void new_cluster_add_prometheus(struct new_cluster *cluster)
{
    const struct host_list *admins = &cluster->lists.admins;
    struct buf out;
    buf_init(&out, 64 << 10);
    CHECK(buf_printf(&out,
                     "# Use this file as it is, or add its items to your own prometheus.yml.\n"
                     "rule_files:\n"
                     "  - /usr/share/doc/insi/monitoring/alerts.yml\n"
                     "  - /usr/share/doc/insi/monitoring/unmonitored.yml\n"
                     "scrape_configs:\n"
                     "  - job_name: insi # the alerts and the dashboard expect this name\n"
                     "    scrape_interval: 15s\n"
                     "    static_configs:\n" CLUSTER_FOLDER_TARGETS) == 0);
    for (unsigned i = 0; i < admins->count; i++)
        cluster_folder_add_target(&out, &admins->items[i], CONFIG_ADMIN_PORT);
    CHECK(buf_printf(&out, "        labels: {cluster: \"%s\"} # any name that no other one has\n",
                     cluster->machines[0].host) == 0);
    CHECK(buf_append_byte(&out, '\0') == 0);
    staging_add(&cluster->staging, NULL, CLUSTER_FOLDER_PROMETHEUS, (const char *)out.data,
                CLUSTER_FOLDER_PUBLIC);
    buf_fini(&out);
}

static int new_cluster_write(struct new_cluster *cluster)
{
    struct staging *staging = &cluster->staging;
    const struct host_list *hosts = &cluster->lists.hosts;
    struct authority authority;
    authority_new(&authority);
    char *config = config_template_for_machines(cluster->machines, hosts->count);
    char *ca = authority_print_certificate(authority.certificate);
    char *ca_key = authority_print_key(authority.key);
    const struct cluster_folder_common common = {
        .authority = &authority, .names = &cluster->lists.names, .config = config, .ca = ca};

    staging_add(staging, NULL, CLUSTER_FOLDER_CA, ca, CLUSTER_FOLDER_PUBLIC);
    staging_add(staging, NULL, CLUSTER_FOLDER_CA_KEY, ca_key, CLUSTER_FOLDER_PRIVATE);
    for (unsigned i = 0; i < hosts->count; i++)
        cluster_folder_add_host(staging, &common, &hosts->items[i], cluster->ids[i]);
    staging_add(staging, CLUSTER_FOLDER_ARCHIVER, CLUSTER_FOLDER_CONFIG, config,
                CLUSTER_FOLDER_PRIVATE);
    staging_add(staging, CLUSTER_FOLDER_ARCHIVER, CLUSTER_FOLDER_CA, ca, CLUSTER_FOLDER_PUBLIC);
    if (cluster->lists.admins.count > 0)
        new_cluster_add_prometheus(cluster);

    free(ca_key);
    free(ca);
    free(config);
    authority_fini(&authority);
    return staging_commit(staging);
}

static void new_cluster_print_steps(const struct new_cluster *cluster, const char *folder)
{
    const unsigned count = cluster->lists.hosts.count;
    cluster_folder_note_count(count);
    if (cluster->lists.admins.count == 0)
        fprintf(stderr,
                "insid: note: nothing can monitor these nodes yet, because they serve metrics only "
                "on the loopback; for that, create the folder again with --admin-hosts\n");
    for (unsigned i = 0; i < count; i++)
        cluster_folder_note_admin(&cluster->machines[i], CONFIG_ADMIN_PORT);

    printf("%s: created, with a folder for each machine:\n\n", folder);
    for (unsigned i = 0; i < count; i++)
        printf("  %s: %s\n", cluster->ids[i], cluster->machines[i].host);
    printf("\n"
           "Copy each folder and the package to its machine. There, with its own folder, run:\n"
           "\n"
           "  sudo mv -T %s /etc/insi &&\n"
           "  sudo apt install ./insi_*.deb &&\n"
           "  sudo systemctl enable --now insi\n"
           "\n"
           "Then wait for the cluster: sudo insic ready --wait 1h\n"
           "Clients need " CLUSTER_FOLDER_CA ". For the archive and the alerts, continue with\n"
           "\"From three machines to production\" (docs/operations/production.md).\n"
           "\n"
           "Keep the folder %s private and safe: it has all secrets and the CA's key.\n"
           "Within a year, renew its certificates with insid --renew-certs.\n",
           cluster->machines[0].host, folder);
}

static int new_cluster_create(struct new_cluster *cluster, const char *folder)
{
    for (unsigned i = 0; i < cluster->lists.hosts.count; i++) {
        snprintf(cluster->ids[i], sizeof(cluster->ids[i]), "node%u", i);
        cluster->machines[i] = cluster_folder_machine(&cluster->lists, i, cluster->ids[i]);
    }
    int error = staging_open(&cluster->staging, folder, true);
    if (error != 0)
        return error;
    error = new_cluster_check_empty(folder);
    error = error != 0 ? error : new_cluster_write(cluster);
    staging_close(&cluster->staging);
    if (error == 0)
        new_cluster_print_steps(cluster, folder);
    return error;
}

int new_cluster_run(const struct insid_options *options)
{
    struct new_cluster *cluster = mem_alloc(sizeof(*cluster));
    int error = cluster_folder_parse(&cluster->lists, options);
    error = error != 0 ? error : new_cluster_create(cluster, options->folder);
    free(cluster);
    return error;
}
