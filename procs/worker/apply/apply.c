/* apply.c - results, what commands report, and the check of their rows. */
#include "procs/worker/apply/apply.h"

#include <stdlib.h>

#include "base/bytes.h"
#include "base/check.h"
#include "base/error.h"
#include "base/log.h"
#include "base/version.h"
#include "procs/worker/apply/number.h"
#include "shm/map/map_ahead.h"
#include "shm/pages/board.h"

#define APPLY_KEEP_BYTES (64u << 10) /* capacity that a buffer keeps for reuse */
#define APPLY_DEFERRED_FIRST 16

static void apply_clear_buf(struct buf *buf)
{
    if (buf->len == 0) /* true after most commands */
        return;
    buf_clear(buf);
    buf_shrink(buf, APPLY_KEEP_BYTES);
}

/* ---- results ---- */

void worker_result_init(struct worker_result *result)
{
    result->error = 0;
    buf_init(&result->detail, LIMIT_MESSAGE_BYTES);
    buf_init(&result->brief, LIMIT_MESSAGE_BYTES);
}

void worker_result_clear(struct worker_result *result)
{
    result->error = 0;
    apply_clear_buf(&result->brief);
    apply_clear_buf(&result->detail);
}

void worker_result_free(struct worker_result *result)
{
    buf_fini(&result->detail);
    buf_fini(&result->brief);
}

void worker_result_add(struct worker_result *result, struct slice bytes)
{
    CHECK(buf_append(&result->detail, bytes.data, bytes.len) == 0);
}

void worker_result_add_u64(struct worker_result *result, uint64_t number)
{
    uint8_t bytes[sizeof(number)];

    bytes_put_u64(bytes, number);
    worker_result_add(result, slice_of(bytes, sizeof(bytes)));
}

void worker_result_add_text(struct worker_result *result, int64_t number)
{
    char text[NUMBER_TEXT_BYTES];

    worker_result_add(result, number_format(number, text));
}

struct session_result worker_result_shorten(const struct session_result *result, struct slice brief)
{
    return brief.len == 0 ? *result : (struct session_result){result->index, E_BRIEF, brief};
}

/* ---- effects ---- */

void apply_effects_init(struct apply_effects *effects)
{
    *effects = (struct apply_effects){0};
    buf_init(&effects->deferred_details, SESSIONS_RESULTS_BYTES);
}

void apply_effects_clear(struct apply_effects *effects)
{
    effects->deferred_count = 0;
    effects->needs_finish = false;
    effects->kept_bytes = effects->change_bytes = 0;
    effects->exempt_kept_bytes = effects->exempt_deferred_bytes = 0;
    effects->jobs = effects->job_bytes = effects->largest_job_bytes = 0;
    apply_clear_buf(&effects->deferred_details);
}

void apply_effects_free(struct apply_effects *effects)
{
    free(effects->deferred);
    effects->deferred = NULL;
    buf_fini(&effects->deferred_details);
}

int apply_report_change(const struct apply_context *context, struct change *change)
{
    change->index = context->index;
    context->effects->tally.changes++;
    context->effects->change_bytes += change->key.len;
    if (change->value.len <= CHANGE_VALUE_BYTES)
        context->effects->change_bytes += change->value.len;
    return changes_add(context->changes, context->txn, change);
}

void apply_copies(const struct apply_context *context, uint64_t bytes)
{
    struct apply_effects *effects = context->effects;

    effects->tally.has_copied = true;
    effects->copying_bytes += bytes;
    if (context->board != NULL)
        board_write_copying(context->board, context->proc, context->index, effects->copying_bytes);
}

void apply_keeps(const struct apply_context *context, size_t bytes)
{
    context->effects->tally.has_copied = true;
    context->effects->kept_bytes += bytes;
}

void apply_move(const struct apply_context *context, struct buf *to, struct slice *data)
{
    apply_copies(context, data->len);
    apply_keeps(context, data->len);
    map_ahead_value(data->data, data->len);
    CHECK(buf_append(to, data->data, data->len) == 0);
    *data = slice_of(data->len > 0 ? to->data + to->len - data->len : NULL, data->len);
}

int apply_missing(const struct apply_context *context)
{
    return context->level >= KEY_MISSING_LEVEL ? E_KEY_MISSING : E_CONFLICT;
}

/* ---- deferred results ---- */

bool apply_waits(const struct apply_context *context, uint64_t session, uint64_t sequence)
{
    return sessions_wait(context->sessions, session, sequence);
}

static int apply_defer(const struct apply_context *context, uint64_t session, uint64_t sequence,
                       int error, struct slice detail, struct slice brief)
{
    const struct session_result result = {
        .index = context->index, .error = error, .detail = detail};
    const struct session_result kept = worker_result_shorten(&result, brief);
    struct apply_effects *effects = context->effects;

    int failed = sessions_finish(context->sessions, session, sequence, &kept);
    if (failed != 0)
        return failed;
    if (effects->deferred_count == effects->deferred_capacity)
        effects->deferred = mem_grow(effects->deferred, &effects->deferred_capacity,
                                     sizeof(effects->deferred[0]), APPLY_DEFERRED_FIRST);
    effects->deferred[effects->deferred_count++] = (struct apply_deferred){
        session, sequence, context->index, error, effects->deferred_details.len, detail.len};
    CHECK(buf_append(&effects->deferred_details, detail.data, detail.len) == 0);
    return 0;
}

int apply_finish(const struct apply_context *context, uint64_t session, uint64_t sequence,
                 int error, struct slice detail)
{
    return apply_defer(context, session, sequence, error, detail, slice_of(NULL, 0));
}

int apply_finish_with(const struct apply_context *context, uint64_t session, uint64_t sequence,
                      const struct worker_result *result)
{
    return apply_defer(context, session, sequence, result->error, buf_slice(&result->detail),
                       buf_slice(&result->brief));
}

/* ---- rows ---- */

/* Returns the name of the column that the command has violated, or NULL. A refused command may add
 * usage without asking the quota, because it may have served waiters first. */
static const char *apply_find_breach(const struct command_row *row, const struct apply_tally *tally,
                                     bool is_refused)
{
    const bool may_add =
        row->quota == COMMAND_QUOTA_FREE ||
        (row->quota == COMMAND_QUOTA_ASKS && (tally->has_asked_quota || is_refused));

    if (tally->has_added_usage && !may_add)
        return "quota";
    if (tally->watched_writes > 0 && row->watch == COMMAND_WATCH_NO)
        return "watch";
    if (tally->watched_writes != tally->changes && row->watch != COMMAND_WATCH_MUTE)
        return "watch";
    return tally->has_copied && row->copies == COMMAND_COPIES_NO ? "copies" : NULL;
}

int apply_command(const struct apply_context *context, worker_apply_fn *apply, void *arg,
                  struct command *command, struct worker_result *result)
{
    const struct command_row *row = command_row((int)command->operation);
    struct apply_effects *effects = context->effects;

    worker_result_clear(result);
    effects->tally = (struct apply_tally){0};
    int error = apply(arg, context, command, result);
    if (error != 0)
        return error;
    CHECK(result->error >= 0 && result->error <= UINT8_MAX);
    const char *column = apply_find_breach(row, &effects->tally, result->error != 0);
    if (column != NULL && effects->breaches++ == 0)
        LOG_ERROR("command_misdeclared", LOG_STR("command", row->name), LOG_STR("column", column),
                  LOG_U64("index", context->index));
    return 0;
}
