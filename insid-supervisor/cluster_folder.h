/* cluster_folder.h - the folder that insid --new-cluster writes, and --renew-certs keeps up.
 *
 *     ca.crt, ca.key    the CA
 *     <host>/           a node's /etc/insi: cluster.yaml, ca.crt, server.crt, server.key, node.env
 *     archiver/         the archiver's /etc/insi: cluster.yaml, ca.crt
 *     prometheus.yml    only if the operator has named admin hosts
 */
#ifndef INSI_SUPERVISOR_CLUSTER_FOLDER_H
#define INSI_SUPERVISOR_CLUSTER_FOLDER_H

#include "base/config/config.h"
#include "insid-supervisor/authority.h"
#include "insid-supervisor/options.h"
#include "insid-supervisor/staging.h"

#define CLUSTER_FOLDER_CA "ca.crt"
#define CLUSTER_FOLDER_CA_KEY "ca.key"
#define CLUSTER_FOLDER_CONFIG "cluster.yaml"
#define CLUSTER_FOLDER_CERT "server.crt"
#define CLUSTER_FOLDER_KEY "server.key"
#define CLUSTER_FOLDER_NODE "node.env"
#define CLUSTER_FOLDER_ARCHIVER "archiver"
#define CLUSTER_FOLDER_PROMETHEUS "prometheus.yml"

#define CLUSTER_FOLDER_PRIVATE 0600
#define CLUSTER_FOLDER_PUBLIC 0644

/* The lists of the command line. admins is empty, or has an item for each host. */
struct cluster_folder_lists {
    struct host_list hosts, admins, names;
};

/* Returns E_USAGE after printing the error. */
int cluster_folder_parse(struct cluster_folder_lists *lists, const struct insid_options *options);

/* Describes the node of the host with this index. The result borrows id and the lists. */
struct config_machine cluster_folder_machine(const struct cluster_folder_lists *lists,
                                             unsigned index, const char *id);

/* What the folders of all hosts have in common. */
struct cluster_folder_common {
    const struct authority *authority;
    const struct host_list *names;
    const char *config, *ca; /* the texts of cluster.yaml and ca.crt */
    const char *chain;       /* follows the certificate in server.crt; may be NULL */
};

/* Stages the folder of a host, with a new key. */
void cluster_folder_add_host(struct staging *staging, const struct cluster_folder_common *common,
                             const struct host_item *host, const char *id);

/* Stages the new text of a file that exists; subfolder may be NULL. A symbolic link to another file
 * of the folder stays, and that file gets the text. Any other link becomes a copy, with a
 * warning. */
void cluster_folder_replace(struct staging *staging, const char *subfolder, const char *name,
                            const char *text, mode_t mode);

/* The line of prometheus.yml that begins its list of nodes, and the line of one node. */
#define CLUSTER_FOLDER_TARGETS "      - targets:\n"
void cluster_folder_add_target(struct buf *out, const struct host_item *admin, unsigned port);

/* Prints what the operator should know about the port for metrics of a new node, if anything. */
void cluster_folder_note_admin(const struct config_machine *machine, unsigned port);
/* Warns if a cluster of this size survives no more failures than a smaller one. */
void cluster_folder_note_count(unsigned node_count);

#endif
