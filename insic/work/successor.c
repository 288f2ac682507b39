/* successor.c - a pipeline of an ack and a pop. */
#include "insic/work/successor.h"

#include <string.h>
#include <sys/param.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/model/token.h"
#include "insic/text/print.h"
#include "insic/text/value.h"

static constexpr uint64_t SUCCESSOR_ALONE_MS = 60000;
static constexpr char SUCCESSOR_HEADER[] = "Idempotency-Key: ";

/* Gives the call a new key. */
static void successor_append_call(struct buf *out, const char *path, struct slice body,
                                  struct successor_key *key)
{
    char name[TOKEN_SECRET_BYTES];
    token_secret_new(name);
    snprintf(key->header, sizeof(key->header), "%s%s", SUCCESSOR_HEADER, name);
    const char *const parts[] = {"{\"call\":\"", path, "\",\"idempotency_key\":\"", name,
                                 "\",\"body\":"};
    for (size_t i = 0; i < sizeof(parts) / sizeof(parts[0]); i++)
        CHECK(buf_append_text(out, parts[i]) == 0);
    CHECK(buf_append(out, body.data, body.len) == 0 && buf_append_byte(out, '}') == 0);
}

static void successor_encode(struct successor *successor, const struct call *ack, struct buf *out)
{
    struct buf pop;
    buf_init(&pop, CLIENT_BODY_BYTES_MAX);
    value_append_json(&pop, successor->pop);
    CHECK(buf_append_text(out, "{\"do\":[") == 0);
    successor_append_call(out, ack->path, buf_slice(ack->text), &successor->ack_key);
    CHECK(buf_append_byte(out, ',') == 0);
    successor_append_call(out, "/queue/pop", buf_slice(&pop), &successor->pop_key);
    CHECK(buf_append_text(out, "]}") == 0);
    buf_fini(&pop);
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

bool successor_pop_with(struct successor *successor, struct client *client, struct call *ack,
                        json_t *pop)
{
    struct buf text;
    buf_init(&text, CLIENT_BODY_BYTES_MAX);
    successor->pop = pop;
    successor->sent_ms = clock_boot_ms();
    successor_encode(successor, ack, &text);
    const struct call call = {.path = "/pipeline",
                              .text = &text,
                              .timeout_ms = MIN(client->options->timeout_ms, SUCCESSOR_TIMEOUT_MS),
                              .is_read = true};
    json_t *answer = successor_call(client, call, nullptr);
    const json_t *results = json_object_get(answer, "results"),
                 *popped = json_array_get(results, 1);
    const json_int_t status = successor_status(popped);
    if (status == 200)
        successor->job = json_incref(json_object_get(popped, "body"));
    if (status > 0 && status < 500)
        successor_give_up(successor);
    if (status == 0 || status == 400) /* a proxy may forbid the path, and 1.3.0 refuses the pop */
        successor->alone_until_ms = clock_boot_ms() + SUCCESSOR_ALONE_MS;
    const bool is_acked = successor_status(json_array_get(results, 0)) == 200;
    ack->header = successor->ack_key.header;
    ack->is_read = true;
    json_decref(answer);
    buf_fini(&text);
    return is_acked;
}

void successor_recover(struct successor *successor, struct client *client)
{
    if (!successor->pop)
        return;
    const struct call call = {.path = "/queue/pop",
                              .body = json_incref(successor->pop),
                              .header = successor->pop_key.header,
                              .is_read = true};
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
