/* successor.c - a pipeline of an ack and a pop. */
#include "insic/work/successor.h"

#include <string.h>
#include <sys/param.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "insic/net/failover.h"
#include "insic/text/print.h"
#include "insic/text/value.h"

static constexpr uint64_t SUCCESSOR_ALONE_MS = 60000;
static constexpr unsigned SUCCESSOR_PAUSE_MS = 200;

static void successor_encode(const struct successor *successor, const struct call *ack,
                             struct buf *out)
{
    CHECK(buf_printf(
              out, "{\"do\":[{\"call\":\"%s\",\"idempotency_key\":\"%s\",\"slot\":\"%s\",\"body\":",
              ack->path, successor->ack_write.key, successor->ack_write.slot) == 0);
    CHECK(buf_append(out, ack->text->data, ack->text->len) == 0);
    CHECK(buf_printf(out, "},{\"call\":\"/queue/pop\",\"idempotency_key\":\"%s\",\"body\":",
                     successor->pop_write.key) == 0);
    value_append_json(out, successor->pop);
    CHECK(buf_append_text(out, "}]}") == 0);
}

/* Returns the response to a success, or else nullptr. */
static json_t *successor_call(struct client *client, struct call call, bool *out_is_empty)
{
    char problem[CLIENT_PROBLEM_BYTES];
    json_t *answer = nullptr, *refusal = nullptr;
    memcpy(problem, client->problem, sizeof(problem));
    call.refusal = &refusal;
    (void)client_call(client, &call, &answer);
    if (out_is_empty)
        *out_is_empty = client_refusal_is(refusal, "QUEUE_EMPTY");
    json_decref(refusal);
    memcpy(client->problem, problem, sizeof(problem));
    return answer;
}

/* 0 if the response lacks it. */
static json_int_t successor_status(const json_t *result)
{
    return json_integer_value(json_object_get(result, "status"));
}

/* Repeats the pipeline while the ack gets 503, because only its key shows its outcome. */
static json_t *successor_send(struct client *client, const struct buf *text)
{
    const uint64_t until_ms = clock_boot_ms() + client->options->timeout_ms;
    const struct call call = {.path = "/pipeline",
                              .text = text,
                              .timeout_ms = MIN(client->options->timeout_ms, SUCCESSOR_TIMEOUT_MS),
                              .is_read = true};
    for (;; usleep(SUCCESSOR_PAUSE_MS * 1000)) {
        json_t *answer = successor_call(client, call, nullptr);
        const json_t *acked = json_array_get(json_object_get(answer, "results"), 0);
        if (successor_status(acked) != 503 || clock_boot_ms() >= until_ms)
            return answer;
        json_decref(answer);
    }
}

bool successor_pop_with(struct successor *successor, struct client *client, struct call *ack,
                        json_t *pop)
{
    struct buf text;
    buf_init(&text, CLIENT_BODY_BYTES_MAX);
    successor->pop = pop;
    successor->sent_ms = clock_boot_ms();
    successor->ack_write = failover_new_write(client, true);
    successor->pop_write = failover_new_write(client, false);
    ack->repeats = &successor->ack_write;
    successor_encode(successor, ack, &text);
    json_t *answer = successor_send(client, &text);
    const json_t *results = json_object_get(answer, "results"),
                 *popped = json_array_get(results, 1);
    const json_int_t status = successor_status(popped);
    if (status == 200)
        successor->job = json_incref(json_object_get(popped, "body"));
    if (status > 0 && status < 500 && status != 429) /* that may only refuse a repetition */
        successor_give_up(successor);
    if (status == 0 || status == 400) /* a proxy may forbid the path, and 1.3.0 refuses the pop */
        successor->alone_until_ms = clock_boot_ms() + SUCCESSOR_ALONE_MS;
    const json_int_t ack_status = successor_status(json_array_get(results, 0));
    json_decref(answer);
    buf_fini(&text);
    return ack_status == 200;
}

void successor_recover(struct successor *successor, struct client *client)
{
    if (!successor->pop)
        return;
    const struct call call = {.path = "/queue/pop",
                              .body = json_incref(successor->pop),
                              .repeats = &successor->pop_write,
                              .is_leased = true};
    bool is_empty;
    successor->job = successor_call(client, call, &is_empty);
    if (successor->job || is_empty)
        successor_give_up(successor);
}

void successor_give_back(struct successor *successor, struct client *client, const char *queue)
{
    if (!successor->job)
        return;
    const struct call call = {.path = "/queue/nack",
                              .body = json_pack("{s:s, s:O?, s:b}", "key", queue, "id",
                                                json_object_get(successor->job, "id"), "counts",
                                                false)};
    json_t *answer = successor_call(client, call, nullptr);
    if (!answer)
        print_error("Error", "cannot give the next job back; it returns when its lease ends");
    json_decref(answer);
    json_decref(successor->job);
    successor->job = nullptr;
}

void successor_give_up(struct successor *successor)
{
    json_decref(successor->pop);
    successor->pop = nullptr;
}
