/* window.h - how many bytes of large writes may be under way, so that they do not delay the writes
 * of other clients.
 *
 * The window grows while pieces are applied about as quickly as the quickest one was. It is halved
 * when they take longer. So a slow disk, network or node gets fewer bytes at a time.
 */
#ifndef INSI_GATEWAY_WINDOW_H
#define INSI_GATEWAY_WINDOW_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct window {
    size_t least, most;
    uint64_t slow_ns; /* how much longer than the quickest one a piece may take */
    size_t bytes, flying_bytes;
    uint64_t quickest_ns, quickest_since_ns;
    uint64_t narrowed_ns; /* when it was last halved */
};

struct window_piece {
    size_t bytes;
    uint64_t sent_ns;
};

void window_init(struct window *window, size_t least, size_t most, uint64_t slow_ns);
bool window_is_open(const struct window *window);
void window_on_sent(struct window *window, const struct window_piece *piece);
/* The piece has an outcome. Only one without an error changes the size of the window. */
void window_on_outcome(struct window *window, const struct window_piece *piece, int error,
                       uint64_t now_ns);

#endif
