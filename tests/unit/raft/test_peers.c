/* Connections between nodes: who is who, messages, peers that are slow, gone, or come back. */
#include <arpa/inet.h>
#include <dlfcn.h>
#include <netdb.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/check.h"
#include "base/error.h"
#include "base/log.h"
#include "base/version.h"
#include "procs/raft/peers/peer_socket.h"
#include "procs/raft/peers/peers_private.h"
#include "tests/unit/lib/ports.h"
#include "tests/unit/lib/timing.h"
#include "tests/unit/raft/peer_nodes.h"

#define SECRET "0123456789abcdef0123456789abcdef"

static void peers_open_two(void)
{
    nodes_init(2, NULL);
    node_open(0, "c");
    node_open(1, "c");
}

TestSuite(peers, .fini = nodes_fini, .timeout = 60);

static void peers_connect(void)
{
    NODES_WAIT(node_is_up(0, 1) && node_is_up(1, 0));
    NODES_WAIT(peer_info(node_peer(0, 1))->is_heard && peer_info(node_peer(1, 0))->is_heard);
}

Test(peers, nodes_find_each_other_and_know_who_is_there)
{
    peers_open_two();
    peers_connect();
    const struct peer_info *info = peer_info(node_peer(0, 1));
    cr_assert_eq(info->id, 101);
    cr_assert_str_eq(info->name, "node1");
    cr_assert_eq(info->cluster[0], 'c');
    char address[32];
    snprintf(address, sizeof(address), "127.0.0.1:%u", nodes.list[1].port);
    cr_assert_str_eq(info->raft_address, address);
    cr_assert_str_eq(info->http_address, "127.0.0.1:60001");
    cr_assert_eq(peers_by_id(nodes.list[0].peers, 101), node_peer(0, 1));
    cr_assert_null(peers_by_id(nodes.list[0].peers, 100));
    for (int fault = 0; fault < PEER_FAULTS; fault++)
        cr_assert_eq(node_faults(0, (enum peer_fault)fault), 0);
}

Test(peers, messages_of_a_turn_travel_as_one_frame_and_in_order)
{
    peers_open_two();
    peers_connect();
    uint64_t frames = node_peer(0, 1)->out.number;
    for (uint64_t value = 1; value <= 100; value++)
        node_send(0, 1, value);
    NODES_WAIT(node_heard(1, 100) == 1);
    cr_assert_eq(node_peer(0, 1)->out.number, frames + 1);
    cr_assert_eq(nodes.list[1].message_count, 100);
    for (unsigned i = 0; i < 100; i++) {
        cr_assert_eq(nodes.list[1].messages[i].value, i + 1);
        cr_assert_str_eq(nodes.list[1].messages[i].from, "node0");
    }
}

Test(peers, large_and_small_messages_follow_each_other)
{
    static const size_t sizes[] = {1, 100, 4095, 65536, 1 << 20, (1 << 20) + 1, 5 << 20, 60 << 20};
    const unsigned count = sizeof(sizes) / sizeof(sizes[0]);
    peers_open_two();
    peers_connect();
    for (unsigned i = 0; i < count; i++) {
        NODES_WAIT(peer_queued_bytes(node_peer(0, 1)) < PEER_QUEUE_BYTES);
        cr_assert_eq(node_send_bytes(0, 1, sizes[i]), 0);
        NODES_WAIT(peer_queued_bytes(node_peer(0, 1)) < PEER_QUEUE_BYTES);
        node_send(0, 1, i);
    }
    NODES_WAIT(nodes.list[1].message_count == 2 * count);
    for (unsigned i = 0; i < count; i++) {
        cr_assert_eq(nodes.list[1].messages[2UL * i].bytes, sizes[i]);
        cr_assert_eq(nodes.list[1].messages[2 * i + 1].value, i);
    }
}

Test(peers, whoever_comes_back_is_connected_again)
{
    peers_open_two();
    peers_connect();
    for (unsigned round = 1; round <= 20; round++) {
        unsigned downs = nodes.list[0].downs;
        node_close(1);
        NODES_WAIT(nodes.list[0].downs == downs + 1);
        cr_assert_not(node_is_up(0, 1));
        struct pack *pack;
        cr_assert_eq(peer_begin(node_peer(0, 1), PEER_STATUS_ASK, &pack), E_PEER_DOWN);
        nodes.list[1].message_count = 0;
        node_open_as(1, "c", 101 + round, SECRET);
        peers_connect();
        cr_assert_eq(peer_info(node_peer(0, 1))->id, 101 + round, "a new raft id is noticed");
        node_send(0, 1, round);
        NODES_WAIT(node_heard(1, round) == 1);
    }
}

Test(peers, each_node_learns_the_level_of_the_other)
{
    peers_open_two();
    peers_connect();
    cr_assert_eq(peer_info(node_peer(0, 1))->level, INSI_LEVEL);
    cr_assert_eq(peer_info(node_peer(1, 0))->level, INSI_LEVEL);
}

Test(peers, a_restart_takes_milliseconds_not_the_longest_delay)
{
    peers_open_two();
    peers_connect();
    node_close(1);
    struct peer_out *out = &node_peer(0, 1)->out;
    NODES_WAIT(out->tries > 2 && out->phase == PEER_PHASE_IDLE);
    loop_timer_set(nodes.loop, &out->timer, clock_boot_ns() + 600 * NS_PER_S); /* its delay */
    node_open(1, "c");
    peers_connect();
}

Test(peers, a_peer_at_another_address_is_believed)
{
    nodes_init(2, NULL);
    node_open(0, "c");
    /* node1 knows of its new port, node0 does not */
    nodes.list[1].port = port_find(true);
    node_open(1, "c");
    peers_connect();
    char address[32];
    snprintf(address, sizeof(address), "127.0.0.1:%u", nodes.list[1].port);
    cr_assert_str_eq(peer_info(node_peer(0, 1))->raft_address, address);
}

/* node0 holds a replaced machine of node1, and the member never dials node0. */
static void peers_find_member_behind_copy(void (*set_role)(struct peers *, bool), bool hangs_up)
{
    nodes_init(2, NULL);
    node_open(0, "c");
    const unsigned home = nodes.list[1].port;
    nodes.list[1].port = port_find(true);
    node_open_as(1, "c", 201, SECRET);
    peers_connect();
    const unsigned ups = nodes.list[0].ups;
    set_role(nodes.list[0].peers, true);
    NODES_WAIT(nodes.list[0].ups > ups);
    cr_assert_eq(peer_info(node_peer(0, 1))->id, 201, "it may be a successor that waits");

    struct peers *copy = nodes.list[1].peers;
    config_fini(&nodes.list[1].config);
    nodes.list[1].port = home;
    nodes.list[0].proxy_port = port_find(true);
    node_open(1, "c");
    const unsigned downs = nodes.list[0].downs;
    if (hangs_up) {
        nodes.list[1].refuses = PEER_STATUS_ASK;
        node_send(0, 1, 1);
    }
    NODES_WAIT(nodes.list[0].downs > downs && node_is_up(0, 1));
    cr_assert_eq(peer_info(node_peer(0, 1))->id, 101);
    peers_free(&copy);
}

Test(peers, a_leader_finds_a_member_behind_its_copy)
{
    peers_find_member_behind_copy(peers_set_leading, false);
}

Test(peers, a_node_without_a_leader_finds_a_member_behind_its_copy)
{
    peers_find_member_behind_copy(peers_seek, false);
}

Test(peers, a_copy_that_hangs_up_is_not_dialed_before_the_member)
{
    peers_find_member_behind_copy(peers_set_leading, true);
}

static char peers_dead_port[PEER_PORT_BYTES];

/* Takes the place of the C library's: "two.test" has two addresses, and the first one is dead. */
// NOLINTNEXTLINE(readability-inconsistent-declaration-parameter-name): its names are reserved
int getaddrinfo(const char *node, const char *service, const struct addrinfo *hints,
                struct addrinfo **result)
{
    typeof(&getaddrinfo) resolve = (typeof(resolve))dlsym(RTLD_NEXT, "getaddrinfo");
    if (!node || strcmp(node, "two.test") != 0)
        return resolve(node, service, hints, result);
    CHECK(resolve("127.0.0.1", peers_dead_port, hints, result) == 0);
    return resolve("127.0.0.1", service, hints, &(*result)->ai_next);
}

Test(peers, each_address_of_a_host_name_is_dialed_beside_another_place)
{
    struct members *members = mem_alloc(sizeof(*members));
    nodes_init(2, NULL);
    nodes.list[0].proxy_port = port_find(true);
    nodes.list[1].proxy_port = port_find(true);
    snprintf(peers_dead_port, sizeof(peers_dead_port), "%u", nodes.list[1].proxy_port);
    node_open(0, "c");
    node_open(1, "c");
    members->list[members->count++] = (struct member){.id = 101, .name = "node1"};
    snprintf(members->list[0].raft_address, MEMBER_ADDRESS_BYTES, "two.test:%u",
             nodes.list[1].port);
    peers_set_members(nodes.list[0].peers, members);
    free(members);
    NODES_WAIT(node_is_up(0, 1));
}

Test(peers, a_logged_binding_to_all_addresses_is_not_dialed)
{
    const char *places[PEER_PLACES];
    struct members *members = mem_alloc(sizeof(*members));
    nodes_init(2, NULL);
    node_open(0, "c");
    members->list[members->count++] = (struct member){.id = 101, .name = "node1"};
    snprintf(members->list[0].raft_address, MEMBER_ADDRESS_BYTES, "0.0.0.0:%u", nodes.list[0].port);
    peers_set_members(nodes.list[0].peers, members);
    free(members);
    cr_assert_eq(peer_list_places(node_peer(0, 1), places), 1);
    cr_assert_not(peer_address_is_any(places[0]));
}

Test(peers, who_is_of_another_cluster_is_heard_about_joining_only)
{
    nodes_init(2, NULL);
    node_open(0, "c");
    node_open(1, "d");
    peers_connect();
    node_send(0, 1, 7);
    node_send_join(0, 1, true);
    NODES_WAIT(nodes.list[1].message_count == 1);
    cr_assert_eq(nodes.list[1].messages[0].number, PEER_JOIN);
    cr_assert_eq(node_faults(1, PEER_FAULT_FOREIGN), 1);
    cr_assert_eq(peer_info(node_peer(1, 0))->cluster[0], 'c');
    cr_assert(node_is_up(0, 1), "the connection stays");
}

Test(peers, who_is_of_no_cluster_is_heard_about_joining_only_until_it_is)
{
    static const uint8_t cluster[WAL_CLUSTER_BYTES] = "cccccccccccccccc";
    nodes_init(2, NULL);
    node_open(0, NULL);
    node_open(1, "c");
    peers_connect();
    node_send(0, 1, 7);
    node_send(1, 0, 7);
    node_send_join(0, 1, false);
    node_send_join(1, 0, false);
    NODES_WAIT(nodes.list[1].message_count == 1 && nodes.list[0].message_count == 1);
    peers_set_cluster(nodes.list[0].peers, cluster);
    node_send(0, 1, 8);
    node_send(1, 0, 8);
    NODES_WAIT(node_heard(1, 8) == 1 && node_heard(0, 8) == 1);
}

Test(peers, a_node_that_came_by_is_spoken_to_until_it_is_silent)
{
    nodes_init(3, NULL);
    node_open(0, "c");
    node_open(1, "c");
    peers_connect();
    /* node2 is in nobody's list of members */
    struct members *none = mem_alloc(sizeof(*none));
    peers_set_members(nodes.list[0].peers, none);
    free(none);
    nodes_turn(20);
    cr_assert(node_is_up(0, 1), "for a while");
    node_open(2, "c");
    NODES_WAIT(node_is_up(2, 0) && node_is_up(0, 2));
    node_send(0, 2, 9);
    NODES_WAIT(node_heard(2, 9) == 1);
    cr_assert_eq(peers_next(nodes.list[0].peers, NULL) != NULL, true);
}

Test(peers, what_a_handler_refuses_ends_the_connection_which_comes_back)
{
    peers_open_two();
    peers_connect();
    nodes.list[1].refuses = PEER_STATUS_ASK;
    unsigned downs = nodes.list[0].downs;
    node_send(0, 1, 1);
    NODES_WAIT(nodes.list[0].downs == downs + 1);
    cr_assert_eq(node_faults(1, PEER_FAULT_MALFORMED), 1);
    nodes.list[1].refuses = PEER_HELLO;
    peers_connect();
    node_send(0, 1, 2);
    NODES_WAIT(node_heard(1, 2) == 1);
}

Test(peers, a_message_may_be_given_up_while_it_is_made)
{
    struct pack *pack;
    peers_open_two();
    peers_connect();
    cr_assert_eq(peer_begin(node_peer(0, 1), PEER_STATUS_ASK, &pack), 0);
    peer_cancel(node_peer(0, 1));
    cr_assert_eq(peer_queued_bytes(node_peer(0, 1)), 0);
    node_send(0, 1, 1);
    cr_assert_eq(peer_begin(node_peer(0, 1), PEER_STATUS_ASK, &pack), 0);
    peer_id_pack(pack, 99);
    peer_cancel(node_peer(0, 1));
    node_send(0, 1, 2);
    NODES_WAIT(node_heard(1, 2) == 1);
    cr_assert_eq(node_heard(1, 1), 1);
    cr_assert_eq(nodes.list[1].message_count, 2);
}

/* ---- slow and gone ---- */

/* Accepts and sends the greeting, then stays silent. */
static int peers_stuck_listener(unsigned i)
{
    struct sockaddr_in at = {.sin_family = AF_INET,
                             .sin_addr.s_addr = htonl(INADDR_LOOPBACK),
                             .sin_port = htons((uint16_t)nodes.list[i].port)};
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0), one = 1;
    setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &one, sizeof(one));
    cr_assert_eq(bind(fd, (struct sockaddr *)&at, sizeof(at)), 0);
    cr_assert_eq(listen(fd, 8), 0);
    return fd;
}

/* Reads a frame, and answers with the key: a WELCOME of this level. */
static int peers_accept_and_welcome(int listener, const char *name, uint64_t raft_id,
                                    uint32_t level)
{
    static const uint8_t nonce[PEER_NONCE_BYTES] = {7};
    uint8_t greeting[PEER_GREETING_BYTES], frame[PEER_STRANGER_BYTES];
    uint32_t length = 0;
    int fd = -1;
    uint64_t end_ms = clock_boot_ms() + 10000;
    while ((fd = accept4(listener, NULL, NULL, SOCK_CLOEXEC | SOCK_NONBLOCK)) < 0) {
        cr_assert_lt(clock_boot_ms(), end_ms);
        nodes_turn(1);
    }
    peer_encode_greeting(greeting, nonce, INSI_LEVEL);
    cr_assert_eq(send(fd, greeting, sizeof(greeting), 0), (ssize_t)sizeof(greeting));
    for (size_t len = 0; len < PEER_LENGTH_BYTES || len < PEER_LENGTH_BYTES + length;) {
        cr_assert_lt(clock_boot_ms(), end_ms);
        nodes_turn(1);
        ssize_t got = recv(fd, frame + len, sizeof(frame) - len, MSG_DONTWAIT);
        len += got > 0 ? (size_t)got : 0;
        if (len >= PEER_LENGTH_BYTES)
            cr_assert_eq(peer_frame_length(frame, &length), 0);
    }
    struct hash_key *key = peer_frame_key(SECRET);
    struct peer_head head;
    struct slice messages;
    struct peer_hello hello;
    cr_assert_eq(
        peer_frame_open(slice_of(frame + PEER_LENGTH_BYTES, length), key, &head, &messages), 0);
    hash_key_free(&key);
    cr_assert_arr_eq(head.nonce, nonce, sizeof(nonce));
    cr_assert_not(head.has_gmac, "the nonce of a greeting may repeat");
    cr_assert_eq(peer_hello_open(&hello, messages, PEER_HELLO), 0);

    struct peer_hello own = {.start_id = 9,
                             .name = slice_text(name),
                             .raft_address = slice_text("127.0.0.1:1"),
                             .http_address = slice_text("127.0.0.1:2"),
                             .log.intent = PEER_INTENT_TAKE_PART};
    struct peer_head answer = {.direction = PEER_ANSWERED,
                               .sender = raft_id,
                               .receiver = head.sender,
                               .number = 1,
                               .level = level};
    struct buf packed, out;
    memcpy(answer.cluster, head.cluster, sizeof(answer.cluster));
    memcpy(answer.nonce, hello.nonce, sizeof(answer.nonce));
    buf_init(&packed, 4096);
    buf_init(&out, 4096);
    peer_hello_append(&packed, &own, PEER_WELCOME);
    stranger_frame(&out, SECRET, &answer, buf_slice(&packed));
    cr_assert_eq(send(fd, out.data, out.len, 0), (ssize_t)out.len);
    buf_fini(&packed);
    buf_fini(&out);
    return fd;
}

Test(peers, frames_after_the_handshake_have_a_gmac)
{
    uint8_t front[PEER_BEFORE_BYTES];
    nodes_init(2, NULL);
    int listener = peers_stuck_listener(1);
    node_open(0, "c");
    int fd = peers_accept_and_welcome(listener, "node1", 101, INSI_LOWEST_LEVEL);
    NODES_WAIT(node_is_up(0, 1));
    node_send(0, 1, 7);
    NODES_WAIT(recv(fd, front, sizeof(front), MSG_PEEK) == (ssize_t)sizeof(front));
    cr_assert_eq(front[PEER_LENGTH_BYTES], PEER_VERSION_GMAC);
    close(fd);
    close(listener);
}

Test(peers, a_node_below_the_lowest_level_is_refused_in_both_directions)
{
    nodes_init(2, nullptr);
    nodes.list[1].level = INSI_LOWEST_LEVEL - 1;
    node_open(0, "c");
    node_open(1, "c");
    NODES_WAIT(node_faults(0, PEER_FAULT_OLD) >= 6);
    cr_assert_eq(peer_info(node_peer(0, 1))->id, RAFT_NONE, "it was never introduced");
    cr_assert_eq(peer_info(node_peer(1, 0))->id, RAFT_NONE);
    cr_assert(peers_are_refused(nodes.list[0].peers));
    node_close(1);
    nodes.list[1].level = INSI_LOWEST_LEVEL;
    node_open(1, "c");
    NODES_WAIT(node_is_up(0, 1) && node_is_up(1, 0));
    cr_assert_null(peers_too_old(nodes.list[0].peers));
}

Test(peers, a_changed_greeting_does_not_let_an_old_node_in)
{
    nodes_init(2, nullptr);
    int listener = peers_stuck_listener(1);
    node_open(0, "c");
    int fd = peers_accept_and_welcome(listener, "node1", 101, INSI_LOWEST_LEVEL - 1);
    NODES_WAIT(node_faults(0, PEER_FAULT_OLD) == 1);
    cr_assert_not(node_is_up(0, 1));
    close(fd);
    close(listener);
}

Test(peers, a_peer_that_takes_nothing_costs_its_bound_and_is_given_up, TIMING)
{
    nodes_init(2, NULL);
    int listener = peers_stuck_listener(1);
    node_open(0, "c");
    int fd = peers_accept_and_welcome(listener, "node1", 101, INSI_LEVEL);
    NODES_WAIT(node_is_up(0, 1));
    struct peer *peer = node_peer(0, 1);
    uint64_t begin_ms = clock_boot_ms();
    node_flood(0, 1);
    timing_expect_below(clock_boot_ms() - begin_ms, PEER_SILENCE_MS + 3000);
    cr_assert_geq(clock_boot_ms() - begin_ms, PEER_SILENCE_MS - 100);
    cr_assert_eq(peer_queued_bytes(peer), 0, "nothing is kept for it");
    close(fd);
    close(listener);
}

static unsigned peers_ended;

static void peers_count_log(enum log_level, const char *line, void *)
{
    peers_ended += strstr(line, "event=peer_") != NULL;
}

Test(peers, a_peer_that_is_gone_costs_one_line_and_few_tries)
{
    nodes_init(2, NULL);
    log_set_hook(peers_count_log, NULL);
    node_open(0, "c");
    nodes_turn(3000);
    cr_assert_eq(peers_ended, 1);
    log_set_hook(NULL, NULL);
}

Test(peers, an_answer_without_the_secret_opens_nothing)
{
    static const uint8_t nonce[PEER_NONCE_BYTES] = {7};
    uint8_t greeting[PEER_GREETING_BYTES];
    nodes_init(2, NULL);
    int listener = peers_stuck_listener(1), fd;
    node_open(0, "c");
    while ((fd = accept4(listener, NULL, NULL, SOCK_CLOEXEC | SOCK_NONBLOCK)) < 0)
        nodes_turn(1);
    peer_encode_greeting(greeting, nonce, INSI_LEVEL);
    send(fd, greeting, sizeof(greeting), 0);
    struct buf out;
    struct peer_head head = {.direction = PEER_ANSWERED, .sender = 101, .number = 1};
    buf_init(&out, 4096);
    stranger_frame(&out, "another secret", &head, slice_text("xx"));
    send(fd, out.data, out.len, 0);
    NODES_WAIT(node_faults(0, PEER_FAULT_FORGED) == 1);
    cr_assert_not(node_is_up(0, 1));
    buf_fini(&out);
    close(fd);
    close(listener);
}

Test(peers, another_node_at_the_address_is_not_taken_for_the_one_that_was_dialed)
{
    nodes_init(2, NULL);
    int listener = peers_stuck_listener(1);
    node_open(0, "c");
    close(peers_accept_and_welcome(listener, "node7", 107, INSI_LEVEL));
    NODES_WAIT(node_faults(0, PEER_FAULT_IDENTITY) == 1);
    close(peers_accept_and_welcome(listener, "node1", 100, INSI_LEVEL));
    NODES_WAIT(node_faults(0, PEER_FAULT_IDENTITY) == 2);
    cr_assert_not(node_is_up(0, 1));
    close(listener);
}

/* Closes the connections that wait at the listener, and returns their number. */
static unsigned peers_hang_up_all(int listener)
{
    unsigned count = 0;
    for (int fd; (fd = accept4(listener, NULL, NULL, SOCK_CLOEXEC)) >= 0; count++)
        close(fd);
    return count;
}

/* Node 1 reaches node 0, but its own address leads to a proxy that hangs up. */
Test(peers, frames_do_not_repeat_a_failed_handshake)
{
    nodes_init(3, NULL);
    const int listener = peers_stuck_listener(--nodes.count);
    nodes.list[1].proxy_port = nodes.list[2].port;
    node_open(0, "c");
    node_open(1, "c");
    NODES_WAIT(node_is_up(1, 0));
    const uint64_t begin_ms = clock_boot_ms();
    unsigned dials = 0;
    for (uint64_t i = 1; i <= 200; i++) {
        node_send(1, 0, i);
        NODES_WAIT(node_heard(0, i) == 1);
        dials += peers_hang_up_all(listener);
    }
    /* After seven doublings, each delay is at least half a second. */
    cr_assert_leq(dials, 10 + (clock_boot_ms() - begin_ms) / 500);
    NODES_WAIT(peers_hang_up_all(listener) > 0);
    close(listener);
}

/* ---- the log ---- */

static unsigned logged_ups, logged_downs; /* about node1 */

static void count_line(enum log_level, const char *line, void *)
{
    logged_ups += strstr(line, "event=peer_up peer=node1") != NULL;
    logged_downs += strstr(line, "event=peer_down peer=node1") != NULL;
}

Test(peers, refused_dials_are_logged_once_and_so_is_their_end)
{
    log_set_hook(count_line, NULL);
    peers_open_two();
    struct member_record *record = &node_peer(1, 0)->seat.record;
    *record = (struct member_record){7, {51, 3}};
    NODES_WAIT(nodes.list[0].downs >= 5);
    cr_assert(logged_ups == 1 && logged_downs == 1, "%u, %u", logged_ups, logged_downs);
    *record = (struct member_record){0};
    NODES_WAIT(logged_ups == 2);
    cr_assert(node_is_up(0, 1));
    node_close(1);
    NODES_WAIT(!node_is_up(0, 1));
    cr_assert_eq(logged_downs, 2);
    node_open_as(1, "c", 201, SECRET);
    NODES_WAIT(node_is_up(0, 1));
    cr_assert_eq(logged_ups, 3, "another process is logged at once");
}

Test(peers, a_leader_that_seeks_a_member_logs_the_process_in_its_place_once)
{
    log_set_hook(count_line, NULL);
    nodes_init(3, NULL);
    node_open(0, "c");
    node_open_as(1, "c", 201, SECRET);
    peers_connect();
    struct members members = {1, {{.id = 101, .name = "node1"}}};
    snprintf(members.list[0].raft_address, MEMBER_ADDRESS_BYTES, "127.0.0.1:%u",
             nodes.list[2].port);
    peers_set_members(nodes.list[0].peers, &members);
    peers_set_leading(nodes.list[0].peers, true);
    NODES_WAIT(nodes.list[0].downs == 2);
    cr_assert(logged_ups == 1 && logged_downs == 1, "%u, %u", logged_ups, logged_downs);
}
