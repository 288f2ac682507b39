/* long_answer.c - see long_answer.h. */
#include "procs/gateway/request/long_answer.h"

#include "base/check.h"
#include "base/clock.h"
#include "procs/gateway/http/value_json.h"

#define LONG_ANSWER_FROM_BYTES (128u << 10)  /* of values that are appended at once */
#define LONG_ANSWER_PIECE_BYTES (256u << 10) /* a step ends when it has this much to send */

struct long_value { /* that was left out */
    STAILQ_ENTRY(long_value) line;
    size_t offset; /* of its place in the body */
    struct value_json json;
    size_t len;
    uint8_t bytes[];
};

struct long_answer {
    h2o_generator_t super;
    h2o_req_t *http;
    struct steps *steps;
    struct step step;
    STAILQ_HEAD(, long_value) values; /* that are still to be sent */
    size_t part_offset, value_bytes, extra_bytes;
    h2o_iovec_t body; /* without those values */
    size_t sent;      /* bytes of that body */
    struct buf piece; /* h2o uses it until it asks for the next one */
};

/* ---- building -------------------------------------------------------------------------------- */

static void long_answer_on_gone(void *memory)
{
    struct long_answer *answer = memory;
    step_end(answer->steps, &answer->step);
    buf_fini(&answer->piece);
}

struct long_answer *long_answer_new(h2o_req_t *http, struct steps *steps)
{
    struct long_answer *answer =
        h2o_mem_alloc_shared(&http->pool, sizeof(*answer), long_answer_on_gone);
    *answer = (struct long_answer){.http = http, .steps = steps};
    STAILQ_INIT(&answer->values);
    return answer;
}

void long_answer_begin_part(struct long_answer *answer, size_t offset)
{
    answer->part_offset = offset;
}

int long_answer_add_value(struct long_answer *answer, struct buf *part, struct slice value)
{
    if (answer != NULL)
        answer->value_bytes += value.len;
    if (answer == NULL || answer->value_bytes <= LONG_ANSWER_FROM_BYTES || value.len == 0)
        return value_json_append(part, value);
    struct long_value *kept = h2o_mem_alloc_pool(&answer->http->pool, sizeof(*kept) + value.len);
    kept->offset = answer->part_offset + part->len;
    kept->len = value.len;
    memcpy(kept->bytes, value.data, value.len);
    answer->extra_bytes += value_json_measure(&kept->json, value);
    STAILQ_INSERT_TAIL(&answer->values, kept, line);
    return 0;
}

size_t long_answer_extra_bytes(const struct long_answer *answer)
{
    return answer != NULL ? answer->extra_bytes : 0;
}

/* ---- sending --------------------------------------------------------------------------------- */

/* Adds the body up to the next value to the piece, and some of that value. True: that was all. */
static bool long_answer_continue(struct long_answer *answer)
{
    struct long_value *value = STAILQ_FIRST(&answer->values);
    size_t end = value != NULL ? value->offset : answer->body.len;
    CHECK(buf_append(&answer->piece, answer->body.base + answer->sent, end - answer->sent) == 0);
    answer->sent = end;
    if (value == NULL)
        return true;
    CHECK(value_json_continue(&value->json, &answer->piece, slice_of(value->bytes, value->len)) ==
          0);
    if (value->json.is_done)
        STAILQ_REMOVE_HEAD(&answer->values, line);
    return false;
}

static void long_answer_on_step(void *arg)
{
    struct long_answer *answer = arg;
    uint64_t until_ns = clock_boot_ns() + STEP_NS;
    bool is_last;
    buf_clear(&answer->piece);
    do {
        is_last = long_answer_continue(answer);
    } while (!is_last && answer->piece.len < LONG_ANSWER_PIECE_BYTES && clock_boot_ns() < until_ns);
    h2o_iovec_t piece = h2o_iovec_init(answer->piece.data, answer->piece.len);
    h2o_send(answer->http, &piece, 1, is_last ? H2O_SEND_STATE_FINAL : H2O_SEND_STATE_IN_PROGRESS);
}

/* h2o asks again within the same turn while the client keeps up, so the piece waits in line. If
 * the line is full, it is made at once. */
static void long_answer_proceed(h2o_generator_t *super, h2o_req_t *http)
{
    struct long_answer *answer = (struct long_answer *)super;
    (void)http;
    if (step_begin(answer->steps, &answer->step) != 0)
        long_answer_on_step(answer);
}

static void long_answer_stop(h2o_generator_t *super, h2o_req_t *http)
{
    struct long_answer *answer = (struct long_answer *)super;
    (void)http;
    step_end(answer->steps, &answer->step);
}

void long_answer_send(struct long_answer *answer, struct reply *reply, h2o_req_t *http)
{
    if (answer == NULL || STAILQ_EMPTY(&answer->values)) {
        reply_send(reply, http);
        return;
    }
    answer->super = (h2o_generator_t){.proceed = long_answer_proceed, .stop = long_answer_stop};
    answer->step = (struct step){.run = long_answer_on_step, .arg = answer};
    answer->body = reply->body;
    reply_describe(reply, http);
    http->res.content_length += answer->extra_bytes;
    buf_init(&answer->piece, http->res.content_length);
    h2o_start_response(http, &answer->super);
    long_answer_on_step(answer);
}
