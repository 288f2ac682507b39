/* restore_mark.h - the mark that keeps a node from starting empty after an interrupted --restore or
 * --rescue (docs/internals/start.md#marks).
 *
 *   1. An attempt writes it when nothing speaks against the restore any more. So a node that has
 *      only waited for its peers can still join them.
 *   2. recovery_finish removes it when the node has a log. So does a skip, because the node then
 *      gets its data from the others.
 *   3. An attempt whose source or peers refuse it leaves the mark as it has found it. After any
 *      other failure the mark stays, because the operator still expects the restored data.
 *
 * The caller holds the node's locks. Everything blocks, and logs its errors: E_IO.
 */
#ifndef INSI_RAFT_RESTORE_MARK_H
#define INSI_RAFT_RESTORE_MARK_H

#include "base/config/node_paths.h"

/* *out_is_new: no earlier attempt has left the mark. */
int restore_mark_write(const struct node_paths *paths, bool *out_is_new);
/* Also removes what attempts have prepared. */
int restore_mark_remove(const struct node_paths *paths);

#endif
