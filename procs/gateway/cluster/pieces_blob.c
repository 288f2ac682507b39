/* pieces_blob.c - collects a blob's bytes into BLOB_PIECEs, between BLOB_BEGIN and BLOB_PUT or
 * BLOB_DROP. */
#include "procs/gateway/cluster/pieces_blob.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/error.h"

struct blob_upload {
    struct upload super;
    struct command blob;
    void (*ready)(void *arg);
    uint64_t content; /* the index of its BLOB_BEGIN; 0: storage has no such upload */
    uint64_t offset;  /* of the piece */
    struct buf piece;
    bool has_more; /* the owner has bytes that did not fit into the piece */
    bool is_finished, is_one_of_few;
};

static const struct upload_source blob_upload_source;

static struct blob_upload *blob_upload_of(struct upload *upload)
{
    CHECK(upload->source == &blob_upload_source);
    return (struct blob_upload *)upload;
}

/* ---- for the sender ---- */

static enum upload_step blob_upload_next(struct upload *super)
{
    const struct blob_upload *upload = blob_upload_of(super);
    if (upload->is_finished)
        return UPLOAD_COMMIT;
    if (upload->content == 0)
        return upload->has_more || blob_upload_asks_first(super) ? UPLOAD_OPEN : UPLOAD_WAIT;
    return upload->has_more ? UPLOAD_PIECE : UPLOAD_WAIT;
}

static int blob_upload_send(struct upload *super, enum upload_step step)
{
    struct blob_upload *upload = blob_upload_of(super);
    const size_t bytes = step == UPLOAD_PIECE || step == UPLOAD_COMMIT ? upload->piece.len : 0;
    struct command command = upload->blob;
    command.operation = step == UPLOAD_OPEN     ? COMMAND_BLOB_BEGIN
                        : step == UPLOAD_COMMIT ? COMMAND_BLOB_PUT
                                                : COMMAND_BLOB_PIECE;
    command.pieces = upload->content;
    command.value = slice_of(upload->piece.data, bytes);
    command.ttl_ms = BLOB_UPLOAD_TTL_TIMES * super->owner.timeout_ms;
    if (step != UPLOAD_OPEN)
        command.blob_bytes = upload->offset + bytes;
    const struct upload_entry entry = {.step = step,
                                       .parts = {upload_encode(super, PROC_STORAGE, &command)},
                                       .part_count = 1,
                                       .piece_bytes = step == UPLOAD_PIECE ? bytes : 0};
    int error = upload_propose(super, &entry);
    if (error != 0 || step != UPLOAD_PIECE)
        return error;
    upload->offset += bytes;
    upload->has_more = false;
    buf_clear(&upload->piece);
    upload->ready(super->owner.arg);
    return 0;
}

static int blob_upload_on_outcome(struct upload *super, enum upload_step step,
                                  const struct inflight_outcome *outcome)
{
    struct blob_upload *upload = blob_upload_of(super);
    if (outcome->error == 0 && step == UPLOAD_COMMIT)
        upload->content = 0;
    if (outcome->error == 0 && step == UPLOAD_OPEN) {
        upload->content = outcome->index;
        if (wait_is_open(&super->wait))
            upload->ready(super->owner.arg);
    }
    return outcome->error;
}

static void blob_upload_release(struct upload *super)
{
    struct blob_upload *upload = blob_upload_of(super);
    const struct command drop = {
        .operation = COMMAND_BLOB_DROP, .scope = upload->blob.scope, .pieces = upload->content};
    if (upload->content != 0)
        upload_propose_drop(super, PROC_STORAGE, &drop);
    buf_fini(&upload->piece);
    free(upload);
}

static const struct upload_source blob_upload_source = {.renews = true,
                                                        .next = blob_upload_next,
                                                        .send = blob_upload_send,
                                                        .on_outcome = blob_upload_on_outcome,
                                                        .release = blob_upload_release};

/* ---- for the owner ---- */

int blob_upload_begin(struct piece_sender *sender, const struct blob_upload_params *params,
                      struct upload **out)
{
    const struct scope *scope = &params->blob.scope;
    unsigned count = 0, scope_count = 0;
    struct upload *other;
    TAILQ_FOREACH (other, &sender->line, line) {
        if (other->source != &blob_upload_source)
            continue;
        count++;
        scope_count += memcmp(&blob_upload_of(other)->blob.scope, scope, sizeof(*scope)) == 0;
    }
    const bool has_few = scope_count < BLOB_UPLOADS_FEW;
    *out = NULL;
    if (count >= BLOB_UPLOADS_MAX + (has_few ? BLOB_UPLOADS_SPARE : 0))
        return E_BUSY;
    struct blob_upload *upload = mem_alloc(sizeof(*upload));
    *upload = (struct blob_upload){
        .super = {.sender = sender, .source = &blob_upload_source, .owner = params->owner},
        .blob = params->blob,
        .ready = params->ready,
        .is_one_of_few = has_few};
    buf_init(&upload->piece, BLOB_UPLOAD_PIECE_BYTES);
    upload_begin(&upload->super);
    *out = &upload->super;
    return 0;
}

bool blob_upload_asks_first(struct upload *upload)
{
    const struct command *blob = &blob_upload_of(upload)->blob;
    bool has_conditions = blob->if_match.len > 0 || blob->if_none_match.len > 0;
    return blob->blob_bytes > BLOB_UPLOAD_PIECE_BYTES || (blob->blob_bytes == 0 && has_conditions);
}

bool blob_upload_is_one_of_few(struct upload *upload)
{
    return blob_upload_of(upload)->is_one_of_few;
}

void blob_upload_name(struct upload *upload, struct slice key, struct slice content_type)
{
    struct command *blob = &blob_upload_of(upload)->blob;
    blob->key = key;
    blob->content_type = content_type;
}

size_t blob_upload_push(struct upload *upload, struct slice bytes)
{
    struct blob_upload *own = blob_upload_of(upload);
    const size_t space = BLOB_UPLOAD_PIECE_BYTES - own->piece.len;
    if (bytes.len > space) {
        bytes.len = space;
        own->has_more = true;
        upload_wake(upload);
    }
    CHECK(!own->is_finished && buf_append(&own->piece, bytes.data, bytes.len) == 0);
    return bytes.len;
}

void blob_upload_finish(struct upload *upload)
{
    struct blob_upload *own = blob_upload_of(upload);
    CHECK(!own->has_more);
    own->is_finished = true;
    upload_wake(upload);
}

bool blob_upload_is_finished(struct upload *upload)
{
    return blob_upload_of(upload)->is_finished;
}
