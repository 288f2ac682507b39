/* new_cluster.h - insid --new-cluster: writes the folder of cluster_folder.h. */
#ifndef INSI_SUPERVISOR_NEW_CLUSTER_H
#define INSI_SUPERVISOR_NEW_CLUSTER_H

#include "insid-supervisor/options.h"

/* Prints the next steps. Returns E_USAGE, E_EXISTS or E_IO after printing the error. */
int new_cluster_run(const struct insid_options *options);

#endif
