/* pieces_command.h - a large command as the source of an upload (pieces.h).
 *
 * The worker collects the pieces (procs/worker/pieces.h). The first one opens the upload: it asks
 * the worker for space. PIECE_RUN commits it: it applies the command that the pieces make up.
 *
 * A transaction has a command for each of its workers. Those of more than one piece travel side by
 * side, so that no worker takes its pieces for abandoned. The small ones go with the last entry.
 *
 * If the cluster's level has no pieces yet (docs/internals/architecture.md), the command goes as
 * one entry, or ends with E_UPGRADE_PENDING if it is too large for one.
 */
#ifndef INSI_GATEWAY_PIECES_COMMAND_H
#define INSI_GATEWAY_PIECES_COMMAND_H

#include "ipc/gather_buf.h"
#include "procs/gateway/cluster/pieces.h"

#define COMMAND_UPLOAD_FROM_BYTES (1u << 20) /* a smaller command is one entry of the log */
#define COMMAND_UPLOADS_BYTES (320ull << 20) /* of all that a gateway has */

struct upload_command {
    enum proc worker;
    /* Emptied by command_upload_begin. Lent bytes must stay while its wait is open. */
    struct gather_buf *bytes;
};

struct command_upload_params {
    const struct upload_command *commands; /* of one entry; if several, not all are small */
    unsigned count;
    uint32_t level; /* that the commands need */
    struct upload_owner owner;
};

/* E_BUSY: COMMAND_UPLOADS_BYTES is reached, and nothing was accepted. */
int command_upload_begin(struct piece_sender *sender, const struct command_upload_params *params,
                         struct upload **out);

#endif
