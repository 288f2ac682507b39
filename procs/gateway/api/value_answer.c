/* value_answer.c - see value_answer.h. */
#include "procs/gateway/api/value_answer.h"

#include "base/bytes.h"
#include "base/check.h"
#include "base/clock.h"
#include "base/error.h"
#include "procs/gateway/http/value_json.h"
#include "procs/gateway/request/long_answer.h"

#define VALUE_ANSWER_AT_ONCE (1u << 20) /* bytes of a value that need no steps */
#define VALUE_ANSWER_TRIES 4            /* of a value that others set again and again */

struct value_steps {
    unsigned steps; /* of the request: what is here was copied in them, and counts */
    unsigned tries;
    uint64_t version;
    struct value_json json;
    struct buf out;
};

static void value_steps_fini(void *memory)
{
    struct value_steps *steps = memory;
    buf_fini(&steps->out);
}

static int value_answer_begin(struct value_steps *steps, const struct request *request,
                              const struct value_answer *answer)
{
    const struct buf *before = &request->shared->answer;
    steps->steps = request->steps;
    steps->version = answer->version;
    steps->tries++;
    steps->json = (struct value_json){0};
    buf_clear(&steps->out);
    if (buf_reserve(&steps->out, before->len + answer->value.len + VALUE_ANSWER_AFTER_BYTES) ==
        NULL)
        return E_TOO_LARGE;
    return buf_append(&steps->out, before->data, before->len);
}

static struct value_steps *value_steps_of(struct request *request)
{
    if (request->own == NULL) {
        struct value_steps *steps =
            h2o_mem_alloc_shared(&request->http->pool, sizeof(*steps), value_steps_fini);
        *steps = (struct value_steps){0};
        buf_init(&steps->out, request->shared->answer.max);
        request->own = steps;
    }
    return request->own;
}

static int value_answer_copy(struct value_steps *steps, struct slice value)
{
    uint64_t until_ns = clock_boot_ns() + STEP_NS;
    int error = 0;
    while (!steps->json.is_done && error == 0) {
        error = value_json_continue(&steps->json, &steps->out, value);
        if (steps->tries < VALUE_ANSWER_TRIES && clock_boot_ns() >= until_ns)
            break;
    }
    return error;
}

static int value_answer_in_steps(struct request *request, const struct value_answer *answer)
{
    struct value_steps *steps = value_steps_of(request);
    int error = 0;
    if (steps->tries == 0 || steps->json.is_done || steps->steps != request->steps ||
        steps->version != answer->version)
        error = value_answer_begin(steps, request, answer);
    error = error != 0 ? error : value_answer_copy(steps, answer->value);
    if (error != 0)
        return error;
    if (!steps->json.is_done) {
        steps->steps = request->steps + 1;
        request_again(request);
        return 0;
    }
    error = buf_append_text(&steps->out, answer->after);
    if (error == 0)
        request_reply_with(request, &steps->out);
    return error;
}

int value_answer_send(struct request *request, const struct value_answer *answer)
{
    struct buf *out = &request->shared->answer;
    if (answer->value.len > VALUE_ANSWER_AT_ONCE && request->call == NULL)
        return value_answer_in_steps(request, answer);
    /* at once, when nothing is escaped */
    if (request->call == NULL)
        buf_reserve(out, answer->value.len + VALUE_ANSWER_AFTER_BYTES);
    int error = long_answer_add_value(request->long_answer, out, answer->value);
    error = error != 0 ? error : buf_append_text(out, answer->after);
    if (error == 0)
        request_reply(request);
    return error;
}

uint64_t value_answer_split(struct slice detail, struct slice *value)
{
    CHECK(detail.len >= sizeof(uint64_t));
    *value = slice_of((const char *)detail.data + sizeof(uint64_t), detail.len - sizeof(uint64_t));
    return bytes_get_u64(detail.data);
}
