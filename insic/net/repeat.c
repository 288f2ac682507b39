/* repeat.c - sends the copies of a request that keeps its place in a line. */
#include "insic/net/repeat.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/clock.h"

constexpr uint64_t REPEAT_PAUSE_MS = 1000; /* after a copy that no server has handled */

struct repeats {
    CURL *model;
    const struct http_request *request;
    size_t answer_bytes_max;
    CURLM *multi;
    struct repeat copies[2];
    struct repeats *next;
};

static void repeat_start(struct repeat *repeat, const struct repeats *repeats)
{
    CURL *easy = curl_easy_duphandle(repeats->model);
    CHECK(easy);
    *repeat = (struct repeat){.easy = easy, .rest = buf_slice(repeats->request->body)};
    buf_init(&repeat->body, repeats->answer_bytes_max);
    CHECK(curl_easy_setopt(easy, CURLOPT_READDATA, &repeat->rest) == CURLE_OK);
    CHECK(curl_easy_setopt(easy, CURLOPT_HEADERDATA, &repeat->head) == CURLE_OK);
    CHECK(curl_easy_setopt(easy, CURLOPT_WRITEDATA, &repeat->body) == CURLE_OK);
    CHECK(curl_easy_setopt(easy, CURLOPT_ERRORBUFFER, repeat->error) == CURLE_OK);
    CHECK(curl_easy_setopt(easy, CURLOPT_PRIVATE, repeat) == CURLE_OK);
    CHECK(curl_multi_add_handle(repeats->multi, easy) == CURLM_OK);
}

static void repeat_stop(struct repeat *repeat, CURLM *multi)
{
    if (!repeat->easy)
        return;
    CHECK(curl_multi_remove_handle(multi, repeat->easy) == CURLM_OK);
    curl_easy_cleanup(repeat->easy);
    buf_fini(&repeat->body);
    *repeat = (struct repeat){};
}

static void repeats_free(struct repeats *repeats)
{
    repeat_stop(&repeats->copies[0], repeats->multi);
    repeat_stop(&repeats->copies[1], repeats->multi);
    CHECK(curl_multi_cleanup(repeats->multi) == CURLM_OK);
    free(repeats);
}

void repeats_close(struct repeats **list)
{
    while (*list) {
        struct repeats *repeats = *list;
        *list = repeats->next;
        repeats_free(repeats);
    }
}

static void repeat_take_results(CURLM *multi)
{
    int running, messages;
    CHECK(curl_multi_perform(multi, &running) == CURLM_OK);
    for (const CURLMsg *message; (message = curl_multi_info_read(multi, &messages)) != nullptr;) {
        struct repeat *repeat = nullptr;
        CHECK(curl_easy_getinfo(message->easy_handle, CURLINFO_PRIVATE, &repeat) == CURLE_OK);
        repeat->is_done = true;
        repeat->code = message->data.result;
        if (repeat->code == CURLE_OK)
            CHECK(curl_easy_getinfo(repeat->easy, CURLINFO_RESPONSE_CODE, &repeat->status) ==
                  CURLE_OK);
    }
}

/* Returns the copy that decides, or nullptr if the request must leave. While the next copy is in
 * flight, a 409 to the present one means that it was replaced. A next copy that the server has not
 * handled changes nothing. */
static struct repeat *repeat_run(struct repeats *repeats)
{
    const struct http_request *request = repeats->request;
    CURLM *multi = repeats->multi;
    struct repeat *present = &repeats->copies[0], *next = &repeats->copies[1];
    uint64_t due_ms = request->repeat_ms > 0 ? clock_boot_ms() + request->repeat_ms : UINT64_MAX;
    uint64_t silent_ms = clock_boot_ms();
    repeat_start(present, repeats);
    for (;;) {
        repeat_take_results(multi);
        uint64_t now_ms = clock_boot_ms();
        if (present->status == 409 && next->easy) {
            struct repeat *replaced = present;
            repeat_stop(replaced, multi);
            present = next;
            next = replaced;
        }
        if (present->is_done || now_ms >= request->end_ms)
            return present;
        if (next->is_done && next->status != 0 && next->status != 429 && next->status < 500)
            return next;
        if (next->is_done) {
            repeat_stop(next, multi);
            due_ms = now_ms + REPEAT_PAUSE_MS;
        } else if (!next->easy && now_ms >= due_ms) {
            repeat_start(next, repeats);
            due_ms = now_ms + request->repeat_ms;
        }
        uint64_t wake_ms = next->easy || due_ms > request->end_ms ? request->end_ms : due_ms;
        int wait_ms = (int)(wake_ms - now_ms);
        if (http_must_leave(request, silent_ms, &wait_ms))
            return nullptr;
        CHECK(curl_multi_poll(multi, nullptr, 0, wait_ms, nullptr) == CURLM_OK);
    }
}

bool repeat_perform(CURL *model, const struct http_request *request, size_t answer_bytes_max,
                    struct repeats **left, struct repeat *out)
{
    struct repeats *repeats = mem_alloc(sizeof(*repeats));
    *repeats = (struct repeats){model, request, answer_bytes_max, .multi = curl_multi_init()};
    CHECK(repeats->multi);
    struct repeat *last = repeat_run(repeats);
    if (!last) {
        repeats->next = *left;
        *left = repeats;
        return false;
    }
    CHECK(curl_multi_remove_handle(repeats->multi, last->easy) == CURLM_OK);
    *out = *last;
    last->easy = nullptr;
    repeats_free(repeats);
    return true;
}
