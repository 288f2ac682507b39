/* window.c - see window.h. */
#include "procs/gateway/writes/window.h"

#include "base/clock.h"

#define WINDOW_JITTER_PART 4 /* long round trips differ by this part without any queue */
#define WINDOW_FORGET_NS (10 * NS_PER_S) /* the quickest answer counts for this long */

void window_init(struct window *window, size_t least, size_t most, uint64_t slow_ns)
{
    *window = (struct window){.least = least,
                              .most = most,
                              .slow_ns = slow_ns,
                              .bytes = least,
                              .quickest_ns = UINT64_MAX};
}

bool window_is_open(const struct window *window)
{
    return window->flying_bytes < window->bytes;
}

void window_on_sent(struct window *window, const struct window_piece *piece)
{
    window->flying_bytes += piece->bytes;
}

void window_on_outcome(struct window *window, const struct window_piece *piece, int error,
                       uint64_t now_ns)
{
    uint64_t taken_ns = now_ns - piece->sent_ns;
    window->flying_bytes -= piece->bytes;
    if (error != 0)
        return;
    if (taken_ns <= window->quickest_ns || now_ns - window->quickest_since_ns > WINDOW_FORGET_NS) {
        window->quickest_ns = taken_ns;
        window->quickest_since_ns = now_ns;
    }
    uint64_t jitter_ns = window->quickest_ns / WINDOW_JITTER_PART;
    if (taken_ns <=
        window->quickest_ns + (jitter_ns > window->slow_ns ? jitter_ns : window->slow_ns)) {
        window->bytes += piece->bytes / 2;
    } else if (piece->sent_ns >= window->narrowed_ns) {
        window->bytes /= 2;
        window->narrowed_ns = now_ns;
    }
    if (window->bytes < window->least)
        window->bytes = window->least;
    if (window->bytes > window->most)
        window->bytes = window->most;
}
