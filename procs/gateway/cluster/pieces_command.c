/* pieces_command.c - cuts commands into PIECE_PUTs, and ends them with PIECE_RUN or PIECE_DROP. */
#include "procs/gateway/cluster/pieces_command.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/error.h"
#include "base/token.h"

/* A large command is short compared with a blob, and holds its memory until it is applied. So it
 * may delay other writes by this much. */
#define COMMAND_UPLOAD_SLACK_NS (50 * NS_PER_MS)
#define COMMAND_UPLOAD_RUN_BYTES_PER_MS 30000u /* the least speed of a worker that stores it */

struct command_part {
    enum proc worker;
    struct gather_buf command;
    size_t len;    /* of the command; 0: it is small, and needs no pieces */
    size_t offset; /* of the next piece */
};

struct command_upload {
    struct upload super;
    struct command_part parts[PROC_WORKER_COUNT];
    unsigned count;
    size_t len; /* of all commands */
    uint64_t id;
    struct command_part *opening; /* its first piece is under way; NULL: none is */
    bool is_whole;                /* the cluster's level has no pieces */
    bool is_committing;           /* the last entry was proposed */
};

/* Returns the part that has sent the smallest share of its pieces. NULL: all are sent. */
static struct command_part *command_upload_next_part(struct command_upload *upload)
{
    struct command_part *next = NULL;
    for (unsigned i = 0; i < upload->count; i++) {
        struct command_part *part = &upload->parts[i];
        if (part->offset < part->len &&
            (next == NULL || part->offset * next->len < next->offset * part->len))
            next = part;
    }
    return next;
}

static enum upload_step command_upload_next(struct upload *super)
{
    struct command_upload *upload = (struct command_upload *)super;
    const struct command_part *part = command_upload_next_part(upload);
    if (upload->opening != NULL)
        return UPLOAD_WAIT;
    if (upload->is_whole || part == NULL)
        return UPLOAD_COMMIT;
    return part->offset == 0 ? UPLOAD_OPEN : UPLOAD_PIECE;
}

static int command_upload_send_piece(struct command_upload *upload, enum upload_step step)
{
    static uint8_t piece[COMMAND_PIECE_BYTES];
    struct command_part *part = command_upload_next_part(upload);
    const size_t left = part->len - part->offset;
    const size_t bytes = left < sizeof(piece) ? left : sizeof(piece);
    const struct command put = {.operation = COMMAND_PIECE_PUT,
                                .pieces = upload->id,
                                .total_bytes = part->len,
                                .offset = part->offset,
                                .value = slice_of(piece, bytes)};
    gather_buf_read(&part->command, part->offset, piece, bytes);
    const struct upload_entry entry = {.step = step,
                                       .parts = {upload_encode(&upload->super, part->worker, &put)},
                                       .part_count = 1,
                                       .piece_bytes = bytes};
    int error = upload_propose(&upload->super, &entry);
    if (error != 0)
        return error;
    part->offset += bytes;
    upload->opening = step == UPLOAD_OPEN ? part : NULL;
    return 0;
}

/* A PIECE_RUN takes the place of each command that went in pieces. */
static int command_upload_commit(struct command_upload *upload)
{
    struct upload_entry entry = {.step = UPLOAD_COMMIT,
                                 .part_count = upload->count,
                                 .extra_ms = upload->len / COMMAND_UPLOAD_RUN_BYTES_PER_MS};
    int error = 0;
    for (unsigned i = 0; i < upload->count && error == 0; i++) {
        struct command_part *part = &upload->parts[i];
        const struct command run = {
            .operation = COMMAND_PIECE_RUN, .pieces = upload->id, .total_bytes = part->len};
        if (part->len > 0 && !upload->is_whole) {
            gather_buf_clear(&part->command, 0);
            CHECK(command_encode(&part->command.own, &run) == 0);
        }
        error = gather_buf_settle(&part->command);
        entry.parts[i] = (struct entry_part){part->worker, buf_slice(&part->command.own)};
    }
    if (error == 0)
        error = upload_propose(&upload->super, &entry);
    upload->is_committing = error == 0;
    return error == E_TOO_LARGE ? E_UPGRADE_PENDING : error;
}

static int command_upload_send(struct upload *super, enum upload_step step)
{
    struct command_upload *upload = (struct command_upload *)super;
    if (step != UPLOAD_COMMIT) {
        int error = command_upload_send_piece(upload, step);
        if (error != E_UPGRADE_PENDING || step != UPLOAD_OPEN)
            return error;
        upload->is_whole = true;
    }
    return command_upload_commit(upload);
}

/* Only the first piece can be refused for lack of space (procs/worker/pieces.h, rule 1). */
static int command_upload_on_outcome(struct upload *super, enum upload_step step,
                                     const struct inflight_outcome *outcome)
{
    struct command_upload *upload = (struct command_upload *)super;
    const int error = outcome->error;
    if (step == UPLOAD_COMMIT) /* pieces are lost if no new one was applied for too long */
        return error == E_PIECES_LOST ? E_NO_LEADER : error;
    if (step == UPLOAD_OPEN) {
        if (error == E_BUSY || error == E_UPGRADE_PENDING)
            upload->opening->offset = 0;
        upload->opening = NULL;
        upload->is_whole = error == E_UPGRADE_PENDING;
    }
    if (error == 0 || upload->is_whole)
        return 0;
    return error == E_BUSY || error == E_STORAGE_FULL || error == E_UPGRADE_PENDING ? error
                                                                                    : E_NO_LEADER;
}

static void command_upload_release(struct upload *super)
{
    struct command_upload *upload = (struct command_upload *)super;
    const struct command drop = {.operation = COMMAND_PIECE_DROP, .pieces = upload->id};
    for (unsigned i = 0; i < upload->count; i++) {
        if (upload->parts[i].offset > 0 && !upload->is_committing)
            upload_propose_drop(super, upload->parts[i].worker, &drop);
        gather_buf_fini(&upload->parts[i].command);
    }
    free(upload);
}

static const struct upload_source command_upload_source = {.slack_ns = COMMAND_UPLOAD_SLACK_NS,
                                                           .next = command_upload_next,
                                                           .send = command_upload_send,
                                                           .on_outcome = command_upload_on_outcome,
                                                           .release = command_upload_release};

static uint64_t command_uploads_bytes(const struct piece_sender *sender)
{
    const struct upload *upload;
    uint64_t bytes = 0;
    TAILQ_FOREACH (upload, &sender->line, line) {
        if (upload->source == &command_upload_source)
            bytes += ((const struct command_upload *)upload)->len;
    }
    return bytes;
}

int command_upload_begin(struct piece_sender *sender, const struct command_upload_params *params,
                         struct upload **out)
{
    size_t len = 0;
    *out = NULL;
    for (unsigned i = 0; i < params->count; i++)
        len += gather_buf_len(params->commands[i].bytes);
    CHECK(params->count <= PROC_WORKER_COUNT && len > 0 && len <= LIMIT_COMMAND_BYTES);
    if (command_uploads_bytes(sender) + len > COMMAND_UPLOADS_BYTES)
        return E_BUSY;
    struct command_upload *upload = mem_alloc(sizeof(*upload));
    *upload = (struct command_upload){.super = {.sender = sender,
                                                .source = &command_upload_source,
                                                .owner = params->owner,
                                                .level = params->level},
                                      .count = params->count,
                                      .len = len};
    for (unsigned i = 0; i < params->count; i++) {
        struct gather_buf *bytes = params->commands[i].bytes;
        const bool is_cut = params->count == 1 || gather_buf_len(bytes) > COMMAND_PIECE_BYTES;
        upload->parts[i] = (struct command_part){.worker = params->commands[i].worker,
                                                 .command = *bytes,
                                                 .len = is_cut ? gather_buf_len(bytes) : 0};
        gather_buf_init(bytes, bytes->own.max);
    }
    while (upload->id == 0)
        token_random(&upload->id, sizeof(upload->id));
    upload_begin(&upload->super);
    *out = &upload->super;
    return 0;
}
