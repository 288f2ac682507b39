/* Links under random traffic: messages of all sizes both ways, ends that take turns when they like,
 * connections that break, and processes that start again at any point. Whatever arrives is the
 * beginning of what was sent in that conversation, byte for byte; in the end, all of it. */
#include <poll.h>
#include <stdlib.h>
#include <string.h>

#include "base/rng.h"
#include "ipc/link_private.h"
#include "ipc/raft_worker.h"
#include "link_ends.h"
#include "tests/unit/lib/rounds.h"

#define SEEDS rounds(2, 4)
#define STEPS 1000
#define HEAD_BYTES (2 * sizeof(uint64_t)) /* conversation and number */
#define SIZE_MAX_BYTES (6u << 20)
#define QUEUE_BYTES (24u << 20)

struct side {
    struct link *link;
    enum proc self;
    uint64_t sent, received; /* in this conversation */
    unsigned ups;
};

static struct side sides[2]; /* raft listens, storage dials */
static struct rng rng;
static uint64_t seed;
static uint8_t *pattern; /* a message has its bytes from where its number says */

TestSuite(link_random, .init = ends_init, .fini = ends_fini, .timeout = 300);

static const uint8_t *pattern_of(uint64_t number)
{
    return pattern + number % 251;
}

static void on_up(void *arg, const struct link_peer *)
{
    struct side *side = arg;
    side->sent = side->received = 0;
    side->ups++;
}

static void on_command(struct side *side, struct slice command)
{
    uint64_t head[2];
    const uint8_t *bytes = command.data;
    cr_assert_geq(command.len, HEAD_BYTES);
    memcpy(head, bytes, HEAD_BYTES);
    cr_assert_eq(head[0], side->link->bell.number, "seed %lu: another conversation", seed);
    cr_assert_eq(head[1], ++side->received, "seed %lu: %lu is missing", seed, side->received);
    cr_assert_eq(memcmp(bytes + HEAD_BYTES, pattern_of(head[1]), command.len - HEAD_BYTES), 0,
                 "seed %lu: bytes of %lu", seed, head[1]);
}

static void on_message(void *arg, enum msg type, struct unpack *body)
{
    struct msg_apply apply;
    struct msg_worker_propose propose;
    if (type == MSG_APPLY && msg_apply_decode(&apply, body) == 0)
        on_command(arg, apply.command);
    else if (type == MSG_WORKER_PROPOSE && msg_worker_propose_decode(&propose, body) == 0)
        on_command(arg, propose.command);
}

static void side_open(struct side *side)
{
    const struct link_options options = {.run_dir = ends_dir,
                                         .node = NODE,
                                         .self = side->self,
                                         .peer = side->self == PROC_RAFT ? PROC_STORAGE : PROC_RAFT,
                                         .start_id = rng_next(&rng),
                                         .handlers = {.on_up = on_up, .on_message = on_message},
                                         .arg = side};
    cr_assert_eq(link_open(&side->link, &options), 0);
}

static size_t random_size(void)
{
    static const size_t most[] = {50, 50, 3000, 70000, 500000, SIZE_MAX_BYTES};
    return HEAD_BYTES + rng_below(&rng, most[rng_below(&rng, rng_below(&rng, 20) == 0 ? 6 : 5)]);
}

static void side_send(struct side *side)
{
    static uint8_t bytes[HEAD_BYTES + SIZE_MAX_BYTES];
    const uint64_t head[2] = {side->link->bell.number, side->sent + 1};
    struct slice command = slice_of(bytes, random_size());
    if (!link_is_up(side->link) || link_queued_bytes(side->link) > QUEUE_BYTES)
        return;
    memcpy(bytes, head, HEAD_BYTES);
    memcpy(bytes + HEAD_BYTES, pattern_of(head[1]), command.len - HEAD_BYTES);
    const struct msg_apply apply = {.index = 1, .term = 1, .command = command};
    const struct msg_worker_propose propose = {.command = command};
    cr_assert_eq(side->self == PROC_RAFT ? msg_apply_send(side->link, &apply)
                                         : msg_worker_propose_send(side->link, &propose),
                 0);
    side->sent++;
}

static void side_turn(struct side *side, int timeout_ms)
{
    struct pollfd ready = {.fd = link_fd(side->link), .events = POLLIN};
    if (poll(&ready, 1, timeout_ms) > 0)
        link_drain(side->link);
    link_flush(side->link);
}

static void side_step(struct side *side)
{
    uint64_t what = rng_below(&rng, 1000);
    if (what < 4) {
        link_close(&side->link);
        side_open(side);
    } else if (what < 8 && link_is_up(side->link)) {
        link_bell_hang_up(&side->link->bell);
    } else if (what < 400) {
        for (uint64_t left = rng_below(&rng, 20); left > 0; left--)
            side_send(side);
    } else {
        side_turn(side, link_is_up(side->link) ? 0 : 1);
    }
}

static bool all_has_arrived(void)
{
    return link_is_up(sides[0].link) && link_is_up(sides[1].link) &&
           sides[0].link->bell.number == sides[1].link->bell.number &&
           sides[0].received == sides[1].sent && sides[1].received == sides[0].sent &&
           sides[0].sent > 0 && sides[1].sent > 0;
}

static void run_seed(void)
{
    rng_init(&rng, seed);
    for (unsigned i = 0; i < 2; i++) {
        sides[i] = (struct side){.self = i == 0 ? PROC_RAFT : PROC_STORAGE};
        side_open(&sides[i]);
    }
    for (unsigned step = 0; step < STEPS; step += link_is_up(sides[0].link))
        side_step(&sides[rng_below(&rng, 2)]);
    uint64_t end_ms = clock_boot_ms() + 15000;
    while (!all_has_arrived()) {
        cr_assert_lt(clock_boot_ms(), end_ms, "seed %lu: %lu of %lu, %lu of %lu", seed,
                     sides[0].received, sides[1].sent, sides[1].received, sides[0].sent);
        for (unsigned i = 0; i < 2; i++) {
            if (sides[i].sent == 0)
                side_send(&sides[i]);
            side_turn(&sides[i], 1);
        }
    }
    cr_assert(link_is_idle(sides[0].link) && link_is_idle(sides[1].link));
}

Test(link_random, what_arrives_is_a_beginning_of_what_was_sent)
{
    unsigned ups = 0;
    pattern = malloc(SIZE_MAX_BYTES + 251);
    rng_init(&rng, 99);
    for (size_t i = 0; i < SIZE_MAX_BYTES + 251; i++)
        pattern[i] = (uint8_t)rng_next(&rng);
    /* The number of breaks also depends on how fast the two ends reconnect. */
    for (seed = 1; seed <= SEEDS || ups <= 10 * SEEDS; seed++) {
        cr_assert(seed <= 3ull * SEEDS, "there were few breaks");
        run_seed();
        for (unsigned i = 0; i < 2; i++) {
            ups += sides[i].ups;
            link_close(&sides[i].link);
        }
    }
    cr_assert_eq(ends_logged("message_malformed"), 0);
    cr_assert_eq(ends_logged("link_failed"), 0);
    free(pattern);
}
