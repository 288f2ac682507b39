/* TLS between nodes when records arrive in pieces, or end in the middle: nothing is lost, and the
 * loop sleeps until more arrives. */
#include <stdio.h>
#include <stdlib.h>

#include "tests/unit/lib/certificate.h"
#include "tests/unit/raft/cable.h"
#include "tests/unit/raft/peer_nodes.h"

static struct cable cable;
static unsigned pieces_turns;

static void pieces_on_turn(void *)
{
    pieces_turns++;
}

static void pieces_end(void)
{
    cable_fini(&cable);
    nodes_fini();
}

TestSuite(tls_pieces, .fini = pieces_end, .timeout = 30);

/* node0 has dialed node1 through the cable, which nothing has passed yet. */
static void pieces_open(void)
{
    char folder[] = "/tmp/insi-tls-XXXXXX", extra[256];
    cr_assert_not_null(mkdtemp(folder));
    certificate_make(folder, "localhost");
    snprintf(extra, sizeof(extra), "tls: {cert: %s/server.crt, key: %s/server.key, ca: %s/%s}\n",
             folder, folder, folder, "server.crt");
    nodes_init(2, extra);
    stpcpy(nodes.folder, folder);
    cr_assert_eq(loop_add_runner(nodes.loop, pieces_on_turn, NULL), 0);
    nodes.list[1].proxy_port = cable_init(&cable);
    node_open(0, "c");
    cable_accept(&cable);
    node_open(1, "c");
    cable_lead_to(&cable, nodes.list[1].port);
}

/* Runs one turn, then passes on what both ends have sent, in pieces of this many bytes. */
static void pieces_pass(size_t bytes)
{
    nodes_turn(0);
    cable_take(&cable);
    while (cable.to.len > 0 || cable.from.len > 0) {
        cable_pass_to(&cable, bytes);
        cable_pass_from(&cable, bytes);
        nodes_turn(0);
        cable_take(&cable);
    }
}

static bool pieces_is_open(void)
{
    return node_is_up(0, 1) && peer_info(node_peer(1, 0))->is_heard;
}

/* Node0 sends a message, which waits in the cable. Returns the length of its record. */
static size_t pieces_send(uint64_t value)
{
    node_send(0, 1, value);
    NODES_WAIT((cable_take(&cable), cable_record(&cable) > 0));
    return cable_record(&cable);
}

Test(tls_pieces, a_handshake_in_single_bytes_opens_the_connection)
{
    pieces_open();
    NODES_WAIT((pieces_pass(1), pieces_is_open()));
    pieces_send(7);
    NODES_WAIT((pieces_pass(1), node_heard(1, 7) == 1));
    for (int fault = 0; fault < PEER_FAULTS; fault++)
        cr_assert_eq(node_faults(1, (enum peer_fault)fault), 0);
}

/* The handshake has three flights, and the second one goes to the dialer. Passes this many halves
 * of them, and waits for the next flight. */
static void pieces_pass_halves(unsigned halves)
{
    for (unsigned flight = 0; flight <= halves / 2; flight++) {
        const struct buf *waiting = flight == 1 ? &cable.from : &cable.to;
        NODES_WAIT((cable_take(&cable), waiting->len > 0));
        size_t bytes = flight < halves / 2 ? waiting->len : halves % 2 * waiting->len / 2;
        (flight == 1 ? cable_pass_from : cable_pass_to)(&cable, bytes);
    }
}

/* A node hangs up when it stops or dials again, and so does a proxy in front of a dead node. */
static void pieces_cut_handshakes(bool resets)
{
    pieces_open();
    for (unsigned halves = 0; halves < 6; halves++) {
        pieces_pass_halves(halves);
        cable_cut(&cable, resets);
        cable_accept(&cable);
        cable_lead_to(&cable, nodes.list[1].port);
    }
    NODES_WAIT((pieces_pass(SIZE_MAX), pieces_is_open()));
    for (unsigned i = 0; i < 2; i++) {
        cr_expect_eq(node_faults(i, PEER_FAULT_TLS), 0, "node%u", i);
        cr_expect_not(peers_are_refused(nodes.list[i].peers), "node%u", i);
    }
}

Test(tls_pieces, a_close_during_the_handshake_is_no_refusal)
{
    pieces_cut_handshakes(false);
}

Test(tls_pieces, a_reset_during_the_handshake_is_no_refusal)
{
    pieces_cut_handshakes(true);
}

Test(tls_pieces, a_peer_without_tls_is_refused_by_either_end)
{
    uint8_t greeting[PEER_GREETING_BYTES];
    peer_encode_greeting(greeting, (uint8_t[PEER_NONCE_BYTES]){0}, 0);
    pieces_open();
    stranger_send(cable.dialer, greeting, sizeof(greeting));
    stranger_send(cable.dialed, greeting, sizeof(greeting));
    for (unsigned i = 0; i < 2; i++) {
        NODES_WAIT(node_faults(i, PEER_FAULT_TLS) == 1);
        cr_expect(peers_are_refused(nodes.list[i].peers), "node%u", i);
    }
}

Test(tls_pieces, a_record_may_be_split_anywhere)
{
    pieces_open();
    NODES_WAIT((pieces_pass(SIZE_MAX), pieces_is_open()));
    size_t len = pieces_send(1000);
    for (size_t split = 1; split < len; split++) {
        cable_pass_to(&cable, split);
        pieces_turns = 0;
        nodes_turn(2);
        cr_assert_lt(pieces_turns, 10, "the loop is busy with %zu of %zu bytes", split, len);
        cr_assert_eq(node_heard(1, 999 + split), 0);
        cable_pass_to(&cable, SIZE_MAX);
        NODES_WAIT(node_heard(1, 999 + split) == 1);
        cr_assert_eq(pieces_send(1000 + split), len);
    }
}

Test(tls_pieces, a_message_of_many_records_arrives_in_pieces_of_any_size)
{
    static const size_t sizes[] = {1021, 16384, 16385, 50000};
    pieces_open();
    NODES_WAIT((pieces_pass(SIZE_MAX), pieces_is_open()));
    for (unsigned i = 0; i < sizeof(sizes) / sizeof(sizes[0]); i++) {
        cr_assert_eq(node_send_bytes(0, 1, 3 << 20), 0);
        NODES_WAIT((pieces_pass(sizes[i]), nodes.list[1].message_count == i + 1));
        cr_assert_eq(nodes.list[1].messages[i].bytes, 3 << 20);
    }
}

Test(tls_pieces, a_link_cut_within_a_record_costs_nothing_until_it_is_given_up)
{
    pieces_open();
    NODES_WAIT((pieces_pass(SIZE_MAX), pieces_is_open()));
    cable_pass_to(&cable, pieces_send(7) / 2);
    pieces_turns = 0;
    nodes_turn(500);
    cr_assert_lt(pieces_turns, 20, "the loop turned %u times", pieces_turns);
    cr_assert(peer_info(node_peer(1, 0))->is_heard);
    cable_fini(&cable);
    NODES_WAIT(!peer_info(node_peer(1, 0))->is_heard);
    cr_assert_eq(node_heard(1, 7), 0);
}

Test(tls_pieces, half_a_hello_is_given_up_in_time)
{
    pieces_open();
    for (unsigned flight = 0; flight < 2; flight++) { /* the handshake, and then the greeting */
        NODES_WAIT((cable_take(&cable), cable.to.len > 0));
        cable_pass_to(&cable, SIZE_MAX);
        NODES_WAIT((cable_take(&cable), cable.from.len > 0));
        cable_pass_from(&cable, SIZE_MAX);
    }
    NODES_WAIT((cable_take(&cable), cable_record(&cable) > 0));
    cable_pass_to(&cable, cable_record(&cable) / 2);
    NODES_WAIT(node_faults(1, PEER_FAULT_SILENT) == 1);
    NODES_WAIT(node_faults(0, PEER_FAULT_SILENT) == 1);
}

Test(tls_pieces, a_peer_that_takes_nothing_is_given_up)
{
    pieces_open();
    NODES_WAIT((pieces_pass(SIZE_MAX), pieces_is_open()));
    node_flood(0, 1);
}
