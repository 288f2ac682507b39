/* pipeline.c - calls of /pipeline. */
#include "insic/net/pipeline.h"

#include <limits.h>
#include <poll.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/error.h"
#include "insic/text/print.h"

#define PIPELINE_PAUSE_MS 200 /* the pause after a refusal that names no time */

struct pipeline {
    const json_t *calls;
    const char *const *expected;
    json_t *results;
    size_t left; /* calls without a result */
    /* The first refusal of the last round that cannot pass later, or else the first one. */
    json_t *refused;
    const json_t *refused_call;
};

static json_int_t pipeline_number(const json_t *result, const char *member)
{
    return json_integer_value(json_object_get(result, member));
}

static bool pipeline_may_pass(const json_t *result)
{
    return pipeline_number(result, "status") == 429 || pipeline_number(result, "status") == 503;
}

static int pipeline_take(struct pipeline *pipeline, size_t place, json_t *result)
{
    if (!json_is_object(result))
        return client_refuse_answer();
    bool is_final = pipeline_number(result, "status") == 200;
    for (const char *const *type = pipeline->expected; *type && !is_final; type++)
        is_final = client_refusal_is(json_object_get(result, "body"), *type);
    if (is_final) {
        CHECK(json_array_set(pipeline->results, place, result) == 0);
        pipeline->left--;
    } else if (!pipeline->refused ||
               (pipeline_may_pass(pipeline->refused) && !pipeline_may_pass(result))) {
        json_decref(pipeline->refused);
        pipeline->refused = json_incref(result);
        pipeline->refused_call = json_array_get(pipeline->calls, place);
    }
    return 0;
}

/* Sends the calls that have no result yet. */
static int pipeline_round(struct client *client, struct pipeline *pipeline)
{
    const size_t count = json_array_size(pipeline->calls);
    json_t *open = json_array(), *answer = NULL;
    for (size_t i = 0; i < count; i++)
        if (json_is_null(json_array_get(pipeline->results, i)))
            CHECK(json_array_append(open, json_array_get(pipeline->calls, i)) == 0);
    const struct call call = {
        .path = "/pipeline", .body = json_pack("{s:o}", "do", open), .is_read = true};
    int error = client_call(client, &call, &answer);
    const json_t *results = json_object_get(answer, "results");
    if (error == 0 && json_array_size(results) != pipeline->left)
        error = client_refuse_answer();
    for (size_t i = 0, taken = 0; error == 0 && i < count; i++)
        if (json_is_null(json_array_get(pipeline->results, i)))
            error = pipeline_take(pipeline, i, json_array_get(results, taken++));
    json_decref(answer);
    return error;
}

/* Waits until refused calls may be sent again. Otherwise reports the refusal, and returns E_IO. */
static int pipeline_await_retry(const struct pipeline *pipeline, uint64_t deadline_ms)
{
    const json_t *refused = pipeline->refused,
                 *body = json_object_get(pipeline->refused_call, "body");
    json_int_t retry_s = pipeline_number(refused, "retry_after");
    int pause_ms =
        retry_s > 0 && retry_s < INT_MAX / 1000 ? (int)retry_s * 1000 : PIPELINE_PAUSE_MS;
    if (pipeline_may_pass(refused) && clock_boot_ms() + (uint64_t)pause_ms < deadline_ms) {
        (void)poll(NULL, 0, pause_ms);
        return 0;
    }
    const char *key = json_string_value(json_object_get(body, "key"));
    const char *why =
        json_string_value(json_object_get(json_object_get(refused, "body"), "message"));
    if (key)
        print_error("Error", "key '%s': %s", key, why ? why : "refused");
    else
        print_error("Error", "%s", why ? why : "refused");
    return E_IO;
}

int pipeline_send(struct client *client, const json_t *calls, json_t **out)
{
    static const char *const expected[] = {"CONFLICT", NULL};
    return pipeline_send_expecting(client, calls, expected, out);
}

int pipeline_send_expecting(struct client *client, const json_t *calls, const char *const *expected,
                            json_t **out)
{
    struct pipeline pipeline = {.calls = calls,
                                .expected = expected,
                                .results = json_array(),
                                .left = json_array_size(calls)};
    uint64_t progress_ms = clock_boot_ms();
    int error = 0;
    for (size_t i = 0; i < pipeline.left; i++)
        CHECK(json_array_append_new(pipeline.results, json_null()) == 0);
    while (error == 0 && pipeline.left > 0) {
        const size_t left = pipeline.left;
        error = pipeline_round(client, &pipeline);
        if (pipeline.left < left)
            progress_ms = clock_boot_ms();
        if (error == 0 && pipeline.refused)
            error = pipeline_await_retry(&pipeline, progress_ms + client->options->timeout_ms);
        json_decref(pipeline.refused);
        pipeline.refused = NULL;
    }
    *out = pipeline.results;
    return error;
}

int pipeline_write(struct client *client, const json_t *calls, uint64_t *written,
                   uint64_t *conflicts)
{
    json_t *results;
    int error = pipeline_send(client, calls, &results);
    for (size_t i = 0; i < json_array_size(results); i++) {
        const json_int_t status = pipeline_number(json_array_get(results, i), "status");
        *written += status == 200;
        *conflicts += status == 409;
    }
    json_decref(results);
    return error;
}
