/* pieces.c - schedules uploads from two sources: commands and blobs. Outcomes and the owners' calls
 * only change the state of an upload. The next tick acts on it, and only a tick frees one. */
#include "procs/gateway/cluster/pieces.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/error.h"
#include "base/model/token.h"

enum upload_step { UPLOAD_WAIT, UPLOAD_OPEN, UPLOAD_PIECE, UPLOAD_RENEW, UPLOAD_COMMIT };

struct upload_source { /* has the bytes, and knows the commands */
    uint64_t slack_ns; /* latency slack of its pieces (procs/gateway/cluster/window.h) */
    bool renews;       /* it needs UPLOAD_RENEW when it has sent nothing for its timeout */
    /* Returns the step that it could send now; never UPLOAD_RENEW. */
    enum upload_step (*next)(struct upload *upload);
    /* Sends that with upload_propose. After E_BUSY it is asked again. */
    int (*send)(struct upload *upload, enum upload_step step);
    /* Also called after the end of the upload. Returns the error that ends it, or 0. E_BUSY for
     * UPLOAD_OPEN means to try again. */
    int (*on_outcome)(struct upload *upload, enum upload_step step,
                      const struct inflight_outcome *outcome);
    /* The upload has ended, and nothing is in flight. Drops what the workers still have, and frees
     * the upload. */
    void (*release)(struct upload *upload);
};

struct upload { /* the first member of its source's struct */
    struct piece_sender *sender;
    const struct upload_source *source;
    struct upload_owner owner;
    uint32_t level; /* required cluster level, if the entries do not show it */
    struct share_claim claim;
    /* private to the sender */
    struct wait wait;
    TAILQ_ENTRY(upload) line;
    unsigned flying;   /* entries in flight */
    uint64_t sent_ns;  /* when the last entry was proposed; 0: none yet */
    uint64_t busy_ns;  /* start of its run of E_BUSY; 0: there is none */
    uint64_t retry_ns; /* it sends nothing before this time */
};

struct upload_entry {
    enum upload_step step;
    struct entry_part parts[PROC_WORKER_COUNT];
    unsigned part_count;
    size_t piece_bytes; /* bytes that count for the window and for limits.bulkRate */
    uint64_t extra_ms;  /* time that it may take beyond the timeout */
};

struct upload_flight { /* an entry in flight */
    struct upload *upload;
    enum upload_step step;
    struct window_piece piece; /* no bytes: the window does not count it */
};

static uint64_t piece_sender_now(const struct piece_sender *sender)
{
    return timers_now(sender->timer.timers);
}

/* ---- the beginning and the end of an upload ---- */

/* Its source has something new to send. */
static void upload_wake(struct upload *upload)
{
    timer_set_by(&upload->sender->timer, 0);
}

static void upload_leave(void *arg)
{
    struct upload *upload = arg;
    wait_end(&upload->wait);
    upload_wake(upload);
}

/* Puts an upload in line. Its first five members are set, and the others are zero. */
static void upload_begin(struct upload *upload)
{
    static const struct wait_kind kind = {.cancel = upload_leave};
    wait_begin(&upload->wait, &kind, upload, upload->sender->timer.timers, TIMER_NEVER);
    TAILQ_INSERT_TAIL(&upload->sender->line, upload, line);
    upload->sender->count++;
    upload_wake(upload);
}

struct wait *upload_wait(struct upload *upload)
{
    return &upload->wait;
}

static void upload_end(struct upload *upload, const struct inflight_outcome *outcome)
{
    if (!wait_is_open(&upload->wait))
        return;
    upload_leave(upload);
    upload->owner.done(upload->owner.arg, outcome);
}

static void upload_release(struct upload *upload)
{
    TAILQ_REMOVE(&upload->sender->line, upload, line);
    upload->sender->count--;
    share_give_back(&upload->claim);
    upload->source->release(upload);
}

/* An entry that was tried at tried_ns has met E_BUSY. False: the timeout is over. */
static bool upload_retry(struct upload *upload, uint64_t tried_ns)
{
    const uint64_t now_ns = piece_sender_now(upload->sender);
    if (upload->busy_ns == 0)
        upload->busy_ns = tried_ns;
    upload->retry_ns = now_ns + PIECES_RETRY_MS * NS_PER_MS;
    upload_wake(upload);
    return now_ns - upload->busy_ns < upload->owner.timeout_ms * NS_PER_MS;
}

/* ---- entries ---- */

static void upload_on_outcome(void *arg, const struct inflight_outcome *outcome)
{
    const struct upload_flight flight = *(struct upload_flight *)arg;
    struct upload *upload = flight.upload;
    struct piece_sender *sender = upload->sender;
    struct inflight_outcome shown = *outcome;
    free(arg);
    upload->flying--;
    upload_wake(upload);
    if (flight.piece.bytes > 0)
        window_on_outcome(&sender->window, &flight.piece, outcome->error, piece_sender_now(sender));
    if (outcome->error == 0)
        upload->busy_ns = 0;
    shown.error = upload->source->on_outcome(upload, flight.step, outcome);
    if (shown.error == E_BUSY && flight.step == UPLOAD_OPEN &&
        upload_retry(upload, flight.piece.sent_ns))
        return;
    const bool is_unknown = shown.error == E_OUTCOME_UNKNOWN || shown.error == E_SESSION_EXPIRED;
    if (is_unknown && flight.step != UPLOAD_COMMIT) /* without a commit, nothing is written */
        shown.error = E_NO_LEADER;
    if (shown.error != 0 || flight.step == UPLOAD_COMMIT)
        upload_end(upload, &shown);
}

/* The bytes are valid until the next call. */
static struct entry_part upload_encode(struct upload *upload, enum proc worker,
                                       struct slice wrapper, const struct command *command)
{
    struct buf *scratch = &upload->sender->scratch;
    buf_clear(scratch);
    CHECK(buf_append(scratch, wrapper.data, wrapper.len) == 0);
    CHECK(command_encode(scratch, command) == 0);
    return (struct entry_part){worker, buf_slice(scratch)};
}

/* If flight is NULL, the outcome is dropped. */
static int upload_add(const struct upload *upload, const struct upload_entry *entry,
                      struct upload_flight *flight)
{
    const uint64_t timeout_ns = (upload->owner.timeout_ms + entry->extra_ms) * NS_PER_MS;
    const struct inflight_write write = {.parts = entry->parts,
                                         .part_count = entry->part_count,
                                         .level = upload->level,
                                         .origin = INFLIGHT_NO_ORIGIN,
                                         .deadline_ns =
                                             piece_sender_now(upload->sender) + timeout_ns,
                                         .done = flight != NULL ? upload_on_outcome : NULL,
                                         .arg = flight};
    uint64_t ticket;
    return inflight_add(upload->sender->inflight, &write, &ticket);
}

/* Returns what inflight_add does. */
static int upload_propose(struct upload *upload, const struct upload_entry *entry)
{
    struct piece_sender *sender = upload->sender;
    const uint64_t now_ns = piece_sender_now(sender);
    struct upload_flight *flight = mem_alloc(sizeof(*flight));
    *flight = (struct upload_flight){
        upload, entry->step, {entry->piece_bytes, now_ns, upload->source->slack_ns}};
    int error = upload_add(upload, entry, flight);
    if (error != 0) {
        free(flight);
        return error;
    }
    upload->flying++;
    upload->sent_ns = now_ns;
    if (entry->piece_bytes == 0)
        return 0;
    window_on_sent(&sender->window, &flight->piece);
    sender->next_piece_ns = sender->count_bulk(sender->arg, entry->piece_bytes);
    TAILQ_REMOVE(&sender->line, upload, line);
    TAILQ_INSERT_TAIL(&sender->line, upload, line);
    upload_wake(upload);
    return 0;
}

/* Proposes a command whose outcome nobody needs. */
static void upload_propose_drop(struct upload *upload, enum proc worker, const struct command *drop)
{
    const struct upload_entry entry = {
        .parts = {upload_encode(upload, worker, (struct slice){}, drop)}, .part_count = 1};
    (void)upload_add(upload, &entry, NULL);
}

/* ---- turns ---- */

/* Whether due_ns has passed. If not, it schedules a tick for that time. */
static bool piece_sender_has_reached(struct piece_sender *sender, uint64_t now_ns, uint64_t due_ns)
{
    if (now_ns < due_ns)
        timer_set_by(&sender->timer, due_ns);
    return now_ns >= due_ns;
}

/* Returns the step that the upload may send now. An opening entry does not wait for the pieces of
 * others, so that a refusal comes in time. */
static enum upload_step upload_choose(struct upload *upload, uint64_t now_ns)
{
    struct piece_sender *sender = upload->sender;
    if (!piece_sender_has_reached(sender, now_ns, upload->retry_ns))
        return UPLOAD_WAIT;
    const enum upload_step step = upload->source->next(upload);
    if (step == UPLOAD_PIECE && window_is_open(&sender->window) &&
        piece_sender_has_reached(sender, now_ns, sender->next_piece_ns))
        return step;
    if (upload->flying > 0)
        return UPLOAD_WAIT;
    if (step == UPLOAD_OPEN || step == UPLOAD_COMMIT)
        return step;
    const uint64_t renewal_ns = upload->sent_ns + upload->owner.timeout_ms * NS_PER_MS;
    const bool renews = upload->source->renews && upload->sent_ns != 0;
    return renews && piece_sender_has_reached(sender, now_ns, renewal_ns) ? UPLOAD_RENEW
                                                                          : UPLOAD_WAIT;
}

static void upload_take_turn(struct upload *upload, uint64_t now_ns)
{
    const enum upload_step step = upload_choose(upload, now_ns);
    int error = step == UPLOAD_WAIT ? 0 : upload->source->send(upload, step);
    if (error != 0 && !(error == E_BUSY && upload_retry(upload, now_ns)))
        upload_end(upload, &(struct inflight_outcome){.error = error});
}

/* Each upload gets one turn, so a tick is short. */
static void piece_sender_tick(void *arg)
{
    struct piece_sender *sender = arg;
    const uint64_t now_ns = piece_sender_now(sender);
    struct upload *next = TAILQ_FIRST(&sender->line);
    for (unsigned left = sender->count; left > 0 && next != NULL; left--) {
        struct upload *upload = next;
        next = TAILQ_NEXT(upload, line);
        if (wait_is_open(&upload->wait))
            upload_take_turn(upload, now_ns);
        else if (upload->flying == 0)
            upload_release(upload);
    }
}

void piece_sender_init(struct piece_sender *sender, struct inflight *inflight,
                       struct timers *timers, piece_sender_count_fn *count_bulk, void *arg)
{
    *sender = (struct piece_sender){.inflight = inflight, .count_bulk = count_bulk, .arg = arg};
    timer_init(&sender->timer, timers, piece_sender_tick, sender);
    TAILQ_INIT(&sender->line);
    window_init(&sender->window, PIECES_WINDOW_MIN, PIECES_WINDOW_MAX);
    buf_init(&sender->scratch, 2 * COMMAND_PIECE_BYTES);
}

void piece_sender_fini(struct piece_sender *sender)
{
    while (!TAILQ_EMPTY(&sender->line))
        upload_release(TAILQ_FIRST(&sender->line));
    timer_clear(&sender->timer);
    share_ledger_free(&sender->command_bytes);
    share_ledger_free(&sender->blobs);
    buf_fini(&sender->scratch);
}

/* ---- a large command: PIECE_PUTs, and then PIECE_RUN or PIECE_DROP ---- */

/* A large command is short compared with a blob, and holds its memory until it is applied. So it
 * may delay other writes by this much. */
#define COMMAND_UPLOAD_SLACK_NS (50 * NS_PER_MS)
#define COMMAND_UPLOAD_RUN_BYTES_PER_MS 30000u /* the least speed of a worker that stores it */

struct command_part {
    enum proc worker;
    struct gather_buf command;
    size_t len;    /* command size; 0: it is small, and needs no pieces */
    size_t offset; /* start of the next piece */
};

struct command_upload {
    struct upload super;
    struct command_part parts[PROC_WORKER_COUNT];
    unsigned count;
    size_t len; /* total size of all commands */
    uint64_t id;
    struct command_part *opening; /* its first piece is in flight; NULL: none is */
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
    if (part == NULL)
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
    const struct upload_entry entry = {
        .step = step,
        .parts = {upload_encode(&upload->super, part->worker, (struct slice){}, &put)},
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
        if (part->len > 0) {
            gather_buf_clear(&part->command, 0);
            CHECK(command_encode(&part->command.own, &run) == 0);
        }
        error = gather_buf_settle(&part->command);
        entry.parts[i] = (struct entry_part){part->worker, buf_slice(&part->command.own)};
    }
    if (error == 0)
        error = upload_propose(&upload->super, &entry);
    upload->is_committing = error == 0;
    return error;
}

static int command_upload_send(struct upload *super, enum upload_step step)
{
    struct command_upload *upload = (struct command_upload *)super;
    return step == UPLOAD_COMMIT ? command_upload_commit(upload)
                                 : command_upload_send_piece(upload, step);
}

/* Only the first piece can be refused for lack of space (procs/worker/apply/pieces.h, rule 1). */
static int command_upload_on_outcome(struct upload *super, enum upload_step step,
                                     const struct inflight_outcome *outcome)
{
    struct command_upload *upload = (struct command_upload *)super;
    const int error = outcome->error;
    if (step == UPLOAD_COMMIT) /* pieces are lost if no new one was applied for too long */
        return error == E_PIECES_LOST ? E_NO_LEADER : error;
    if (step == UPLOAD_OPEN) {
        if (error == E_BUSY)
            upload->opening->offset = 0;
        upload->opening = NULL;
    }
    if (error == 0)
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

int command_upload_begin(struct piece_sender *sender, const struct command_upload_params *params,
                         struct upload **out)
{
    size_t len = 0;
    *out = NULL;
    for (unsigned i = 0; i < params->count; i++)
        len += gather_buf_len(params->commands[i].bytes);
    CHECK(params->count <= PROC_WORKER_COUNT && len > 0 && len <= LIMIT_COMMAND_BYTES);
    if (!share_ledger_admits(&sender->command_bytes, share_of(COMMAND_UPLOADS_BYTES), params->scope,
                             len))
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
    upload->super.claim = share_take(&sender->command_bytes, params->scope, len);
    while (upload->id == 0)
        token_random(&upload->id, sizeof(upload->id));
    upload_begin(&upload->super);
    *out = &upload->super;
    return 0;
}

/* ---- a blob: BLOB_BEGIN, BLOB_PIECEs, and then BLOB_PUT or BLOB_DROP ---- */

struct blob_upload {
    struct upload super;
    struct command blob;
    void (*ready)(void *arg);
    uint64_t content; /* the index of its BLOB_BEGIN; 0: storage has no such upload */
    uint64_t offset;  /* the piece's offset in the blob */
    struct buf piece;
    struct slice wrapper; /* empty until it is finished */
    bool has_more;        /* the owner has bytes that did not fit into the piece */
    bool is_finished, is_one_of_few;
};

static const struct upload_source blob_upload_source;

static struct blob_upload *blob_upload_of(struct upload *upload)
{
    CHECK(upload->source == &blob_upload_source);
    return (struct blob_upload *)upload;
}

static enum upload_step blob_upload_next(struct upload *super)
{
    const struct blob_upload *upload = blob_upload_of(super);
    if (upload->is_finished)
        return UPLOAD_COMMIT;
    if (upload->content == 0)
        return upload->has_more || blob_upload_asks_first(super) ? UPLOAD_OPEN : UPLOAD_WAIT;
    return upload->has_more ? UPLOAD_PIECE : UPLOAD_WAIT;
}

static enum command_operation blob_upload_operation(const struct command *blob,
                                                    enum upload_step step)
{
    const bool has_headers = blob->content_disposition.len > 0 || blob->cache_control.len > 0;
    if (step == UPLOAD_OPEN)
        return has_headers ? COMMAND_BLOB_BEGIN_HEADERS : COMMAND_BLOB_BEGIN;
    if (step == UPLOAD_COMMIT)
        return has_headers ? COMMAND_BLOB_PUT_HEADERS : COMMAND_BLOB_PUT;
    return COMMAND_BLOB_PIECE;
}

static int blob_upload_send(struct upload *super, enum upload_step step)
{
    struct blob_upload *upload = blob_upload_of(super);
    const size_t bytes = step == UPLOAD_PIECE || step == UPLOAD_COMMIT ? upload->piece.len : 0;
    struct command command = upload->blob;
    command.operation = blob_upload_operation(&upload->blob, step);
    command.pieces = upload->content;
    command.value = slice_of(upload->piece.data, bytes);
    command.ttl_ms = BLOB_UPLOAD_TTL_TIMES * super->owner.timeout_ms;
    if (step != UPLOAD_OPEN)
        command.blob_bytes = upload->offset + bytes;
    const struct upload_entry entry = {
        .step = step,
        .parts = {upload_encode(super, PROC_STORAGE, upload->wrapper, &command)},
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

int blob_upload_begin(struct piece_sender *sender, const struct blob_upload_params *params,
                      struct upload **out)
{
    const struct scope *scope = &params->blob.scope;
    const struct share share = share_of(BLOB_UPLOADS_MAX);
    *out = NULL;
    if (!share_ledger_admits(&sender->blobs, share, scope, 1))
        return E_BUSY;
    struct blob_upload *upload = mem_alloc(sizeof(*upload));
    *upload = (struct blob_upload){
        .super = {.sender = sender, .source = &blob_upload_source, .owner = params->owner},
        .blob = params->blob,
        .ready = params->ready,
        .is_one_of_few = share_ledger_held(&sender->blobs, scope) < share.little};
    upload->super.claim = share_take(&sender->blobs, scope, 1);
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

void blob_upload_finish(struct upload *upload, struct slice wrapper)
{
    struct blob_upload *own = blob_upload_of(upload);
    CHECK(!own->has_more);
    own->is_finished = true;
    own->wrapper = wrapper;
    upload_wake(upload);
}

bool blob_upload_is_finished(struct upload *upload)
{
    return blob_upload_of(upload)->is_finished;
}
