/* recovery_id.h - the ids of clusters that replace another cluster.
 *
 * A cluster that was founded with the data of an earlier one (insid --found-anew, --restore) has an
 * id from which every node can tell which clusters it replaces, without asking anybody. So an old
 * member notices as soon as it sees a frame of any member of the new cluster:
 *
 *     5 bytes   the same as in the earlier cluster's id
 *     4 bytes   seconds since 1970 when it was founded, but at least 1 more than in the earlier id
 *     3 bytes   random
 *     4 bytes   CRC-32C of recovery_id_label and the 12 bytes before it
 *
 * Numbers are big-endian. The ids of all other clusters are random. Of two clusters that both
 * replace the same one, the later one also replaces the earlier. If both were founded in one
 * second, the random bytes decide.
 *
 * A rescue node's id has the same form with another label, and the seconds of its source. It
 * replaces nothing, but a cluster that is restored from its backup replaces the source.
 */
#ifndef INSI_RAFT_RECOVERY_ID_H
#define INSI_RAFT_RECOVERY_ID_H

#include <stdint.h>

#include "procs/raft/wal/wal_format.h"

/* now_s: wall time in seconds since 1970. */
void recovery_id_make(uint8_t out[WAL_CLUSTER_BYTES], const uint8_t old[WAL_CLUSTER_BYTES],
                      uint64_t now_s);
void recovery_id_make_rescue(uint8_t out[WAL_CLUSTER_BYTES],
                             const uint8_t source[WAL_CLUSTER_BYTES]);
/* Whether the cluster replaces any other one. */
bool recovery_id_is_one(const uint8_t cluster[WAL_CLUSTER_BYTES]);
bool recovery_id_replaces(const uint8_t cluster[WAL_CLUSTER_BYTES],
                          const uint8_t old[WAL_CLUSTER_BYTES]);

#endif
