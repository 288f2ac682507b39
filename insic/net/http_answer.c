/* http_answer.c - what a response means. */
#include <poll.h>

#include "base/clock.h"
#include "insic/net/http.h"
#include "insic/text/json_tree.h"

#define HTTP_RETRY_TAKES_MS 500 /* with less time, the outcome of a write might remain unknown */

json_t *http_answer_json(const struct http_answer *answer)
{
    json_t *json = json_tree_read(buf_slice(&answer->body), nullptr);
    if (json_is_object(json))
        return json;
    json_decref(json);
    return nullptr;
}

bool http_answer_is_foreign(const struct http_answer *answer)
{
    if (answer->status / 100 == 2) /* it may be large, so its first byte decides */
        return !answer->is_raw && (answer->body.len == 0 || answer->body.data[0] != '{');
    json_t *json = http_answer_json(answer);
    bool has_type = json_string_length(json_object_get(json, "error_type")) > 0;
    json_decref(json);
    return answer->status != 0 && !has_type;
}

bool http_answer_refuses_client(const struct http_answer *answer)
{
    long status = answer->status;
    if (status == 400 || status == 413 || status == 414 || status == 429 || status == 431)
        return false;
    return status == 401 || http_answer_is_foreign(answer);
}

bool http_answer_refuses_token(const struct http_answer *answer)
{
    return answer->status == 401 && !http_answer_is_foreign(answer);
}

bool http_await_retry(const struct http_answer *answer, uint64_t deadline_ms)
{
    if (answer->status != 429 || answer->retry_ms == 0 ||
        clock_boot_ms() + answer->retry_ms + HTTP_RETRY_TAKES_MS > deadline_ms)
        return false;
    (void)poll(NULL, 0, (int)answer->retry_ms);
    return true;
}

void http_answer_fini(struct http_answer *answer)
{
    buf_fini(&answer->body);
}
