/* A link whose peer sends what no sound peer would: stale batches, wrong hellos, broken bytes. */
#include <dirent.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/error.h"
#include "ipc/link_private.h"
#include "link_ends.h"

static struct end raft;
static struct raw raw;

static void open_raft(void)
{
    ends_init();
    end_open(&raft, PROC_RAFT, 100);
}

static void close_all(void)
{
    raw_close(&raw);
    ends_fini();
}

TestSuite(link_raw, .init = open_raft, .fini = close_all, .timeout = 60);

/* Files in the folder whose names end like this. */
static unsigned count_files(const char *ending)
{
    unsigned count = 0;
    DIR *folder = opendir(ends_dir);
    cr_assert_not_null(folder);
    for (struct dirent *entry; (entry = readdir(folder)) != NULL;) {
        const char *end = strrchr(entry->d_name, '.');
        count += end != NULL && strcmp(end, ending) == 0;
    }
    closedir(folder);
    return count;
}

Test(link_raw, what_an_earlier_connection_left_behind_is_never_read)
{
    struct raw old = {0};
    raw_meet(&raw, &raft);
    raw_send_number(&raw, 10);
    WAIT_FOR(raft.count == 1);
    raw_send_bytes(&raw, slice_of("\0\0\0\x20 the beginning of a batch", 20));
    old = raw; /* its eventfds stay open */
    link_bell_hang_up(&old.bell);
    WAIT_FOR(raft.downs == 1);
    raw_meet(&raw, &raft);
    cr_assert_neq(raw.number, old.number);
    link_bell_ring(&old.bell, 100);
    raw_send_number(&raw, 12);
    WAIT_FOR(raft.count == 1);
    cr_assert_eq(raft.first, 12);
    cr_assert_eq(raft.ups, 2);
    struct pollfd ready = {.fd = link_fd(raft.link), .events = POLLIN};
    WAIT_FOR(poll(&ready, 1, 0) == 0); /* the old bell is no longer watched */
    raw_close(&old);
}

/* After the end has thrown the raw peer out. */
static void leave(void)
{
    raw_close(&raw);
    end_skip_pause(&raft);
}

Test(link_raw, a_batch_may_follow_the_hello_at_once)
{
    struct raw_hello hello = raw_good_hello();
    raw_connect(&raw);
    raw_send_hello(&raw, &hello);
    raw_send_number(&raw, 1);
    WAIT_FOR(raft.ups == 1 && raft.count == 1);
}

Test(link_raw, bytes_that_are_announced_before_they_arrive_block_nobody)
{
    static const uint8_t batch[] = {0, 0, 0, 5, 0xc4, 3, 0x92, MSG_READ_INDEX, 7};
    raw_meet(&raw, &raft);
    link_bell_ring(&raw.bell, sizeof(batch) + 1);
    WAIT_FOR(raft.link->stream.in.pending.is_under_way);
    cr_assert_eq(send(raw.fd, batch, sizeof(batch), MSG_NOSIGNAL), (ssize_t)sizeof(batch));
    WAIT_FOR(raft.count == 1 && raft.last == 7);
    link_bell_hang_up(&raw.bell); /* with one byte still to come */
    WAIT_FOR(raft.downs == 1);
}

Test(link_raw, the_bell_is_for_its_owner_only_and_its_file_does_not_last)
{
    struct stat status;
    raw_connect(&raw);
    cr_assert_eq(stat(raw.bell.address.sun_path, &status), 0);
    cr_assert_eq(status.st_mode & 0777, 0600);
    raw_close(&raw); /* without a hello */
    WAIT_FOR(count_files(".bell") == 0);
    raw_meet(&raw, &raft);
    cr_assert_eq(count_files(".bell"), 0);
}

Test(link_raw, the_bell_of_an_earlier_connection_is_passed_over)
{
    struct raw_hello hello = raw_good_hello();
    raw_dial(&raw);
    struct link_bell late = raw.bell;
    cr_assert_eq(link_bell_connect(&late, ~raw.number), 0);
    cr_assert_eq(link_bell_connect(&raw.bell, raw.number), 0);
    raw_send_hello(&raw, &hello);
    raw_send_number(&raw, 1);
    WAIT_FOR(raft.count == 1);
    cr_assert(link_bell_has_ended(&late));
    link_bell_close(&late);
}

Test(link_raw, a_hello_without_a_bell_is_refused)
{
    struct raw_hello hello = raw_good_hello();
    raw_dial(&raw);
    raw_send_hello(&raw, &hello);
    WAIT_FOR(ends_logged("no bell") == 1);
    cr_assert_eq(raft.ups, 0);
    leave();
    raw_meet(&raw, &raft);
}

Test(link_raw, a_hello_may_arrive_in_pieces_and_must_name_the_bell)
{
    struct raw_hello hello = raw_good_hello();
    raw_connect(&raw);
    raw.number++;
    raw_send_hello(&raw, &hello);
    WAIT_FOR(ends_logged("message_malformed") == 1);
    cr_assert_eq(raft.ups, 0);
    leave();

    int pair[2];
    uint8_t bytes[LINK_HELLO_BYTES];
    raw_connect(&raw);
    cr_assert_eq(socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, pair), 0);
    int fd = raw.fd;
    raw.fd = pair[0]; /* to get its bytes */
    raw_send_hello(&raw, &hello);
    ssize_t len = recv(pair[1], bytes, sizeof(bytes), 0);
    cr_assert_gt(len, 20);
    raw.fd = fd;
    close(pair[0]);
    close(pair[1]);
    for (ssize_t i = 0; i < len; i++) {
        cr_assert_eq(raft.ups, 0);
        cr_assert_eq(send(raw.fd, bytes + i, 1, MSG_NOSIGNAL), 1);
        ends_turn(i % 8 == 0 ? 1 : 0);
    }
    WAIT_FOR(raft.ups == 1);
}

static void expect_refusal(const struct raw_hello *hello, const char *field)
{
    unsigned logged = ends_logged("link_refused");
    raw_connect(&raw);
    raw.number++; /* other versions do not know what it means */
    raw_send_hello(&raw, hello);
    raw_send_number(&raw, 1);
    WAIT_FOR(ends_logged("link_refused") == logged + 1);
    cr_assert_geq(ends_logged(field), 1);
    cr_assert(!link_is_up(raft.link));
    cr_assert_eq(end_send(&raft, 1), E_PEER_DOWN);
    leave();
    cr_assert_eq(raft.ups, 0);
}

Test(link_raw, a_hello_that_does_not_fit_is_refused_and_named)
{
    char version[32];
    struct raw_hello hello = raw_good_hello();
    hello.version = LINK_PROTOCOL_VERSION + 1;
    expect_refusal(&hello, "field=version");
    snprintf(version, sizeof(version), "peer_version=%d", LINK_PROTOCOL_VERSION + 1);
    cr_assert_eq(ends_logged(version), 1);
    cr_assert_eq(ends_logged("restart the whole node"), 1);
    hello = raw_good_hello();
    hello.proc = PROC_STORAGE;
    expect_refusal(&hello, "field=process");
    hello = raw_good_hello();
    hello.index = 1;
    expect_refusal(&hello, "field=index");
    hello = raw_good_hello();
    hello.node = "node00";
    expect_refusal(&hello, "field=node");
    hello.node = "";
    expect_refusal(&hello, "field=hello");
    raw_meet(&raw, &raft); /* and a good one still gets in */
}

Test(link_raw, after_a_refusal_the_next_dialer_waits_for_a_second)
{
    struct raw_hello hello = raw_good_hello();
    hello.node = "elsewhere";
    raw_connect(&raw);
    raw_send_hello(&raw, &hello);
    uint64_t start_ms = clock_boot_ms();
    WAIT_FOR(!end_is_connected(&raft));
    raw_close(&raw);
    raw_meet(&raw, &raft);
    cr_assert_geq(clock_boot_ms() - start_ms, 900);
}

Test(link_raw, a_message_that_does_not_decode_ends_the_connection_and_drops_the_rest)
{
    static const char *bad[] = {
        "",                              /* nothing */
        "\x01",                          /* not an array */
        "\x92\x7f\x01",                  /* unknown type */
        "\x91\x0c",                      /* READ_INDEX without its element */
        "\x93\x0c\x01\x02",              /* with one too many */
        "\x92\x0c\xa1x",                 /* with a text instead of a number */
        "\x92\x0c\x01\x05",              /* and with trailing bytes */
        "\x93\x1f\x01\x02",              /* RECALL: not for raft */
        "\x96\x01\x01\x05\x01\xa1n\x01", /* a hello in mid conversation */
    };
    unsigned count = sizeof(bad) / sizeof(bad[0]);
    for (unsigned i = 0; i < count; i++) {
        raw_meet(&raw, &raft);
        raw_send_number(&raw, 7);
        raw_send_frames(&raw, slice_text(bad[i]), slice_text("\x92\x0c\x08"));
        raw_send_number(&raw, 9);
        WAIT_FOR(raft.downs == i + 1);
        cr_assert_eq(ends_logged("message_malformed"), i + 1, "case %u", i);
        cr_assert_eq(end_send(&raft, 1), E_PEER_DOWN);
        leave();
        cr_assert_eq(raft.count, 1, "case %u", i);
        cr_assert_eq(raft.last, 7);
    }
    raw_meet(&raw, &raft);
    raw_send_number(&raw, 5);
    WAIT_FOR(raft.count == 1);
}

Test(link_raw, a_peer_that_talks_nonsense_is_thrown_out_for_a_second)
{
    raw_meet(&raw, &raft);
    uint64_t start_ms = clock_boot_ms();
    for (unsigned i = 0; i < 100; i++)
        raw_send_frame(&raw, slice_text("\x01"));
    WAIT_FOR(link_bell_has_ended(&raw.bell));
    raw_close(&raw);
    raw_meet(&raw, &raft);
    cr_assert_geq(clock_boot_ms() - start_ms, 900);
    cr_assert_eq(ends_logged("message_malformed"), 1, "a flood is one line");
}

Test(link_raw, a_broken_hello_is_refused)
{
    unsigned lines = 0;
    static const char *bad[] = {
        "\x00\x00\xc4\x00",         /* a number that no bell has */
        "\x01\x00\x05",             /* no bytes */
        "\x01\x00\xc4\x01\xc0\xc4", /* and trailing bytes */
    };
    static const size_t lens[] = {4, 3, 6};
    for (unsigned i = 0; i < sizeof(bad) / sizeof(bad[0]); i++) {
        raw_connect(&raw);
        raw_send_first(&raw, slice_of(bad[i], lens[i]));
        lines++;
        WAIT_FOR(ends_logged("message_malformed") == lines);
        leave();
    }
    cr_assert_eq(raft.ups, 0);
    raw_meet(&raw, &raft);
}

Test(link_raw, a_batch_that_cannot_be_read_ends_the_connection)
{
    raw_meet(&raw, &raft);
    raw_send(&raw, slice_text("\xc1 what is this"));
    raw_send_number(&raw, 4);
    WAIT_FOR(raft.downs == 1);
    cr_assert_eq(raft.count, 0);
    leave();
    raw_meet(&raw, &raft);
    raw_send_number(&raw, 5);
    WAIT_FOR(raft.count == 1);
}

Test(link_raw, a_length_that_cannot_be_ends_the_connection_and_nothing_else)
{
    static const uint32_t lens[] = {0, LIMIT_MESSAGE_BYTES + 1, UINT32_MAX};
    for (unsigned i = 0; i < sizeof(lens) / sizeof(lens[0]); i++) {
        uint8_t head[4];
        for (unsigned n = 0; n < 4; n++)
            head[n] = (uint8_t)(lens[i] >> (24 - 8 * n));
        raw_meet(&raw, &raft);
        raw_send_number(&raw, 3);
        raw_send_bytes(&raw, slice_of(head, sizeof(head)));
        WAIT_FOR(raft.downs == i + 1);
        cr_assert_eq(raft.count, 1, "what came before it is heard");
        leave();
        /* No hello is that long either. */
        raw_connect(&raw);
        cr_assert_eq(send(raw.fd, head, sizeof(head), MSG_NOSIGNAL), (ssize_t)sizeof(head));
        WAIT_FOR(!end_is_connected(&raft));
        leave();
    }
    raw_meet(&raw, &raft);
}

Test(link_raw, batches_are_understood_however_their_bytes_are_cut)
{
    struct buf bytes;
    struct pack pack;
    buf_init(&bytes, 1 << 20);
    raw_meet(&raw, &raft);
    for (unsigned i = 1; i <= 50; i++) {
        uint8_t body[3] = {0x92, MSG_READ_INDEX, (uint8_t)i};
        const uint8_t head[4] = {0, 0, 0, 2 + sizeof(body)};
        cr_assert_eq(buf_append(&bytes, head, sizeof(head)), 0);
        pack_init(&pack, &bytes);
        pack_bytes(&pack, slice_of(body, sizeof(body)));
    }
    size_t half = bytes.len / 2;
    for (size_t at = 0; at < half; at++) {
        raw_send_bytes(&raw, slice_of(bytes.data + at, 1));
        ends_turn(0);
    }
    raw_send_bytes(&raw, slice_of(bytes.data + half, bytes.len - half));
    WAIT_FOR(raft.count == 50);
    cr_assert(!raft.has_gap);
    cr_assert_eq(raft.batch_ends, 50);
    cr_assert_eq(raft.ups, 1);
    buf_fini(&bytes);
}

/* Every cut and a random change of a good batch. A broken batch costs a reconnect, so the raw peer
 * only reconnects when it was thrown out. */
Test(link_raw, cut_and_changed_batches_never_do_harm)
{
    struct buf good;
    struct pack pack;
    srand(11);
    buf_init(&good, 256);
    raw_meet(&raw, &raft);
    for (unsigned i = 0; i < 120; i++) {
        buf_clear(&good);
        pack_init(&pack, &good);
        pack_bytes(&pack, slice_text("\x92\x0c\x01"));
        pack_bytes(&pack, slice_text("\x92\x0a\xc4\x03xyz"));
        size_t len = good.len;
        cr_assert_gt(len, 0);
        if (i < good.len)
            len = i;
        else
            good.data[(size_t)rand() % len] ^= (uint8_t)(1 + rand() % 255);
        raw_send(&raw, slice_of(good.data, len));
        ends_turn(2);
        if (!link_is_up(raft.link)) {
            leave();
            raw_meet(&raw, &raft);
        }
    }
    raw_close(&raw);
    WAIT_FOR(!link_is_up(raft.link));
    raw_meet(&raw, &raft);
    raw_send_number(&raw, 5);
    WAIT_FOR(raft.count == 1 && raft.last == 5);
    buf_fini(&good);
}
