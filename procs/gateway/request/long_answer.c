/* long_answer.c - copies the large values of an answer, and writes them while it is sent. */
#include "procs/gateway/request/long_answer.h"

#include <stdlib.h>
#include <sys/param.h>

#include "base/check.h"
#include "base/clock.h"
#include "procs/gateway/http/http_request.h"
#include "procs/gateway/http/response_stream.h"
#include "procs/gateway/json/write.h"
#include "procs/gateway/request/request.h"

#define LONG_ANSWER_RESULT_BYTES (128u << 10) /* value bytes per list; more are left out */
#define LONG_ANSWER_PIECE_BYTES (256u << 10)  /* a step ends when it has this much to send */
#define LONG_ANSWER_TRIES 4 /* after that, a value that keeps changing is copied at once */

struct long_value { /* a value that was left out of the body */
    TAILQ_ENTRY(long_value) link;
    size_t offset;           /* its position in the body */
    struct json_pieces json; /* the measured bytes are copied */
    size_t len;
    uint8_t bytes[];
};

struct long_answer {
    TAILQ_HEAD(, long_value) values; /* values that are still to be sent */
    size_t part_offset, value_bytes, extra_bytes;
    /* Used only for a read. */
    uint64_t version;
    unsigned tries;
    unsigned valid_steps; /* request->steps, if what was copied so far counts */
    /* while it is sent */
    struct response_stream response;
    struct steps *steps;
    struct step step;
    http_bytes_t body; /* the body without those values */
    size_t sent;       /* bytes of that body */
    struct buf piece;  /* being written, until the stream asks for the next one */
};

/* ---- building ---- */

static void long_answer_drop_first(struct long_answer *answer)
{
    struct long_value *value = TAILQ_FIRST(&answer->values);
    TAILQ_REMOVE(&answer->values, value, link);
    CHECK(TAILQ_FIRST(&answer->values) != value);
    free(value);
}

static void long_answer_drop_values(struct long_answer *answer)
{
    while (!TAILQ_EMPTY(&answer->values))
        long_answer_drop_first(answer);
    answer->extra_bytes = 0;
}

static void long_answer_on_gone(void *memory)
{
    struct long_answer *answer = memory;
    step_end(answer->steps, &answer->step);
    long_answer_drop_values(answer);
    buf_fini(&answer->piece);
}

static struct long_answer *long_answer_new(struct request *request)
{
    struct long_answer *answer =
        http_alloc_with_fini(request->http, sizeof(*answer), long_answer_on_gone);
    *answer = (struct long_answer){.steps = &request->shared->steps,
                                   .step = {.arg = answer, .scope = &request->who.scope}};
    TAILQ_INIT(&answer->values);
    return answer;
}

void long_answer_begin(struct request *request)
{
    if (request->long_answer == NULL)
        request->long_answer = long_answer_new(request);
    long_answer_drop_values(request->long_answer);
    request->long_answer->value_bytes = 0;
}

void long_answer_begin_part(struct long_answer *answer, size_t offset)
{
    answer->part_offset = offset;
}

static struct long_value *long_answer_add(struct long_answer *answer, size_t len)
{
    struct long_value *copy = mem_resize(NULL, sizeof(*copy) + len);
    *copy = (struct long_value){.len = len};
    TAILQ_INSERT_TAIL(&answer->values, copy, link);
    return copy;
}

/* Copies some more of the value, and measures its JSON unless it is raw. True: that was all. */
static bool long_answer_copy(struct long_value *copy, struct slice value, bool is_raw,
                             uint64_t until_ns)
{
    do {
        const size_t from = copy->json.measured;
        if (is_raw)
            copy->json.measured = MIN(value.len, from + LONG_ANSWER_PIECE_BYTES);
        else
            json_measure_piece(&copy->json, value);
        memcpy(copy->bytes + from, (const uint8_t *)value.data + from, copy->json.measured - from);
    } while (copy->json.measured < value.len && clock_boot_ns() < until_ns);
    return copy->json.measured == value.len;
}

/* Gives a complete copy its place in the body. */
static void long_answer_place(struct long_answer *answer, struct long_value *copy, struct buf *part,
                              const char *name)
{
    json_put_name(part, name);
    copy->offset = answer->part_offset + part->len;
    answer->extra_bytes += json_measured_len(&copy->json);
}

void long_answer_put_value(struct long_answer *answer, struct buf *part, const char *name,
                           struct slice value)
{
    if (answer != NULL)
        answer->value_bytes += value.len;
    if (answer == NULL || answer->value_bytes <= LONG_ANSWER_RESULT_BYTES || value.len == 0) {
        json_put_value(part, name, value);
        return;
    }
    struct long_value *copy = long_answer_add(answer, value.len);
    long_answer_copy(copy, value, false, UINT64_MAX);
    long_answer_place(answer, copy, part, name);
}

/* Returns the complete copy, or NULL if the request needs another step. */
static struct long_value *long_answer_read_in_steps(struct request *request, struct slice value,
                                                    bool is_raw, uint64_t version)
{
    if (request->long_answer == NULL)
        request->long_answer = long_answer_new(request);
    struct long_answer *answer = request->long_answer;
    struct long_value *copy = TAILQ_FIRST(&answer->values);
    if (copy == NULL || copy->json.measured == copy->len || copy->len != value.len ||
        answer->version != version || answer->valid_steps != request->steps) {
        long_answer_drop_values(answer);
        copy = long_answer_add(answer, value.len);
        answer->version = version;
        answer->tries++;
    }
    const bool may_pause = value.len > LONG_ANSWER_READ_BYTES && answer->tries < LONG_ANSWER_TRIES;
    if (long_answer_copy(copy, value, is_raw, may_pause ? clock_boot_ns() + STEP_NS : UINT64_MAX))
        return copy;
    answer->valid_steps = request->steps + 1;
    request_again(request);
    return NULL;
}

bool long_answer_put_read(struct request *request, struct buf *out, const char *name,
                          struct slice value, uint64_t version)
{
    if (request->call != NULL) {
        long_answer_put_value(request->long_answer, out, name, value);
        return true;
    }
    if (value.len <= LONG_ANSWER_READ_BYTES) {
        long_answer_drop_values(request->long_answer); /* an earlier step saw a large value */
        json_put_value(out, name, value);
        return true;
    }
    struct long_value *copy = long_answer_read_in_steps(request, value, false, version);
    if (copy != NULL)
        long_answer_place(request->long_answer, copy, out, name);
    return copy != NULL;
}

char *long_answer_copy_raw(struct request *request, struct slice value, uint64_t version)
{
    struct long_value *copy = long_answer_read_in_steps(request, value, true, version);
    return copy != NULL ? (char *)copy->bytes : NULL;
}

/* ---- sending ---- */

/* Appends the body up to the next value, and some of that value. True: the end. */
static bool long_answer_continue(struct long_answer *answer, struct buf *out)
{
    struct long_value *value = TAILQ_FIRST(&answer->values);
    size_t end = value != NULL ? value->offset : answer->body.len;
    buf_append(out, answer->body.base + answer->sent, end - answer->sent);
    answer->sent = end;
    if (value == NULL)
        return true;
    json_write_piece(&value->json, out, slice_of(value->bytes, value->len));
    if (value->json.written == value->len)
        long_answer_drop_first(answer);
    return false;
}

/* Text without escapes leaves straight from its copy. False: the next bytes have to be written. */
static bool long_answer_send_plain(struct long_answer *answer)
{
    struct long_value *value = TAILQ_FIRST(&answer->values);
    if (value == NULL)
        return false;
    const struct slice plain = json_borrow_piece(&value->json, slice_of(value->bytes, value->len),
                                                 LONG_ANSWER_PIECE_BYTES);
    if (plain.len > 0)
        response_stream_send(&answer->response, plain, false);
    return plain.len > 0;
}

static void long_answer_on_step(void *arg)
{
    struct long_answer *answer = arg;
    if (long_answer_send_plain(answer))
        return;
    uint64_t until_ns = clock_boot_ns() + STEP_NS;
    bool is_last;
    buf_clear(&answer->piece);
    do {
        is_last = long_answer_continue(answer, &answer->piece);
    } while (!is_last && answer->piece.len < LONG_ANSWER_PIECE_BYTES && clock_boot_ns() < until_ns);
    CHECK(answer->piece.error == 0);
    response_stream_send(&answer->response, buf_slice(&answer->piece), is_last);
}

/* If too many steps wait already, the piece is made at once. */
static void long_answer_on_more(void *arg)
{
    struct long_answer *answer = arg;
    if (step_begin(answer->steps, &answer->step) != 0)
        long_answer_on_step(answer);
}

size_t long_answer_bytes(const struct long_answer *answer, const struct reply *reply)
{
    return reply->body.len + (reply->status == 200 ? answer->extra_bytes : 0);
}

size_t long_answer_copied_bytes(const struct long_answer *answer)
{
    const struct long_value *value;
    size_t bytes = 0;
    if (answer == NULL)
        return 0;
    TAILQ_FOREACH (value, &answer->values, link)
        bytes += value->len;
    return bytes;
}

void long_answer_append(struct long_answer *answer, const struct reply *reply, struct buf *out)
{
    if (answer == NULL || reply->status != 200) {
        buf_append(out, reply->body.base, reply->body.len);
        return;
    }
    answer->body = reply->body;
    while (!long_answer_continue(answer, out))
        continue;
}

void long_answer_send(struct long_answer *answer, struct reply *reply, http_request_t *http)
{
    const size_t bytes = long_answer_bytes(answer, reply);
    reply_describe(reply, http);
    http->res.content_length = bytes;
    response_stream_begin(&answer->response, http, long_answer_on_more, answer);
    if (http_is_head(http)) {
        response_stream_send(&answer->response, slice_of(NULL, 0), true);
        return;
    }
    answer->step.run = long_answer_on_step;
    answer->body = reply->body;
    buf_init(&answer->piece, bytes);
    long_answer_on_step(answer);
}
