/* restore.h - what insid does before a node starts with --restore, --rescue or --found-anew, or
 * without its log.
 *
 * The work needs the peers' protocol and LMDB, so insi-raft does it: insid runs it alone and waits
 * for its end (base/model/proc.h). It asks the other nodes, and for --restore it fills the node's
 * folder.
 */
#ifndef INSI_SUPERVISOR_RESTORE_H
#define INSI_SUPERVISOR_RESTORE_H

#include "base/config/node_paths.h"
#include "insid-supervisor/config_file.h"
#include "insid-supervisor/node.h"
#include "insid-supervisor/options.h"

/* Whether a backup may be restored into the node's folder: it is missing, empty, or has only what
 * an interrupted attempt left. */
bool restore_folder_is_free(const struct node_paths *paths);

/* Returns 0 if the node may start. Otherwise the cause is on stderr, and the node's folder has no
 * new data. workers: the folder of the programs. */
int restore_prepare(const struct config_file *file, const struct insid_options *options,
                    const char *workers);

/* Sets aside the maps of a node that has no log (procs/raft/diagnose/last_copy.h). The caller holds
 * the node's locks. Returns 0 if the node may start. Otherwise the cause is on stderr. */
int restore_keep_maps(const struct node *node, const struct config_file *file, const char *workers);

#endif
