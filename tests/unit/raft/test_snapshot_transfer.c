/* Snapshots from one node to another: whatever is cut, killed or damaged on the way, what arrives
 * is what was sent, and not much is sent twice. */
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/check.h"
#include "base/error.h"
#include "base/os/path.h"
#include "tests/unit/raft/transfer.h"

#define KIB 1024ull
#define CHUNK ((uint64_t)SNAPSHOT_SEND_CHUNK_BYTES)

static const uint64_t sizes[] = {3 * CHUNK + 1000, 40 * KIB, 2 * CHUNK};
#define TOTAL (5 * CHUNK + 1000 + 40 * KIB)

static void setup(void)
{
    transfer_init(100, sizes);
}

TestSuite(snapshot_transfer, .init = setup, .fini = transfer_fini, .timeout = 60);

static void begin_and_hold_at(unsigned chunk)
{
    transfer.hold_at = chunk;
    transfer_begin();
    TRANSFER_WAIT(transfer.chunks == chunk);
    transfer.hold_at = 0;
}

/* After this many chunks are written, the connection is lost and the receiver killed. */
static void lose_at(unsigned chunk)
{
    begin_and_hold_at(chunk);
    transfer_cut();
    transfer.holds = false;
    TRANSFER_WAIT(transfer.receive.queued_bytes == 0);
    transfer_restart_receiver();
}

/* Chunks that are still in flight would count for the next transfer. */
static void wait_for_failure(void)
{
    TRANSFER_WAIT(transfer.failed > 0 && transfer.count == 0);
}

static void expect_received(void)
{
    transfer.holds = false;
    TRANSFER_WAIT(transfer.received > 0 && transfer.sent > 0);
    cr_assert_eq(transfer.received, 1);
    cr_assert_eq(transfer.received_index, transfer.snapshot->index);
    cr_assert_eq(transfer.received_from, TRANSFER_SENDER);
    cr_assert_eq(transfer.received_term, transfer.term);
    cr_assert(!snapshot_receive_is_busy(&transfer.receive));
    transfer_expect_equal();
}

Test(snapshot_transfer, what_arrives_is_what_was_sent)
{
    transfer_begin();
    expect_received();
    cr_assert_eq(transfer.failed, 0);
    cr_assert_eq(transfer.chunk_bytes, TOTAL);
    cr_assert_eq(transfer.aborts, 0);
}

Test(snapshot_transfer, a_sender_resumes_when_its_connection_accepts_more)
{
    transfer.busy_every = 2;
    transfer_begin();
    expect_received();
    cr_assert_eq(transfer.chunk_bytes, TOTAL);
}

static uint64_t file_bytes(const char *path)
{
    struct stat info;
    return stat(path, &info) == 0 ? (uint64_t)info.st_size : 0;
}

static uint64_t incoming_bytes(void)
{
    char path[PATH_JOIN_BYTES];
    uint64_t bytes = 0;
    for (unsigned i = 0; i < PROC_WORKER_COUNT; i++) {
        transfer_path(path, true, SNAPSHOT_INCOMING, i);
        bytes += file_bytes(path);
    }
    return bytes;
}

/* Each message of the whole conversation is lost once, with the connection. */
static void cut_everywhere(bool restarts)
{
    char folder[PATH_JOIN_BYTES];
    snprintf(folder, sizeof(folder), "%s/100", transfer.to);
    for (unsigned at = 1;; at++) {
        transfer.delivered = transfer.received = transfer.sent = transfer.failed = 0;
        transfer.cut_at = at;
        transfer_begin();
        TRANSFER_WAIT(transfer.sent + transfer.failed > 0);
        if (transfer.failed == 0)
            break; /* it was over before */
        cr_assert_eq(transfer.error, E_PEER_DOWN);
        if (restarts)
            transfer_restart_receiver();
        TRANSFER_WAIT(transfer.receive.queued_bytes == 0);
        bool is_here = access(folder, F_OK) == 0;
        uint64_t here = incoming_bytes();
        transfer.judgement = is_here ? E_EXISTS : 0;
        transfer.cut_at = 0;
        transfer_begin();
        TRANSFER_WAIT(transfer.sent > 0 && (is_here || transfer.received > 0));
        cr_assert_eq(transfer.chunk_bytes, is_here ? 0 : TOTAL - here, "cut at %u", at);
        transfer_expect_equal();
        transfer.judgement = 0;
        cr_assert_eq(snapshot_store_remove(transfer.to, 100), 0);
    }
    cr_assert_gt(transfer.delivered, 10);
}

Test(snapshot_transfer, a_connection_lost_anywhere_costs_no_more_than_what_was_under_way)
{
    cut_everywhere(false);
}

Test(snapshot_transfer, a_receiver_killed_anywhere_continues_with_the_files_that_it_has)
{
    cut_everywhere(true);
}

Test(snapshot_transfer, a_damaged_chunk_is_found_and_all_is_sent_again)
{
    for (unsigned at = 1; at <= 6; at++) {
        transfer.chunks = transfer.received = transfer.sent = transfer.failed = 0;
        transfer.damage_at = at;
        transfer_begin();
        wait_for_failure();
        cr_assert_eq(transfer.error, E_CORRUPT);
        cr_assert_eq(transfer.received, 0);
        cr_assert_eq(incoming_bytes(), 0, "what is wrong does not stay");
        transfer_begin();
        expect_received();
        cr_assert_eq(transfer.chunk_bytes, TOTAL);
        cr_assert_eq(snapshot_store_remove(transfer.to, 100), 0);
    }
}

/* Zeros where bytes should be, as after a power cut. */
Test(snapshot_transfer, a_file_damaged_between_two_tries_is_begun_again)
{
    char path[PATH_JOIN_BYTES];
    lose_at(2);
    transfer_path(path, true, SNAPSHOT_INCOMING, 0);
    cr_assert_gt(file_bytes(path), 0);
    int fd = open(path, O_WRONLY);
    cr_assert_eq(pwrite(fd, "\0\0\0\0\0\0\0\0", 8, 10), 8);
    close(fd);
    transfer_begin();
    TRANSFER_WAIT(transfer.failed == 2);
    cr_assert_eq(transfer.error, E_CORRUPT);
    transfer_begin();
    expect_received();
}

Test(snapshot_transfer, a_complete_file_damaged_between_two_tries_is_begun_again)
{
    char path[PATH_JOIN_BYTES];
    lose_at(6);
    transfer_path(path, true, SNAPSHOT_INCOMING, 0);
    cr_assert_eq(file_bytes(path), sizes[0]);
    int fd = open(path, O_WRONLY);
    cr_assert_eq(pwrite(fd, "\0\0\0\0\0\0\0\0", 8, 10), 8);
    close(fd);
    transfer_begin();
    expect_received();
    cr_assert_eq(transfer.first_position, 0);
}

Test(snapshot_transfer, files_that_are_longer_than_they_should_be_are_begun_again)
{
    char path[PATH_JOIN_BYTES];
    lose_at(2);
    transfer_path(path, true, SNAPSHOT_INCOMING, 0);
    cr_assert_eq(truncate(path, (off_t)sizes[0] + 1), 0);
    transfer_begin();
    expect_received();
}

Test(snapshot_transfer, what_came_of_another_snapshot_is_thrown_away)
{
    static const uint64_t others[] = {CHUNK, 10 * CHUNK, 5};
    transfer.cut_at = 8;
    transfer_begin();
    TRANSFER_WAIT(transfer.failed == 1);
    transfer_make(200, others);
    transfer.cut_at = 0;
    transfer_begin();
    expect_received();
    cr_assert_eq(transfer.chunk_bytes, 11 * CHUNK + 5);
}

Test(snapshot_transfer, one_that_is_there_already_is_not_sent)
{
    transfer.judgement = E_EXISTS;
    transfer_begin();
    TRANSFER_WAIT(transfer.sent == 1);
    cr_assert_eq(transfer.chunks, 0);
    cr_assert_eq(transfer.received, 0);
}

/* Both nodes make snapshots on their own, often of the same index. */
Test(snapshot_transfer, one_that_the_receiver_has_made_in_the_meantime_counts_as_received)
{
    char path[PATH_JOIN_BYTES];
    begin_and_hold_at(2);
    snprintf(path, sizeof(path), "%s/100/made", transfer.to);
    cr_assert_eq(path_make_folder(path), 0);
    transfer.judgement = E_EXISTS;
    transfer.holds = false;
    TRANSFER_WAIT(transfer.sent + transfer.failed == 1);
    cr_assert_eq(transfer.failed, 0);
    cr_assert_eq(transfer.received, 0);
    cr_assert(!snapshot_receive_is_busy(&transfer.receive));
}

Test(snapshot_transfer, an_offer_that_is_not_wanted_ends_with_the_reason)
{
    transfer.judgement = E_NO_LEADER;
    transfer_begin();
    TRANSFER_WAIT(transfer.failed == 1);
    cr_assert_eq(transfer.error, E_NO_LEADER);
    cr_assert_eq(transfer.chunks, 0);
}

/* A node that has not joined yet drops an offer. One that has not dialed back cannot answer. */
static void drop_offer_then_answer(int judgement)
{
    for (unsigned at = 1; at <= 2; at++) {
        transfer.delivered = transfer.sent = transfer.failed = 0;
        transfer.judgement = judgement;
        transfer.drop_at = at;
        transfer_begin();
        TRANSFER_WAIT(transfer.sent + transfer.failed > 0 && transfer.count == 0);
        cr_assert_eq(transfer.error, judgement == E_EXISTS ? 0 : judgement, "dropped %u", at);
        if (judgement == 0) {
            transfer_expect_equal();
            cr_assert_eq(snapshot_store_remove(transfer.to, 100), 0);
        }
    }
}

Test(snapshot_transfer, an_offer_or_its_answer_may_be_lost_while_the_connection_stays)
{
    drop_offer_then_answer(0);
    drop_offer_then_answer(E_EXISTS);
    drop_offer_then_answer(E_BUSY);
}

/* ---- several of them ---- */

static void offer(uint64_t from, uint64_t number, uint64_t term)
{
    struct buf manifest;
    buf_init(&manifest, SNAPSHOT_MANIFEST_BYTES);
    snapshot_encode(&manifest, transfer.snapshot);
    const struct peer_snapshot_offer offer = {number, term, buf_slice(&manifest)};
    snapshot_receive_on_offer(&transfer.receive, from, &offer);
    buf_fini(&manifest);
}

Test(snapshot_transfer, a_second_offer_of_the_same_sender_takes_the_first_ones_place)
{
    offer(TRANSFER_SENDER, 77, 7);
    transfer_begin();
    expect_received();
}

Test(snapshot_transfer, a_repeated_offer_that_crosses_its_answer_changes_nothing)
{
    transfer.holds = true;
    offer(TRANSFER_SENDER, 1, 7);
    TRANSFER_WAIT(transfer.receive.is_prepared);
    offer(TRANSFER_SENDER, 1, 7);
    const struct peer_snapshot_chunk chunk = {1, 0, slice_text("the first")};
    cr_assert_eq(snapshot_receive_on_chunk(&transfer.receive, TRANSFER_SENDER, &chunk), 0);
    offer(TRANSFER_SENDER, 1, 8); /* a sender that has restarted counts from 1 again */
    cr_assert_eq(transfer.receive.term, 8);
}

Test(snapshot_transfer, what_belongs_to_a_transfer_that_has_ended_is_passed_over)
{
    begin_and_hold_at(2);
    const struct peer_snapshot_chunk chunk = {99, 0, slice_text("late")};
    const struct peer_snapshot_abort abort = {99, E_CLOSED};
    cr_assert_eq(snapshot_receive_on_chunk(&transfer.receive, TRANSFER_SENDER, &chunk), 0);
    snapshot_receive_on_abort(&transfer.receive, TRANSFER_SENDER, &abort);
    snapshot_receive_on_peer_gone(&transfer.receive, TRANSFER_SENDER + 1);
    if (transfer.send) {
        cr_assert_eq(snapshot_send_on_ack(transfer.send, &(struct peer_snapshot_ack){99, 1}), 0);
        snapshot_send_on_abort(transfer.send, &abort);
    }
    expect_received();
}

/* ---- violations of the protocol ---- */

Test(snapshot_transfer, chunks_out_of_order_end_it_and_what_was_written_stays)
{
    begin_and_hold_at(2);
    const struct peer_snapshot_chunk chunk = {1, 0, slice_text("again from the beginning")};
    cr_assert_eq(snapshot_receive_on_chunk(&transfer.receive, TRANSFER_SENDER, &chunk), E_INVALID);
    transfer.holds = false;
    wait_for_failure();
    cr_assert_eq(transfer.failed, 1);
    cr_assert_eq(transfer.error, E_INVALID);
    transfer_begin();
    expect_received();
    cr_assert_eq(transfer.first_position, 2 * CHUNK);
}

Test(snapshot_transfer, chunks_before_the_first_answer_end_it)
{
    transfer.holds = true;
    offer(TRANSFER_SENDER, 1, 7);
    const struct peer_snapshot_chunk chunk = {1, 0, slice_text("too early")};
    cr_assert_eq(snapshot_receive_on_chunk(&transfer.receive, TRANSFER_SENDER, &chunk), E_INVALID);
    cr_assert(!snapshot_receive_is_busy(&transfer.receive));
}

Test(snapshot_transfer, a_chunk_beyond_its_file_ends_it)
{
    uint8_t *bytes = mem_alloc(PEER_SNAPSHOT_CHUNK_BYTES);
    transfer.holds = true;
    offer(TRANSFER_SENDER, 1, 7);
    TRANSFER_WAIT(transfer.receive.is_prepared);
    const struct peer_snapshot_chunk chunk = {1, 0, slice_of(bytes, PEER_SNAPSHOT_CHUNK_BYTES)};
    cr_assert_gt(PEER_SNAPSHOT_CHUNK_BYTES, sizes[0]);
    cr_assert_eq(snapshot_receive_on_chunk(&transfer.receive, TRANSFER_SENDER, &chunk), 0);
    TRANSFER_WAIT(!snapshot_receive_is_busy(&transfer.receive));
    transfer.holds = false;
    TRANSFER_WAIT(transfer.aborts == 1);
    cr_assert_eq(transfer.aborted, E_INVALID);
    free(bytes);
}

Test(snapshot_transfer, acks_of_what_was_never_sent_are_refused)
{
    transfer.holds = true;
    transfer_begin();
    TRANSFER_WAIT(transfer.count == 1);
    cr_assert_eq(snapshot_send_on_ack(transfer.send, &(struct peer_snapshot_ack){1, TOTAL + 1}),
                 E_INVALID);
    cr_assert_eq(snapshot_send_on_ack(transfer.send, &(struct peer_snapshot_ack){1, 0}), 0);
    cr_assert_eq(snapshot_send_on_ack(transfer.send, &(struct peer_snapshot_ack){1, TOTAL - 1}),
                 E_INVALID);
}

static int offer_bytes(struct buf *manifest)
{
    const struct peer_snapshot_offer offer = {1, 7, buf_slice(manifest)};
    unsigned before = transfer.aborts;
    snapshot_receive_on_offer(&transfer.receive, TRANSFER_SENDER, &offer);
    cr_assert(!snapshot_receive_is_busy(&transfer.receive));
    TRANSFER_WAIT(transfer.aborts == before + 1);
    return transfer.aborted;
}

Test(snapshot_transfer, manifests_that_make_no_sense_are_refused)
{
    struct buf manifest;
    buf_init(&manifest, SNAPSHOT_MANIFEST_BYTES);
    cr_assert_eq(buf_append_text(&manifest, "../../etc/passwd"), 0);
    cr_assert_eq(offer_bytes(&manifest), E_CORRUPT);
    for (unsigned i = 0; i < 4; i++) {
        struct snapshot *bad = mem_copy(transfer.snapshot, sizeof(*bad));
        bad->index = i == 0 ? 0 : bad->index;
        bad->term = i == 1 ? 8 : bad->term; /* later than the sender leads */
        bad->parts[1].bytes = i == 2 ? 0 : bad->parts[1].bytes;
        bad->parts[2].bytes = i == 3 ? UINT64_MAX - 5 : bad->parts[2].bytes;
        buf_clear(&manifest);
        snapshot_encode(&manifest, bad);
        free(bad);
        cr_assert_eq(offer_bytes(&manifest), i == 1 ? E_INVALID : E_CORRUPT, "%u", i);
    }
    buf_clear(&manifest);
    snapshot_encode(&manifest, transfer.snapshot);
    while (manifest.len > 1) {
        manifest.len /= 2;
        cr_assert_eq(offer_bytes(&manifest), E_CORRUPT);
    }
    buf_fini(&manifest);
}

/* ---- no space, no file ---- */

Test(snapshot_transfer, more_than_the_disk_has_space_for_is_refused_before_anything_is_sent)
{
    struct buf manifest;
    buf_init(&manifest, SNAPSHOT_MANIFEST_BYTES);
    transfer.snapshot->parts[0].bytes = 1ull << 50;
    snapshot_encode(&manifest, transfer.snapshot);
    const struct peer_snapshot_offer offer = {1, 7, buf_slice(&manifest)};
    snapshot_receive_on_offer(&transfer.receive, TRANSFER_SENDER, &offer);
    TRANSFER_WAIT(transfer.aborts == 1);
    cr_assert_eq(transfer.aborted, E_STORAGE_FULL);
    cr_assert(!snapshot_receive_is_busy(&transfer.receive));
    buf_fini(&manifest);
}

Test(snapshot_transfer, a_file_that_is_missing_or_short_at_the_sender_ends_it)
{
    char path[PATH_JOIN_BYTES];
    transfer_path(path, false, NULL, 1);
    cr_assert_eq(truncate(path, 100), 0);
    transfer_begin();
    TRANSFER_WAIT(transfer.failed == 1);
    cr_assert_eq(transfer.error, E_CORRUPT);
    cr_assert_eq(unlink(path), 0);
    transfer_begin();
    TRANSFER_WAIT(transfer.failed == 2);
    cr_assert_eq(transfer.error, E_CORRUPT);
    cr_assert_eq(transfer.offers, 0);
}

Test(snapshot_transfer, a_snapshot_removed_while_it_is_sent_is_sent_to_the_end)
{
    begin_and_hold_at(1);
    cr_assert_eq(snapshot_store_remove(transfer.from, 100), 0);
    expect_received();
}

/* ---- bounds ---- */

static bool has_helper_caught_up;

static void do_nothing(struct helper_job *)
{
}

static void on_caught_up(struct helper_job *)
{
    has_helper_caught_up = true;
}

/* Delivers nothing until the sender has to wait for an ACK. Its helper runs jobs in order, so a
 * read that has begun ends before this job does. */
static void let_sender_fill_window(void)
{
    static struct helper_job job;
    const bool held = transfer.holds;
    unsigned before;
    transfer.holds = true;
    do {
        before = transfer.count;
        has_helper_caught_up = false;
        job = (struct helper_job){.run = do_nothing, .done = on_caught_up};
        helper_give(transfer.helper, &job);
        TRANSFER_WAIT(has_helper_caught_up);
    } while (transfer.count != before);
    transfer.holds = held;
}

/* Sends the OFFER and answers it between two turns, while the loop's time stands still. So no pause
 * can make the quickest answer seem slow. */
static void begin_with_instant_answer(void)
{
    transfer.busy_every = 1;
    transfer_begin();
    let_sender_fill_window(); /* it opens its files */
    transfer.busy_every = 0;
    snapshot_send_resume(transfer.send);
    cr_assert_eq(transfer.count, 1);
    cr_assert_eq(snapshot_send_on_ack(transfer.send, &(struct peer_snapshot_ack){1, 0}), 0);

    /* The receiver refuses chunks that arrive before it is prepared. */
    struct transfer_message *message = &transfer.queue[transfer.head++];
    transfer.count--;
    transfer_deliver(true, message->number, &message->bytes);
    buf_fini(&message->bytes);
    transfer.holds = true;
    TRANSFER_WAIT(transfer.receive.is_prepared);
    transfer.holds = false;
}

Test(snapshot_transfer, no_more_than_the_window_is_under_way)
{
    static const uint64_t large[] = {20ull << 20, 1, 1};
    transfer_make(300, large);
    begin_and_hold_at(1);
    let_sender_fill_window();
    unsigned chunks = transfer.chunks;
    for (unsigned i = 0; i < transfer.count; i++) /* the receiver adds an ACK every second */
        chunks +=
            transfer.queue[(transfer.head + i) % TRANSFER_QUEUE].number == PEER_SNAPSHOT_CHUNK;
    cr_assert_leq(chunks, SNAPSHOT_SEND_WINDOW_MIN / CHUNK);
    transfer.holds = false;
    expect_received();
}

Test(snapshot_transfer, the_window_grows_for_a_distant_receiver)
{
    transfer_make(300, (const uint64_t[]){32ull << 20, 1, 1});
    /* The first answers are the slowest, so that a busy machine does not pass for a queue. */
    transfer.delay_ms = 5 * SNAPSHOT_SEND_SOON_MS;
    transfer_begin();
    TRANSFER_WAIT(transfer.acked > 0);
    transfer.delay_ms = SNAPSHOT_SEND_SOON_MS;
    while (transfer.send) {
        let_sender_fill_window();
        transfer_turn(1);
    }
    expect_received();
    cr_assert_geq(transfer.most_unacked_bytes, 2ull * SNAPSHOT_SEND_WINDOW_MIN);
    cr_assert_leq(transfer.most_unacked_bytes, SNAPSHOT_SEND_WINDOW_MAX);
}

Test(snapshot_transfer, the_window_stays_small_on_a_narrow_link)
{
    transfer_make(300, (const uint64_t[]){4ull << 20, 1, 1});
    transfer.chunk_ms = 100;
    begin_with_instant_answer();
    expect_received();
    cr_assert_leq(transfer.most_unacked_bytes, SNAPSHOT_SEND_WINDOW_MIN);
}

Test(snapshot_transfer, a_cancelled_sender_reports_it_and_can_be_begun_again)
{
    begin_and_hold_at(1);
    snapshot_send_cancel(&transfer.send);
    cr_assert_null(transfer.send);
    transfer.holds = false;
    TRANSFER_WAIT(!snapshot_receive_is_busy(&transfer.receive));
    transfer_begin();
    expect_received();
}

Test(snapshot_transfer, what_came_of_one_that_is_not_needed_any_more_can_be_removed)
{
    lose_at(2);
    cr_assert_gt(incoming_bytes(), 0);
    snapshot_receive_clean(&transfer.receive);
    TRANSFER_WAIT(!incoming_is_there(&transfer.receive.incoming));
    snapshot_receive_clean(&transfer.receive);
    begin_and_hold_at(transfer.chunks + 2);
    snapshot_receive_clean(&transfer.receive);
    expect_received();
    cr_assert_eq(transfer.chunk_bytes, TOTAL);
}
