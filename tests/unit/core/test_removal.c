/* test_removal.c - an operator's removal in drawn situations: right after an election, and with
 * peers that have died a moment ago, that answer late, or whose disks hang. It begins if and only
 * if a majority of the remaining voters can store it. */
#include <criterion/criterion.h>

#include "base/rng.h"
#include "tests/unit/core/node.h"
#include "tests/unit/lib/rounds.h"

#define VOTERS_MAX 7
#define BEATS_PER_TIMEOUT (NODE_TIMEOUT_NS / NODE_HEARTBEAT_NS)

struct peer {
    bool is_dead, hangs;
    uint64_t stored;
    unsigned stalled_beats;         /* it answers after so many more heartbeats */
    struct raft_message on_its_way; /* its answer to the last heartbeat; from 0: none */
};

struct world {
    struct rng rng;
    struct node node;
    unsigned voters;
    struct peer peers[VOTERS_MAX + 1]; /* by id; the leader has the id 1 */
};

/* Each answer takes until the next heartbeat, so one may arrive after its sender's death. */
static void beat(struct world *world)
{
    struct node *node = &world->node;
    for (uint64_t id = 2; id <= world->voters; id++) {
        struct peer *peer = &world->peers[id];
        if (peer->on_its_way.from != 0)
            cr_assert_eq(node_receive(node, &peer->on_its_way), 0);
        peer->on_its_way.from = 0;
    }
    node_wait(node, NODE_HEARTBEAT_NS);
    for (uint32_t i = 0; i < node->update.message_count; i++) {
        const struct raft_message *sent = &node->update.messages[i];
        struct peer *peer = &world->peers[sent->to];
        if (sent->kind != RAFT_MESSAGE_APPEND || peer->is_dead)
            continue;
        if (peer->stalled_beats > 0) {
            peer->stalled_beats--;
            continue;
        }
        peer->stored = peer->hangs ? peer->stored : raft_last_index(node->raft);
        peer->on_its_way = node_message(RAFT_MESSAGE_APPEND_REPLY, sent->to, sent->term);
        peer->on_its_way.append_reply.ok = true;
        peer->on_its_way.append_reply.match = peer->stored;
        peer->on_its_way.append_reply.round = sent->append.round;
        peer->on_its_way.append_reply.sent_ns = sent->append.sent_ns;
    }
}

/* Kills up to a minority, so that the leader stays. */
static void draw_deaths(struct world *world)
{
    for (uint64_t left = rng_below(&world->rng, (world->voters + 1) / 2); left > 0; left--) {
        for (uint64_t beats = rng_below(&world->rng, BEATS_PER_TIMEOUT); beats > 0; beats--)
            beat(world);
        world->peers[rng_between(&world->rng, 2, world->voters)].is_dead = true;
    }
    for (uint64_t beats = rng_below(&world->rng, 3); beats > 0; beats--)
        beat(world);
}

static unsigned count_remaining(const struct world *world, uint64_t removed, bool may_hang)
{
    unsigned count = 0;
    for (uint64_t id = 1; id <= world->voters; id++)
        count +=
            id != removed && !world->peers[id].is_dead && (may_hang || !world->peers[id].hangs);
    return count;
}

/* Asks again after each heartbeat, as admin_changes.c does. */
static enum raft_refusal remove_voter(struct world *world, uint64_t id)
{
    struct node *node = &world->node;
    node->now_ns++;
    const uint64_t asked_ns = node->now_ns;
    for (unsigned beats = 0; beats < 2 * BEATS_PER_TIMEOUT; beats++) {
        const struct raft_event event = {.kind = RAFT_EVENT_CHANGE,
                                         .now_ns = node->now_ns,
                                         .change = {RAFT_CHANGE_REMOVE, id, asked_ns}};
        cr_assert_eq(raft_step(node->raft, &event, &node->update), 0);
        if (node->update.refusal != RAFT_REFUSED_UNCONFIRMED)
            break;
        if (node->update.write != 0)
            node_persist(node);
        beat(world);
        node->update.refusal = RAFT_REFUSED_UNCONFIRMED;
    }
    return node->update.refusal;
}

Test(removal, begins_exactly_if_a_majority_of_the_remaining_voters_stores)
{
    unsigned refused = 0;
    for (unsigned seed = 1; seed <= rounds(2000, 100000); seed++) {
        struct world world = {0};
        rng_init(&world.rng, seed);
        world.voters = (unsigned)rng_between(&world.rng, 2, VOTERS_MAX);
        node_new(&world.node, world.voters);
        node_start(&world.node);
        node_lead(&world.node);
        beat(&world);
        draw_deaths(&world);
        for (uint64_t left = rng_below(&world.rng, 3); left > 0; left--)
            world.peers[rng_between(&world.rng, 2, world.voters)].hangs = true;
        world.peers[rng_between(&world.rng, 2, world.voters)].stalled_beats =
            (unsigned)rng_below(&world.rng, BEATS_PER_TIMEOUT / 4);

        const uint64_t id = rng_between(&world.rng, 1, world.voters);
        const bool is_safe = count_remaining(&world, id, false) > (world.voters - 1) / 2;
        const enum raft_refusal refusal = remove_voter(&world, id);
        if (is_safe)
            cr_assert_eq(refusal, RAFT_TAKEN, "seed %u", seed);
        else if (count_remaining(&world, id, true) > (world.voters - 1) / 2)
            cr_assert_eq(refusal, RAFT_REFUSED_UNCONFIRMED, "seed %u", seed);
        else
            cr_assert_eq(refusal, RAFT_REFUSED_QUORUM, "seed %u", seed);
        refused += !is_safe;
        node_free(&world.node);
    }
    cr_assert_gt(refused, 50);
}

Test(removal, sends_one_entry_for_a_request)
{
    struct world world = {.voters = 3};
    struct node *node = &world.node;
    node_new(node, world.voters);
    node_start(node);
    node_lead(node);
    beat(&world);
    beat(&world);
    const uint64_t asked_ns = ++node->now_ns;
    for (unsigned turn = 0; turn < 2; turn++) {
        const struct raft_event event = {.kind = RAFT_EVENT_CHANGE,
                                         .now_ns = node->now_ns++,
                                         .change = {RAFT_CHANGE_REMOVE, 3, asked_ns}};
        cr_assert_eq(raft_step(node->raft, &event, &node->update), 0);
        cr_assert_eq(node->update.refusal, RAFT_REFUSED_UNCONFIRMED);
        cr_assert_eq(node->update.message_count, turn == 0 ? 2u : 0u);
    }
    node_free(node);
}
