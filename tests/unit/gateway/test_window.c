/* test_window.c - how many bytes are under way on slow disks and narrow links. */
#include <criterion/criterion.h>

#include "base/clock.h"
#include "procs/gateway/cluster/window.h"

#define PIECE_BYTES (64u << 10)
#define PIECES_MOST 64

struct way {
    uint64_t link_ns;    /* for each piece, one after the other */
    uint64_t sync_ns;    /* other writes keep the disk syncing; a piece needs one whole sync */
    uint64_t spacing_ns; /* that the sender leaves between two pieces */
};

static struct window window;
static struct {
    struct window_piece piece;
    uint64_t done_ns;
} flying[PIECES_MOST];
static uint64_t sent, done, now_ns = NS_PER_S, link_free_ns, next_ns, longest_ns;

static void begin(void)
{
    window_init(&window, PIECE_BYTES, (size_t)PIECES_MOST * PIECE_BYTES);
}

TestSuite(window, .init = begin);

static void send_piece(const struct way *way)
{
    link_free_ns = (link_free_ns > now_ns ? link_free_ns : now_ns) + way->link_ns;
    flying[sent % PIECES_MOST].piece =
        (struct window_piece){.bytes = PIECE_BYTES, .sent_ns = now_ns};
    flying[sent % PIECES_MOST].done_ns = (link_free_ns / way->sync_ns + 2) * way->sync_ns;
    window_on_sent(&window, &flying[sent++ % PIECES_MOST].piece);
    next_ns = now_ns + way->spacing_ns;
}

/* Returns MiB a second. */
static uint64_t upload(struct way way, unsigned seconds)
{
    const uint64_t before = done, end_ns = now_ns + seconds * NS_PER_S;
    for (; now_ns < end_ns; now_ns += NS_PER_MS / 10) {
        while (done < sent && flying[done % PIECES_MOST].done_ns <= now_ns) {
            const struct window_piece *piece = &flying[done++ % PIECES_MOST].piece;
            if (now_ns - piece->sent_ns > longest_ns)
                longest_ns = now_ns - piece->sent_ns;
            window_on_outcome(&window, piece, 0, now_ns);
        }
        while (sent - done < PIECES_MOST && window_is_open(&window) && now_ns >= next_ns)
            send_piece(&way);
    }
    return (done - before) * PIECE_BYTES / seconds >> 20;
}

Test(window, does_not_take_slow_syncs_for_a_queue)
{
    for (uint64_t sync_ms = 2; sync_ms <= 20; sync_ms += 3) {
        const struct way way = {NS_PER_MS / 10, sync_ms * NS_PER_MS, 3 * NS_PER_MS};
        upload(way, 11); /* until it has noticed that the disk has become slower */
        cr_assert_geq(upload(way, 30), 19, "syncs of %d ms", (int)sync_ms);
    }
}

Test(window, fills_a_narrow_link_and_keeps_its_queue_short_for_minutes)
{
    const struct way way = {.link_ns = 6 * NS_PER_MS, .sync_ns = NS_PER_MS / 10};
    cr_assert_geq(upload(way, 300), 10);
    cr_assert_leq(longest_ns, 5 * way.link_ns);
}

/* Otherwise other writes would wait for all that the window lets through after a disk stall. */
Test(window, does_not_grow_while_the_sender_holds_back)
{
    upload((struct way){NS_PER_MS / 10, NS_PER_MS / 2, 3 * NS_PER_MS}, 5);
    cr_assert_leq(window.bytes, 3ull * PIECE_BYTES);
}
