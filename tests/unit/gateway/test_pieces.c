/* Large commands and blobs: whole at the worker whatever happens on the way, and few bytes under
 * way at a time. The worker here keeps pieces as the real one does
 * (procs/worker/apply/pieces.h). */
#include <criterion/criterion.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/error.h"
#include "base/rng.h"
#include "base/version.h"
#include "ipc/command.h"
#include "procs/gateway/cluster/pieces.h"
#include "tests/unit/gateway/fake_time.h"

#define SESSION 77
#define TIMEOUT_MS 5000
#define WAY_MAX 512
#define KNOWN_MAX 32
#define APPLIED_MAX 8192 /* sequences */

struct on_its_way { /* an entry that the worker has not seen */
    uint64_t sequence;
    struct buf bytes;
    uint64_t due_ns;
};

struct known { /* a command of which pieces have come */
    uint64_t id;
    struct buf bytes;
    uint64_t received_bytes;
};

struct report {      /* a client */
    struct buf body; /* its own, as long as it waits: half of it is lent */
    unsigned count;
    int error;
    uint64_t index;
};

static struct {
    struct inflight *inflight;
    struct piece_sender sender;
    uint64_t index;
    uint64_t way_ns, ns_per_mib; /* how long an entry takes, and how wide the way is */
    uint64_t way_free_ns;
    struct on_its_way way[WAY_MAX];
    unsigned way_count;
    size_t way_bytes, way_bytes_most;
    struct known known[KNOWN_MAX];
    int applied[APPLIED_MAX]; /* error + 1 of each sequence */
    struct buf last;          /* the last command that was applied whole */
    unsigned run_count, dropped_count, whole_count, run_proposed;
    uint64_t bulk_rate, blob_bytes;
    unsigned renewed_count;
    bool is_full;          /* the worker has no space for another command */
    uint32_t level;        /* the cluster's level */
    uint32_t needed_level; /* by the commands */
} fake;

/* ---- the worker ---- */

static struct known *find_known(uint64_t id, bool is_new)
{
    for (unsigned i = 0; i < KNOWN_MAX; i++)
        if (fake.known[i].id == (is_new ? 0 : id))
            return &fake.known[i];
    return NULL;
}

static int take_piece(const struct command *piece)
{
    struct known *known = find_known(piece->pieces, false);
    if (known == NULL && fake.is_full)
        return E_BUSY;
    if (known == NULL) {
        known = find_known(piece->pieces, true);
        cr_assert_not_null(known);
        *known = (struct known){.id = piece->pieces};
        buf_init(&known->bytes, piece->total_bytes);
        cr_assert_not_null(buf_reserve(&known->bytes, piece->total_bytes));
        known->bytes.len = piece->total_bytes;
    }
    cr_assert_eq(known->bytes.len, piece->total_bytes);
    memcpy(known->bytes.data + piece->offset, piece->value.data, piece->value.len);
    known->received_bytes += piece->value.len;
    return 0;
}

static int run_pieces(uint64_t id)
{
    struct known *known = find_known(id, false);
    if (known == NULL || known->received_bytes != known->bytes.len)
        return E_PIECES_LOST;
    buf_fini(&fake.last);
    fake.last = known->bytes;
    fake.run_count++;
    known->id = 0;
    return 0;
}

static void drop_pieces(uint64_t id)
{
    struct known *known = find_known(id, false);
    fake.dropped_count++;
    if (known == NULL)
        return;
    buf_fini(&known->bytes);
    known->id = 0;
}

static int apply(const struct command *command)
{
    switch (command->operation) {
    case COMMAND_PIECE_PUT:
        return take_piece(command);
    case COMMAND_PIECE_RUN:
        return run_pieces(command->pieces);
    case COMMAND_PIECE_DROP:
        drop_pieces(command->pieces);
        return 0;
    case COMMAND_BLOB_PIECE:
        fake.renewed_count += command->value.len == 0;
        fake.blob_bytes += command->value.len;
        return 0;
    case COMMAND_BLOB_PUT:
        cr_assert_eq(fake.blob_bytes + command->value.len, command->blob_bytes);
        fake.whole_count++;
        return 0;
    case COMMAND_BLOB_DROP:
        fake.dropped_count++;
        return 0;
    case COMMAND_BLOB_BEGIN:
        return 0;
    case COMMAND_VALUE_CAS:
        fake.whole_count++;
        return 0;
    default:
        cr_assert_eq(command->operation, COMMAND_SESSION_OPEN);
        return 0;
    }
}

/* Each sequence is applied once. */
static void arrive(const struct on_its_way *one)
{
    struct entry entry;
    struct command command;
    cr_assert_eq(entry_decode(&entry, buf_slice(&one->bytes)), 0);
    cr_assert_eq(command_decode(&command, entry.parts[0].command), 0);
    cr_assert_lt(entry.sequence, APPLIED_MAX);
    int *applied = &fake.applied[entry.sequence];
    if (*applied == 0)
        *applied = 1 + apply(&command);
    const struct inflight_outcome outcome = {*applied - 1, ++fake.index, slice_of(NULL, 0), NULL};
    for (uint32_t i = 0; i < entry.part_count; i++)
        inflight_on_result(fake.inflight, entry.parts[i].worker, SESSION, entry.sequence, &outcome);
}

/* ---- the way there ---- */

static int wire_propose(void *, struct slice entry)
{
    struct entry decoded;
    cr_assert_lt(fake.way_count, WAY_MAX);
    cr_assert_eq(entry_decode(&decoded, entry), 0);
    fake.run_proposed += command_operation(decoded.parts[0].command) == COMMAND_PIECE_RUN;
    struct on_its_way *one = &fake.way[fake.way_count++];
    uint64_t begin_ns = fake.way_free_ns > fake_now_ns ? fake.way_free_ns : fake_now_ns;
    fake.way_free_ns = begin_ns + entry.len * fake.ns_per_mib / (1 << 20);
    *one =
        (struct on_its_way){.sequence = decoded.sequence, .due_ns = fake.way_free_ns + fake.way_ns};
    buf_init(&one->bytes, entry.len);
    cr_assert_eq(buf_append(&one->bytes, entry.data, entry.len), 0);
    fake.way_bytes += entry.len;
    if (fake.way_bytes > fake.way_bytes_most)
        fake.way_bytes_most = fake.way_bytes;
    return 0;
}

static int wire_recall(void *, enum proc, uint64_t, uint64_t)
{
    return 0;
}

static uint32_t wire_level(void *)
{
    return fake.level;
}

static uint64_t count_bulk(void *, size_t bytes)
{
    return fake.bulk_rate == 0 ? 0 : fake_now_ns + bytes * NS_PER_S / fake.bulk_rate;
}

static struct on_its_way take_off_the_way(unsigned at)
{
    struct on_its_way one = fake.way[at];
    fake.way_bytes -= one.bytes.len;
    fake.way[at] = fake.way[--fake.way_count];
    return one;
}

static void pass_ms(unsigned ms)
{
    for (; ms > 0; ms--) {
        fake_now_ns += NS_PER_MS;
        for (unsigned i = 0; i < fake.way_count;) {
            if (fake.way[i].due_ns > fake_now_ns) {
                i++;
                continue;
            }
            struct on_its_way one = take_off_the_way(i);
            arrive(&one);
            buf_fini(&one.bytes);
        }
        fake_time_pass(0);
    }
}

/* What was given to raft is lost with it. */
static void lose_raft(void)
{
    inflight_on_raft_down(fake.inflight);
    while (fake.way_count > 0) {
        struct on_its_way one = take_off_the_way(0);
        buf_fini(&one.bytes);
    }
    fake.way_free_ns = 0;
}

static void start(void)
{
    const struct inflight_wire wire = {.propose = wire_propose,
                                       .recall = wire_recall,
                                       .level = wire_level,
                                       .timers = &fake_timers};
    fake.level = 1;
    fake_time_start();
    fake.way_ns = 2 * NS_PER_MS;
    fake.ns_per_mib = NS_PER_MS;
    fake.inflight = inflight_new(SESSION, &wire);
    piece_sender_init(&fake.sender, fake.inflight, &fake_timers, count_bulk, NULL);
    inflight_on_leader(fake.inflight, true);
    pass_ms(10);
}

static void stop(void)
{
    piece_sender_fini(&fake.sender);
    inflight_free(&fake.inflight);
}

TestSuite(pieces, .init = start, .fini = stop, .timeout = 300);

/* ---- clients ---- */

static void on_done(void *arg, const struct inflight_outcome *outcome)
{
    struct report *report = arg;
    report->count++;
    report->error = outcome->error;
    report->index = outcome->index;
    buf_fini(&report->body);
}

static struct buf make_bytes(size_t len, unsigned kind)
{
    struct buf bytes;
    buf_init(&bytes, len);
    cr_assert_not_null(buf_reserve(&bytes, len));
    bytes.len = len;
    const size_t period = (size_t)251 * 256; /* the pattern repeats after this many bytes */
    for (size_t i = 0; i < MIN(len, period); i++)
        bytes.data[i] = (uint8_t)(kind + i * i / 251);
    for (size_t i = period; i < len; i += period)
        memcpy(bytes.data + i, bytes.data, MIN(len - i, period));
    return bytes;
}

/* Takes the bytes. */
static int begin(struct buf bytes, struct report *report, struct upload **upload)
{
    struct gather_buf command;
    size_t half = bytes.len / 2;
    gather_buf_init(&command, LIMIT_COMMAND_BYTES);
    cr_assert_eq(buf_append(&command.own, bytes.data, half), 0);
    gather_buf_lend(&command, slice_of(bytes.data + half, bytes.len - half));
    const struct upload_command part = {PROC_STORAGE, &command};
    const struct command_upload_params params = {
        &part, 1, fake.needed_level, NULL, {TIMEOUT_MS, on_done, report}};
    *report = (struct report){.body = bytes};
    int error = command_upload_begin(&fake.sender, &params, upload);
    cr_assert_eq(gather_buf_len(&command), error == 0 ? 0 : bytes.len);
    gather_buf_fini(&command);
    if (error != 0)
        buf_fini(&report->body);
    return error;
}

static void begin_one(size_t len, unsigned kind, struct report *report)
{
    struct upload *upload;
    cr_assert_eq(begin(make_bytes(len, kind), report, &upload), 0);
}

static void expect_last(size_t len, unsigned kind)
{
    struct buf bytes = make_bytes(len, kind);
    cr_assert_eq(fake.last.len, len);
    cr_assert_eq(memcmp(fake.last.data, bytes.data, len), 0);
    buf_fini(&bytes);
}

static void expect_report(const struct report *report, int error)
{
    cr_assert_eq(report->count, 1);
    cr_assert_eq(report->error, error, "%s", error_name(report->error));
}

/* ---- tests ---- */

Test(pieces, arrive_whole_and_are_answered_once)
{
    struct report report;
    begin_one(5 * COMMAND_PIECE_BYTES + 3, 9, &report);
    cr_assert_eq(report.count, 0);
    pass_ms(200);
    expect_report(&report, 0);
    cr_assert_eq(report.index, fake.index);
    expect_last(5 * COMMAND_PIECE_BYTES + 3, 9);
    cr_assert_eq(fake.sender.timer.due_ns, TIMER_NEVER);
}

Test(pieces, any_mix_survives_lost_connections_and_other_leaders)
{
    struct report report[6];
    unsigned kinds[6];
    size_t sizes[6];
    struct rng rng;
    unsigned done = 0;
    rng_init(&rng, 4711);
    for (unsigned i = 0; i < 6; i++)
        begin_one(sizes[i] = 1 + rng_below(&rng, 4 << 20), kinds[i] = i, &report[i]);
    while (done < 60) {
        unsigned runs = fake.run_count;
        pass_ms(1);
        for (unsigned i = 0; i < 6; i++) {
            if (report[i].count == 0)
                continue;
            expect_report(&report[i], 0);
            if (fake.run_count == runs + 1)
                expect_last(sizes[i], kinds[i]);
            done++;
            begin_one(sizes[i] = 1 + rng_below(&rng, 4 << 20), ++kinds[i], &report[i]);
        }
        if (rng_below(&rng, 100) == 0)
            lose_raft();
        if (rng_below(&rng, 10) == 0)
            inflight_on_leader(fake.inflight, true);
    }
    cr_assert_geq(fake.run_count, 60);
    for (unsigned i = 0; i < 6; i++) {
        while (report[i].count == 0)
            pass_ms(1);
        expect_report(&report[i], 0);
    }
}

/* 10 MB/s: what is under way delays the entries of others, so it has to be little. */
Test(pieces, leave_space_for_others_on_a_slow_way)
{
    struct report report[2];
    fake.ns_per_mib = 100 * NS_PER_MS;
    for (unsigned i = 0; i < 2; i++)
        begin_one(20 << 20, i, &report[i]);
    pass_ms(1000);
    fake.way_bytes_most = 0;
    pass_ms(2000);
    cr_assert_lt(fake.way_bytes_most, 2 << 20, "%zu bytes", fake.way_bytes_most);
    pass_ms(4000); /* longer than their timeout */
    expect_report(&report[0], 0);
    expect_report(&report[1], 0);
}

Test(pieces, take_what_a_fast_way_gives)
{
    struct report report;
    fake.way_ns = 10 * NS_PER_MS;
    begin_one(100 << 20, 1, &report);
    pass_ms(600);
    expect_report(&report, 0);
}

Test(pieces, wait_for_space_at_the_worker_until_their_timeout_ends)
{
    struct report first, second;
    fake.is_full = true;
    begin_one(2 << 20, 1, &first);
    pass_ms(TIMEOUT_MS / 2);
    begin_one(2 << 20, 2, &second);
    pass_ms(TIMEOUT_MS / 2 + 100);
    expect_report(&first, E_BUSY);
    cr_assert_eq(second.count, 0);
    fake.is_full = false;
    pass_ms(200);
    expect_report(&second, 0);
    expect_last(2 << 20, 2);
}

Test(pieces, without_a_leader_end_and_wrote_nothing)
{
    struct report report;
    begin_one(8 << 20, 1, &report);
    pass_ms(5);
    lose_raft();
    pass_ms(TIMEOUT_MS - 100);
    cr_assert_eq(report.count, 0);
    pass_ms(200);
    expect_report(&report, E_NO_LEADER);
    inflight_on_leader(fake.inflight, true);
    pass_ms(100);
    cr_assert_eq(fake.run_count, 0);
    cr_assert_eq(fake.dropped_count, 1); /* their space is given back */
}

/* What it lent is gone with it. */
Test(pieces, of_a_client_that_leaves_are_given_up_unless_they_are_there)
{
    struct report report;
    struct upload *upload;
    cr_assert_eq(begin(make_bytes(3 << 20, 1), &report, &upload), 0);
    pass_ms(3);
    wait_cancel(upload_wait(upload));
    buf_fini(&report.body);
    pass_ms(200);
    cr_assert_eq(report.count, 0);
    cr_assert_eq(fake.run_count, 0);
    cr_assert_eq(fake.dropped_count, 1);
    cr_assert_eq(begin(make_bytes(100, 1), &report, &upload), 0);
    while (fake.way_count == 0 || fake.run_proposed == 0)
        pass_ms(1);
    wait_cancel(upload_wait(upload));
    buf_fini(&report.body);
    pass_ms(200);
    cr_assert_eq(report.count, 0);
    expect_last(100, 1);
}

Test(pieces, are_bounded)
{
    struct report report[4];
    struct upload *upload;
    for (unsigned i = 0; i < 3; i++)
        begin_one(100 << 20, i, &report[i]);
    cr_assert_eq(begin(make_bytes(100 << 20, 1), &report[3], &upload), E_BUSY);
    pass_ms(3000);
    cr_assert_eq(begin(make_bytes(100 << 20, 1), &report[3], &upload), 0);
    pass_ms(3000);
    expect_report(&report[3], 0);
}

/* ---- while there are nodes that know no pieces ---- */

static struct buf make_cas(size_t value_bytes)
{
    struct buf bytes, value = make_bytes(value_bytes, 1);
    const struct command command = {.operation = COMMAND_VALUE_CAS,
                                    .key = slice_text("key"),
                                    .value = buf_slice(&value),
                                    .expected = buf_slice(&value)};
    buf_init(&bytes, LIMIT_COMMAND_BYTES);
    cr_assert_eq(command_encode(&bytes, &command), 0);
    buf_fini(&value);
    return bytes;
}

Test(pieces, too_large_for_one_entry_wait_for_the_upgrade)
{
    struct report report;
    struct upload *upload;
    fake.level = 0;
    cr_assert_eq(begin(make_cas(LIMIT_BODY_MAX), &report, &upload), 0);
    cr_assert_eq(report.count, 0);
    pass_ms(10);
    expect_report(&report, E_UPGRADE_PENDING);
    cr_assert_eq(fake.whole_count, 0);
    fake.level = 1;
    cr_assert_eq(begin(make_cas(LIMIT_BODY_MAX), &report, &upload), 0);
    pass_ms(1000);
    expect_report(&report, 0);
}

Test(pieces, never_run_a_command_that_the_cluster_does_not_know)
{
    struct report report;
    fake.needed_level = 2;
    begin_one(5 * COMMAND_PIECE_BYTES, 1, &report);
    pass_ms(200);
    expect_report(&report, E_UPGRADE_PENDING);
    cr_assert_eq(fake.run_proposed, 0);
    cr_assert_eq(fake.whole_count, 0);
    cr_assert_eq(fake.dropped_count, 0, "no piece was sent, so none has to be dropped");
}

/* ---- blobs ---- */

struct blob_client {
    struct report report;
    struct upload *upload;
    size_t left;   /* bytes that it has yet to push */
    bool is_stuck; /* it does not finish */
};

static void blob_on_ready(void *arg)
{
    static const uint8_t zeros[2 * BLOB_UPLOAD_PIECE_BYTES];
    struct blob_client *client = arg;
    const size_t len = client->left < sizeof(zeros) ? client->left : sizeof(zeros);
    client->left -= blob_upload_push(client->upload, slice_of(zeros, len));
    if (client->left == 0 && !client->is_stuck)
        blob_upload_finish(client->upload, (struct slice){});
}

static int begin_blob(struct blob_client *client, size_t len, uint8_t scope)
{
    struct blob_upload_params params = {
        .blob = {.key = slice_text("key"), .content_type = slice_text("a/b"), .blob_bytes = len},
        .owner = {TIMEOUT_MS, on_done, client},
        .ready = blob_on_ready};
    memset(&params.blob.scope, scope, sizeof(params.blob.scope));
    fake.level = INSI_LEVEL;
    *client = (struct blob_client){.left = len};
    return blob_upload_begin(&fake.sender, &params, &client->upload);
}

/* 10 MB/s. A small write waits for all that is on the way before it. */
Test(pieces, of_a_blob_fill_a_slow_way_and_leave_its_queue_short)
{
    struct blob_client client;
    fake.ns_per_mib = 100 * NS_PER_MS;
    cr_assert_eq(begin_blob(&client, 30 << 20, 1), 0);
    pass_ms(3500);
    expect_report(&client.report, 0);
    cr_assert_eq(fake.whole_count, 1);
    cr_assert_leq(fake.way_bytes_most, 6ull * BLOB_UPLOAD_PIECE_BYTES);
}

Test(pieces, of_both_sources_take_turns_within_the_bulk_rate)
{
    struct blob_client client;
    struct report report;
    fake.bulk_rate = 4 << 20;
    cr_assert_eq(begin_blob(&client, 6 << 20, 1), 0);
    begin_one(2 << 20, 1, &report);
    pass_ms(400);
    cr_assert_gt(fake.blob_bytes, 0);
    pass_ms(400);
    expect_report(&report, 0);
    pass_ms(1000);
    cr_assert_eq(client.report.count, 0);
    pass_ms(400);
    expect_report(&client.report, 0);
}

Test(pieces, a_blob_renews_itself_while_its_client_pauses_and_is_dropped_when_it_leaves)
{
    struct blob_client client;
    cr_assert_eq(begin_blob(&client, 1 << 20, 1), 0);
    client.is_stuck = true;
    pass_ms(2 * TIMEOUT_MS + 500);
    cr_assert_eq(fake.renewed_count, 2);
    wait_cancel(upload_wait(client.upload));
    pass_ms(100);
    cr_assert_eq(client.report.count, 0);
    cr_assert_eq(fake.whole_count, 0);
    cr_assert_eq(fake.dropped_count, 1);
    cr_assert_eq(fake.sender.timer.due_ns, TIMER_NEVER);
}

Test(pieces, blobs_of_one_scope_cannot_shut_out_the_others)
{
    static struct blob_client clients[BLOB_UPLOADS_MAX + 1];
    struct report report;
    begin_one(2 << 20, 1, &report); /* does not count */
    for (unsigned i = 0; i < BLOB_UPLOADS_MAX; i++)
        cr_assert_eq(begin_blob(&clients[i], 1, 1), 0);
    cr_assert_eq(begin_blob(&clients[BLOB_UPLOADS_MAX], 1, 1), E_BUSY);
    cr_assert_eq(begin_blob(&clients[BLOB_UPLOADS_MAX], 1, 2), 0);
    pass_ms(200);
    expect_report(&report, 0);
}
