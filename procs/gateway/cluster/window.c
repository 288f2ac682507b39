/* window.c - grows the window while pieces are quick, and halves it when they queue. */
#include "procs/gateway/cluster/window.h"

#include "base/clock.h"

#define WINDOW_JITTER_NS NS_PER_MS
#define WINDOW_PROBE_NS (10 * NS_PER_S)

void window_init(struct window *window, size_t least, size_t most)
{
    *window =
        (struct window){.least = least, .most = most, .bytes = least, .quickest_ns = UINT64_MAX};
}

bool window_is_open(const struct window *window)
{
    return window->flying_bytes < window->bytes;
}

void window_on_sent(struct window *window, const struct window_piece *piece)
{
    window->flying_bytes += piece->bytes;
}

static bool window_is_quick(const struct window *window, uint64_t taken_ns, uint64_t slack_ns)
{
    uint64_t late_ns = taken_ns - window->quickest_ns;
    return late_ns <= slack_ns || late_ns <= window->quickest_ns + WINDOW_JITTER_NS;
}

void window_on_outcome(struct window *window, const struct window_piece *piece, int error,
                       uint64_t now_ns)
{
    const uint64_t taken_ns = now_ns - piece->sent_ns;
    const bool is_used = 2 * window->flying_bytes >= window->bytes;
    window->flying_bytes -= piece->bytes;
    if (error != 0 || piece->sent_ns < window->probed_ns)
        return;
    if (taken_ns < window->quickest_ns)
        window->quickest_ns = taken_ns;
    if (now_ns - window->probed_ns > WINDOW_PROBE_NS) {
        window->bytes = window->least;
        window->quickest_ns = UINT64_MAX;
        window->probed_ns = now_ns;
    } else if (window_is_quick(window, taken_ns, piece->slack_ns)) {
        window->bytes += is_used ? piece->bytes / 2 : 0;
        window->judged_ns = now_ns;
    } else if (piece->sent_ns >= window->judged_ns) {
        window->bytes /= 2;
        window->judged_ns = now_ns;
    }
    if (window->bytes < window->least)
        window->bytes = window->least;
    if (window->bytes > window->most)
        window->bytes = window->most;
}
