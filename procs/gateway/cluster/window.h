/* window.h - how many bytes of large writes may be in flight, so that they do not delay the writes
 * of other clients.
 *
 * The window grows while it is in use and pieces are quick. A quick piece may take twice as long as
 * the quickest one, because it may have to wait for a sync of the log that is in flight. The window
 * is halved when no piece was quick for a whole round trip, because then they queue. So a disk or
 * network with little bandwidth gets few bytes at a time, and one with long delays gets many.
 *
 * Every ten seconds the window restarts at its least size, to measure the quickest time without a
 * queue.
 */
#ifndef INSI_GATEWAY_WINDOW_H
#define INSI_GATEWAY_WINDOW_H

#include <stddef.h>
#include <stdint.h>

struct window {
    size_t least, most;
    size_t bytes, flying_bytes;
    uint64_t quickest_ns; /* shortest latency of a piece sent since probed_ns */
    uint64_t probed_ns;   /* when it last restarted */
    uint64_t judged_ns;   /* when it was last halved, or a piece was quick */
};

struct window_piece {
    size_t bytes;
    uint64_t sent_ns;
    uint64_t slack_ns; /* a piece may exceed the quickest time by this, and still be quick */
};

void window_init(struct window *window, size_t least, size_t most);
bool window_is_open(const struct window *window);
void window_on_sent(struct window *window, const struct window_piece *piece);
/* The piece has an outcome. Only one without an error changes the size of the window. */
void window_on_outcome(struct window *window, const struct window_piece *piece, int error,
                       uint64_t now_ns);

#endif
