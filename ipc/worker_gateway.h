/* worker_gateway.h - the messages between a state worker and a gateway.
 *
 * Results. On every connect, and whenever it begins a new session, the gateway sends SESSION for
 * each of its sessions. If a session is new to the worker, the worker answers with a RESULT for
 * everything that it remembers of that session. From then on, it sends a RESULT for each entry of
 * the session, after the transaction that applied the entry was committed. It does so for the last
 * WORKER_GATEWAY_SESSIONS that were reported on a connection, which is more than a gateway has. So
 * the gateway also gets the results of entries that were applied before the worker knew the
 * session, or while the two were not connected. The same result may arrive twice.
 *
 * Lost results. A worker drops results for a gateway that does not read. The gateway then asks for
 * a missing result with RECALL. It gets a RESULT at once if the entry was applied, and otherwise
 * when it is applied. RECALL makes a session known, as SESSION does.
 *
 * Waiting pops. A QUEUE_POP that waits has two results: E_WAITING when it was applied, and
 * later the deferred one, at a higher index. The worker then remembers only the deferred one.
 *
 * Waiting for the worker. With WAIT_APPLIED, the gateway asks the worker to report when its applied
 * index has reached an index. The worker answers with APPLIED_AT and its applied index: at once if
 * that is enough, otherwise after each commit until it is. A later WAIT_APPLIED can only raise the
 * index. The worker forgets it when the connection ends.
 *
 * Damage. With MAP_DAMAGED, the gateway reports that it found the map corrupt. Unless the worker
 * has another map by now, it removes the map and ends. Its successor rebuilds the map.
 */
#ifndef INSI_IPC_WORKER_GATEWAY_H
#define INSI_IPC_WORKER_GATEWAY_H

#include "ipc/link.h"

#define WORKER_GATEWAY_SESSIONS 32

struct msg_session {
    uint64_t session; /* never 0 */
};
int msg_session_send(struct link *link, const struct msg_session *msg);
int msg_session_decode(struct msg_session *msg, struct unpack *body);

struct msg_result {
    uint64_t session, sequence;
    uint64_t index;      /* log index of the entry that applied it */
    uint64_t error;      /* 0 or a stored code of base/error.h */
    struct slice detail; /* see ipc/command.h; mostly empty */
};
int msg_result_send(struct link *link, const struct msg_result *msg);
int msg_result_decode(struct msg_result *msg, struct unpack *body);

struct msg_recall {
    uint64_t session, sequence;
};
int msg_recall_send(struct link *link, const struct msg_recall *msg);
int msg_recall_decode(struct msg_recall *msg, struct unpack *body);

struct msg_wait_applied {
    uint64_t index; /* 0: report the applied index now */
};
int msg_wait_applied_send(struct link *link, const struct msg_wait_applied *msg);
int msg_wait_applied_decode(struct msg_wait_applied *msg, struct unpack *body);

struct msg_applied_at {
    uint64_t index; /* the map has everything up to this index, and the board shows it */
};
int msg_applied_at_send(struct link *link, const struct msg_applied_at *msg);
int msg_applied_at_decode(struct msg_applied_at *msg, struct unpack *body);

struct msg_map_damaged {
    uint64_t generation; /* the map's generation on the board */
};
int msg_map_damaged_send(struct link *link, const struct msg_map_damaged *msg);
int msg_map_damaged_decode(struct msg_map_damaged *msg, struct unpack *body);

#endif
