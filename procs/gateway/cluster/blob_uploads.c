/* blob_uploads.c - see blob_uploads.h. Outcomes and the owners' calls only change the state of an
 * upload. The next tick acts on it. */
#include "procs/gateway/cluster/blob_uploads.h"

#include <stdlib.h>
#include <sys/queue.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/error.h"
#include "procs/gateway/cluster/throttle.h"
#include "procs/gateway/cluster/uploads.h"
#include "procs/gateway/cluster/window.h"

struct blob_upload {
    struct blob_uploads *uploads;
    TAILQ_ENTRY(blob_upload) line;
    struct blob_upload_params params; /* without done: the owner has left, or knows the outcome */
    uint64_t content; /* the index of its BLOB_BEGIN; 0: storage has no such upload */
    uint64_t offset;  /* of the piece */
    struct buf piece;
    bool has_more; /* the owner has bytes that did not fit into the piece */
    bool is_finished, is_one_of_few;
    unsigned flying;  /* entries that are under way */
    uint64_t sent_ns; /* when the last of them was proposed */
    uint64_t busy_ns; /* since when inflight has had no room for the next one; 0: it had */
};

struct blob_entry { /* one that is under way */
    struct blob_upload *upload;
    enum command_operation operation;
    struct window_piece paced; /* no bytes: the window does not count it */
};

struct blob_uploads {
    struct inflight *inflight;
    struct inflight_wire wire;
    TAILQ_HEAD(, blob_upload) line; /* in the order of their turns */
    unsigned count;
    struct window window;
    struct throttle throttle;
    uint64_t due_ns;
    struct buf scratch;
};

static uint64_t blob_uploads_now(const struct blob_uploads *uploads)
{
    return uploads->wire.now_ns(uploads->wire.arg);
}

static void blob_uploads_tick_by(struct blob_uploads *uploads, uint64_t due_ns)
{
    if (due_ns < uploads->due_ns)
        uploads->due_ns = due_ns;
}

static void blob_upload_end(struct blob_upload *upload, const struct inflight_outcome *outcome)
{
    inflight_done_fn *done = upload->params.done;
    blob_upload_leave(upload);
    if (done != NULL)
        done(upload->params.arg, outcome);
}

static void blob_upload_on_outcome(void *arg, const struct inflight_outcome *outcome)
{
    const struct blob_entry entry = *(struct blob_entry *)arg;
    struct blob_upload *upload = entry.upload;
    struct blob_uploads *uploads = upload->uploads;
    uint64_t now_ns = blob_uploads_now(uploads);
    free(arg);
    upload->flying--;
    blob_uploads_tick_by(uploads, 0);
    if (entry.paced.bytes > 0)
        window_on_outcome(&uploads->window, &entry.paced, outcome->error, now_ns);
    if (outcome->error == 0)
        throttle_on_applied(&uploads->throttle, outcome->index, entry.paced.sent_ns, now_ns);
    if (outcome->error == 0 && entry.operation != COMMAND_BLOB_PIECE)
        upload->content = entry.operation == COMMAND_BLOB_BEGIN ? outcome->index : 0;
    /* Without its BLOB_PUT, a blob is certainly not written. */
    bool is_unknown = outcome->error == E_OUTCOME_UNKNOWN || outcome->error == E_SESSION_EXPIRED;
    if (is_unknown && entry.operation != COMMAND_BLOB_PUT)
        blob_upload_end(upload, &(struct inflight_outcome){.error = E_NO_LEADER});
    else if (outcome->error != 0 || entry.operation == COMMAND_BLOB_PUT)
        blob_upload_end(upload, outcome);
    else if (entry.operation == COMMAND_BLOB_BEGIN && upload->params.done != NULL)
        upload->params.ready(upload->params.arg);
}

/* Without an entry, nobody gets the outcome. */
static int blob_upload_propose(const struct blob_upload *upload, enum command_operation operation,
                               struct slice piece, struct blob_entry *entry)
{
    struct blob_uploads *uploads = upload->uploads;
    struct command command = upload->params.blob;
    uint64_t ticket, patience_ms = upload->params.patience_ms;
    command.operation = operation;
    command.pieces = upload->content;
    command.value = piece;
    command.ttl_ms = BLOB_UPLOADS_TTL_TIMES * patience_ms;
    if (operation != COMMAND_BLOB_BEGIN)
        command.blob_bytes = upload->offset + piece.len;
    buf_clear(&uploads->scratch);
    CHECK(command_encode(&uploads->scratch, &command) == 0);
    const struct entry_part part = {PROC_STORAGE, buf_slice(&uploads->scratch)};
    const struct inflight_write write = {.parts = &part,
                                         .part_count = 1,
                                         .origin = INFLIGHT_NO_ORIGIN,
                                         .deadline_ns =
                                             blob_uploads_now(uploads) + patience_ms * NS_PER_MS,
                                         .done = entry != NULL ? blob_upload_on_outcome : NULL,
                                         .arg = entry};
    return inflight_add(uploads->inflight, &write, &ticket);
}

static void blob_upload_on_refusal(struct blob_upload *upload, int error, uint64_t now_ns)
{
    if (upload->busy_ns == 0)
        upload->busy_ns = now_ns;
    if (error == E_BUSY && now_ns - upload->busy_ns < upload->params.patience_ms * NS_PER_MS)
        blob_uploads_tick_by(upload->uploads, now_ns + UPLOADS_AGAIN_MS * NS_PER_MS);
    else
        blob_upload_end(upload, &(struct inflight_outcome){.error = error});
}

/* False: the entry was not accepted. The upload then has ended, or tries again later. */
static bool blob_upload_send(struct blob_upload *upload, enum command_operation operation,
                             size_t bytes)
{
    uint64_t now_ns = blob_uploads_now(upload->uploads);
    struct blob_entry *entry = mem_alloc(sizeof(*entry));
    *entry = (struct blob_entry){
        upload, operation, {operation == COMMAND_BLOB_PIECE ? bytes : 0, now_ns}};
    int error = blob_upload_propose(upload, operation, slice_of(upload->piece.data, bytes), entry);
    if (error != 0) {
        free(entry);
        blob_upload_on_refusal(upload, error, now_ns);
        return false;
    }
    window_on_sent(&upload->uploads->window, &entry->paced);
    upload->flying++;
    upload->sent_ns = now_ns;
    upload->busy_ns = 0;
    return true;
}

static void blob_upload_send_piece(struct blob_upload *upload)
{
    struct blob_uploads *uploads = upload->uploads;
    if (!blob_upload_send(upload, COMMAND_BLOB_PIECE, upload->piece.len))
        return;
    throttle_on_sent(&uploads->throttle, upload->piece.len, upload->sent_ns);
    TAILQ_REMOVE(&uploads->line, upload, line);
    TAILQ_INSERT_TAIL(&uploads->line, upload, line);
    upload->offset += upload->piece.len;
    upload->has_more = false;
    buf_clear(&upload->piece);
    upload->params.ready(upload->params.arg);
}

static void blob_upload_renew(struct blob_upload *upload)
{
    uint64_t due_ns = upload->sent_ns + upload->params.patience_ms * NS_PER_MS;
    if (due_ns <= blob_uploads_now(upload->uploads))
        blob_upload_send(upload, COMMAND_BLOB_PIECE, 0);
    else
        blob_uploads_tick_by(upload->uploads, due_ns);
}

/* If the BLOB_DROP is lost, storage removes the upload when its time is over. */
static void blob_upload_free(struct blob_upload *upload)
{
    if (upload->content != 0)
        (void)blob_upload_propose(upload, COMMAND_BLOB_DROP, slice_of(NULL, 0), NULL);
    TAILQ_REMOVE(&upload->uploads->line, upload, line);
    upload->uploads->count--;
    buf_fini(&upload->piece);
    free(upload);
}

static bool blob_uploads_may_send(struct blob_uploads *uploads)
{
    if (!window_is_open(&uploads->window))
        return false;
    if (uploads->throttle.due_ns <= blob_uploads_now(uploads))
        return true;
    blob_uploads_tick_by(uploads, uploads->throttle.due_ns);
    return false;
}

static void blob_upload_take_turn(struct blob_upload *upload)
{
    bool has_ended = upload->params.done == NULL, has_begun = upload->content != 0;
    if (!has_ended && has_begun && upload->has_more && blob_uploads_may_send(upload->uploads))
        blob_upload_send_piece(upload);
    else if (upload->flying > 0)
        return;
    else if (has_ended)
        blob_upload_free(upload);
    else if (upload->is_finished)
        blob_upload_send(upload, COMMAND_BLOB_PUT, upload->piece.len);
    else if (has_begun)
        blob_upload_renew(upload);
    else if (upload->has_more || blob_upload_asks_first(upload))
        blob_upload_send(upload, COMMAND_BLOB_BEGIN, 0);
}

struct blob_uploads *blob_uploads_new(struct inflight *inflight, const struct inflight_wire *wire)
{
    struct blob_uploads *uploads = mem_alloc(sizeof(*uploads));
    uploads->inflight = inflight;
    uploads->wire = *wire;
    uploads->due_ns = UINT64_MAX;
    TAILQ_INIT(&uploads->line);
    window_init(&uploads->window, BLOB_UPLOADS_PIECE_BYTES, UPLOADS_WINDOW_MAX, 0);
    buf_init(&uploads->scratch, 2 * COMMAND_PIECE_BYTES);
    return uploads;
}

static unsigned blob_uploads_count_of(const struct blob_uploads *uploads, const struct scope *scope)
{
    const struct blob_upload *upload;
    unsigned count = 0;
    TAILQ_FOREACH (upload, &uploads->line, line)
        count += memcmp(&upload->params.blob.scope, scope, sizeof(*scope)) == 0;
    return count;
}

int blob_upload_begin(struct blob_uploads *uploads, const struct blob_upload_params *params,
                      struct blob_upload **out)
{
    const bool has_few = blob_uploads_count_of(uploads, &params->blob.scope) < BLOB_UPLOADS_FEW;
    *out = NULL;
    if (uploads->count >= BLOB_UPLOADS_MAX + (has_few ? BLOB_UPLOADS_SPARE : 0))
        return E_BUSY;
    struct blob_upload *upload = mem_alloc(sizeof(*upload));
    upload->is_one_of_few = has_few;
    upload->uploads = uploads;
    upload->params = *params;
    buf_init(&upload->piece, BLOB_UPLOADS_PIECE_BYTES);
    TAILQ_INSERT_TAIL(&uploads->line, upload, line);
    uploads->count++;
    blob_uploads_tick_by(uploads, 0);
    *out = upload;
    return 0;
}

bool blob_upload_asks_first(const struct blob_upload *upload)
{
    const struct command *blob = &upload->params.blob;
    bool has_conditions = blob->if_match.len > 0 || blob->if_none_match.len > 0;
    return blob->blob_bytes > BLOB_UPLOADS_PIECE_BYTES || (blob->blob_bytes == 0 && has_conditions);
}

bool blob_upload_is_one_of_few(const struct blob_upload *upload)
{
    return upload->is_one_of_few;
}

void blob_upload_name(struct blob_upload *upload, struct slice key, struct slice content_type)
{
    upload->params.blob.key = key;
    upload->params.blob.content_type = content_type;
}

size_t blob_upload_push(struct blob_upload *upload, struct slice bytes)
{
    size_t room = BLOB_UPLOADS_PIECE_BYTES - upload->piece.len;
    if (bytes.len > room) {
        bytes.len = room;
        upload->has_more = true;
        blob_uploads_tick_by(upload->uploads, 0);
    }
    CHECK(!upload->is_finished && buf_append(&upload->piece, bytes.data, bytes.len) == 0);
    return bytes.len;
}

void blob_upload_finish(struct blob_upload *upload)
{
    CHECK(!upload->has_more);
    upload->is_finished = true;
    blob_uploads_tick_by(upload->uploads, 0);
}

bool blob_upload_is_finished(const struct blob_upload *upload)
{
    return upload->is_finished;
}

void blob_upload_leave(struct blob_upload *upload)
{
    upload->params.done = NULL;
    blob_uploads_tick_by(upload->uploads, 0);
}

void blob_uploads_tick(struct blob_uploads *uploads, uint64_t company_ns)
{
    struct blob_upload *next = TAILQ_FIRST(&uploads->line);
    throttle_note_company(&uploads->throttle, company_ns);
    uploads->due_ns = UINT64_MAX;
    for (unsigned left = uploads->count; left > 0 && next != NULL; left--) {
        struct blob_upload *upload = next;
        next = TAILQ_NEXT(upload, line);
        blob_upload_take_turn(upload);
    }
}

uint64_t blob_uploads_due_ns(const struct blob_uploads *uploads)
{
    return uploads->due_ns;
}
