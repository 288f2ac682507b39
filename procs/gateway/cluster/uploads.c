/* uploads.c - see uploads.h. */
#include "procs/gateway/cluster/uploads.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/error.h"
#include "base/token.h"
#include "ipc/command.h"
#include "procs/gateway/cluster/window.h"

enum upload_phase {
    UPLOAD_ASKS,  /* the first piece of each part asks its worker for room */
    UPLOAD_SENDS, /* it sends the other pieces */
    UPLOAD_WHOLE, /* the cluster's level has no pieces yet: sends the command as one entry */
    UPLOAD_RUNS,  /* the complete command is proposed */
    UPLOAD_FAILED /* ends when its last piece has an outcome */
};

struct upload_part {
    enum proc worker;
    struct gather_buf command;
    size_t len;    /* of the command; 0: it is small, and needs no pieces */
    size_t offset; /* of the next piece */
};

struct upload {
    struct uploads *uploads;
    struct upload *next; /* in a ring, in the order of their turns */
    enum upload_phase phase;
    struct upload_part parts[PROC_WORKER_COUNT];
    unsigned count;
    size_t len; /* of all commands */
    uint32_t level;
    uint64_t id;
    uint64_t patience_ms;
    uint64_t deadline_ns; /* until then the next piece must be accepted */
    uint64_t ask_ns;      /* when to ask for room again; 0: no need */
    unsigned flying;      /* pieces that are under way */
    int error;
    inflight_done_fn *done; /* NULL: the client has left */
    void *arg;
};

struct upload_piece { /* one that is under way */
    struct upload *upload;
    struct upload_part *part;
    struct window_piece paced;
};

struct uploads {
    struct inflight *inflight;
    struct inflight_wire wire;
    struct upload *last; /* the upload after this one has the next turn; NULL: there is none */
    uint64_t bytes;      /* of all commands */
    struct window window;
    uint64_t again_ns; /* when to repeat a proposal that was not accepted; 0: never */
    struct buf scratch;
    uint8_t *piece; /* COMMAND_PIECE_BYTES */
};

static uint64_t uploads_now(const struct uploads *uploads)
{
    return uploads->wire.now_ns(uploads->wire.arg);
}

/* ---- the ring --------------------------------------------------------------------------------
 */

static void uploads_add(struct uploads *uploads, struct upload *upload)
{
    upload->next = upload;
    if (uploads->last != NULL) {
        upload->next = uploads->last->next;
        uploads->last->next = upload;
    }
    uploads->last = upload;
    uploads->bytes += upload->len;
}

static void uploads_remove(struct uploads *uploads, struct upload *upload)
{
    struct upload *before = uploads->last;
    while (before->next != upload)
        before = before->next;
    before->next = upload->next;
    if (uploads->last == upload)
        uploads->last = before == upload ? NULL : before;
    uploads->bytes -= upload->len;
}

static void upload_free(struct upload *upload)
{
    for (unsigned i = 0; i < upload->count; i++)
        gather_buf_fini(&upload->parts[i].command);
    free(upload);
}

/* ---- proposals -------------------------------------------------------------------------------
 */

static int upload_propose_entry(struct upload *upload, const struct entry_part *parts,
                                unsigned count, uint64_t extra_ms, inflight_done_fn *done,
                                void *arg)
{
    struct uploads *uploads = upload->uploads;
    uint64_t ticket, patience_ms = upload->patience_ms + extra_ms;
    const struct inflight_write write = {.parts = parts,
                                         .part_count = count,
                                         .level = upload->level,
                                         .origin = INFLIGHT_NO_ORIGIN,
                                         .deadline_ns =
                                             uploads_now(uploads) + patience_ms * NS_PER_MS,
                                         .done = done,
                                         .arg = arg};
    return inflight_add(uploads->inflight, &write, &ticket);
}

static int upload_propose(struct upload *upload, enum proc worker, const struct command *command,
                          inflight_done_fn *done, void *arg)
{
    struct buf *scratch = &upload->uploads->scratch;
    buf_clear(scratch);
    CHECK(command_encode(scratch, command) == 0);
    const struct entry_part part = {worker, buf_slice(scratch)};
    return upload_propose_entry(upload, &part, 1, 0, done, arg);
}

static void upload_end(struct upload *upload, const struct inflight_outcome *outcome)
{
    inflight_done_fn *done = upload->done;
    void *arg = upload->arg;
    uploads_remove(upload->uploads, upload);
    upload_free(upload);
    if (done != NULL)
        done(arg, outcome);
}

/* The write was not applied, whatever happened to its pieces. Asks the workers to drop the pieces.
 * If that is lost, the workers drop them by themselves later. */
static void upload_give_up(struct upload *upload)
{
    const struct command drop = {.operation = COMMAND_PIECE_DROP, .pieces = upload->id};
    const struct inflight_outcome outcome = {.error = upload->error};
    for (unsigned i = 0; i < upload->count; i++) {
        if (upload->parts[i].offset > 0)
            (void)upload_propose(upload, upload->parts[i].worker, &drop, NULL, NULL);
    }
    upload_end(upload, &outcome);
}

static void upload_fail(struct upload *upload, int error)
{
    bool is_known = error == E_BUSY || error == E_STORAGE_FULL || error == E_UPGRADE_PENDING;
    upload->phase = UPLOAD_FAILED;
    if (upload->error == 0)
        upload->error = is_known ? error : E_NO_LEADER;
    if (upload->flying == 0)
        upload_give_up(upload);
}

/* ---- the command -----------------------------------------------------------------------------
 */

/* How much longer than other commands this one may take, because the worker has to store it. */
static uint64_t upload_extra_ms(const struct upload *upload)
{
    return upload->len / UPLOADS_RUN_BYTES_PER_MS;
}

static void upload_on_run(void *arg, const struct inflight_outcome *outcome)
{
    struct upload *upload = arg;
    struct inflight_outcome shown = *outcome;
    if (shown.error == E_PIECES_LOST) /* no new piece was applied for too long */
        shown.error = E_NO_LEADER;
    upload_end(upload, &shown);
}

/* Proposes one entry with the commands that the parts hold now. */
static int upload_send_whole(struct upload *upload)
{
    struct entry_part parts[PROC_WORKER_COUNT];
    int error = 0;
    for (unsigned i = 0; i < upload->count && error == 0; i++) {
        struct upload_part *part = &upload->parts[i];
        error = gather_buf_settle(&part->command);
        parts[i] = (struct entry_part){part->worker, buf_slice(&part->command.own)};
    }
    if (error == 0)
        error = upload_propose_entry(upload, parts, upload->count, upload_extra_ms(upload),
                                     upload_on_run, upload);
    if (error == 0)
        upload->phase = UPLOAD_RUNS;
    return error == E_TOO_LARGE ? E_UPGRADE_PENDING : error;
}

/* The workers have all pieces, so a PIECE_RUN takes the place of each large command. */
static int upload_run(struct upload *upload)
{
    for (unsigned i = 0; i < upload->count; i++) {
        struct upload_part *part = &upload->parts[i];
        const struct command run = {
            .operation = COMMAND_PIECE_RUN, .pieces = upload->id, .total_bytes = part->len};
        if (part->len == 0)
            continue;
        gather_buf_clear(&part->command, 0);
        CHECK(command_encode(&part->command.own, &run) == 0);
    }
    return upload_send_whole(upload);
}

/* ---- pieces ----------------------------------------------------------------------------------
 */

static void uploads_pump(struct uploads *uploads);

/* Returns the part that has sent the smallest share of its pieces. NULL: all are sent. */
static struct upload_part *upload_next_part(struct upload *upload)
{
    struct upload_part *next = NULL;
    for (unsigned i = 0; i < upload->count; i++) {
        struct upload_part *part = &upload->parts[i];
        if (part->offset < part->len &&
            (next == NULL || part->offset * next->len < next->offset * part->len))
            next = part;
    }
    return next;
}

/* Only the first piece can be refused for lack of room (procs/worker/pieces.h, rule 1). */
static void upload_ask_again(struct upload *upload, struct upload_part *part, int error)
{
    uint64_t now_ns = uploads_now(upload->uploads);
    if (now_ns >= upload->deadline_ns) {
        upload_fail(upload, error);
        return;
    }
    part->offset = 0;
    upload->ask_ns = now_ns + UPLOADS_AGAIN_MS * NS_PER_MS;
}

/* A piece has an outcome. */
static void upload_go_on(struct upload *upload, struct upload_part *part, int error)
{
    if (error == 0 && upload->phase != UPLOAD_FAILED) {
        const struct upload_part *next = upload_next_part(upload);
        upload->phase = next != NULL && next->offset == 0 ? UPLOAD_ASKS : UPLOAD_SENDS;
        upload->deadline_ns = uploads_now(upload->uploads) + upload->patience_ms * NS_PER_MS;
    } else if (error == E_BUSY && upload->phase == UPLOAD_ASKS) {
        upload_ask_again(upload, part, error);
    } else if (error == E_UPGRADE_PENDING && upload->phase == UPLOAD_ASKS) {
        upload->phase = UPLOAD_WHOLE;
    } else {
        upload_fail(upload, error);
    }
}

static void upload_on_piece(void *arg, const struct inflight_outcome *outcome)
{
    struct upload_piece *piece = arg;
    struct upload *upload = piece->upload;
    struct uploads *uploads = upload->uploads;
    upload->flying--;
    window_on_outcome(&uploads->window, &piece->paced, outcome->error, uploads_now(uploads));
    upload_go_on(upload, piece->part, outcome->error);
    free(piece);
    uploads_pump(uploads);
}

static int upload_send(struct upload *upload, struct upload_part *part)
{
    struct uploads *uploads = upload->uploads;
    size_t rest = part->len - part->offset;
    size_t bytes = rest < COMMAND_PIECE_BYTES ? rest : COMMAND_PIECE_BYTES;
    struct upload_piece *piece = mem_alloc(sizeof(*piece));
    *piece = (struct upload_piece){upload, part, {bytes, uploads_now(uploads)}};
    const struct command put = {.operation = COMMAND_PIECE_PUT,
                                .pieces = upload->id,
                                .total_bytes = part->len,
                                .offset = part->offset,
                                .value = slice_of(uploads->piece, bytes)};
    gather_buf_read(&part->command, part->offset, uploads->piece, bytes);
    int error = upload_propose(upload, part->worker, &put, upload_on_piece, piece);
    if (error != 0) {
        free(piece);
        return error;
    }
    upload->ask_ns = 0;
    part->offset += bytes;
    upload->flying++;
    window_on_sent(&uploads->window, &piece->paced);
    return 0;
}

/* Does the next step of an upload that has work. */
static int upload_do(struct upload *upload)
{
    if (upload->phase == UPLOAD_WHOLE)
        return upload_send_whole(upload);
    struct upload_part *part = upload_next_part(upload);
    if (part == NULL)
        return upload_run(upload);
    int error = upload_send(upload, part);
    if (error != E_UPGRADE_PENDING)
        return error;
    upload->phase = UPLOAD_WHOLE;
    return upload_send_whole(upload);
}

static bool upload_has_work(struct upload *upload)
{
    const struct uploads *uploads = upload->uploads;
    bool has_sent_all = upload_next_part(upload) == NULL;
    switch (upload->phase) {
    case UPLOAD_ASKS: /* whatever is under way, so that a refusal comes in time */
        return upload->flying == 0 && upload->ask_ns <= uploads_now(uploads);
    case UPLOAD_WHOLE:
        return true;
    case UPLOAD_SENDS:
        return has_sent_all ? upload->flying == 0 : window_is_open(&uploads->window);
    default:
        return false;
    }
}

/* The uploads take turns until none has work. */
static void uploads_pump(struct uploads *uploads)
{
    struct upload *idle_since = NULL;
    while (uploads->last != NULL &&
           // NOLINTNEXTLINE(clang-analyzer-unix.Malloc): what is freed leaves the ring before
           uploads->last->next != idle_since) {
        struct upload *upload = uploads->last = uploads->last->next;
        if (!upload_has_work(upload)) {
            idle_since = idle_since != NULL ? idle_since : upload;
            continue;
        }
        idle_since = NULL;
        int error = upload_do(upload);
        if (error == E_BUSY && uploads_now(uploads) < upload->deadline_ns) {
            uploads->again_ns = uploads_now(uploads) + UPLOADS_AGAIN_MS * NS_PER_MS;
            return;
        }
        if (error != 0)
            upload_fail(upload, error);
    }
}

/* ---- what the gateway calls ------------------------------------------------------------------
 */

struct uploads *uploads_new(struct inflight *inflight, const struct inflight_wire *wire)
{
    struct uploads *uploads = mem_alloc(sizeof(*uploads));
    uploads->inflight = inflight;
    uploads->wire = *wire;
    window_init(&uploads->window, UPLOADS_WINDOW_MIN, UPLOADS_WINDOW_MAX,
                UPLOADS_SLOW_MS * NS_PER_MS);
    buf_init(&uploads->scratch, 2 * COMMAND_PIECE_BYTES);
    uploads->piece = mem_alloc(COMMAND_PIECE_BYTES);
    return uploads;
}

void uploads_free(struct uploads **uploads_pointer)
{
    struct uploads *uploads = *uploads_pointer;
    *uploads_pointer = NULL;
    if (uploads == NULL)
        return;
    while (uploads->last != NULL) {
        struct upload *upload = uploads->last;
        uploads_remove(uploads, upload);
        upload_free(upload);
    }
    buf_fini(&uploads->scratch);
    free(uploads->piece);
    free(uploads);
}

static void upload_take_part(struct upload *upload, const struct upload_command *command,
                             bool is_alone)
{
    size_t len = gather_buf_len(command->bytes);
    upload->parts[upload->count++] =
        (struct upload_part){.worker = command->worker,
                             .command = *command->bytes,
                             .len = is_alone || len > COMMAND_PIECE_BYTES ? len : 0};
    gather_buf_init(command->bytes, command->bytes->own.max);
}

int upload_begin(struct uploads *uploads, const struct upload_params *params, struct upload **out)
{
    *out = NULL;
    size_t len = 0;
    for (unsigned i = 0; i < params->count; i++)
        len += gather_buf_len(params->commands[i].bytes);
    CHECK(params->count <= PROC_WORKER_COUNT && len > 0 && len <= LIMIT_COMMAND_BYTES);
    if (uploads->bytes + len > UPLOADS_BYTES)
        return E_BUSY;
    struct upload *upload = mem_alloc(sizeof(*upload));
    upload->uploads = uploads;
    upload->level = params->level;
    upload->len = len;
    for (unsigned i = 0; i < params->count; i++)
        upload_take_part(upload, &params->commands[i], params->count == 1);
    while (upload->id == 0)
        token_random(&upload->id, sizeof(upload->id));
    upload->patience_ms = params->patience_ms;
    upload->deadline_ns = uploads_now(uploads) + params->patience_ms * NS_PER_MS;
    upload->done = params->done;
    upload->arg = params->arg;
    uploads_add(uploads, upload);
    /* It begins in the next tick, because done must not be called from here. */
    uploads->again_ns = uploads_now(uploads);
    *out = upload;
    return 0;
}

void upload_leave(struct upload *upload)
{
    upload->done = NULL;
    if (upload->phase != UPLOAD_RUNS && upload->phase != UPLOAD_FAILED)
        upload_fail(upload, E_NO_LEADER);
}

void uploads_tick(struct uploads *uploads)
{
    uploads->again_ns = 0;
    uploads_pump(uploads);
}

uint64_t uploads_due_ns(const struct uploads *uploads)
{
    uint64_t due_ns = uploads->again_ns != 0 ? uploads->again_ns : UINT64_MAX;
    const struct upload *upload = uploads->last;
    if (upload == NULL)
        return UINT64_MAX;
    do {
        if (upload->phase == UPLOAD_ASKS && upload->ask_ns != 0 && upload->ask_ns < due_ns)
            due_ns = upload->ask_ns;
        upload = upload->next;
    } while (upload != uploads->last);
    return due_ns;
}
