/* offline.h - insid --diagnose and --resolve, which read or change a node's folder and then exit.
 *
 * The work needs the formats of log and snapshots, so insi-raft does it (base/model/proc.h).
 */
#ifndef INSI_SUPERVISOR_OFFLINE_H
#define INSI_SUPERVISOR_OFFLINE_H

#include "insid-supervisor/config_file.h"
#include "insid-supervisor/options.h"

/* Returns insid's exit status; errors are on stderr. If this process is root, it becomes the owner
 * of the node's folder. workers: the folder of the programs. */
int offline_run(const struct config_file *file, const struct insid_options *options,
                const char *workers);

#endif
